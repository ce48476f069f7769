package watchdog

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/options"
)

// Kind of the watchdog in the machine.
type Kind string

// A hardware watchdog resets the machine whatever its kernel does. A software watchdog (Linux softdog) is the kernel, and
// bites neither when the kernel hangs with interrupts off nor when the machine is paused and goes on later.
const (
	Hardware Kind = "hardware"
	Software Kind = "software"
)

// Contract is what a machine that fences itself promises:
//
//  1. It arms its watchdog with Timeout before it holds anything, and stops holding if it cannot.
//  2. It feeds the watchdog only within Feed of a renewal that the witnesses have acknowledged. The time counts from when the
//     renewal was sent, not from when the answer came, by a clock that goes on while the machine is suspended
//     (CLOCK_BOOTTIME).
//  3. It does not disarm the watchdog (no magic close) while it holds anything, and asks for nothing to be held again before
//     it has been reset or has released what it held.
//
// So at the latest Feed + Timeout after it has sent its last acknowledged renewal, it has been reset.
type Contract struct {
	Kind         Kind
	Timeout      time.Duration // of the watchdog, as read back from the driver: hardware rounds
	FeedInterval time.Duration // after a renewal's sending, for which the watchdog may still be fed
	Margin       time.Duration // for clocks that run at different rates, and for the reset itself; default: half of Timeout
	Nowayout     bool          // the kernel cannot disarm the watchdog any more, even if the daemon crashes and its file is closed
}

// Limits. A watchdog below a second resets healthy machines; beyond ten minutes nobody waits.
const (
	minTimeout = time.Second
	maxTimeout = 10 * time.Minute
	minMargin  = time.Second
	maxDrift   = 200 // parts per million at which two clocks may run apart (two crystals at 100 each)
)

// Validate reports every fault at once.
func (c Contract) Validate() error {
	faults := options.Errors{Driver: "watchdog"}
	if c.Kind != Hardware && c.Kind != Software {
		faults.Add("kind: %q is invalid. Use %s or %s", c.Kind, Hardware, Software)
	}
	if c.Timeout < minTimeout || c.Timeout > maxTimeout {
		faults.Add("timeout: %v is not between %v and %v", c.Timeout, minTimeout, maxTimeout)
	}
	if c.FeedInterval < 0 || c.FeedInterval > maxTimeout {
		faults.Add("feed_interval: %v is not between 0 and %v", c.FeedInterval, maxTimeout)
	}
	if least := c.leastMargin(); c.Margin != 0 && c.Margin < least {
		faults.Add("margin: %v is too short. At least %v is required to allow for clock drift and for the watchdog to reset the host", c.Margin, least)
	}
	return faults.Err()
}

// leastMargin: what clocks can run apart over the whole time, and a second for the reset.
func (c Contract) leastMargin() time.Duration {
	return minMargin + (c.FeedInterval+c.Timeout)*maxDrift/1e6
}

// ResetDelay is how long a machine must have been unheard of, counted from its last acknowledged renewal, before it must have
// been reset. With the default margin it is never less than twice the watchdog's time, as SBD's msgwait (sbd(8)).
func (c Contract) ResetDelay() time.Duration {
	margin := c.Margin
	if margin == 0 {
		margin = max(c.Timeout/2, c.leastMargin())
	}
	return max(c.FeedInterval+c.Timeout+margin, 2*c.Timeout)
}

// HostStatus is what is known of a machine that is said to have fenced itself. Its times are of one clock, the log's.
type HostStatus struct {
	Now              time.Duration
	LastRenewal      time.Duration // the last renewal that any witness may have acknowledged
	RenewalsRejected bool          // from Acknowledged on renewals are refused, by the log: no later one can be acknowledged
	Armed            bool          // the machine said at its last renewal that its watchdog is armed, with this contract
	Maintenance      bool          // a mode in which the machine does not arm the watchdog, or feeds it without witnesses
	OtherLevelsTried bool          // every way to switch it off from outside was tried, and none has proven anything
}

// IsSelfFenced reports whether the machine must have fenced itself; else why not, and how long is left where only time is lacking.
func (c Contract) IsSelfFenced(s HostStatus) (bool, time.Duration, error) {
	if err := c.Validate(); err != nil {
		return false, 0, err
	}
	switch {
	case !s.Armed:
		return false, 0, errors.New("cannot assume self-fencing because the host never reported an armed watchdog")
	case s.Maintenance:
		return false, 0, errors.New("cannot assume self-fencing in maintenance mode. In this mode, the watchdog may not reset a host that has lost its lease")
	case !s.RenewalsRejected:
		return false, 0, errors.New("cannot assume self-fencing because the witnesses still accept lease renewals from the host")
	case !s.OtherLevelsTried:
		return false, 0, errors.New("cannot assume self-fencing until the other fencing levels have been tried")
	case c.Kind == Software && !c.Nowayout:
		return false, 0, errors.New("cannot assume self-fencing because the software watchdog can be disarmed. Load softdog with nowayout=1")
	case s.Now < s.LastRenewal:
		return false, 0, errors.New("cannot assume self-fencing because the clock is inconsistent. The last lease renewal appears to be in the future")
	}
	left := c.ResetDelay() - (s.Now - s.LastRenewal)
	if left > 0 {
		return false, left, fmt.Errorf("cannot assume self-fencing yet. The watchdog may need another %v to reset the host", left)
	}
	return true, 0, nil
}
