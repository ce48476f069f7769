//go:build vmclients

package libvirt

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// domainDetails holds what only Check needs to know about the VM on one hypervisor.
type domainDetails struct {
	persistent bool
	autostart  bool
}

// Check implements [fencing.Device].
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	ctx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	details := make([]domainDetails, len(d.hypervisors))
	// The host names are read during the survey, because no time is left afterwards if a hypervisor is
	// down. libvirt resolves its host name, so the call can wait for DNS. The survey must not fail
	// then.
	hostnames := make([]string, len(d.hypervisors))
	hostnameErrs := make([]error, len(d.hypervisors))
	s := d.surveyHypervisors(ctx, func(i int) {
		hostnames[i], hostnameErrs[i] = d.hypervisors[i].client.ConnectGetHostname()
	})
	reading, err := d.interpretSurvey(s)
	readiness := fencing.Readiness{Reading: reading, UnreachableHypervisor: d.findOnlyUnreachable(s)}

	// A hypervisor that does not respond may have used up the time, and is reason enough to fail.
	errs := s.errs
	haveAllResponded := errors.Join(errs...) == nil
	if haveAllResponded {
		errs = d.runOnAll(func(i int, h *hypervisor) error {
			return d.explainTimeout(ctx, d.query(ctx, h, func() (err error) {
				if err := checkWritable(h.client); err != nil {
					return err
				}
				details[i], err = readDetails(h.client, s.statuses[i])
				return cmp.Or(err, hostnameErrs[i])
			}))
		})
		readiness.AddError(err)
	}
	for _, err := range errs {
		if isPermanent(err) {
			readiness.AddError(fmt.Errorf("the VM cannot be fenced because of an error on %w", err))
		} else if err != nil {
			readiness.AddError(fmt.Errorf("the check failed on %w. The VM cannot be confirmed off until every "+
				"hypervisor responds. Do not remove this hypervisor from `url` as a workaround, because the VM could "+
				"be running there", err))
		}
	}
	if readiness.Ready() {
		d.addWarnings(&readiness, s.statuses, details)
		d.addUnverifiedPrivileges(&readiness)
	}
	for i, status := range s.statuses {
		// During a migration, the VM is paused on one of its two hypervisors. It may be running on a
		// hypervisor that has not responded.
		isPausedOnlyHere := status.isActive() && haveAllResponded && readiness.Placement.Hypervisor == ""
		if status.powerState() == fencing.PowerOn || isPausedOnlyHere {
			readiness.Placement.Hypervisor = hostnames[i]
		}
	}
	return readiness, err
}

// addUnverifiedPrivileges reports that the polkit actions are untested, if polkit can apply. polkit
// never restricts root, and denies every call of a client that is not a local account.
//
// No request can test the actions safely. libvirt checks the flags of a command first, and the
// action last. A destroy of a VM that was just seen shut off would stop a VM that has just migrated
// there, and a start of a running VM would boot a VM that has just been fenced.
func (d *Device) addUnverifiedPrivileges(readiness *fencing.Readiness) {
	isLocalAccount := d.config.Transport == vm.LibvirtSSH || d.config.Transport == vm.LibvirtUnix
	if !isLocalAccount || d.config.User == "root" {
		return
	}
	readiness.Unverified = append(readiness.Unverified, fmt.Sprintf(
		"the privileges to stop and start the VM were not verified, so fencing could fail. If libvirt uses polkit, "+
			"allow three actions for VM %s on every hypervisor: `stop`, `start` and `hibernate` "+
			"(org.libvirt.api.domain.*). Quorate needs `hibernate` to discard saved VM memory. Test a real power-off "+
			"with `witnessctl cluster test-fencing`", d.vmName))
}

// findOnlyUnreachable returns the host name in the URI of the only hypervisor that does not respond,
// if all others report that they do not have the VM active or saved. Otherwise it returns "".
//
// The witnesses may power that hypervisor off, and then count the VM as off. This is safe only if no
// other hypervisor has an unfinished stop. A daemon that is only waiting for the VM does not count as
// unreachable.
func (d *Device) findOnlyUnreachable(s survey) string {
	var unreachable []*hypervisor
	for i, h := range d.hypervisors {
		err := s.errs[i]
		switch {
		case isResponse(err), isPermanent(err), s.statuses[i].powerState() != fencing.PowerOff:
			return ""
		case h.isVMLocked:
			return ""
		case err != nil:
			unreachable = append(unreachable, h)
		case h.stalled:
			return ""
		}
	}
	if len(unreachable) != 1 || len(d.stalledUnlisted) > 0 {
		return ""
	}
	name, _, _ := net.SplitHostPort(unreachable[0].Address) // A local socket has no address and no name.
	return name
}

// checkWritable returns an error if the connection is read-only. It sends a destroy for a random
// UUID, which no VM has. libvirt refuses a read-only connection before it looks for the VM.
//
// polkit's rules are evaluated only for an existing VM, so they cannot be checked in this way.
func checkWritable(client *golibvirt.Libvirt) error {
	absent := golibvirt.Domain{Name: "quorate-privilege-check", ID: -1}
	_, _ = rand.Read(absent.UUID[:]) // crypto/rand.Read never fails.
	if err := client.DomainDestroy(absent); !golibvirt.IsNotFound(err) {
		return err
	}
	return nil
}

// readDetails returns the details of a VM on one hypervisor. They are zero if the VM is not there.
func readDetails(client *golibvirt.Libvirt, status domainStatus) (domainDetails, error) {
	var details domainDetails
	if !status.exists {
		return details, nil
	}
	var autostart int32
	persistent, err := client.DomainIsPersistent(status.domain)
	if err == nil {
		autostart, err = client.DomainGetAutostart(status.domain)
	}
	details.persistent = persistent != 0
	details.autostart = autostart != 0
	if golibvirt.IsNotFound(err) {
		return domainDetails{}, nil
	}
	return details, err
}

// addWarnings adds a warning for each way in which the VM could run again after a power-off, or
// could not be started.
func (d *Device) addWarnings(readiness *fencing.Readiness, statuses []domainStatus, details []domainDetails) {
	name := d.vmName
	var runningOn []string
	for i, h := range d.hypervisors {
		status := statuses[i]
		if status.powerState() == fencing.PowerOn {
			runningOn = append(runningOn, h.Label)
		}
		if details[i].autostart {
			readiness.AddWarning("autostart is enabled for the VM. A fenced VM would start again when its hypervisor "+
				"boots. Run `virsh autostart --disable %s` on %s", name, h.Label)
		}
		if status.saved {
			readiness.AddWarning("libvirt has saved the VM's memory to disk. The VM could resume from it as an "+
				"outdated primary. To discard the saved memory, run `virsh managedsave-remove %s` on %s",
				name, h.Label)
		}
		if status.isActive() && !details[i].persistent {
			readiness.AddWarning("the VM is transient: libvirt forgets it as soon as it stops. Quorate could not "+
				"restart the VM after fencing, and might be unable to confirm an interrupted power-off. Make VM %s "+
				"persistent with `virsh define` on %s. Always migrate it with `--persistent`",
				name, h.Label)
		}
	}
	if len(runningOn) > 1 {
		readiness.AddWarning("the same VM UUID is running on several hypervisors (%s). Fencing would stop all of "+
			"these VMs. If one of them is a copy, give the copy a new UUID",
			strings.Join(runningOn, ", "))
	}
}
