//go:build vmclients

package vsphere

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
)

const (
	powerOffPrivilege = "VirtualMachine.Interact.PowerOff"
	powerOnPrivilege  = "VirtualMachine.Interact.PowerOn"
)

var errNoHost = errors.New("vSphere reports no host for the VM")

// readinessCheck collects the problems of one VM.
type readinessCheck struct {
	session *session
	vm      status
	result  fencing.Readiness
}

// Check implements [fencing.Device]. A part of the check that fails gives a warning, so that an
// unknown result does not look like a good one.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	current, err := d.observeVM(ctx)
	result, err := fencing.NewReadiness(d.newReading(current), err)
	if err != nil {
		return result, err
	}
	c := &readinessCheck{session: d.session, vm: current, result: result}
	c.checkRuntime()
	for _, part := range []struct {
		subject string
		check   func(context.Context) error
	}{
		{"the account is allowed to power the VM off and on", c.checkPrivileges},
		{"the ESXi license allows API commands", c.checkLicense},
		{"the VM starts automatically when its ESXi host boots", c.checkHost},
		{"vSphere HA would restart the VM", c.checkHA},
		{"vCenter runs on the same host as the VM", c.checkVCenterPlacement},
	} {
		if err := part.check(ctx); err != nil {
			c.addUnknown(part.subject, err)
		}
	}
	return c.result, nil
}

func (c *readinessCheck) addUnknown(subject string, err error) {
	if fault, ok := faultOf(err).(*types.NoPermission); ok {
		c.result.AddWarning("Quorate cannot check whether %s. The vSphere account lacks the privilege %s. Give the "+
			"account the role Read-only on the affected object", subject, describePrivilege(fault))
		return
	}
	c.result.AddWarning("Quorate cannot check whether %s.\n%v", subject, err)
}

// checkRuntime reports the problems that the status of the VM shows.
func (c *readinessCheck) checkRuntime() {
	if c.vm.isFaultTolerant() {
		c.result.AddError(errFaultTolerance)
	}
	// vSphere also lists the methods that do not apply to the current power state.
	isRunning := c.vm.runtime.PowerState == poweredOn
	switch {
	case !c.vm.isConnected():
		c.result.AddError(newConnectionError(c.vm))
	case c.vm.startingTask != "":
		c.result.AddWarning("while the vSphere task %s is running, a power-off may fail or be delayed",
			c.vm.startingTask)
	case isRunning && slices.Contains(c.vm.disabledMethods, "PowerOffVM_Task"):
		c.result.AddError(errMethodDisabled)
	case !isRunning && slices.Contains(c.vm.disabledMethods, "PowerOnVM_Task"):
		c.result.AddWarning("the VM cannot be powered on. %v", errMethodDisabled)
	}
	if c.vm.runtime.Question != nil {
		c.result.AddWarning("the VM has a pending question in vSphere, so a power-off may fail. Answer the question " +
			"in the vSphere Client")
	}
}

func (c *readinessCheck) checkPrivileges(ctx context.Context) error {
	s := c.session
	response, err := requireResponse(methods.HasPrivilegeOnEntities(ctx, s.client, &types.HasPrivilegeOnEntities{
		This: valueOf(s.content.AuthorizationManager), Entity: []reference{c.vm.ref}, SessionId: s.key,
		PrivId: []string{powerOffPrivilege, powerOnPrivilege},
	}))
	if err != nil {
		return err
	}
	if len(response.Returnval) == 0 {
		return errEmptyResponse
	}
	isGranted := map[string]bool{}
	for _, privilege := range response.Returnval[0].PrivAvailability {
		isGranted[privilege.PrivId] = privilege.IsGranted
	}
	const advice = "The account lacks the privilege %s. Add that privilege to the account's role on the VM"
	if !isGranted[powerOffPrivilege] {
		c.result.AddError(fmt.Errorf("the VM cannot be fenced. "+advice, powerOffPrivilege))
	}
	if !isGranted[powerOnPrivilege] {
		c.result.AddWarning("if the VM is fenced, Quorate cannot power it on again. "+advice, powerOnPrivilege)
	}
	return nil
}

// checkLicense reports the free edition of ESXi. vCenter does not accept hosts with that edition.
func (c *readinessCheck) checkLicense(ctx context.Context) error {
	if !c.session.isESXi() {
		return nil
	}
	manager, err := c.session.retrieveObject(ctx, valueOf(c.session.content.LicenseManager), "licenses")
	if err != nil {
		return err
	}
	licenses := property[types.ArrayOfLicenseManagerLicenseInfo](manager, "licenses").LicenseManagerLicenseInfo
	if len(licenses) == 0 {
		return errEmptyResponse
	}
	if !slices.ContainsFunc(licenses, allowsCommands) {
		c.result.AddError(errFreeLicense)
	}
	return nil
}

func allowsCommands(license types.LicenseManagerLicenseInfo) bool {
	isFree := license.EditionKey == "esxBasic" || strings.HasPrefix(license.EditionKey, "esx.hypervisor")
	return !isFree || slices.ContainsFunc(license.Properties, func(p types.KeyAnyValue) bool {
		feature, _ := p.Value.(types.KeyValue)
		return feature.Key == "vimapi"
	})
}

// checkHost sets the placement, and warns if the host starts the VM when it boots.
func (c *readinessCheck) checkHost(ctx context.Context) (err error) {
	if c.result.Placement, err = c.session.readPlacement(ctx, c.vm); err != nil {
		c.addUnknown("the VM shares its ESXi host with another cluster member or a witness", err)
	}
	if c.vm.runtime.Host == nil {
		return errNoHost
	}
	host, err := c.session.retrieveObject(ctx, *c.vm.runtime.Host, "config.autoStart")
	if err != nil {
		return err
	}
	config := property[types.HostAutoStartManagerConfig](host, "config.autoStart")
	startsVM := slices.ContainsFunc(config.PowerInfo, func(entry types.AutoStartPowerInfo) bool {
		return entry.Key.Value == c.vm.ref.Value && strings.EqualFold(entry.StartAction, "powerOn")
	})
	if startsVM && valueOf(valueOf(config.Defaults).Enabled) {
		c.result.AddWarning("autostart is enabled for the VM. A fenced VM would start again when its ESXi host " +
			"boots. Disable autostart for the VM, or make sure that the database does not start as a primary at boot")
	}
	return nil
}

// readPlacement returns the host of a running VM.
func (s *session) readPlacement(ctx context.Context, vm status) (fencing.Placement, error) {
	if state, _ := vm.powerState(); state != fencing.PowerOn {
		return fencing.Placement{}, nil
	}
	// Standalone hosts often share the name localhost.localdomain.
	if s.isESXi() {
		return fencing.Placement{Hypervisor: s.config.URL.Hostname()}, nil
	}
	if vm.runtime.Host == nil {
		return fencing.Placement{}, errNoHost
	}
	host, err := s.retrieveObject(ctx, *vm.runtime.Host, "name")
	return fencing.Placement{Hypervisor: property[string](host, "name")}, err
}

func (c *readinessCheck) checkHA(ctx context.Context) error {
	if c.session.isESXi() {
		return nil
	}
	restarts, err := c.session.wouldHARestart(ctx, c.vm)
	if restarts {
		c.result.AddWarning("vSphere HA is enabled for the VM. If its host fails, vSphere HA would restart the VM, " +
			"even after a replica was promoted. Add a VM override that sets the restart priority to Disabled. " +
			"Alternatively, make sure that the database does not start as a primary at boot")
	}
	return err
}

// checkVCenterPlacement looks for vCenter's own VM by the address to which the driver is connected.
// It finds nothing if vCenter runs outside of its own inventory, or is reached through NAT.
func (c *readinessCheck) checkVCenterPlacement(ctx context.Context) error {
	s := c.session
	address := s.serverAddress.Load()
	if s.isESXi() || address == nil || c.vm.runtime.Host == nil {
		return nil
	}
	found, err := requireResponse(methods.FindAllByIp(ctx, s.client, &types.FindAllByIp{
		This: valueOf(s.content.SearchIndex), Ip: address.IP.String(), VmSearch: true,
	}))
	if err != nil {
		return err
	}
	for _, ref := range found.Returnval {
		vCenter, err := s.retrieveObject(ctx, ref, "name", "runtime.host")
		if err != nil {
			return err
		}
		if property[reference](vCenter, "runtime.host").Value == c.vm.runtime.Host.Value {
			c.result.AddWarning("vCenter (VM %s) runs on the same ESXi host as this VM. If that host fails, no VM "+
				"can be fenced through vCenter. Separate the two VMs with an anti-affinity rule",
				property[string](vCenter, "name"))
			break
		}
	}
	return nil
}
