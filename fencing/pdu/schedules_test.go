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
	schedules = flag.Int("schedules", 1000, "how many schedules TestSchedules plays; make soak plays a million")
	seed      = flag.Uint64("seed", 0, "play this schedule of TestSchedules only")
	firstSeed = flag.Uint64("first-seed", 1, "the first schedule of TestSchedules")
)

// TestSchedules plays every product in turn, with the real driver and no waiting: outlets that are switched late, refused,
// forgotten or stuck, answers that are late or lost, reboots by others, PDUs that restart, and executors that are killed. An
// outlet is never called off that is on, or goes on again by what has begun before; no other one is ever touched.
func TestSchedules(t *testing.T) {
	first, last := *firstSeed, *firstSeed+uint64(*schedules)-1
	if *seed != 0 {
		first, last = *seed, *seed
	}
	names, profiles := products(), snmppdu.Profiles()
	confirmed := map[string]int{}
	sum := map[fencing.Outcome]int{}
	for n := first; n <= last && !t.Failed(); n++ {
		name := names[n%uint64(len(names))]
		synctest.Test(t, func(t *testing.T) {
			outcome := play(t, n, name, profiles[name])
			if sum[outcome]++; outcome == fencing.Confirmed {
				confirmed[name]++
			}
		})
		if t.Failed() {
			t.Logf("replay: go test ./fencing/pdu -run TestSchedules -args -seed %d", n)
		}
	}
	t.Logf("seeds %d to %d of %d products: %v", first, last, len(names), sum)
	if *seed == 0 && *schedules >= 10*len(names) && (len(confirmed) < len(names) || sum[fencing.Refused] == 0 || sum[fencing.Unknown] == 0) {
		t.Errorf("the schedules do not reach everything: %v, confirmed of %d products", sum, len(confirmed))
	}
}

// packets is what arrives at an agent, and what it answers, over a wire that loses some of both.
type packets struct {
	net.Conn
	in, out chan []byte
	lose    func() bool
}

func (p *packets) ReadFrom(b []byte) (int, net.Addr, error) {
	raw, ok := <-p.in
	if !ok {
		return 0, nil, net.ErrClosed
	}
	return copy(b, raw), nil, nil
}

func (p *packets) WriteTo(b []byte, _ net.Addr) (int, error) {
	if !p.lose() {
		p.out <- slices.Clone(b)
	}
	return len(b), nil
}

// connect lets an agent answer at the other end of a wire.
func connect(a *snmppdu.Agent, lose func() bool) net.Conn {
	near, far := net.Pipe()
	p := &packets{Conn: far, in: make(chan []byte, 1000), out: make(chan []byte, 1000), lose: lose}
	go func() {
		defer close(p.in)
		for buf := make([]byte, 1<<11); ; {
			n, err := far.Read(buf)
			if err != nil {
				_ = far.Close()
				return
			}
			if !lose() {
				p.in <- slices.Clone(buf[:n])
			}
		}
	}()
	go func() {
		defer close(p.out)
		_ = a.Serve(p) // it ends with the wire
	}()
	go func() { // what is sent is kept until somebody reads it
		for raw := range p.out {
			_, _ = far.Write(raw)
		}
	}()
	return near
}

func play(t *testing.T, n uint64, name string, profile snmppdu.Profile) fencing.Outcome {
	rng := rand.New(rand.NewPCG(n, 0x9d))
	some := func(limit time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(limit))) }
	one := func(in int) bool { return rng.IntN(in) == 0 }
	profile.Outlets = profile.Outlets[:min(6, len(profile.Outlets))]
	p, began := snmppdu.NewFromProfile(profile), time.Now()
	all := p.PoweredOutlets()
	outlets := []string{all[rng.IntN(len(all))]}
	if other := all[rng.IntN(len(all))]; other != outlets[0] && one(3) {
		outlets = append(outlets, other)
	}
	story := []string{fmt.Sprintf("%s, outlets %v", name, outlets)}
	tells := profile.Status.Rebooting != 0 || slices.ContainsFunc(profile.ExtraColumns, func(b snmppdu.ExtraColumn) bool { return b.Pending != 0 })
	measures := profile.WattsColumn != "" || slices.ContainsFunc(profile.ExtraColumns, func(b snmppdu.ExtraColumn) bool { return b.Failed != 0 })

	settings := snmppdu.Settings{SwitchDelay: some(4 * time.Second), SlowSetDelay: some(6 * time.Second), FaultyOutlet: outlets[0]}
	faults := []snmppdu.Fault{
		snmppdu.SlowSet, snmppdu.IgnoreSet, snmppdu.IgnoreSetOnFaultyOutlet, snmppdu.StuckPending, snmppdu.OutletNotWritable, snmppdu.OutletReportsLocked, snmppdu.Busy, snmppdu.ReportsPending,
		snmppdu.UnknownStatus, snmppdu.OutletDisappears, snmppdu.RelaysWelded,
	}
	if f := faults[rng.IntN(len(faults))]; one(2) && (f != snmppdu.RelaysWelded || measures) { // nobody can see stuck contacts that are not measured
		settings.Faults = append(settings.Faults, f)
	}
	p.Configure(settings)
	story = append(story, fmt.Sprintf("%+v", settings))

	var over atomic.Bool // what begins after the proof does not matter
	comes := func(at time.Duration, what string, do func()) {
		story = append(story, fmt.Sprintf("at %v %s", at, what))
		time.AfterFunc(at, func() {
			if !over.Load() {
				do()
			}
		})
	}
	if one(3) {
		at, back := some(40*time.Second), some(15*time.Second)
		if !tells { // one that begins between a reading and the order, and goes on in spite of it, shows nowhere
			at = some(10 * time.Second)
		}
		comes(at, fmt.Sprintf("somebody's reboot, back after %v", back), func() { p.RebootOutlet(outlets[0], back) })
	}
	if one(3) {
		silent, blind, back := some(8*time.Second), some(15*time.Second), some(12*time.Second)
		var switches []string
		if one(2) {
			switches = outlets
		}
		comes(some(40*time.Second), fmt.Sprintf("restart, silent %v, blind %v, back %v of %v", silent, blind, back, switches), func() { p.Restart(silent, blind, back, switches...) })
	}
	lossy := one(4)
	open := func() fencing.Host {
		noise := rand.New(rand.NewPCG(rng.Uint64(), 1))
		var turn atomic.Uint64
		losses := noise.Uint64() & noise.Uint64() & noise.Uint64() // one of eight
		lose := func() bool { return lossy && losses>>(turn.Add(1)%64)&1 == 1 }
		d := fencetest.Open(t, New, Config{Address: "127.0.0.1", Model: profile.Model, Outlets: strings.Join(outlets, ","), Version: []string{"1", "2c"}[rng.IntN(2)], Community: "private"})
		d.wire = func() net.Conn { return connect(&snmppdu.Agent{PDU: p}, lose) }
		return fencetest.NewHost(d)
	}
	time.Sleep(10 * time.Second) // something may have happened before
	if one(4) {
		ctx, kill := context.WithTimeoutCause(t.Context(), some(12*time.Second), errors.New("killed"))
		fencing.Off(ctx, open(), fencing.Timing{})
		kill()
	}
	r := fencing.Off(t.Context(), open(), fencing.Timing{})
	over.Store(true)
	time.Sleep(10 * time.Minute) // the PDU may still have orders to carry out
	on := p.PoweredOutlets()     // once all that is under way has happened
	again := slices.ContainsFunc(outlets, func(o string) bool { return slices.Contains(on, o) })
	others := slices.DeleteFunc(slices.Clone(all), func(o string) bool { return slices.Contains(outlets, o) })
	if r.Outcome == fencing.Confirmed && again || slices.ContainsFunc(others, func(o string) bool { return !slices.Contains(on, o) }) {
		t.Errorf("schedule %d: %s, on are %v: %s\n%s", n, r.Outcome, on, r.Reason, strings.Join(story, "\n"))
		for _, d := range r.Evidence.Devices {
			for _, s := range d.Steps {
				t.Logf("%.3f %s %s", s.At.Sub(began).Seconds(), s.Action, s.Error)
			}
			for _, s := range d.Readings {
				t.Logf("%.3f %s %s", s.At.Sub(began).Seconds(), s.State, s.Raw)
			}
		}
	}
	lawful(t, p)
	return r.Outcome
}
