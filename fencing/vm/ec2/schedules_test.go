//go:build integration && vmclients

package ec2

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/ec2/fakeec2"
	"github.com/quorate/quorate/fencing/vm/vmtest"
)

// maxLag is the greatest age of a description. It is shorter than the time from a start to the
// earliest hibernation or Spot interruption. An older description could hide those two states
// behind an earlier stop, which no API call can detect (see docs/dev/residual-risks.md).
const maxLag = 100 * time.Second

// randomPlatform implements [vmtest.Platform].
type randomPlatform struct {
	*fixture
	// skipsVerification makes the driver believe DescribeInstances during a power-off.
	skipsVerification bool
	operators         []*time.Timer

	mu             sync.Mutex
	operatorStarts []time.Time
	lastOffRequest time.Time
}

func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}

func newRandomPlatform(random *rand.Rand) *randomPlatform {
	p := &randomPlatform{fixture: newFixture()}
	instance := p.instance
	instance.StopTime = randomDuration(random, 6*time.Second)
	if random.IntN(12) == 0 {
		instance.StopTime = randomDuration(random, time.Minute)
	}
	instance.StartTime = randomDuration(random, 10*time.Second)
	instance.HasHibernation = random.IntN(2) == 0
	instance.HasAutoRecovery = random.IntN(2) == 0
	instance.HasStopProtection = random.IntN(30) == 0
	if random.IntN(2) == 0 {
		instance.SpotRequestType = "persistent"
	}
	p.cloud.FaultFor = newRandomFaults(random)

	// The power-off begins at this time. Events happen before it and while it is in progress.
	const begin = 3 * time.Minute
	if random.IntN(3) == 0 {
		instance.Stop(true)
		p.operators = append(p.operators, time.AfterFunc(begin-randomDuration(random, time.Minute), p.startInstance))
	}
	for range random.IntN(4) {
		at := begin - 10*time.Second + randomDuration(random, 30*time.Second)
		p.operators = append(p.operators, time.AfterFunc(at, p.pickEvent(random)))
	}
	time.Sleep(begin)
	return p
}

func (p *randomPlatform) pickEvent(random *rand.Rand) func() {
	pause := randomDuration(random, 5*time.Minute)
	switch n := random.IntN(20); {
	case n < 9:
		return p.startInstance
	case n < 13:
		return func() { p.instance.Stop(n != 9) }
	case n < 15:
		return p.instance.Hibernate
	case n < 17:
		return func() { p.instance.Interrupt(pause) }
	case n < 18:
		return func() { p.instance.FailHost(pause) }
	}
	return p.instance.Terminate
}

func (p *randomPlatform) startInstance() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.instance.Start() == "stopped" {
		p.operatorStarts = append(p.operatorStarts, time.Now())
	}
}

// newRandomFaults draws the lag of each description separately, so a later description can be older
// than an earlier one.
func newRandomFaults(parent *rand.Rand) func(string) fakeec2.Fault {
	random := rand.New(rand.NewPCG(parent.Uint64(), 0))
	lag := []time.Duration{1, 1, 3 * time.Second, maxLag}[random.IntN(4)]
	faultPercent := []int{0, 0, 5, 30}[random.IntN(4)]
	codes := []string{"RequestLimitExceeded", "InternalError", "Unavailable", "InvalidInstanceID.NotFound"}
	return func(string) fakeec2.Fault {
		fault := fakeec2.Fault{Lag: randomDuration(random, lag), Delay: randomDuration(random, 300*time.Millisecond)}
		if random.IntN(100) >= faultPercent {
			return fault
		}
		switch random.IntN(3) {
		case 0:
			fault.ErrorCode = codes[random.IntN(len(codes))]
		case 1:
			fault.LosesResponse = true
		case 2:
			fault.Delay = randomDuration(random, 30*time.Second)
		}
		return fault
	}
}

// observedDevice records when the last Off reading was requested.
type observedDevice struct {
	*Device
	platform *randomPlatform
}

func (d observedDevice) Read(ctx context.Context) (fencing.Reading, error) {
	if d.platform.skipsVerification {
		d.isStopping = false
	}
	requestedAt := time.Now()
	reading, err := d.Device.Read(ctx)
	if reading.State == fencing.PowerOff {
		d.platform.lastOffRequest = requestedAt
	}
	return reading, err
}

// TimingOverrides lets an attempt give up early, because each request costs much CPU time in the
// SDK. The times that decide a confirmation are unchanged.
func (d observedDevice) TimingOverrides() fencing.Timing {
	timing := d.Device.TimingOverrides()
	timing.OffAttemptTimeout = 20 * time.Second
	return timing
}

func (p *randomPlatform) NewDevice() fencing.Device { return observedDevice{p.newDevice(), p} }

func (p *randomPlatform) StopOperators() {
	for _, timer := range p.operators {
		timer.Stop()
	}
}

func (p *randomPlatform) CouldWriteSince(since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	until := time.Now()
	if i := slices.IndexFunc(p.operatorStarts, p.lastOffRequest.Before); i >= 0 {
		// The instance must at least have been off until the start that the driver could not detect.
		until = p.operatorStarts[i].Add(-1)
	}
	if until.Before(since) {
		since = until
	}
	startsWriting := func(s fakeec2.Status) bool { return s.CanWrite && s.Since.After(since) && !s.Since.After(until) }
	return p.instance.StatusAt(since).CanWrite || slices.ContainsFunc(p.instance.Timeline(), startsWriting)
}

func (p *randomPlatform) Trace() string {
	const layout = "15:04:05.000"
	var lines []string
	for _, s := range p.instance.Timeline() {
		lines = append(lines,
			fmt.Sprintf("%s state %s %s, can write: %v", s.Since.Format(layout), s.State, s.Reason, s.CanWrite))
	}
	for _, r := range p.cloud.Requests() {
		lines = append(lines, fmt.Sprintf("%s request %s %+v", r.At.Format(layout), r.Action, r.Fault))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestSchedules(t *testing.T) {
	vmtest.RunSchedules(t, func(random *rand.Rand) vmtest.Platform { return newRandomPlatform(random) })
}

func TestSchedulesDetectMissingRules(t *testing.T) {
	if os.Getenv("QUORATE_FULL") != "1" {
		t.Skip("this test runs hundreds of schedules for each rule. Set QUORATE_FULL=1 to run it")
	}
	hide := func(hidden, shown string) func(*randomPlatform) {
		return func(p *randomPlatform) { p.hidden, p.shown = hidden, shown }
	}
	for name, removeRule := range map[string]func(*randomPlatform){
		"stale description": func(p *randomPlatform) { p.skipsVerification = true },
		"hibernation":       hide(reasonHibernated, ""),
		"Spot interruption": hide(reasonSpotInterruption, ""),
		"stopping":          hide(">stopping<", ">stopped<"),
		"shutting down":     hide(">shutting-down<", ">terminated<"),
	} {
		t.Run(name, func(t *testing.T) {
			vmtest.ExpectViolation(t, func(random *rand.Rand) vmtest.Platform {
				p := newRandomPlatform(random)
				removeRule(p)
				return p
			})
		})
	}
}
