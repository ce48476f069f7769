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
	schedules = flag.Int("schedules", 1500, "how many schedules TestSchedules plays; make soak plays 100,000")
	seed      = flag.Uint64("seed", 0, "play this schedule of TestSchedules only")
	firstSeed = flag.Uint64("first-seed", 1, "the first schedule of TestSchedules")
)

// TestSchedules plays machines with a BMC and one or two feeds whose devices
// are slow, dead, deaf, wrong, flickering, overloaded or half switched, and
// change their mind on the way; devices that restart, forget orders, and say
// off for a while; states that were there before, or are refreshed now and then
// only; reboots by others; executors that are killed, and two at a time.
// Nothing is ever called off that is on, or goes on again by what could have
// been seen; nothing that never took a command is called anything but refused;
// every attempt ends within its time.
func TestSchedules(t *testing.T) {
	first, last := *firstSeed, *firstSeed+uint64(*schedules)-1
	if *seed != 0 {
		first, last = *seed, *seed
	}
	var sum outcomes
	for n := first; n <= last && !t.Failed(); n++ {
		synctest.Test(t, func(t *testing.T) { play(t, n, &sum) })
		if t.Failed() {
			t.Logf("replay: go test ./fencing -run TestSchedules -args -seed %d", n)
		}
	}
	t.Logf("seeds %d to %d: %+v", first, last, sum)
	if *seed == 0 && *schedules >= 1000 && (sum.Confirmed == 0 || sum.Refused == 0 || sum.Unknown == 0 || sum.Level2 == 0 || sum.Killed == 0 || sum.NotOn == 0 || sum.Lasting == 0) {
		t.Errorf("the schedules do not reach everything: %+v", sum)
	}
}

type outcomes struct{ Confirmed, Refused, Unknown, Level2, Killed, NotOn, Lasting, Hidden int }

// schedule is one machine and what will happen to it and its devices.
type schedule struct {
	rng         *rand.Rand
	m           *server
	levels      [][]*unit
	taken, ons  int
	description string
}

func newSchedule(n uint64) *schedule {
	s := &schedule{rng: rand.New(rand.NewPCG(n, 0xfe)), m: &server{began: time.Now(), system: &supply{on: true}}}
	if s.rng.IntN(20) == 0 {
		s.m.system.on = false // off already
	}
	for range 1 + s.rng.IntN(2) {
		s.m.feeds = append(s.m.feeds, &supply{on: s.rng.IntN(20) > 0})
	}
	bmc := []*unit{s.unit([]*supply{s.m.system}, true)}
	pdus := []*unit{s.unit(s.m.feeds, false)} // both outlets on one PDU, in one command
	if len(s.m.feeds) == 2 && s.rng.IntN(2) == 0 {
		pdus = []*unit{s.unit(s.m.feeds[:1], false), s.unit(s.m.feeds[1:], false)}
	}
	switch s.rng.IntN(4) {
	case 0:
		s.levels = [][]*unit{bmc}
	case 1:
		s.levels = [][]*unit{pdus}
	default:
		s.levels = [][]*unit{bmc, pdus}
	}
	return s
}

// unit makes up a device, and what will happen to it in the first 40 seconds.
func (s *schedule) unit(supplies []*supply, bmc bool) *unit {
	some := func(limit time.Duration) time.Duration {
		return time.Duration(s.rng.Int64N(limit.Milliseconds())+1) * time.Millisecond
	}
	u := &unit{supplies: supplies, bmc: bmc, whenOff: answer(s.rng.IntN(int(answers))), obeys: s.rng.IntN(2) == 0}
	if s.rng.IntN(4) == 0 {
		u.refresh = some(5 * time.Second)
	}
	at := time.Duration(0)
	for range 1 + s.rng.IntN(3) {
		at += some(40 * time.Second)
		m := mood(s.rng.IntN(int(moods)))
		if s.rng.IntN(3) == 0 {
			m = works
		}
		u.phases = append(u.phases, phase{at, m})
	}
	var comes []incident
	when := func() time.Time { // before the power-off begins, or while it lasts
		return s.m.began.Add(some(50*time.Second) - 10*time.Second)
	}
	if s.rng.IntN(4) == 0 {
		comes = append(comes, incident{at: when(), reboot: true, back: some(15 * time.Second), stubborn: s.rng.IntN(2) == 0})
	}
	if s.rng.IntN(4) == 0 {
		r := restart{at: when(), silent: 2*time.Second + some(8*time.Second)}
		i := incident{at: r.at}
		if bmc {
			r.blind = some(18 * time.Second)
		} else if s.rng.IntN(2) == 0 {
			i.back = r.silent + some(5*time.Second) // a PDU gives power again when it has started
		}
		comes, u.restarts = append(comes, i), append(u.restarts, r)
	}
	slices.SortFunc(comes, func(a, b incident) int { return a.at.Compare(b.at) })
	u.comes = comes
	for _, p := range supplies {
		p.comes = slices.Clone(comes)
	}
	s.description += fmt.Sprintf("%d supplies, BMC %t, when off %d, obeys %t, refresh %v, phases %v", len(supplies), bmc, u.whenOff, u.obeys, u.refresh, u.phases)
	for _, i := range comes {
		s.description += fmt.Sprintf(", at %v reboot %t, back after %v, stubborn %t", i.at.Sub(s.m.began), i.reboot, i.back, i.stubborn)
	}
	for _, r := range u.restarts {
		s.description += fmt.Sprintf(", silent %v, blind %v", r.silent, r.blind)
	}
	s.description += "\n"
	return u
}

// host opens the devices, as each operation does anew.
func (s *schedule) host() (fencing.Host, *int) {
	own := new(int)
	h := fencing.Host{Name: "db1"}
	for i, level := range s.levels {
		var devices fencing.Level
		for k, u := range level {
			devices = append(devices, &gadget{
				unit: u, m: s.m, rng: rand.New(rand.NewPCG(s.rng.Uint64(), 1)), name: fmt.Sprint("device ", i+1, k+1), taken: &s.taken, own: own, ons: &s.ons,
				delay: time.Duration(s.rng.IntN(3000)) * time.Millisecond,
			})
		}
		h.Levels = append(h.Levels, devices)
	}
	return h, own
}

// hidden says whether all that is on again in a level is so by an incident that nobody could have seen.
func (s *schedule) hidden(level fencing.Level) bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	for _, dev := range level {
		g := dev.(*gadget)
		for _, p := range g.supplies {
			if p.isOn() && !slices.ContainsFunc(g.comes, g.hidden) {
				return false
			}
		}
	}
	return true
}

func play(t *testing.T, n uint64, sum *outcomes) {
	s := newSchedule(n)
	fail := func(format string, args ...any) {
		t.Helper()
		t.Errorf("schedule %d: %s\n%s", n, fmt.Sprintf(format, args...), s.description)
	}
	ctx := context.Background()
	off := func(ctx context.Context, host fencing.Host, taken *int, sum *outcomes) fencing.Result {
		res := fencing.Off(ctx, host, fencing.Timing{})
		judge(fail, s, host, res, sum, *taken)
		return res
	}
	if s.rng.IntN(4) == 0 { // the first executor is killed on the way, or only looks so and goes on
		sum.Killed++
		kctx, kill := context.WithTimeout(ctx, time.Duration(s.rng.IntN(12_000))*time.Millisecond)
		defer kill()
		other, taken := s.host()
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
	host, taken := s.host()
	res := off(ctx, host, taken, sum)
	if res.Outcome != fencing.Confirmed || t.Failed() {
		return
	}
	// The second step of a reboot, after the proof is in the log, and after all that others may do.
	time.Sleep(time.Minute + time.Duration(s.rng.IntN(2000))*time.Millisecond)
	if s.ons > 0 {
		fail("something was switched on before anybody asked for it")
	}
	if s.isOn(res) {
		if !s.hidden(host.Levels[res.Evidence.Level-1]) {
			fail("it is on again by itself: %s%s", res.Reason, s.story(res))
		}
		sum.Hidden++
	}
	host, _ = s.host()
	on := fencing.On(ctx, host, fencing.Timing{})
	limits(fail, &on, 60*time.Second)
	if on.Outcome == fencing.Confirmed && !s.m.powered() {
		fail("on is confirmed, and no feed is on")
	}
	if on.Outcome != fencing.Confirmed {
		sum.NotOn++
	}
}

// isOn says whether what is called off is on.
func (s *schedule) isOn(res fencing.Result) bool {
	if res.Evidence.Kind == fencing.EvidenceFeedsOff {
		return s.m.powered()
	}
	return s.m.running()
}

// story is what was done and read, and what really happened to the level that proved it, in seconds since the beginning.
func (s *schedule) story(res fencing.Result) string {
	var b strings.Builder
	since := func(t time.Time) float64 { return t.Sub(s.m.began).Seconds() }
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
			for _, c := range p.happened {
				fmt.Fprintf(&b, " %.3f on %t;", since(c.at), c.on)
			}
		}
	}
	return b.String()
}

func judge(fail func(string, ...any), s *schedule, host fencing.Host, res fencing.Result, sum *outcomes, taken int) {
	limits(fail, &res, 46*time.Second)
	switch res.Outcome {
	case fencing.Confirmed:
		sum.Confirmed++
		if s.isOn(res) && !s.hidden(host.Levels[res.Evidence.Level-1]) {
			fail("false success: off is confirmed as %s, and it is on: %s%s", res.Evidence.Kind, res.Reason, s.story(res))
		}
		if strings.Contains(res.Reason, "after the command") && !strings.Contains(res.Reason, "before and after") {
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

// limits: every attempt, and the whole, ended within its time.
func limits(fail func(string, ...any), res *fencing.Result, attempt time.Duration) {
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
