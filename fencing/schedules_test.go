package fencing_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

var (
	schedules = flag.Int("schedules", 1500, "how many schedules TestSchedules plays; make campaigns plays 100,000")
	seed      = flag.Uint64("seed", 0, "play this schedule of TestSchedules only")
	firstSeed = flag.Uint64("first-seed", 1, "the first schedule of TestSchedules")
)

// TestSchedules runs seeded random schedules against machines with a BMC and one or two feeds. The
// devices may be slow, unreachable, unresponsive to commands, wrong, flickering, overloaded or half
// switched, and change their behavior over time. They may restart, forget commands, report Off for
// a while, or refresh their state only periodically. The machine may already be off or be rebooted
// by someone else. The process that fences may be killed, or two may run at once.
//
// The test checks three properties:
//
//   - A machine that is confirmed off is off and stays off, unless no reading could have revealed
//     the cause.
//   - The outcome is Refused only if no device executed a command.
//   - Every attempt ends within its time limit.
func TestSchedules(t *testing.T) {
	first, last := *firstSeed, *firstSeed+uint64(*schedules)-1
	if *seed != 0 {
		first, last = *seed, *seed
	}
	var sum outcomes
	for n := first; n <= last && !t.Failed(); n++ {
		synctest.Test(t, func(t *testing.T) { playSchedule(t, n, &sum) })
		if t.Failed() {
			t.Logf("replay: go test ./fencing -run TestSchedules -args -seed %d", n)
		}
	}
	t.Logf("seeds %d to %d: %+v", first, last, sum)
	counts := []int{sum.Confirmed, sum.Refused, sum.Unknown, sum.Level2, sum.Killed, sum.NotOn, sum.Lasting}
	if *seed == 0 && *schedules >= 1000 && slices.Contains(counts, 0) {
		t.Errorf("the schedules do not reach everything: %+v", sum)
	}
}

// outcomes counts the situations that the schedules reached, to check their coverage.
type outcomes struct{ Confirmed, Refused, Unknown, Level2, Killed, NotOn, Lasting, Hidden int }

// schedule is one simulated machine, with everything that will happen to it and its devices.
type schedule struct {
	rng                       *rand.Rand
	server                    *simServer
	levels                    [][]*simHardware
	totalCommands, onCommands int
	description               string
}

// newSchedule builds a random machine and its fencing levels from the seed n.
func newSchedule(n uint64) *schedule {
	s := &schedule{
		rng:    rand.New(rand.NewPCG(n, 0xfe)),
		server: &simServer{began: time.Now(), system: &powerSupply{on: true}},
	}
	if s.rng.IntN(20) == 0 {
		s.server.system.on = false // The machine is already off.
	}
	for range 1 + s.rng.IntN(2) {
		s.server.feeds = append(s.server.feeds, &powerSupply{on: s.rng.IntN(20) > 0})
	}
	bmc := []*simHardware{s.newHardware([]*powerSupply{s.server.system}, true)}
	// One PDU switches all outlets in one command.
	pdus := []*simHardware{s.newHardware(s.server.feeds, false)}
	if len(s.server.feeds) == 2 && s.rng.IntN(2) == 0 {
		pdus = []*simHardware{s.newHardware(s.server.feeds[:1], false), s.newHardware(s.server.feeds[1:], false)}
	}
	switch s.rng.IntN(4) {
	case 0:
		s.levels = [][]*simHardware{bmc}
	case 1:
		s.levels = [][]*simHardware{pdus}
	default:
		s.levels = [][]*simHardware{bmc, pdus}
	}
	return s
}

// newHardware creates a random BMC or PDU for the supplies, with its behavior phases, reboots and
// restarts. It also appends them to the description that a failure prints.
func (s *schedule) newHardware(supplies []*powerSupply, bmc bool) *simHardware {
	randomDuration := func(limit time.Duration) time.Duration {
		return time.Duration(s.rng.Int64N(limit.Milliseconds())+1) * time.Millisecond
	}
	u := &simHardware{
		supplies: supplies,
		bmc:      bmc,
		whenOff:  offResponse(s.rng.IntN(int(responseCount))),
		obeys:    s.rng.IntN(2) == 0,
	}
	if s.rng.IntN(4) == 0 {
		u.refresh = randomDuration(5 * time.Second)
	}
	at := time.Duration(0)
	for range 1 + s.rng.IntN(3) {
		at += randomDuration(40 * time.Second)
		m := behavior(s.rng.IntN(int(behaviorCount)))
		if s.rng.IntN(3) == 0 {
			m = behaviorNormal
		}
		u.phases = append(u.phases, phase{at, m})
	}
	var incidents []incident
	randomTime := func() time.Time { // An incident happens before the power-off begins, or during it.
		return s.server.began.Add(randomDuration(50*time.Second) - 10*time.Second)
	}
	if s.rng.IntN(4) == 0 {
		incidents = append(incidents, incident{
			at:              randomTime(),
			reboot:          true,
			onAfter:         randomDuration(15 * time.Second),
			ignoresCommands: s.rng.IntN(2) == 0,
		})
	}
	if s.rng.IntN(4) == 0 {
		r := restart{at: randomTime(), silent: 2*time.Second + randomDuration(8*time.Second)}
		i := incident{at: r.at}
		if bmc {
			r.blind = randomDuration(18 * time.Second)
		} else if s.rng.IntN(2) == 0 {
			i.onAfter = r.silent + randomDuration(5*time.Second) // A PDU restores power after it has started.
		}
		incidents, u.restarts = append(incidents, i), append(u.restarts, r)
	}
	slices.SortFunc(incidents, func(a, b incident) int { return a.at.Compare(b.at) })
	u.incidents = incidents
	for _, p := range supplies {
		p.incidents = slices.Clone(incidents)
	}
	s.description += fmt.Sprintf("%d supplies, BMC %t, when off %d, obeys %t, refresh %v, phases %v",
		len(supplies), bmc, u.whenOff, u.obeys, u.refresh, u.phases)
	for _, i := range incidents {
		s.description += fmt.Sprintf(", at %v reboot %t, back after %v, stubborn %t",
			i.at.Sub(s.server.began), i.reboot, i.onAfter, i.ignoresCommands)
	}
	for _, r := range u.restarts {
		s.description += fmt.Sprintf(", silent %v, blind %v", r.silent, r.blind)
	}
	s.description += "\n"
	return u
}

// openHost opens new devices for one operation. It also returns a counter of the commands that
// these devices execute.
func (s *schedule) openHost() (fencing.Host, *int) {
	own := new(int)
	h := fencing.Host{Name: "db1"}
	for i, level := range s.levels {
		var devices fencing.Level
		for k, u := range level {
			devices = append(devices, &simDevice{
				simHardware:       u,
				server:            s.server,
				rng:               rand.New(rand.NewPCG(s.rng.Uint64(), 1)),
				name:              fmt.Sprint("device ", i+1, k+1),
				totalCommands:     &s.totalCommands,
				operationCommands: own,
				onCommands:        &s.onCommands,
				delay:             time.Duration(s.rng.IntN(3000)) * time.Millisecond,
			})
		}
		h.Levels = append(h.Levels, devices)
	}
	return h, own
}

// isUndetectable reports whether every supply of a level that is on again has an incident that no
// reading could have revealed.
func (s *schedule) isUndetectable(level fencing.Level) bool {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	for _, dev := range level {
		g := dev.(*simDevice)
		for _, p := range g.supplies {
			if p.isOn() && !slices.ContainsFunc(g.incidents, g.isUndetectable) {
				return false
			}
		}
	}
	return true
}

// playSchedule runs the schedule with the seed n and adds its outcome to sum. It powers the machine
// off, sometimes with a second, interrupted power-off before or alongside. After a confirmation it
// checks that the machine stays off, and powers it on again.
func playSchedule(t *testing.T, n uint64, sum *outcomes) {
	s := newSchedule(n)
	fail := func(format string, args ...any) {
		t.Helper()
		t.Errorf("schedule %d: %s\n%s", n, fmt.Sprintf(format, args...), s.description)
	}
	ctx := context.Background()
	off := func(ctx context.Context, host fencing.Host, taken *int, sum *outcomes) fencing.Result {
		res := fencing.Off(ctx, host, fencing.Timing{})
		checkOffResult(fail, s, host, res, sum, *taken)
		return res
	}
	if s.rng.IntN(4) == 0 { // The first process is killed midway, or only appears dead and keeps running.
		sum.Killed++
		kctx, kill := context.WithTimeout(ctx, time.Duration(s.rng.IntN(12_000))*time.Millisecond)
		defer kill()
		other, taken := s.openHost()
		if s.rng.IntN(2) == 0 {
			off(kctx, other, taken, &outcomes{})
		} else {
			done := make(chan struct{})
			defer func() { <-done }()
			go func() {
				defer close(done)
				off(kctx, other, taken, &outcomes{})
			}()
		}
	}
	host, taken := s.openHost()
	res := off(ctx, host, taken, sum)
	if res.Outcome != fencing.Confirmed || t.Failed() {
		return
	}
	// The power-on is the second step of a reboot. It follows after the confirmation is in the log
	// and after all incidents have happened.
	time.Sleep(time.Minute + time.Duration(s.rng.IntN(2000))*time.Millisecond)
	if s.onCommands > 0 {
		fail("an outlet was switched on before any request to do so")
	}
	if s.isOn(res) {
		if !s.isUndetectable(host.Levels[res.Evidence.Level-1]) {
			fail("the host powered on again without a request: %s%s", res.Reason, s.describeRun(res))
		}
		sum.Hidden++
	}
	host, _ = s.openHost()
	on := fencing.On(ctx, host, fencing.Timing{})
	checkTimeLimits(fail, &on, 60*time.Second)
	if on.Outcome == fencing.Confirmed && !s.server.hasPower() {
		fail("on is confirmed, and no feed is on")
	}
	if on.Outcome != fencing.Confirmed {
		sum.NotOn++
	}
}

// isOn reports whether the thing that the result's evidence calls off, either the feeds or the
// machine, is really on.
func (s *schedule) isOn(res fencing.Result) bool {
	if res.Evidence.Kind == fencing.EvidenceFeedsOff {
		return s.server.hasPower()
	}
	return s.server.isRunning()
}

// describeRun lists the steps and readings of an operation, and the real changes of the level that
// confirmed it, in seconds since the start of the schedule.
func (s *schedule) describeRun(res fencing.Result) string {
	var b strings.Builder
	since := func(t time.Time) float64 { return t.Sub(s.server.began).Seconds() }
	for _, d := range res.Evidence.Devices {
		fmt.Fprintf(&b, "\n%s:", d.Device)
		for _, step := range d.Steps {
			fmt.Fprintf(&b, " %.3f %s (%s);", since(step.At), step.Action, step.Error)
		}
		for _, r := range d.Readings {
			fmt.Fprintf(&b, " %.3f %s;", since(r.At), r.State)
		}
	}
	for _, u := range s.levels[res.Evidence.Level-1] {
		for _, p := range u.supplies {
			b.WriteString("\nreally:")
			for _, c := range p.changes {
				fmt.Fprintf(&b, " %.3f on %t;", since(c.at), c.on)
			}
		}
	}
	return b.String()
}

// checkOffResult compares the result of a power-off with the true state of the machine, and counts
// it in sum. taken is the number of commands that the devices executed for this operation.
func checkOffResult(
	fail func(string, ...any), s *schedule, host fencing.Host, res fencing.Result, sum *outcomes, taken int,
) {
	checkTimeLimits(fail, &res, 46*time.Second)
	switch res.Outcome {
	case fencing.Confirmed:
		sum.Confirmed++
		if s.isOn(res) && !s.isUndetectable(host.Levels[res.Evidence.Level-1]) {
			fail("false success: off is confirmed as %s, and it is on: %s%s",
				res.Evidence.Kind, res.Reason, s.describeRun(res))
		}
		if strings.Contains(res.Reason, "after the command") {
			sum.Lasting++
		}
		if res.Evidence.Kind != fencing.EvidenceObservedOff && res.Evidence.Kind != fencing.EvidenceFeedsOff {
			fail("confirmed with grade %q", res.Evidence.Kind)
		}
		if res.Evidence.Level == 2 {
			sum.Level2++
		}
	case fencing.Refused:
		sum.Refused++
		if taken > 0 {
			fail("refused, although a device took a command: %s", res.Reason)
		}
	case fencing.Unknown:
		sum.Unknown++
	default:
		fail("outcome %q", res.Outcome)
	}
	for _, d := range res.Evidence.Devices {
		for _, step := range d.Steps {
			if strings.HasPrefix(step.Action, "command on") {
				fail("a power-off switched something on")
			}
		}
	}
}

// checkTimeLimits checks that the operation and each of its attempts ended within their time
// limits.
func checkTimeLimits(fail func(string, ...any), res *fencing.Result, attempt time.Duration) {
	e := &res.Evidence
	if took := e.Finished.Sub(e.Started); took > 60*time.Second {
		fail("the operation took %s", took)
	}
	for _, d := range e.Devices {
		if took := d.Finished.Sub(d.Started); took > attempt {
			fail("the attempt at %s took %s", d.Device, took)
		}
	}
}
