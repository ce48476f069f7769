package redfish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gofishsystem "github.com/stmcginnis/gofish/redfish"

	"github.com/quorate/quorate/fencing"
)

// Check logs in, reads the state, compares the identity, looks for ForceOff and for the privilege to send it.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if !d.answered {
		ready.AddError(fmt.Errorf("the power state of the host is unknown. The BMC responds, but its system resource cannot be read (%s)", reading.Raw))
		return ready, nil
	}
	if reading.State == fencing.PowerOn {
		ready.Reading.BootTime, _ = d.readBootTime(d.last.manager)
	}
	if d.config.HostName == "" {
		ready.HostName = d.last.hostName
	}
	ready.AddError(d.verify(d.last))
	ready.AddError(d.guest())
	if d.pinned() && !d.known && reading.State != fencing.PowerOn {
		ready.AddWarning("cannot verify the identity of the machine because it does not report its %s while it is off. "+
			"Run `witnessctl fence test` again when the machine is on", strings.Join(d.pins(), " and "))
	}
	_, _, err = d.action(gofishsystem.ForceOffResetType)
	switch {
	case errors.Is(err, fencing.ErrAlreadyInState):
	case err != nil:
		ready.AddError(err)
	default:
		if len(d.last.allowed) == 0 && d.last.actionInfo == "" {
			ready.AddWarning("the BMC lists no reset types, so it may not support a forced power-off (ForceOff). Fencing will try ForceOff anyway")
		}
		if _, _, err := d.action(gofishsystem.OnResetType); err != nil {
			ready.AddWarning("this BMC can power the machine off, but cannot power it on again: %v", err)
		}
	}
	switch {
	case reading.State != fencing.PowerUnknown:
	case reading.Raw == "":
		ready.AddError(errors.New("a power-off cannot be confirmed because the BMC's system resource has no PowerState. Use a PDU to fence this host"))
	default:
		ready.AddError(fmt.Errorf("a power-off cannot be confirmed through this BMC. It reports %q, which is not a valid Redfish power state", reading.Raw))
	}
	if d.last.virtual() {
		ready.AddWarning("%s is a virtual machine. Fencing it does not power off the physical host", describe(d.uri, d.last))
	}
	if d.config.Insecure {
		ready.AddWarning("the BMC's certificate is not verified. An attacker on the network can read the password and forge the power state. "+
			"To pin the certificate, set `cert_sha256` to %s", d.wire.fingerprint())
	}
	for _, why := range d.wire.aging(time.Now()) {
		ready.AddWarning("%s", why)
	}
	if why := d.privilege(); why != "" {
		ready.AddWarning("%s", why)
	}
	for _, why := range d.unpinned(d.others()) { // the last, since every system of an enclosure is read
		ready.AddWarning("%s", why)
	}
	return ready, nil
}

// Limits beyond which Check speaks up.
const (
	expiresSoon = 30 * 24 * time.Hour
	clockOff    = 5 * time.Minute
)

// aging lists what will stop the BMC from being trusted, or makes its log hard to read.
func (w *wire) aging(now time.Time) []string {
	var warnings []string
	if leaf := w.cert.Load(); leaf != nil {
		left := leaf.NotAfter.Sub(now)
		until := leaf.NotAfter.UTC().Format(time.DateOnly)
		switch {
		case left < 0:
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expired on %s. Renew the certificate, and update the fingerprint if you have pinned it", until))
		case left < expiresSoon:
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expires on %s. Renew the certificate, and update the fingerprint if you have pinned it", until))
		}
	}
	if ahead := w.ahead.Load(); ahead != nil && ahead.Abs() > clockOff {
		warnings = append(warnings, fmt.Sprintf("the BMC's clock is %v off, so its log timestamps will not match those of the witnesses. Set the BMC's clock", ahead.Abs()))
	}
	return warnings
}

// privilege looks up whether the account may reset the system (DSP0266's base privilege registry: ConfigureComponents).
// It returns a warning and no fault: not every account may look itself up, and vendors differ.
func (d *Device) privilege() string {
	unknown := func(err error) string {
		return fmt.Sprintf("cannot determine whether BMC user %q is allowed to power off the machine. "+
			"To find out, fence the host once in a maintenance window. Cause: %v", d.config.Username, err)
	}
	account, err := d.account()
	if err != nil {
		return unknown(err)
	}
	link := account.object("Links").object("Role").text("@odata.id")
	if link == "" {
		return unknown(errors.New("the account has no link to a role"))
	}
	role, err := d.follow(link)
	if err != nil {
		return unknown(err)
	}
	if !slices.Contains(role.texts("AssignedPrivileges"), "ConfigureComponents") {
		return fmt.Sprintf("the BMC will probably reject a power-off. User %q has the role %s, which lacks the privilege ConfigureComponents. "+
			"Give the user the role Operator",
			d.config.Username, account.text("RoleId"))
	}
	return ""
}

// account is that of the configured user. It is read as everything else is, and not by gofish's types: no answer of a BMC
// may do harm here.
func (d *Device) account() (object, error) {
	root, err := d.fetch("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	service, err := d.follow(root.object("AccountService").text("@odata.id"))
	if err != nil {
		return nil, err
	}
	accounts, err := d.collection(service.object("Accounts").text("@odata.id"), "accounts", "")
	if err != nil {
		return nil, err
	}
	for _, link := range accounts {
		if account, err := d.fetch(link); err == nil && account.text("UserName") == d.config.Username {
			return account, nil
		}
	}
	return nil, errors.New("the user was not found among the BMC's accounts")
}

// follow fetches what a link leads to.
func (d *Device) follow(link string) (object, error) {
	path, err := localPath(d.origin, link)
	if err != nil {
		return nil, err
	}
	return d.fetch(path)
}
