package watchdog_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/watchdog"
)

const s = time.Second

func newContract() watchdog.Contract {
	return watchdog.Contract{Kind: watchdog.Hardware, Timeout: 15 * s, FeedInterval: 10 * s}
}

func TestResetDelay(t *testing.T) {
	for _, c := range []struct {
		contract watchdog.Contract
		want     time.Duration
	}{
		// SBD's msgwait is twice the watchdog timeout.
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: 15 * s}, 30 * s},
		{newContract(), 32500 * time.Millisecond},
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: 10 * s, FeedInterval: 10 * s, Margin: 2 * s}, 22 * s},
		// The margin is one second for the reset, plus the clock drift.
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: s}, 2000200 * time.Microsecond},
	} {
		if got := c.contract.ResetDelay(); got != max(c.want, 2*c.contract.Timeout) {
			t.Errorf("%+v: %v, want %v", c.contract, got, c.want)
		}
	}
}

// TestHostIsResetWithinResetDelay simulates random hosts that obey the contract, with clocks that
// are each off by up to 100 ppm. No host may still run once ResetDelay has passed since the last
// acknowledgment.
func TestHostIsResetWithinResetDelay(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 100_000 {
		timeout := s + time.Duration(r.Int64N(int64(600*s-s)))
		feedInterval := time.Duration(r.Int64N(int64(600 * s)))
		c := watchdog.Contract{Kind: watchdog.Hardware, Timeout: timeout, FeedInterval: feedInterval}
		drift := 1 + (2*r.Float64()-1)*100e-6 // This is the rate of the host's clock relative to true time.
		logDrift := 1 + (2*r.Float64()-1)*100e-6
		sent := time.Duration(r.Int64N(int64(100 * s)))
		// The renewal may be delayed in the network or in the witness.
		acknowledged := sent + time.Duration(r.Int64N(int64(5*s)))
		// The host last feeds the watchdog FeedInterval after sending, and the watchdog fires
		// Timeout later by the host's clock. The reset takes up to a second.
		reset := sent + time.Duration(float64(c.FeedInterval+c.Timeout)/drift) + time.Duration(r.Int64N(int64(s)))
		// This is the true time at which ResetDelay has passed on the clock of the Raft log.
		proven := acknowledged + time.Duration(float64(c.ResetDelay())/logDrift)
		if proven < reset {
			t.Fatalf("%+v: the host counts as fenced at %v, but it runs until %v", c, proven, reset)
		}
	}
}

func TestIsSelfFenced(t *testing.T) {
	good := watchdog.HostStatus{
		Now:              132500 * time.Millisecond,
		LastRenewal:      100 * s,
		RenewalsRejected: true,
		Armed:            true,
		OtherLevelsTried: true,
	}
	if ok, left, err := newContract().IsSelfFenced(good); !ok || left != 0 || err != nil {
		t.Fatal(ok, left, err)
	}
	for name, change := range map[string]func(*watchdog.Contract, *watchdog.HostStatus){
		"a moment before": func(_ *watchdog.Contract, status *watchdog.HostStatus) { status.Now-- },
		"never armed":     func(_ *watchdog.Contract, status *watchdog.HostStatus) { status.Armed = false },
		"maintenance":     func(_ *watchdog.Contract, status *watchdog.HostStatus) { status.Maintenance = true },
		"still accepted": func(_ *watchdog.Contract, status *watchdog.HostStatus) {
			status.RenewalsRejected = false
		},
		"nothing else tried": func(_ *watchdog.Contract, status *watchdog.HostStatus) {
			status.OtherLevelsTried = false
		},
		"clock behind":    func(_ *watchdog.Contract, status *watchdog.HostStatus) { status.Now = 99 * s },
		"can be disarmed": func(c *watchdog.Contract, _ *watchdog.HostStatus) { c.Kind = watchdog.Software },
		"no contract":     func(c *watchdog.Contract, _ *watchdog.HostStatus) { c.Timeout = 0 },
	} {
		c, status := newContract(), good
		change(&c, &status)
		ok, left, err := c.IsSelfFenced(status)
		if ok || err == nil {
			t.Errorf("%s: the host counts as fenced or there is no error, want an error", name)
		}
		if (left == 1) != (name == "a moment before") {
			t.Errorf("%s: %v left", name, left)
		}
	}
}

// TestDriverNeverConfirmsPowerOff checks that the driver refuses a power-off and names the reset
// delay.
func TestDriverNeverConfirmsPowerOff(t *testing.T) {
	d := fencetest.Open(t, watchdog.New, watchdog.Config{Contract: newContract()})
	fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Refused, "32.5s", d)
}

func TestSettings(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, watchdog.Open,
		map[string]string{
			"timeout":       "1h",
			"feed_interval": "-1s",
			"margin":        "x",
			"kind":          "cat",
			"nowayout":      "perhaps",
			"colour":        "red",
		}, "watchdog: ", "timeout", "feed_interval", "margin", "kind", "nowayout", "colour")
	fencetest.ExpectInvalidSettings(t, watchdog.Open, map[string]string{"timeout": "10s", "margin": "1s"}, "")
	soft := fencetest.Open(t, watchdog.Open, map[string]string{"timeout": "10s", "kind": "software"})
	if ready, err := soft.Check(t.Context()); err != nil || ready.Ready() {
		t.Errorf("%+v, %v", ready, err)
	}
}
