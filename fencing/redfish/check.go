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
	ready, err := fencing.ReadinessOf(reading, err)
	if err != nil {
		return ready, err
	}
	if !d.answered {
		ready.Fault(fmt.Errorf("the BMC answers, but not with a system that can be read (%s)", reading.Raw))
		return ready, nil
	}
	if reading.State == fencing.PowerOn {
		ready.Reading.BootTime, _ = d.readBootTime(d.last.manager)
	}
	if d.config.HostName == "" {
		ready.HostName = d.last.hostName
	}
	ready.Fault(d.verify(d.last))
	ready.Fault(d.guest())
	if d.pinned() && !d.known && reading.State != fencing.PowerOn {
		ready.Warn("the machine does not tell its %s while it is off: whether it is the right one is seen when it is on", strings.Join(d.pins(), " and "))
	}
	_, _, err = d.action(gofishsystem.ForceOffResetType)
	switch {
	case errors.Is(err, fencing.ErrAlready):
	case err != nil:
		ready.Fault(err)
	default:
		if len(d.last.allowed) == 0 && d.last.actionInfo == "" {
			ready.Warn("the BMC lists no reset types: ForceOff will be tried without knowing that it is offered")
		}
		if _, _, err := d.action(gofishsystem.OnResetType); err != nil {
			ready.Warn("once it is off, the machine cannot be switched on again from here: %v", err)
		}
	}
	switch {
	case reading.State != fencing.PowerUnknown:
	case reading.Raw == "":
		ready.Fault(errors.New("the system has no PowerState: that it is off could never be proven; fence this host by its outlets"))
	default:
		ready.Fault(fmt.Errorf("the power state %q is not one of Redfish's: that it is off could not be proven", reading.Raw))
	}
	if d.last.virtual() {
		ready.Warn("%s is a virtual machine: when it is off, the machine that it runs on is not", describe(d.uri, d.last))
	}
	if d.config.Insecure {
		ready.Warn("the BMC's certificate is not verified: whoever is on the path can read the password and fake the power state; pin it by cert_sha256 %s", d.wire.fingerprint())
	}
	for _, why := range d.wire.aging(time.Now()) {
		ready.Warn("%s", why)
	}
	if why := d.privilege(); why != "" {
		ready.Warn("%s", why)
	}
	for _, why := range d.unpinned(d.others()) { // the last, since every system of an enclosure is read
		ready.Warn("%s", why)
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
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expired on %s: renew it; where its fingerprint is pinned, correct that too", until))
		case left < expiresSoon:
			warnings = append(warnings, fmt.Sprintf("the BMC's certificate expires on %s: renew it; where its fingerprint is pinned, correct that too", until))
		}
	}
	if ahead := w.ahead.Load(); ahead != nil && ahead.Abs() > clockOff {
		warnings = append(warnings, fmt.Sprintf("the BMC's clock is %v off: its own log will not fit ours", ahead.Abs()))
	}
	return warnings
}

// privilege looks up whether the account may reset the system (DSP0266's base privilege registry: ConfigureComponents).
// It returns a warning and no fault: not every account may look itself up, and vendors differ.
func (d *Device) privilege() string {
	unknown := func(err error) string {
		return fmt.Sprintf("it cannot be seen whether user %q may switch the machine off (%v): try it once", d.config.Username, err)
	}
	account, err := d.account()
	if err != nil {
		return unknown(err)
	}
	link := account.object("Links").object("Role").text("@odata.id")
	if link == "" {
		return unknown(errors.New("its account has no link to a role"))
	}
	role, err := d.follow(link)
	if err != nil {
		return unknown(err)
	}
	if !slices.Contains(role.texts("AssignedPrivileges"), "ConfigureComponents") {
		return fmt.Sprintf("user %q has role %s without the privilege ConfigureComponents: the BMC will probably refuse to switch the machine off; give it role Operator",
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
	return nil, errors.New("it is not among the BMC's accounts")
}

// follow fetches what a link leads to.
func (d *Device) follow(link string) (object, error) {
	path, err := localPath(d.origin, link)
	if err != nil {
		return nil, err
	}
	return d.fetch(path)
}
