package redfish

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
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

// checkOffIsCredible returns an error if the system reports Off, but that may be wrong. It returns
// nil for every other power state. The error text becomes the raw state of the reading.
//
// A restarting BMC reports Off until it has polled its machine. Trusting that Off would confirm a
// running host as fenced. Unless this device has seen the machine On before, Off is therefore not
// trusted while the system's status is Starting, or within bmcSettleTime after the BMC has started.
// Only some BMCs report their start time. For the others, that last check passes.
func (d *Device) checkOffIsCredible(sys system) error {
	if d.sawPoweredOn || powerState(sys.power) != fencing.PowerOff {
		return nil
	}
	if sys.state == "Starting" {
		return errors.New(sys.power + ", but Status.State is Starting")
	}
	if d.bmcStartedAt.IsZero() {
		var uptime time.Duration
		d.bootTime, uptime = d.readBootTime(sys.manager)
		d.bmcStartedAt = time.Now().Add(-uptime)
	}
	if since := time.Since(d.bmcStartedAt); since < bmcSettleTime {
		return fmt.Errorf("%s, but the BMC restarted %v ago and may be wrong", sys.power, since.Round(time.Second))
	}
	return nil
}

// readBootTime returns when the BMC last started and how long it has been running, both by its own
// clock. The argument is the link to the BMC's Manager resource. If the BMC does not report these
// values, the results are the zero time and bmcSettleTime, so that the BMC counts as settled. An
// implausible boot time is also returned as zero.
func (d *Device) readBootTime(manager string) (bootTime time.Time, uptime time.Duration) {
	path, err := localPath(d.origin, manager)
	if err != nil {
		return time.Time{}, bmcSettleTime
	}
	r, err := d.get(path)
	if err != nil || r.status != http.StatusOK {
		return time.Time{}, bmcSettleTime
	}
	resource, err := parseObject(r.body)
	if err != nil {
		return time.Time{}, bmcSettleTime
	}
	began, err := time.Parse(time.RFC3339, resource.getString("LastResetTime"))
	if err != nil {
		return time.Time{}, bmcSettleTime
	}
	now, err := time.Parse(time.RFC3339, cmp.Or(resource.getString("DateTime"), r.date))
	if err != nil || now.Before(began) {
		return time.Time{}, bmcSettleTime
	}
	if began.Year() < firstPlausibleYear {
		return time.Time{}, now.Sub(began)
	}
	return began, now.Sub(began)
}
