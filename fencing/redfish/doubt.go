package redfish

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/fencing"
)

// settles is how long after its own restart a BMC may not know yet that its machine runs. It counts from the beginning of
// the restart, of which the first one to two minutes pass before anything answers.
const settles = 3 * time.Minute

// firstPlausibleYear excludes the default date of a clock that was not set at boot. Such a
// LastResetTime can be the same after every restart. Redfish itself dates from 2015.
const firstPlausibleYear = 2015

// doubt says what speaks against an "Off" that nobody has brought about since we look; empty if nothing does. A BMC that
// restarts says Off until it has looked at its machine, and some tell that they have.
func (d *Device) doubt(sys system) string {
	switch {
	case d.ran || powerState(sys.power) != fencing.PowerOff:
		return ""
	case sys.state == "Starting":
		return sys.power + ", but Status.State is Starting"
	}
	if d.restarted.IsZero() {
		var uptime time.Duration
		d.bootTime, uptime = d.readBootTime(sys.manager)
		d.restarted = time.Now().Add(-uptime)
	}
	if since := time.Since(d.restarted); since < settles {
		return fmt.Sprintf("%s, but the BMC restarted %v ago and may be wrong", sys.power, since.Round(time.Second))
	}
	return ""
}

// readBootTime returns when the BMC last started and how long it has run, both by its own clock.
// If the BMC does not report that, the results are the zero time and settles.
func (d *Device) readBootTime(manager string) (bootTime time.Time, uptime time.Duration) {
	path, err := localPath(d.origin, manager)
	if err != nil {
		return time.Time{}, settles
	}
	r, err := d.get(path)
	if err != nil || r.status != http.StatusOK {
		return time.Time{}, settles
	}
	o, err := parseObject(r.body)
	if err != nil {
		return time.Time{}, settles
	}
	began, err := time.Parse(time.RFC3339, o.text("LastResetTime"))
	if err != nil {
		return time.Time{}, settles
	}
	now, err := time.Parse(time.RFC3339, cmp.Or(o.text("DateTime"), r.date))
	if err != nil || now.Before(began) {
		return time.Time{}, settles
	}
	if began.Year() < firstPlausibleYear {
		return time.Time{}, now.Sub(began)
	}
	return began, now.Sub(began)
}
