//go:build integration && vmclients

package proxmox

import (
	"context"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	fake "github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/internal/retry"
)

// warmUp is the time before the first power-off. It is long enough for an HA recovery.
const warmUp = 200 * time.Second

// randomPlatform is a lab with random operator actions, node failures, delays and errors.
//
// It omits two cases that the API cannot reveal: a node that boots later and starts a VM with
// onboot, and an operator who moves the configuration of a VM that still runs on a lost node.
type randomPlatform struct {
	*lab
	random *rand.Rand
	timers []*time.Timer
	// requestSeed determines the delays of requests. Long delays and errors occur only with hasFaults.
	requestSeed uint64
	hasFaults   bool
	// lastOffAt is when the last Off reading was requested.
	lastOffAt time.Time
	// keepsLocks is true if no operator removes the lock of the VM.
	keepsLocks bool
}

func newRandomPlatform(random *rand.Rand) *randomPlatform {
	return (&randomPlatform{random: random}).start()
}

// start draws the schedule, and runs it until the first power-off is due.
func (p *randomPlatform) start() *randomPlatform {
	random := p.random
	guest := fake.VMOptions{HA: p.oneIn(4), Stopped: p.oneIn(4)}
	if p.oneIn(5) {
		guest.HookDelay = p.durationUpTo(12 * time.Second)
	}
	if p.oneIn(25) {
		guest.StorageStall = p.durationUpTo(5 * time.Minute)
	}
	p.lab = newLab(fake.Options{Before82: p.oneIn(10)}, guest)
	// This delay shifts the schedule against the rounds of the HA manager.
	time.Sleep(p.durationUpTo(10 * time.Second))
	p.urls = slices.Clone(p.urls)
	random.Shuffle(len(p.urls), func(i, j int) { p.urls[i], p.urls[j] = p.urls[j], p.urls[i] })
	p.urls = p.urls[:1+random.IntN(2)]
	p.requestSeed, p.hasFaults = random.Uint64(), p.oneIn(4)
	if p.oneIn(10) {
		p.scheduleOldOwner()
	}
	for range random.IntN(4) {
		// Most events are close to the start of the power-off, where they can do the most harm.
		spread := []time.Duration{2 * time.Second, 10 * time.Second, 30 * time.Second, warmUp}[random.IntN(4)]
		p.scheduleAt(warmUp-spread+p.durationUpTo(spread*3/2), p.drawEvent())
	}
	time.Sleep(warmUp)
	return p
}

func (p *randomPlatform) oneIn(n int) bool { return p.random.IntN(n) == 0 }

func (p *randomPlatform) durationUpTo(limit time.Duration) time.Duration {
	return time.Duration(1 + p.random.Int64N(int64(limit)))
}

func (p *randomPlatform) scheduleAt(delay time.Duration, event func()) {
	p.timers = append(p.timers, time.AfterFunc(delay, event))
}

// RoundTrip passes a request to the fake after a random delay, or fails it. It uses no connection,
// which would take most of the CPU time of a schedule.
func (p *randomPlatform) RoundTrip(r *http.Request) (*http.Response, error) {
	// Requests can be concurrent, so each has its own generator. That keeps a schedule reproducible.
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(r.Host + r.URL.Path))
	random := rand.New(rand.NewPCG(p.requestSeed^hash.Sum64(), uint64(time.Now().UnixNano())))
	limit := 60 * time.Millisecond
	if p.hasFaults && random.IntN(20) == 0 {
		limit = 7 * time.Second
	}
	delay := time.Duration(1 + random.Int64N(int64(limit)))
	recorder := httptest.NewRecorder()
	if r.Body == nil {
		r.Body = http.NoBody
	}
	arrivesAt := time.Now().Add(delay)
	if !retry.Sleep(r.Context(), delay) {
		// A delayed command is executed although its client has given up.
		time.AfterFunc(time.Until(arrivesAt), func() { p.ServeHTTP(recorder, r) })
		return nil, r.Context().Err()
	}
	isLost := p.hasFaults && random.IntN(30) == 0
	if !isLost || random.IntN(2) == 0 {
		p.ServeHTTP(recorder, r)
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if isLost {
		status := []int{http.StatusInternalServerError, http.StatusServiceUnavailable, 596}[random.IntN(3)]
		return &http.Response{StatusCode: status, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: recorder.Code, Body: io.NopCloser(recorder.Body)}, nil
}

// scheduleOldOwner leaves pve1 without quorum, while it believes that it owns the stopped VM.
func (p *randomPlatform) scheduleOldOwner() {
	condition := []fake.Condition{fake.NoQuorum, fake.NoCorosync}[p.random.IntN(2)]
	p.scheduleAt(time.Second, p.vm.Stop)
	p.scheduleAt(40*time.Second, func() { p.cluster.SetCondition("pve1", condition) })
	p.scheduleAt(50*time.Second, p.vm.MoveConfig)
	p.scheduleAt(warmUp-p.durationUpTo(20*time.Second), p.vm.Start)
	if p.oneIn(2) {
		p.scheduleAt(warmUp+p.durationUpTo(10*time.Second), func() { p.cluster.SetCondition("pve1", fake.Healthy) })
	}
}

func (p *randomPlatform) drawEvent() func() {
	duration, gap := time.Second+p.durationUpTo(20*time.Second), p.durationUpTo(8*time.Second)
	conditions := []fake.Condition{fake.Dead, fake.Unreachable, fake.NoQuorum, fake.NoCorosync}
	condition, node := conditions[p.random.IntN(len(conditions))], p.urls[0]
	downtime := p.durationUpTo(p.durationUpTo(warmUp))
	failNode := func(name string) {
		p.cluster.SetCondition(name, condition)
		time.AfterFunc(downtime, func() { p.cluster.SetCondition(name, fake.Healthy) })
	}
	events := []func(){
		p.vm.Start, p.vm.Start, p.vm.Stop, p.vm.Crash, p.vm.Pause, p.vm.MoveConfig,
		func() { p.vm.Shutdown(duration) },
		func() { p.vm.Reboot(time.Second+duration/4, gap) },
		func() { p.vm.Migrate(duration) },
		func() { p.vm.Migrate(duration / 10) },
		func() { p.vm.Backup(duration, false) },
		func() { p.vm.Backup(duration, true) },
		func() {
			p.vm.Backup(duration, true)
			p.unlockVM()
		},
		func() { failNode(p.vm.Node()) },
		func() { failNode(node) },
	}
	if !p.oneIn(30) {
		return events[p.random.IntN(len(events))]
	}
	losesLock := p.oneIn(2)
	return func() {
		p.vm.Hibernate()
		if losesLock {
			p.unlockVM()
		}
	}
}

func (p *randomPlatform) unlockVM() {
	if !p.keepsLocks {
		p.vm.Unlock()
	}
}

// recordingDevice notes when Off readings are requested.
type recordingDevice struct {
	*Device
	lastOffAt *time.Time
}

func (d recordingDevice) Read(ctx context.Context) (fencing.Reading, error) {
	requestedAt := time.Now()
	reading, err := d.Device.Read(ctx)
	if reading.State == fencing.PowerOff {
		*d.lastOffAt = requestedAt
	}
	return reading, err
}

func (p *randomPlatform) NewDevice() fencing.Device {
	d := p.newDevice()
	for _, e := range d.endpoints {
		e.transport.RegisterProtocol("http", p)
	}
	return recordingDevice{Device: d, lastOffAt: &p.lastOffAt}
}

func (p *randomPlatform) StopOperators() {
	for _, timer := range p.timers {
		timer.Stop()
	}
}

func (p *randomPlatform) CouldWriteSince(at time.Time) bool { return p.vm.CouldWrite(at, p.lastOffAt) }

func (p *randomPlatform) Trace() string { return p.cluster.Trace() }

func (p *randomPlatform) Close() {
	p.StopOperators()
	p.lab.Close()
}

func TestSchedules(t *testing.T) {
	vmtest.RunSchedules(t, func(random *rand.Rand) vmtest.Platform { return newRandomPlatform(random) })
}

// TestSchedulesDetectMissingRules hides one fact at a time from the driver.
func TestSchedulesDetectMissingRules(t *testing.T) {
	if os.Getenv("QUORATE_FULL") != "1" {
		t.Skip("this test runs only with QUORATE_FULL=1")
	}
	for rule, replacements := range map[string][]string{
		"backup job":         {"Starting Backup", "x"},
		"saved memory":       {`"vmstate":`, `"x":`},
		"quorum":             {`"quorate":0`, `"quorate":1`},
		"corosync":           {`{"data":[{"name":"pve1","node":"pve1","q`, `{"data":[],"x":[{"q`},
		"HA state":           {`"managed":1`, `"managed":0`},
		"requested HA state": {`"state":"started","type"`, `"state":"stopped","type"`},
		"active start":       {`"status":"RUNNING","type":"qmstart"`, `"status":"RUNNING","type":"vncproxy"`},
		"reboot":             {`"qmreboot"`, `"qmshutdown"`},
		"SIGKILL":            {"SIGKILL", "x"},
	} {
		t.Run(rule, func(t *testing.T) {
			vmtest.ExpectViolation(t, func(random *rand.Rand) vmtest.Platform {
				p := newRandomPlatform(random)
				p.rewrite = strings.NewReplacer(replacements...)
				return p
			})
		})
	}
	// The lock and the job's log both reveal a backup, so the log is hidden too. The lock alone would
	// be enough here, because no operator removes it.
	t.Run("lock", func(t *testing.T) {
		vmtest.ExpectViolation(t, func(random *rand.Rand) vmtest.Platform {
			p := (&randomPlatform{random: random, keepsLocks: true}).start()
			p.rewrite = strings.NewReplacer(`"lock":`, `"x":`, "Starting Backup", "x")
			return p
		})
	})
}
