package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
)

// bmc is a fake fence device whose responses a test controls.
type bmc struct {
	mu    sync.Mutex
	state fencing.PowerState
	fault string

	warning         string
	permanent       bool // permanent makes the fault a fencing.ErrPermanent.
	refusesCommands bool // refusesCommands rejects power commands, while queries still succeed.
	hangs           bool
	checks          int
	switchedAt      time.Time
	booted          time.Time // booted is the boot time of the BMC, or zero if the BMC reports none.
	commands        []string
}

func (b *bmc) set(edit func(*bmc)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	edit(b)
}

func (b *bmc) checkCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.checks
}

// receivedCommands returns the power commands so far, separated by spaces. A repeated command
// counts once, because a new executor sends it again.
func (b *bmc) receivedCommands() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(slices.Compact(slices.Clone(b.commands)), " ")
}

func (b *bmc) Name() string { return "bmc" }

func (b *bmc) Read(ctx context.Context) (fencing.Reading, error) {
	b.mu.Lock()
	state := b.state
	hangs := b.hangs
	fault := b.fault
	permanent := b.permanent
	booted := b.booted
	b.mu.Unlock()
	switch {
	case hangs:
		<-ctx.Done()
		return fencing.Reading{}, ctx.Err()
	case fault != "" && permanent:
		return fencing.Reading{}, fmt.Errorf("%w: %s", fencing.ErrPermanent, fault)
	case fault != "":
		return fencing.Reading{}, errors.New(fault)
	}
	return fencing.Reading{
		State:       state,
		Raw:         string(state),
		At:          time.Now(),
		OffEvidence: fencing.EvidenceObservedOff,
		BootTime:    booted,
	}, nil
}

func (b *bmc) receiveCommand(ctx context.Context, to fencing.PowerState) error {
	if _, err := b.Read(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.refusesCommands {
		return fmt.Errorf("%w: 403 this user may not reset the machine", fencing.ErrPermanent)
	}
	b.commands = append(b.commands, string(to))
	b.state = to
	b.switchedAt = time.Now()
	return nil
}

func (b *bmc) Off(ctx context.Context) error { return b.receiveCommand(ctx, fencing.PowerOff) }
func (b *bmc) On(ctx context.Context) error  { return b.receiveCommand(ctx, fencing.PowerOn) }
func (b *bmc) Close(context.Context) error   { return nil }
func (b *bmc) String() string                { return "bmc" }

func (b *bmc) Check(ctx context.Context) (fencing.Readiness, error) {
	b.mu.Lock()
	b.checks++
	warning := b.warning
	b.mu.Unlock()
	r, err := b.Read(ctx)
	out := fencing.Readiness{Reading: r}
	if warning != "" {
		out.Warnings = []string{warning}
	}
	if err != nil {
		out.Errors = []string{err.Error()}
	}
	return out, err
}

// newFencer returns a Fencer that opens b for every device with the driver "fake".
func newFencer(b *bmc) *Fencer {
	return &Fencer{
		Drivers: map[string]Driver{"fake": func(map[string]string) (fencing.Device, error) { return b, nil }},
	}
}

// newCluster returns three witnesses. w1 is the leader, and considers no other witness alive until
// the test changes that.
func newCluster() *memlog.Node {
	c := memlog.New("w1", "w2", "w3")
	c.SetAlive()
	return c
}

// startLeaderLoop starts the leader loop of a witness, and returns a function that stops it before
// the test ends.
func startLeaderLoop(t *testing.T, n witness.Node, e leader.Executor) (stop func()) {
	return memlog.Go(t, (&leader.Loop{Node: n, Executor: e, Log: slog.New(slog.DiscardHandler)}).Run)
}

// startChecker starts the periodic device checks of a witness.
func startChecker(t *testing.T, n witness.Node, f *Fencer) (c *Checker, stop func()) {
	c = &Checker{Node: n, Fencer: f, Log: slog.New(slog.DiscardHandler)}
	return c, memlog.Go(t, c.Run)
}

func TestOnlyChangesAreRecorded(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOn}
		n := c.Witness("w2")
		startChecker(t, n, newFencer(b))
		time.Sleep(10 * time.Minute)
		if ready, _ := n.State().FenceReadiness("h1", "w2"); ready != host.ReadyYes {
			t.Fatalf("h1 from w2: %s, paths %+v", ready, n.State().Host("h1").FencePaths)
		}
		index, checks := n.State().Index, b.checkCount()
		time.Sleep(2 * time.Hour)
		if n.State().Index != index {
			t.Errorf("two quiet hours wrote %d entries", n.State().Index-index)
		}
		if more := b.checkCount() - checks; more < 3*20 || more > 3*31 {
			t.Errorf("%d checks of three hosts in two hours: want one in about five minutes each", more)
		}

		// A BMC that keeps failing is reported exactly once for each host.
		b.set(func(b *bmc) { b.fault = "401 the password was changed" })
		time.Sleep(20 * time.Minute)
		h := n.State().Host("h1")
		if len(h.FencePaths) != 1 || h.FencePaths[0].Ready || !strings.Contains(h.FencePaths[0].Detail, "401") {
			t.Errorf("paths %+v", h.FencePaths)
		}
		if !n.State().NoWitnessCanFence("h1") || n.State().Index != index+3 {
			t.Errorf("unfenceable %v, %d entries for three hosts",
				n.State().NoWitnessCanFence("h1"), n.State().Index-index)
		}
		alerts := 0
		for _, ev := range n.State().Events(0) {
			if ev.Kind == "unfenceable" && ev.Severity == entry.SeverityAlert && strings.Contains(ev.Text(), "401") {
				alerts++
			}
		}
		if alerts != 3 {
			t.Errorf("%d alerts for three hosts", alerts)
		}
	})
}

func TestSingleFailureIsNotReported(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOn}
		startChecker(t, c, newFencer(b))
		time.Sleep(10 * time.Minute)
		index := c.State().Index
		b.set(func(b *bmc) { b.fault = "connection refused" })
		for before := b.checkCount(); b.checkCount() < before+3; {
			time.Sleep(time.Second) // Each host fails once, and is checked again 15 s later.
			if b.checkCount() > before {
				b.set(func(b *bmc) { b.fault = "" })
			}
		}
		time.Sleep(time.Hour)
		if c.State().Index != index {
			t.Errorf("a BMC that was away once wrote %d entries", c.State().Index-index)
		}
	})
}

func TestUnknownPowerStateIsNotReady(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		got, err := newFencer(&bmc{state: fencing.PowerUnknown}).Check(t.Context(), c.State(), "h1")
		if err != nil || got.Devices[0].Ready {
			t.Errorf("%+v, %v", got, err)
		}
		if _, err := newFencer(&bmc{}).Check(t.Context(), c.State(), "nosuch"); entry.ErrorCode(err) !=
			entry.CodeNotFound {
			t.Errorf("no such host: %v", err)
		}
		// The check of an unresponsive BMC times out.
		began := time.Now()
		got, err = newFencer(&bmc{hangs: true}).Check(t.Context(), c.State(), "h1")
		if err != nil || got.Devices[0].Ready || time.Since(began) > 6*time.Second {
			t.Errorf("%+v, %v after %s", got, err, time.Since(began))
		}
	})
}

// TestWitnessThatReachesTheDeviceExecutes checks that a follower executes the power-off if the
// leader cannot reach the device.
func TestWitnessThatReachesTheDeviceExecutes(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.SetAlive("w1", "w2")
		machine := &bmc{state: fencing.PowerOn}
		blind := &bmc{hangs: true}
		n1, n2 := c, c.Witness("w2")
		startChecker(t, n1, newFencer(blind))
		startChecker(t, n2, newFencer(machine))
		startLeaderLoop(t, n1, newFencer(blind))
		startLeaderLoop(t, n2, newFencer(machine))
		time.Sleep(15 * time.Minute)
		began := time.Now()
		c.ExpireLease(t, 1)
		time.Sleep(3 * time.Second)
		if c.DemoCluster().Primary != "" || machine.receivedCommands() != "off" {
			t.Fatalf("after %s: got primary %q and commands %q, want no primary and one power-off",
				time.Since(began), c.DemoCluster().Primary, machine.receivedCommands())
		}
		for _, a := range n1.State().Actions() {
			if a.ExecutedBy != "w2" {
				t.Errorf("action %+v, want it done by w2", a)
			}
		}
	})
}

// manualDevice is a passive device, which cannot switch the power.
type manualDevice struct{ *bmc }

func (manualDevice) Passive() {}

// TestManualDeviceIsNotAFencePath checks that a manual last level causes no event, and does not
// make a host fenceable.
func TestManualDeviceIsNotAFencePath(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		cfg := *c.State().Config
		cfg.Devices = append(cfg.Devices, host.Device{Name: "door", Driver: "person"})
		cfg.Hosts = append([]host.Host(nil), cfg.Hosts...)
		cfg.Hosts[0].Fence = append(cfg.Hosts[0].Fence, host.FenceStep{Level: 2, Device: "door"})
		c.Must(t, witness.Configure{Config: cfg})
		b := &bmc{state: fencing.PowerOn}
		f := newFencer(b)
		f.Drivers["person"] = func(map[string]string) (fencing.Device, error) {
			return manualDevice{&bmc{state: fencing.PowerUnknown}}, nil
		}
		startChecker(t, c, f)
		time.Sleep(20 * time.Minute)
		if ready, level := c.State().FenceReadiness("h1", "w1"); ready != host.ReadyYes || level != 1 {
			t.Errorf("%s, level %d", ready, level)
		}
		for _, ev := range c.State().Events(0) {
			if ev.Rule == "fence.path" {
				t.Errorf("an event about it: %+v", ev)
			}
		}
		b.set(func(b *bmc) { b.fault = "no route to host" })
		time.Sleep(20 * time.Minute)
		if !c.State().NoWitnessCanFence("h1") {
			t.Error("a host that only an operator can power off counts as fenceable")
		}
	})
}

// TestWarningsAreKeptLocally checks that the Checker returns the warnings of its latest check.
func TestWarningsAreKeptLocally(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOn, warning: "its certificate expires in 9 days"}
		checker := &Checker{Node: c, Fencer: newFencer(b), Log: slog.New(slog.DiscardHandler)}
		if got := checker.Warnings("h1"); len(got) != 0 {
			t.Errorf("got the warnings %v before the first check, want none", got)
		}
		memlog.Go(t, checker.Run)
		time.Sleep(10 * time.Minute)
		if got := checker.Warnings("h1"); len(got) != 1 || got[0] != "bmc: its certificate expires in 9 days" {
			t.Errorf("got %v", got)
		}
		b.set(func(b *bmc) { b.warning = "" })
		time.Sleep(10 * time.Minute)
		if got := checker.Warnings("h1"); len(got) != 0 {
			t.Errorf("got the warnings %v after the fix, want none", got)
		}
	})
}

// TestCheckerStarvesNoHost checks that no host is starved if there are more hosts than can be
// checked in one interval.
func TestCheckerStarvesNoHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := witness.Config{Devices: []host.Device{{Name: "d", Driver: "x"}}}
		for i := range 4000 {
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      fmt.Sprint(i),
				Addresses: []string{fmt.Sprintf("fd00::%x", i)},
				Fence:     []host.FenceStep{{Level: 1, Device: "d"}},
			})
		}
		s, _, _ := witness.New().Apply(entry.Entry{Index: 1, Cmd: witness.Configure{Config: cfg}})
		c, seen := &Checker{}, map[string]bool{}
		c.initDefaults()
		for range 510 {
			for _, host := range c.takeDueHosts(s) {
				seen[host] = true
				delete(c.busy, host)
				c.rescheduleCheck(host, time.Now().Add(c.Timing.Interval))
			}
			time.Sleep(time.Second)
		}
		if n := testing.AllocsPerRun(5, func() { c.takeDueHosts(s) }); len(seen) != 4000 || n > 10 {
			t.Errorf("checked %d hosts with %v allocations per second, want 4000 hosts and at most 10 allocations",
				len(seen), n)
		}
	})
}

// TestOutcomesAndEvidenceKindsMatchTheLog checks that the strings of package fencing can be written
// to the Raft log unchanged.
func TestOutcomesAndEvidenceKindsMatchTheLog(t *testing.T) {
	outcomes := []fencing.Outcome{fencing.Confirmed, fencing.Refused, fencing.Unknown}
	loggedOutcomes := []cluster.Outcome{cluster.OutcomeConfirmed, cluster.OutcomeRefused, cluster.OutcomeUnknown}
	if got, want := fmt.Sprint(outcomes), fmt.Sprint(loggedOutcomes); got != want {
		t.Errorf("outcomes %s, in the log %s", got, want)
	}
	kinds := []fencing.EvidenceKind{
		fencing.EvidenceObservedOff, fencing.EvidenceFeedsOff, fencing.EvidenceStorage, fencing.EvidenceSelfFenced,
		fencing.EvidenceUnknown,
	}
	if got := fmt.Sprint(kinds); got != fmt.Sprint(deviceEvidenceKinds) {
		t.Errorf("grades %s, in the log %s", got, deviceEvidenceKinds)
	}
}
