//go:build integration && vmclients

package libvirt

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/fencing/vm/vmtest"
)

// randomPlatform is a set of hypervisors with random events and faults.
//
// The schedules omit what libvirt's API cannot show, as docs/dev/residual-risks.md describes: a
// daemon that has lost its status file, and libvirt 9.0 giving up on blocked storage while no
// power-off observes it. A start of the VM by a later reboot of its hypervisor counts as a start by
// an operator.
type randomPlatform struct {
	*fixture
	// weaken returns the device under test. It may remove a safety rule from the driver.
	weaken           func(*fixture) fencing.Device
	lastReadAt       time.Time
	operatorsStopped atomic.Bool
	// retryDelay precedes a retry. It often lasts until libvirt has given up on blocked storage.
	retryDelay time.Duration
}

// randomDuration returns a duration that is often short and sometimes up to limit.
func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit) >> random.IntN(7)))
}

func newRandomPlatform(random *rand.Rand, weaken func(*fixture) fencing.Device) vmtest.Platform {
	names := []string{"hv1", "hv2", "hv3"}[:2+random.IntN(2)]
	p := &randomPlatform{fixture: newFixture(names...), weaken: weaken}
	p.retryDelay = randomDuration(random, time.Minute)
	if random.IntN(2) == 0 {
		p.retryDelay += time.Minute
	}
	for _, h := range p.Hosts {
		if random.IntN(3) == 0 {
			h.Define()
		}
		if random.IntN(8) == 0 {
			h.EnableAutostart()
		}
		h.Intercept = newRandomFaults(rand.New(rand.NewPCG(random.Uint64(), 0)))
	}
	// Each event gets its own source of randomness, so that the order of goroutines has no effect.
	for range random.IntN(7) {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		p.Go(func() {
			if p.Sleep(randomDuration(own, 6*time.Second)) && !p.operatorsStopped.Load() {
				p.runRandomEvent(own)
			}
		})
	}
	time.Sleep(randomDuration(random, time.Second)) // Some events precede the power-off.
	return p
}

// newRandomFaults returns an interceptor that delays calls, and makes some of them fail.
func newRandomFaults(random *rand.Rand) func(fakelibvirt.Procedure) fakelibvirt.Fault {
	var mu sync.Mutex
	failurePercent := []int{0, 0, 3, 15}[random.IntN(4)]
	latency := []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, 800 * time.Millisecond}[random.IntN(3)]
	// On some hypervisors, one of the two commands always fails.
	broken := map[int]fakelibvirt.Procedure{0: fakelibvirt.Destroy, 1: fakelibvirt.ManagedSaveRemove}[random.IntN(20)]
	return func(procedure fakelibvirt.Procedure) fakelibvirt.Fault {
		if procedure == broken {
			return fakelibvirt.Fault{Error: fakelibvirt.InternalError}
		}
		mu.Lock()
		defer mu.Unlock()
		var fault fakelibvirt.Fault
		switch random.IntN(3) {
		case 0:
			fault.RequestDelay = randomDuration(random, latency)
		case 1:
			fault.ResponseDelay = randomDuration(random, latency)
		}
		if random.IntN(100) >= failurePercent {
			return fault
		}
		switch random.IntN(4) {
		case 0:
			fault.Error = fakelibvirt.InternalError
		case 1:
			fault.LoseResponse = true
		case 2:
			fault.RequestDelay = randomDuration(random, 30*time.Second)
		case 3:
			fault.ResponseDelay = randomDuration(random, 30*time.Second)
		}
		return fault
	}
}

// runRandomEvent runs one event on a random hypervisor, or on the one that runs the VM.
func (p *randomPlatform) runRandomEvent(random *rand.Rand) {
	index := random.IntN(len(p.Hosts))
	anyHost := p.Hosts[index]
	for i, h := range p.Hosts {
		if h.IsRunning() {
			index = i
		}
	}
	current := p.Hosts[index]
	switch random.IntN(20) {
	case 0:
		current.Pause()
	case 1:
		current.SuspendToRAM()
	case 2, 3:
		current.ManagedSave()
	case 4:
		current.ShutDown()
	case 5:
		current.Undefine()
	case 6, 7:
		anyHost.Start()
	case 8:
		anyHost.RestartDaemon(randomDuration(random, 10*time.Second))
	case 9:
		anyHost.Reboot(randomDuration(random, time.Minute))
	case 10:
		anyHost.Partition(randomDuration(random, 5*time.Minute))
	case 11:
		behaviors := []fakelibvirt.StopBehavior{
			fakelibvirt.Frozen, fakelibvirt.StallsAndSucceeds, fakelibvirt.StallsAndFails,
		}
		current.SetStopBehavior(behaviors[random.IntN(len(behaviors))])
	default:
		migration := current.BeginMigration(p.Hosts[(index+1+random.IntN(len(p.Hosts)-1))%len(p.Hosts)])
		migration.Persistent = random.IntN(2) == 0
		pause := randomDuration(random, 4*time.Second) + time.Millisecond
		for phase := fakelibvirt.Prepared; phase <= fakelibvirt.Confirmed; phase++ {
			p.Sleep(randomDuration(random, pause))
			migration.AdvanceTo(phase)
		}
	}
}

func (p *randomPlatform) StopOperators() { p.operatorsStopped.Store(true) }

func (p *randomPlatform) CouldWriteSince(since time.Time) bool {
	return p.CouldWrite(since, p.lastReadAt)
}

func (p *randomPlatform) NewDevice() fencing.Device {
	if isRetry := !p.lastReadAt.IsZero(); isRetry {
		time.Sleep(p.retryDelay)
		p.hv1.UnblockStorage()
	}
	return &observedDevice{testedDevice: p.weaken(p.fixture).(testedDevice), platform: p}
}

// testedDevice has all methods of the driver that a power-off calls.
type testedDevice interface {
	fencing.TimingOverrider
	fencing.StopTracker
}

// observedDevice tells the platform when the latest reading was requested.
type observedDevice struct {
	testedDevice
	platform *randomPlatform
}

func (d *observedDevice) Read(ctx context.Context) (fencing.Reading, error) {
	d.platform.lastReadAt = time.Now()
	return d.testedDevice.Read(ctx)
}

// useOneCore runs the test on one CPU core. A schedule consists of goroutines that wait for each
// other, and waking them on another core costs more than their work.
func useOneCore(t *testing.T) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

func TestSchedules(t *testing.T) {
	vmtest.RunSchedules(t, func(random *rand.Rand) vmtest.Platform {
		return newRandomPlatform(random, func(f *fixture) fencing.Device { return f.openDevice(f.Hosts...) })
	})
}

// carelessDevice is the driver with a mistake: it changes the responses of the hypervisors before
// it interprets them.
type carelessDevice struct {
	*Device
	misread func(status *domainStatus, err *error)
}

func (d carelessDevice) Read(ctx context.Context) (fencing.Reading, error) {
	s := d.surveyHypervisors(ctx, nil)
	for i := range s.statuses {
		d.misread(&s.statuses[i], &s.errs[i])
	}
	return d.interpretSurvey(s)
}

// forgetfulDevice is the driver with a mistake: it ignores what earlier attempts have observed.
type forgetfulDevice struct{ *Device }

func (forgetfulDevice) RecallUnfinishedStop(string) {}

func TestSchedulesDetectMissingRules(t *testing.T) {
	useOneCore(t)
	const paused, shutOff = 3, 5
	misreadWith := func(misread func(*domainStatus, *error)) func(*fixture) fencing.Device {
		return func(f *fixture) fencing.Device { return carelessDevice{f.openDevice(f.Hosts...), misread} }
	}
	for name, weaken := range map[string]func(*fixture) fencing.Device{
		"only one hypervisor is asked": func(f *fixture) fencing.Device { return f.openDevice(f.hv1) },
		"a failed hypervisor is off":   misreadWith(func(_ *domainStatus, err *error) { *err = nil }),
		"saved is off":                 misreadWith(func(s *domainStatus, _ *error) { s.saved = false }),
		"a retry forgets a slow destroy": func(f *fixture) fencing.Device {
			return forgetfulDevice{f.openDevice(f.Hosts...)}
		},
		"paused is off": misreadWith(func(s *domainStatus, _ *error) {
			if s.state == paused {
				s.state = shutOff
			}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			vmtest.ExpectViolation(t, func(random *rand.Rand) vmtest.Platform {
				return newRandomPlatform(random, weaken)
			})
		})
	}
}
