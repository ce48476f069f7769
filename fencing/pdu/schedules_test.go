package pdu

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
)

var (
	schedules = flag.Int("schedules", 1000, "how many schedules TestSchedules plays; make campaigns plays a million")
	seed      = flag.Uint64("seed", 0, "play this schedule of TestSchedules only")
	firstSeed = flag.Uint64("first-seed", 1, "the first schedule of TestSchedules")
)

// TestSchedules runs the real driver against every product in turn, in virtual time and with random
// faults. The faults include late, refused, ignored or stuck switching, late or lost responses,
// reboots by other users, PDU restarts and aborted operations.
//
// An outlet must never be confirmed off if it is on, or comes back on because of an earlier event.
// No other outlet may be switched.
func TestSchedules(t *testing.T) {
	first, last := *firstSeed, *firstSeed+uint64(*schedules)-1
	if *seed != 0 {
		first, last = *seed, *seed
	}
	names, profiles := productNames(), snmppdu.Profiles()
	confirmed := map[string]int{}
	sum := map[fencing.Outcome]int{}
	for n := first; n <= last && !t.Failed(); n++ {
		name := names[n%uint64(len(names))]
		synctest.Test(t, func(t *testing.T) {
			outcome := playSchedule(t, n, name, profiles[name])
			if sum[outcome]++; outcome == fencing.Confirmed {
				confirmed[name]++
			}
		})
		if t.Failed() {
			t.Logf("replay: go test ./fencing/pdu -run TestSchedules -args -seed %d", n)
		}
	}
	t.Logf("seeds %d to %d of %d products: %v", first, last, len(names), sum)
	isFullRun := *seed == 0 && *schedules >= 10*len(names)
	lacksCoverage := len(confirmed) < len(names) || sum[fencing.Refused] == 0 || sum[fencing.Unknown] == 0
	if isFullRun && lacksCoverage {
		t.Errorf("the schedules do not reach everything: %v, confirmed of %d products", sum, len(confirmed))
	}
}

// lossyPacketConn is the SNMP agent's end of a simulated network that loses some packets.
type lossyPacketConn struct {
	net.Conn
	in, out    chan []byte
	shouldDrop func() bool
}

func (p *lossyPacketConn) ReadFrom(b []byte) (int, net.Addr, error) {
	raw, ok := <-p.in
	if !ok {
		return 0, nil, net.ErrClosed
	}
	return copy(b, raw), nil, nil
}

func (p *lossyPacketConn) WriteTo(b []byte, _ net.Addr) (int, error) {
	if !p.shouldDrop() {
		p.out <- slices.Clone(b)
	}
	return len(b), nil
}

// connectAgent serves an SNMP agent over an in-memory connection and returns the client's end.
// Packets in both directions are lost whenever shouldDrop returns true.
func connectAgent(a *snmppdu.Agent, shouldDrop func() bool) net.Conn {
	near, far := net.Pipe()
	p := &lossyPacketConn{Conn: far, in: make(chan []byte, 1000), out: make(chan []byte, 1000), shouldDrop: shouldDrop}
	go func() {
		defer close(p.in)
		for buf := make([]byte, 1<<11); ; {
			n, err := far.Read(buf)
			if err != nil {
				_ = far.Close()
				return
			}
			if !shouldDrop() {
				p.in <- slices.Clone(buf[:n])
			}
		}
	}()
	go func() {
		defer close(p.out)
		_ = a.Serve(p) // Serve returns when the connection is closed.
	}()
	go func() { // Responses stay queued until the client reads them.
		for raw := range p.out {
			_, _ = far.Write(raw)
		}
	}()
	return near
}

// playSchedule fences one or two outlets of a simulated PDU under random faults derived from
// scheduleSeed, and returns the outcome. It fails the test if a confirmed outlet is on afterward,
// or if any other outlet is off.
func playSchedule(t *testing.T, scheduleSeed uint64, name string, profile snmppdu.Profile) fencing.Outcome {
	rng := rand.New(rand.NewPCG(scheduleSeed, 0x9d))
	randomDuration := func(limit time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(limit))) }
	oneIn := func(in int) bool { return rng.IntN(in) == 0 }
	profile.Outlets = profile.Outlets[:min(6, len(profile.Outlets))]
	simulated, began := snmppdu.NewFromProfile(profile), time.Now()
	all := simulated.PoweredOutlets()
	outlets := []string{all[rng.IntN(len(all))]}
	if other := all[rng.IntN(len(all))]; other != outlets[0] && oneIn(3) {
		outlets = append(outlets, other)
	}
	history := []string{fmt.Sprintf("%s, outlets %v", name, outlets)}
	isPendingColumn := func(c snmppdu.ExtraColumn) bool { return c.Pending != 0 }
	isRelayColumn := func(c snmppdu.ExtraColumn) bool { return c.Failed != 0 }
	reportsReboot := profile.Status.Rebooting != 0 || slices.ContainsFunc(profile.ExtraColumns, isPendingColumn)
	detectsStuckRelay := profile.WattsColumn != "" || slices.ContainsFunc(profile.ExtraColumns, isRelayColumn)

	settings := snmppdu.Settings{
		SwitchDelay:  randomDuration(4 * time.Second),
		SlowSetDelay: randomDuration(6 * time.Second),
		FaultyOutlet: outlets[0],
	}
	faults := []snmppdu.Fault{
		snmppdu.SlowSet, snmppdu.IgnoreSet, snmppdu.IgnoreSetOnFaultyOutlet, snmppdu.StuckPending,
		snmppdu.OutletNotWritable, snmppdu.OutletReportsLocked, snmppdu.Busy, snmppdu.ReportsPending,
		snmppdu.UnknownStatus, snmppdu.OutletDisappears, snmppdu.RelaysWelded,
	}
	// Welded contacts are simulated only on products that can detect them.
	if f := faults[rng.IntN(len(faults))]; oneIn(2) && (f != snmppdu.RelaysWelded || detectsStuckRelay) {
		settings.Faults = append(settings.Faults, f)
	}
	simulated.Configure(settings)
	history = append(history, fmt.Sprintf("%+v", settings))

	// Events that start after the operation has ended are irrelevant and are skipped.
	var finished atomic.Bool
	scheduleEvent := func(at time.Duration, what string, do func()) {
		history = append(history, fmt.Sprintf("at %v %s", at, what))
		time.AfterFunc(at, func() {
			if !finished.Load() {
				do()
			}
		})
	}
	if oneIn(3) {
		at, back := randomDuration(40*time.Second), randomDuration(15*time.Second)
		// The product does not report reboots, so one that starts between a reading and the
		// command, and continues despite the command, would be undetectable. The reboot therefore
		// starts before the operation.
		if !reportsReboot {
			at = randomDuration(10 * time.Second)
		}
		scheduleEvent(at, fmt.Sprintf("reboot by another client, back after %v", back), func() {
			simulated.RebootOutlet(outlets[0], back)
		})
	}
	if oneIn(3) {
		silent, blind, back := randomDuration(8*time.Second), randomDuration(15*time.Second), randomDuration(
			12*time.Second,
		)
		var switches []string
		if oneIn(2) {
			switches = outlets
		}
		scheduleEvent(randomDuration(40*time.Second),
			fmt.Sprintf("restart, silent %v, blind %v, back %v of %v", silent, blind, back, switches), func() {
				simulated.Restart(silent, blind, back, switches...)
			})
	}
	lossy := oneIn(4)
	openHost := func() fencing.Host {
		noise := rand.New(rand.NewPCG(rng.Uint64(), 1))
		var turn atomic.Uint64
		// On average, one in eight bits is set, and each set bit loses a packet.
		losses := noise.Uint64() & noise.Uint64() & noise.Uint64()
		shouldDrop := func() bool { return lossy && losses>>(turn.Add(1)%64)&1 == 1 }
		d := fencetest.Open(t, New, Config{
			Address:   "127.0.0.1",
			Model:     profile.Model,
			Outlets:   strings.Join(outlets, ","),
			Version:   []string{"1", "2c"}[rng.IntN(2)],
			Community: "private",
		})
		d.testConn = func() net.Conn { return connectAgent(&snmppdu.Agent{PDU: simulated}, shouldDrop) }
		return fencetest.NewHost(d)
	}
	time.Sleep(10 * time.Second) // Some events happen before the operation starts.
	if oneIn(4) {
		ctx, kill := context.WithTimeoutCause(t.Context(), randomDuration(12*time.Second), errors.New("killed"))
		fencing.Off(ctx, openHost(), fencing.Timing{})
		kill()
	}
	result := fencing.Off(t.Context(), openHost(), fencing.Timing{})
	finished.Store(true)
	time.Sleep(10 * time.Minute) // Let the PDU finish all pending commands and reboots.
	on := simulated.PoweredOutlets()
	isOnAgain := slices.ContainsFunc(outlets, func(o string) bool { return slices.Contains(on, o) })
	others := slices.DeleteFunc(slices.Clone(all), func(o string) bool { return slices.Contains(outlets, o) })
	if result.Outcome == fencing.Confirmed && isOnAgain ||
		slices.ContainsFunc(others, func(o string) bool { return !slices.Contains(on, o) }) {
		t.Errorf("schedule %d: %s, on are %v: %s\n%s",
			scheduleSeed, result.Outcome, on, result.Reason, strings.Join(history, "\n"))
		for _, d := range result.Evidence.Devices {
			for _, s := range d.Steps {
				t.Logf("%.3f %s %s", s.At.Sub(began).Seconds(), s.Action, s.Error)
			}
			for _, s := range d.Readings {
				t.Logf("%.3f %s %s", s.At.Sub(began).Seconds(), s.State, s.Raw)
			}
		}
	}
	expectNoForbiddenWrites(t, simulated)
	return result.Outcome
}
