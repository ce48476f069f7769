package redfish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/fencing"
)

// bmcSettleTime is how long after its own restart a BMC may not yet know that its machine is
// running. The time counts from the start of the restart, and the BMC does not respond at all for
// the first one to two minutes.
const bmcSettleTime = 3 * time.Minute

// firstPlausibleYear excludes the default date of a clock that was not set at boot. Such a
// LastResetTime can be the same after every restart. Redfish itself dates from 2015.
const firstPlausibleYear = 2015

// minRestartSilence is how long an interrupted read must have gone unanswered to suggest a restart.
// It is shorter than the time that a fencing attempt allows for one read.
const minRestartSilence = 3 * time.Second

// noteFailedRead starts the wait for an unreadable uptime again, because the BMC may be restarting.
// It ignores a read that ctx interrupted early, which happens at the end of many attempts.
func (d *Device) noteFailedRead(ctx context.Context, began time.Time) {
	if ctx.Err() == nil || time.Since(began) >= minRestartSilence {
		uptimeFailures.forget(d.config)
	}
}

// checkOffIsCredible returns an error if the system reports Off, but that may be wrong. It returns
// nil for every other power state. The error text becomes the raw state of the reading.
//
// A restarting BMC reports Off until it has polled its machine. Trusting that Off would confirm a
// running host as fenced. Unless this device has seen the machine On before, Off is therefore not
// trusted while the system's status is Starting, or within bmcSettleTime after the BMC has started.
// Only some BMCs report their start time. For the others, that last check passes. If the start
// time cannot be read, Off is not trusted until uptimeFailures shows that the failure is permanent.
// HTTP 403 counts as permanent at once if a check got the same status while the host was on.
func (d *Device) checkOffIsCredible(sys system) error {
	if powerState(sys.power) == fencing.PowerOn || sys.state == "Starting" {
		uptimeFailures.forget(d.config)
	}
	if d.sawPoweredOn || powerState(sys.power) != fencing.PowerOff {
		return nil
	}
	if sys.state == "Starting" {
		return errors.New(sys.power + ", but the system may be booting (Status.State is Starting)")
	}
	if d.bmcStartedAt.IsZero() {
		var uptime time.Duration
		// A denied request is not repeated before Close, because that could lock the account.
		if !errors.Is(d.uptimeErr, fencing.ErrPermanent) {
			d.bootTime, uptime, d.uptimeErr = d.readBootTime(sys.manager)
		}
		if d.uptimeErr != nil {
			if isForbidden(d.uptimeErr) && uptimeFailures.wasDeniedWhileOn(d.config) {
				return nil
			}
			if uptimeFailures.record(d.config).isPermanent() {
				return nil
			}
			return fmt.Errorf("%s, but this may be wrong if the BMC has just restarted. "+
				"The BMC's uptime cannot be read: %w", sys.power, d.uptimeErr)
		}
		d.bmcStartedAt = time.Now().Add(-uptime)
	}
	if since := time.Since(d.bmcStartedAt); since < bmcSettleTime {
		return fmt.Errorf("%s, but this may be wrong because the BMC restarted %v ago",
			sys.power, since.Round(time.Second))
	}
	return nil
}

// readBootTime returns when the BMC last started and how long it has been running, both by its own
// clock. The argument is the link to the BMC's Manager resource. If the BMC does not report these
// values, the results are the zero time and bmcSettleTime, so that the BMC counts as settled. An
// implausible boot time is also returned as zero. An error means that the resource could not be
// read, so it is unknown whether the BMC reports these values.
func (d *Device) readBootTime(manager string) (bootTime time.Time, uptime time.Duration, err error) {
	path, err := localPath(d.origin, manager)
	if err != nil {
		return time.Time{}, bmcSettleTime, nil
	}
	hadSession := d.session != ""
	resource, date, err := d.fetchDatedObject(path)
	if err != nil {
		// A refusal makes the device fall back to Basic authentication, which the BMC may not accept
		// at all. If the new login fails, the next operation repeats it and reports the error.
		fellBack := hadSession && d.session == "" && d.client != nil
		if fellBack && errors.Is(err, fencing.ErrPermanent) {
			_ = d.renewLogin(AuthSession, false)
		}
		return time.Time{}, 0, err
	}
	uptimeFailures.forget(d.config)
	uptimeFailures.setDeniedWhileOn(d.config, false)
	began, err := time.Parse(time.RFC3339, resource.getString("LastResetTime"))
	if err != nil {
		return time.Time{}, bmcSettleTime, nil
	}
	now, err := time.Parse(time.RFC3339, cmp.Or(resource.getString("DateTime"), date))
	if err != nil || now.Before(began) {
		return time.Time{}, bmcSettleTime, nil
	}
	if began.Year() < firstPlausibleYear {
		return time.Time{}, now.Sub(began), nil
	}
	return began, now.Sub(began), nil
}
