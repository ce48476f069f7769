//go:build integration && vmclients

package vsphere

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/fencing/vm/vsphere/fakevsphere"
)

// fakePlatform is the HTTP transport to a fake vSphere, over a network that can fail. It calls the
// server's handler directly, because a schedule has dozens of calls and a connection would add
// about a third to their CPU time.
type fakePlatform struct {
	*fakevsphere.Server
	settings map[string]string
	closed   chan struct{}
	// chooseFailure returns what happens to a request. It may be nil.
	chooseFailure func(request string) failure
	// conceal rewrites each response. It may be nil.
	conceal *strings.Replacer
}

// failure is what goes wrong with one request.
type failure struct {
	requestDelay, responseDelay time.Duration

	isUnavailable, expiresSession, losesResponse, emptiesResponse bool
}

func newFakePlatform(options fakevsphere.Options) *fakePlatform {
	return &fakePlatform{
		Server:   fakevsphere.New(options),
		settings: fakevsphere.Settings("http://vcenter.example"),
		closed:   make(chan struct{}),
	}
}

func (p *fakePlatform) NewDevice() fencing.Device {
	config, err := vm.ParseVSphere(p.settings, vm.ForFencing)
	if err != nil {
		panic(err)
	}
	device := New(config.(*vm.VSphereConfig))
	device.session.client.Transport = limitedTransport{p}
	return device
}

func (p *fakePlatform) Close() { close(p.closed) }

func (p *fakePlatform) waitFor(delay time.Duration) {
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-p.closed:
		}
	}
}

// RoundTrip executes a delayed request even if the client has given up, as a real server does.
func (p *fakePlatform) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	request, _ := io.ReadAll(r.Body)
	var f failure
	if p.chooseFailure != nil {
		f = p.chooseFailure(string(request))
	}
	answered := make(chan *http.Response, 1)
	answer := func() {
		forwarded := r.WithContext(ctx)
		forwarded.Body = io.NopCloser(bytes.NewReader(request))
		answered <- p.answerRequest(forwarded, f)
	}
	if f.requestDelay+f.responseDelay > 0 {
		go answer()
	} else {
		answer()
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case response := <-answered:
		if f.losesResponse {
			return nil, io.ErrUnexpectedEOF
		}
		response.Request = r
		return response, nil
	}
}

func (p *fakePlatform) answerRequest(r *http.Request, f failure) *http.Response {
	p.waitFor(f.requestDelay)
	if f.expiresSession {
		p.ExpireSessions()
	}
	recorder := httptest.NewRecorder()
	if f.isUnavailable {
		recorder.WriteHeader(http.StatusServiceUnavailable)
	} else {
		p.ServeHTTP(recorder, r)
	}
	p.waitFor(f.responseDelay)
	body := recorder.Body.String()
	if f.emptiesResponse {
		body = fakevsphere.Envelope("")
	} else if p.conceal != nil {
		body = p.conceal.Replace(body)
	}
	return &http.Response{
		StatusCode: recorder.Code, Header: recorder.Header(), Body: io.NopCloser(strings.NewReader(body)),
	}
}

func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return 1 + time.Duration(random.Int64N(int64(limit)))
}

func newRandomPlatform(random *rand.Rand) *fakePlatform {
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	options := fakevsphere.Options{
		StartsOff:      oneIn(8),
		ESXi:           oneIn(8),
		Lag:            randomDuration(random, 3*time.Second),
		PowerOffTime:   randomDuration(random, time.Second),
		QueuesTasks:    oneIn(2),
		KeepsSuspended: oneIn(3),
	}
	if options.ESXi {
		options.Managed = oneIn(3)
	} else {
		options.HA = oneIn(2)
		options.NoRestart = oneIn(4)
		options.FaultTolerant = oneIn(15)
	}
	if oneIn(15) {
		options.PowerOffTime = randomDuration(random, 40*time.Second)
	}
	if oneIn(15) {
		options.IgnoredPowerOffs = 1 + random.IntN(2)
	}
	p := newFakePlatform(options)
	// A short timeout ends a hopeless attempt after fewer calls, and does not change any rule.
	if !oneIn(10) {
		p.settings["call_timeout"] = "2s"
	}

	// Events happen before the fencing, around its first command, or while it waits.
	const leadTime = 5 * time.Second
	for range random.IntN(4) {
		limit := []time.Duration{leadTime, leadTime + time.Second, leadTime + 25*time.Second}[random.IntN(3)]
		p.Schedule(randomDuration(random, limit), newRandomEvent(random))
	}
	if oneIn(3) {
		p.chooseFailure = newRandomFailures(rand.New(rand.NewPCG(random.Uint64(), 0)))
	}
	time.Sleep(leadTime)
	return p
}

func newRandomEvent(random *rand.Rand) func(*fakevsphere.Platform) {
	taskTime := randomDuration(random, []time.Duration{4 * time.Second, time.Minute}[random.IntN(2)])
	restartAfter := randomDuration(random, 90*time.Second)
	noticeAfter := randomDuration(random, []time.Duration{3 * time.Second, time.Minute}[random.IntN(2)])
	lostFor := randomDuration(random, 90*time.Second)
	lostState := []string{"disconnected", "orphaned", "inaccessible", "invalid"}[random.IntN(4)]
	start := []string{
		"VirtualMachine.powerOn", "Drm.ExecuteVmPowerOnLRO", "VirtualMachine.reset", "vm.Snapshot.revert",
	}[random.IntN(4)]
	events := []func(*fakevsphere.Platform){
		(*fakevsphere.Platform).StartOnHost,
		(*fakevsphere.Platform).RegisterCopy,
		(*fakevsphere.Platform).MoveToOtherHost,
		func(p *fakevsphere.Platform) { p.Start(start, taskTime) },
		func(p *fakevsphere.Platform) { p.Migrate(taskTime) },
		func(p *fakevsphere.Platform) { p.Suspend(taskTime) },
		func(p *fakevsphere.Platform) { p.RemoveSnapshot(taskTime) },
		func(p *fakevsphere.Platform) { p.Crash(restartAfter) },
		func(p *fakevsphere.Platform) { p.ShutDownForFailover(restartAfter) },
		func(p *fakevsphere.Platform) { p.LoseHost(lostState, noticeAfter, lostFor) },
		func(p *fakevsphere.Platform) { // The host dies.
			p.LoseHost(lostState, noticeAfter, lostFor)
			p.Crash(restartAfter)
		},
		func(p *fakevsphere.Platform) { // vCenter cannot reach the host, so an operator uses the host.
			p.LoseHost(lostState, 0, lostFor)
			p.StartOnHostAfter(noticeAfter)
		},
	}
	return events[random.IntN(len(events))]
}

func newRandomFailures(random *rand.Rand) func(string) failure {
	var mu sync.Mutex
	return func(string) failure {
		mu.Lock()
		defer mu.Unlock()
		failures := []failure{
			{requestDelay: randomDuration(random, 12*time.Second)},
			{responseDelay: randomDuration(random, 12*time.Second)},
			{isUnavailable: true},
			{expiresSession: true},
			{losesResponse: true},
			{emptiesResponse: true},
		}
		if i := random.IntN(10 * len(failures)); i < len(failures) {
			return failures[i]
		}
		return failure{responseDelay: randomDuration(random, 100*time.Millisecond)}
	}
}

func TestSchedules(t *testing.T) {
	vmtest.RunSchedules(t, func(random *rand.Rand) vmtest.Platform { return newRandomPlatform(random) })
}

// TestSchedulesNeedEachRule removes one fact from all responses, which has the same effect as a
// driver that ignores the fact.
func TestSchedulesNeedEachRule(t *testing.T) {
	if os.Getenv("QUORATE_FULL") != "1" {
		t.Skip("this test needs thousands of schedules, and runs only with QUORATE_FULL=1")
	}
	for name, replacements := range map[string][]string{
		"connection state": {
			">disconnected<", ">connected<", ">orphaned<", ">connected<",
			">inaccessible<", ">connected<", ">invalid<", ">connected<",
		},
		"suspended":       {">suspended<", ">poweredOff<"},
		"power-on task":   {"owerOn", "other"},
		"migration task":  {"VMotion", "other"},
		"HA protection":   {"<dasProtected>true", "<dasProtected>false"},
		"HA failover":     {"<vmFailoverInProgress>true", "<vmFailoverInProgress>false"},
		"Fault Tolerance": {"<faultToleranceState>running", "<faultToleranceState>notConfigured"},
		"second match":    {`<returnval type="VirtualMachine">vm-2</returnval>`, ""},
		"managed host":    {"192.0.2.10", ""},
	} {
		t.Run(name, func(t *testing.T) {
			conceal := strings.NewReplacer(replacements...)
			vmtest.ExpectViolation(t, func(random *rand.Rand) vmtest.Platform {
				p := newRandomPlatform(random)
				p.conceal = conceal
				return p
			})
		})
	}
}
