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

func contract() watchdog.Contract {
	return watchdog.Contract{Kind: watchdog.Hardware, Timeout: 15 * s, FeedInterval: 10 * s}
}

func TestSilence(t *testing.T) {
	for _, c := range []struct {
		contract watchdog.Contract
		want     time.Duration
	}{
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: 15 * s}, 30 * s}, // SBD: msgwait = 2 x watchdog
		{contract(), 32500 * time.Millisecond},
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: 10 * s, FeedInterval: 10 * s, Margin: 2 * s}, 22 * s},
		{watchdog.Contract{Kind: watchdog.Hardware, Timeout: s}, 2000200 * time.Microsecond}, // a second for the reset, and drift
	} {
		if got := c.contract.ResetDelay(); got != max(c.want, 2*c.contract.Timeout) {
			t.Errorf("%+v: %v, want %v", c.contract, got, c.want)
		}
	}
}

// TestSilenceOutlastsTheMachine plays random machines that keep the contract, on clocks that run apart by up to 100 ppm each,
// and asks for the silence from the moment of the last acknowledgement: none of them runs any more when it is proven.
func TestSilenceOutlastsTheMachine(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 100_000 {
		c := watchdog.Contract{
			Kind: watchdog.Hardware, Timeout: s + time.Duration(r.Int64N(int64(600*s-s))), FeedInterval: time.Duration(r.Int64N(int64(600 * s))),
		}
		drift := 1 + (2*r.Float64()-1)*100e-6 // of the machine's clock against true time
		logDrift := 1 + (2*r.Float64()-1)*100e-6
		sent := time.Duration(r.Int64N(int64(100 * s)))
		acknowledged := sent + time.Duration(r.Int64N(int64(5*s))) // by the witness, on the way or late
		// The machine feeds last at Feed after sending, and is reset Timeout after that, by its own clock; the reset takes up to a second.
		reset := sent + time.Duration(float64(c.FeedInterval+c.Timeout)/drift) + time.Duration(r.Int64N(int64(s)))
		// The log's clock shows the silence when this much true time has passed.
		proven := acknowledged + time.Duration(float64(c.ResetDelay())/logDrift)
		if proven < reset {
			t.Fatalf("%+v: proven at %v, but it runs until %v", c, proven, reset)
		}
	}
}

func TestProven(t *testing.T) {
	good := watchdog.HostStatus{Now: 132500 * time.Millisecond, LastRenewal: 100 * s, RenewalsRejected: true, Armed: true, OtherLevelsTried: true}
	if ok, left, err := contract().IsSelfFenced(good); !ok || left != 0 || err != nil {
		t.Fatal(ok, left, err)
	}
	for name, change := range map[string]func(*watchdog.Contract, *watchdog.HostStatus){
		"a moment before":    func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.Now-- },
		"never armed":        func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.Armed = false },
		"maintenance":        func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.Maintenance = true },
		"still accepted":     func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.RenewalsRejected = false },
		"nothing else tried": func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.OtherLevelsTried = false },
		"clock behind":       func(_ *watchdog.Contract, k *watchdog.HostStatus) { k.Now = 99 * s },
		"can be disarmed":    func(c *watchdog.Contract, _ *watchdog.HostStatus) { c.Kind = watchdog.Software },
		"no contract":        func(c *watchdog.Contract, _ *watchdog.HostStatus) { c.Timeout = 0 },
	} {
		c, k := contract(), good
		change(&c, &k)
		ok, left, err := c.IsSelfFenced(k)
		if ok || err == nil {
			t.Errorf("%s: proven", name)
		}
		if (left == 1) != (name == "a moment before") {
			t.Errorf("%s: %v left", name, left)
		}
	}
}

// TestNeverProves: the driver itself proves nothing, whatever time has passed.
func TestNeverProves(t *testing.T) {
	d := fencetest.Open(t, watchdog.New, watchdog.Config{Contract: contract()})
	fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Refused, "32.5s", d)
}

func TestSettings(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, watchdog.Open, map[string]string{"timeout": "1h", "feed_interval": "-1s", "margin": "x", "kind": "cat", "nowayout": "perhaps", "colour": "red"}, "watchdog: ", "timeout", "feed_interval", "margin", "kind", "nowayout", "colour")
	fencetest.ExpectInvalidSettings(t, watchdog.Open, map[string]string{"timeout": "10s", "margin": "1s"}, "")
	soft := fencetest.Open(t, watchdog.Open, map[string]string{"timeout": "10s", "kind": "software"})
	if ready, err := soft.Check(t.Context()); err != nil || ready.Ready() {
		t.Errorf("%+v, %v", ready, err)
	}
}
