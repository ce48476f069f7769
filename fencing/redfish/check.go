package redfish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stmcginnis/gofish/schemas"

	"github.com/quorate/quorate/fencing"
)

// Check reports whether the device could fence now, without switching anything. It logs in, reads
// the power state, verifies the machine's identity, and looks for the reset type ForceOff and for
// the privilege to send it. It returns an error only if Read does. All other problems are listed in
// the result.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if !d.hasSystem {
		ready.AddError(fmt.Errorf("the power state of the host is unknown. The BMC responds, but returns no usable "+
			"data about the host. If the BMC is restarting, retry. Otherwise, check the setting `system`. Details: %s",
			reading.Raw))
		return ready, nil
	}
	d.checkUptime(&ready)
	// Without a configured host name, the name that the machine has reported to its BMC is passed
	// on to the caller.
	if d.config.HostName == "" {
		ready.HostName = d.lastSystem.hostName
	}
	ready.AddError(d.verifyIdentity(d.lastSystem))
	ready.AddError(d.checkNotAmbiguousVM())
	// The identity is pinned if the settings contain a UUID, serial number or host name. It is
	// verified once the machine has reported a matching value.
	if d.isPinned() && !d.identityVerified && reading.State != fencing.PowerOn {
		ready.AddWarning("cannot verify the identity of the machine while it is off, because the BMC reports no %s. "+
			"Run `witnessctl fence test` again when the machine is on", strings.Join(d.pinnedSettings(), " or "))
	}
	d.checkResetActions(&ready)
	switch {
	case reading.State != fencing.PowerUnknown:
	case reading.Raw == "":
		ready.AddError(errors.New("a power-off cannot be confirmed because the BMC reports no PowerState for " +
			"the host. Use a PDU to fence this host"))
	default:
		ready.AddError(fmt.Errorf("a power-off cannot be confirmed through this BMC. "+
			"It reports %q, which is not a valid Redfish power state", reading.Raw))
	}
	if d.lastSystem.isVirtual() {
		ready.AddWarning("%s is a virtual machine. Fencing it does not power off the physical host",
			describeSystem(d.systemPath, d.lastSystem))
	}
	if d.config.Insecure {
		ready.AddWarning("the BMC's certificate is not verified. "+
			"An attacker on the network can read the password and forge the power state. "+
			"To pin the certificate, set `cert_sha256` to %s", d.transport.certFingerprint())
	}
	for _, warning := range d.transport.certAndClockWarnings(time.Now()) {
		ready.AddWarning("%s", warning)
	}
	if err := d.checkResetPrivilege(); err != nil {
		ready.AddWarning("%s", err)
	}
	// Warn unless the settings identify this machine uniquely. This check comes last, because it
	// reads every system of an enclosure.
	for _, warning := range d.pinningWarnings(d.readAllSystems()) {
		ready.AddWarning("%s", warning)
	}
	return ready, nil
}

// checkUptime adds a warning to ready if the BMC's uptime cannot be read. While the host is on, it
// also records the BMC's boot time. A later power-off can compare it to tell that the BMC has not
// restarted since, and that its Off reading can be trusted sooner.
func (d *Device) checkUptime(ready *fencing.Readiness) {
	err := d.uptimeErr
	if ready.Reading.State == fencing.PowerOn {
		ready.Reading.BootTime, _, err = d.readBootTime(d.lastSystem.manager)
		if isForbidden(err) {
			uptimeFailures.setDeniedWhileOn(d.config, true)
		}
	}
	const problem = "the BMC's uptime cannot be read, so fencing a host that is already off may take several " +
		"minutes. Quorate has to wait in case the BMC has just restarted and wrongly reports off. "
	switch {
	case isForbidden(err):
		ready.AddWarning(problem+"The BMC denied access to its uptime (HTTP 403). Allow user %q to read the BMC's "+
			"Manager resource", d.config.Username)
	case err != nil:
		ready.AddWarning(problem+"Cause: %s", strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""))
	}
}

// checkResetActions adds an error to ready if the BMC cannot force the machine off. It adds a
// warning if support for that is uncertain, or if the BMC cannot power the machine on again.
func (d *Device) checkResetActions(ready *fencing.Readiness) {
	_, _, err := d.findResetAction(schemas.ForceOffResetType)
	switch {
	case errors.Is(err, fencing.ErrAlreadyInState):
		// The machine is off, and the BMC offers only power-on in that state.
	case err != nil:
		ready.AddError(err)
	default:
		if len(d.lastSystem.allowed) == 0 && d.lastSystem.actionInfo == "" {
			ready.AddWarning("the BMC lists no reset types, so it may not support a forced power-off (ForceOff). " +
				"Fencing will try ForceOff anyway")
		}
		if _, _, err := d.findResetAction(schemas.OnResetType); err != nil {
			ready.AddWarning("this BMC can power the machine off, but cannot power it on again. Cause: %s",
				strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""))
		}
	}
}

// Check warns if the BMC's certificate expires within certExpiryWarning, or if the BMC's clock
// differs from the local clock by more than maxClockOffset.
const (
	certExpiryWarning = 30 * 24 * time.Hour
	maxClockOffset    = 5 * time.Minute
)

// certAndClockWarnings returns a warning if the BMC's certificate has expired or expires soon, and
// a warning if the BMC's clock is wrong, which makes its log hard to compare with other logs. It
// uses the values from the latest connection and response.
func (w *transport) certAndClockWarnings(now time.Time) []string {
	var warnings []string
	if leaf := w.cert.Load(); leaf != nil {
		left := leaf.NotAfter.Sub(now)
		until := leaf.NotAfter.UTC().Format(time.DateOnly)
		switch {
		case left < 0:
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expired on %s. "+
				"Renew the certificate, and update the fingerprint if you have pinned it", until))
		case left < certExpiryWarning:
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expires on %s. "+
				"Renew the certificate, and update the fingerprint if you have pinned it", until))
		}
	}
	if ahead := w.clockOffset.Load(); ahead != nil && ahead.Abs() > maxClockOffset {
		warnings = append(warnings, fmt.Sprintf("the BMC's clock is wrong by %v, "+
			"so its log timestamps will not match those of the witnesses. Set the BMC's clock", ahead.Abs()))
	}
	return warnings
}

// checkResetPrivilege returns an error if the configured account lacks the privilege to reset the
// system, or if that cannot be determined. The privilege is ConfigureComponents in the base
// privilege registry of DSP0266. Check reports the error only as a warning, because not every
// account may read its own role, and vendors differ.
func (d *Device) checkResetPrivilege() error {
	undetermined := func(err error) error {
		return fmt.Errorf("cannot determine whether BMC user %q is allowed to power off the machine. "+
			"To find out, fence the host once in a maintenance window. Cause: %v", d.config.Username, err)
	}
	account, err := d.findAccount()
	if err != nil {
		return undetermined(err)
	}
	link := account.getObject("Links").getObject("Role").getString("@odata.id")
	if link == "" {
		return undetermined(errors.New("the BMC does not report the user's role"))
	}
	role, err := d.fetchLink(link)
	if err != nil {
		return undetermined(err)
	}
	if !slices.Contains(role.getStrings("AssignedPrivileges"), "ConfigureComponents") {
		return fmt.Errorf("the BMC will probably reject a power-off. "+
			"User %q has the role %s, which lacks the privilege ConfigureComponents. "+
			"Give the user the role Operator",
			d.config.Username, account.getString("RoleId"))
	}
	return nil
}

// findAccount returns the account resource of the configured user. It uses this package's tolerant
// JSON parsing instead of gofish's types, so that no malformed response of a BMC can do harm here.
func (d *Device) findAccount() (jsonObject, error) {
	root, err := d.fetchObject("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	service, err := d.fetchLink(root.getObject("AccountService").getString("@odata.id"))
	if err != nil {
		return nil, err
	}
	accounts, err := d.listCollection(service.getObject("Accounts").getString("@odata.id"), "accounts", "")
	if err != nil {
		return nil, err
	}
	for _, link := range accounts {
		if account, err := d.fetchObject(link); err == nil && account.getString("UserName") == d.config.Username {
			return account, nil
		}
	}
	return nil, errors.New("the user was not found among the BMC's accounts")
}

// fetchLink reads the JSON object to which a link points. It refuses links to other servers.
func (d *Device) fetchLink(link string) (jsonObject, error) {
	path, err := localPath(d.origin, link)
	if err != nil {
		return nil, err
	}
	return d.fetchObject(path)
}
