package watchdog

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/options"
)

// Kind is the type of watchdog that a host uses.
type Kind string

// A hardware watchdog resets the host regardless of the state of its kernel. A software watchdog
// (Linux softdog) is part of the kernel, so it does not fire if the kernel hangs with interrupts
// disabled, or if the host is paused and later resumed.
const (
	Hardware Kind = "hardware"
	Software Kind = "software"
)

// Contract describes the behavior that a self-fencing host guarantees:
//
//   - The host arms its watchdog with Timeout before it acquires a lease, and gives up its leases
//     if it cannot arm the watchdog.
//   - The host feeds the watchdog only within FeedInterval of a lease renewal that the witnesses
//     have acknowledged. The interval starts when the renewal was sent, not when the response
//     arrived, and is measured with a clock that keeps running during suspend (CLOCK_BOOTTIME).
//   - The host does not disarm the watchdog (no "magic close") while it holds a lease. It does not
//     request a lease again until it has been reset or has released its leases.
//
// The host is therefore reset at most FeedInterval + Timeout after it sent its last acknowledged
// renewal.
type Contract struct {
	Kind Kind
	// Timeout is the watchdog timeout as read back from the driver, because hardware rounds the
	// requested value.
	Timeout time.Duration
	// FeedInterval is how long after sending a renewal the host may still feed the watchdog.
	FeedInterval time.Duration
	// Margin allows for clock drift and for the reset itself. Zero selects the default, which is
	// half of Timeout or the required minimum, whichever is longer.
	Margin time.Duration
	// Nowayout is true if the watchdog cannot be disarmed, even if the daemon crashes and its file
	// is closed.
	Nowayout bool
}

// These constants limit a contract. A timeout below one second resets healthy hosts, and a timeout
// above ten minutes is too long to wait for.
const (
	minTimeout = time.Second
	maxTimeout = 10 * time.Minute
	minMargin  = time.Second
	// maxDriftPPM is the largest rate difference between two clocks, in parts per million. It
	// assumes two crystals with an error of 100 ppm each.
	maxDriftPPM = 200
)

// Validate returns an error that lists every invalid field, or nil if the contract is valid.
func (c Contract) Validate() error {
	errs := options.Errors{Driver: "watchdog"}
	if c.Kind != Hardware && c.Kind != Software {
		errs.Add("kind: %q is invalid. Use %s or %s", c.Kind, Hardware, Software)
	}
	if c.Timeout < minTimeout || c.Timeout > maxTimeout {
		errs.Add("timeout: %v is not between %v and %v", c.Timeout, minTimeout, maxTimeout)
	}
	if c.FeedInterval < 0 || c.FeedInterval > maxTimeout {
		errs.Add("feed_interval: %v is not between 0 and %v", c.FeedInterval, maxTimeout)
	}
	if required := c.requiredMargin(); c.Margin != 0 && c.Margin < required {
		errs.Add("margin: %v is too short. Use at least %v. The margin must cover clock drift and the time that the "+
			"reset takes",
			c.Margin, required)
	}
	return errs.Err()
}

// requiredMargin returns the shortest safe Margin: one second for the reset itself, plus the
// largest clock drift over FeedInterval + Timeout.
func (c Contract) requiredMargin() time.Duration {
	return minMargin + (c.FeedInterval+c.Timeout)*maxDriftPPM/1e6
}

// ResetDelay returns the time after the last acknowledged renewal by which the host has certainly
// been reset. The delay is never less than twice the watchdog timeout, like SBD's msgwait (sbd(8)).
func (c Contract) ResetDelay() time.Duration {
	margin := c.Margin
	if margin == 0 {
		margin = max(c.Timeout/2, c.requiredMargin())
	}
	return max(c.FeedInterval+c.Timeout+margin, 2*c.Timeout)
}

// HostStatus is what the witnesses know about a host that may have fenced itself. Now and
// LastRenewal both use the clock of the Raft log.
type HostStatus struct {
	Now time.Duration
	// LastRenewal is the time of the last renewal that any witness may have acknowledged.
	LastRenewal time.Duration
	// RenewalsRejected is true if the Raft log rejects all renewals after LastRenewal, so that no
	// later renewal can be acknowledged.
	RenewalsRejected bool
	// Armed is true if the host reported in its last renewal that its watchdog is armed under this
	// contract.
	Armed bool
	// Maintenance is true in a mode in which the host does not arm the watchdog, or feeds it
	// without contacting the witnesses.
	Maintenance bool
	// OtherLevelsTried is true if every way to power the host off from outside was tried, and none
	// confirmed a power-off.
	OtherLevelsTried bool
}

// IsSelfFenced reports whether the watchdog has certainly reset the host. If not, the error gives
// the reason. If the only reason is that ResetDelay has not passed yet, the duration is the
// remaining wait.
//
// A false positive would allow a promotion while the old primary still runs, so every precondition
// of the contract must be known to hold.
func (c Contract) IsSelfFenced(status HostStatus) (bool, time.Duration, error) {
	if err := c.Validate(); err != nil {
		return false, 0, err
	}
	switch {
	case !status.Armed:
		return false, 0, errors.New("the host may still be running, because it never reported an armed watchdog")
	case status.Maintenance:
		return false, 0, errors.New("the host may still be running. Maintenance mode is on, so the watchdog might " +
			"not reset the host")
	case !status.RenewalsRejected:
		return false, 0, errors.New(
			"the host may still be running, because the witnesses still accept lease renewals from it. " +
				"The watchdog resets the host only after the renewals stop",
		)
	case !status.OtherLevelsTried:
		return false, 0, errors.New("the host may still be running. The other fencing levels have not been tried " +
			"yet, and Quorate relies on the watchdog only as a last resort")
	case c.Kind == Software && !c.Nowayout:
		return false, 0, errors.New("the host may still be running, because its software watchdog can be disarmed. " +
			"To prevent disarming, load softdog with nowayout=1")
	case status.Now < status.LastRenewal:
		return false, 0, errors.New("the host may still be running. Its last lease renewal has a timestamp in the " +
			"future, so Quorate cannot tell when the watchdog resets the host")
	}
	left := c.ResetDelay() - (status.Now - status.LastRenewal)
	if left > 0 {
		return false, left, fmt.Errorf("the host may still be running. "+
			"The watchdog may need another %v to reset the host", left)
	}
	return true, 0, nil
}
