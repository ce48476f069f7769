package selffence

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeHost plays the kernel, the service and the agent for a deadlineMonitor in virtual time. It
// records when the monitor acts.
type fakeHost struct {
	*testing.T
	start    time.Time
	requests chan numberedRequest
	replies  chan reply

	mu sync.Mutex
	// These are the times of the first stop, the last feeding and the first reset.
	stoppedAt, lastFedAt, resetAt time.Duration
	stopWorksAt                   time.Duration // stopWorksAt is the time until which a stop hangs.
}

func (b *fakeHost) now() time.Duration   { return time.Since(b.start) }
func (b *fakeHost) wakeAt(time.Duration) {}
func (b *fakeHost) feedWatchdog()        { b.withLock(func() { b.lastFedAt = b.now() }) }
func (b *fakeHost) resetHost()           { b.recordFirst(&b.resetAt) }

func (b *fakeHost) withLock(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

// recordFirst stores the current time in *at, unless a time is already stored there.
func (b *fakeHost) recordFirst(at *time.Duration) {
	b.withLock(func() {
		if *at == 0 {
			*at = b.now()
		}
	})
}

// stop is the fake StopFunc. It blocks until stopWorksAt, and fails if ctx ends first.
func (b *fakeHost) stop(ctx context.Context, _ string) error {
	b.recordFirst(&b.stoppedAt)
	select {
	case <-time.After(b.stopWorksAt - b.now()):
		return nil
	case <-ctx.Done():
		return errors.New("it hangs")
	}
}

// sendRequest sends a request to the monitor and checks whether the monitor accepts it.
func (b *fakeHost) sendRequest(request Request, wantAccepted bool) {
	b.Helper()
	b.requests <- numberedRequest{Request: request}
	if r := <-b.replies; (r.Err == "") != wantAccepted {
		b.Errorf("at %s, %+v: %q", b.now(), request, r.Err)
	}
}

// TestDeadlineMonitor checks when the monitor stops the service, feeds the watchdog and resets the
// host, with a stop timeout of 3 s.
func TestDeadlineMonitor(t *testing.T) {
	const s = time.Second
	arm := func(term uint64, at time.Duration) Request { return Request{Lease: "l", Term: term, Deadline: at} }
	for name, c := range map[string]struct {
		story              func(b *fakeHost) // story runs at 1 s, after the deadline has been set to 5 s.
		works              time.Duration
		stopped, fed, dead time.Duration // These are the expected times, checked at 20 s.
	}{
		"strikes at the deadline": {story: func(*fakeHost) {}, stopped: 5 * s, fed: 20 * s},
		"a renewal moves it": {
			story:   func(b *fakeHost) { b.sendRequest(arm(1, 9*s), true); b.sendRequest(arm(1, 7*s), true) },
			stopped: 9 * s,
			fed:     20 * s,
		},
		"a late one does not": {
			story:   func(b *fakeHost) { time.Sleep(4 * s); b.sendRequest(arm(1, 30*s), false) },
			stopped: 5 * s,
			fed:     20 * s,
		},
		"the next term is its own": {story: func(b *fakeHost) {
			time.Sleep(5 * s)
			b.sendRequest(arm(2, 30*s), true)
			b.sendRequest(arm(1, 40*s), false)
		}, stopped: 5 * s, fed: 20 * s},
		"disarmed permanently": {story: func(b *fakeHost) {
			b.sendRequest(Request{Lease: "l", Term: 1, Disarm: true}, true)
			b.sendRequest(arm(1, 9*s), false)
		}, fed: 20 * s},
		"the agent is gone": {
			story:   func(b *fakeHost) { close(b.requests); b.requests = nil },
			stopped: s,
			fed:     s,
		},
		"a slow stop": {story: func(*fakeHost) {}, works: 7 * s, stopped: 5 * s, fed: 20 * s},
		"no stop": {
			story:   func(*fakeHost) {},
			works:   25 * s,
			stopped: 5 * s,
			fed:     5*s - pollInterval,
			dead:    8 * s,
		},
		"another lease feeds nothing": {
			story:   func(b *fakeHost) { b.sendRequest(Request{Lease: "m", Term: 1, Deadline: 30 * s}, true) },
			works:   25 * s,
			stopped: 5 * s,
			fed:     5*s - pollInterval,
			dead:    8 * s,
		},
		"the agent was faster": {
			story: func(b *fakeHost) {
				time.Sleep(5 * s)
				b.sendRequest(Request{Lease: "l", Term: 1, Disarm: true}, true)
			},
			works:   25 * s,
			stopped: 5 * s,
			fed:     20 * s,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &fakeHost{
					T:           t,
					start:       time.Now(),
					requests:    make(chan numberedRequest),
					replies:     make(chan reply, 1),
					stopWorksAt: c.works,
				}
				var running sync.WaitGroup
				requests := b.requests
				running.Go(func() {
					newDeadlineMonitor(b.stop, 3*s, b.replies, slog.New(slog.DiscardHandler)).run(requests, b)
				})
				time.Sleep(s)
				b.sendRequest(arm(1, 5*s), true)
				c.story(b)
				time.Sleep(20*s - b.now())
				synctest.Wait()
				b.withLock(func() {
					if b.stoppedAt != c.stopped || b.lastFedAt != c.fed || b.resetAt != c.dead {
						t.Errorf("stopped at %s, last fed at %s, reset at %s; want %s, %s, %s",
							b.stoppedAt, b.lastFedAt, b.resetAt, c.stopped, c.fed, c.dead)
					}
				})
				if b.requests != nil {
					close(b.requests)
				}
				running.Wait()
			})
		})
	}
}

func TestNeverResetVariablePreventsReset(t *testing.T) {
	t.Setenv("QUORATE_NEVER_RESET", "1")
	for _, c := range []Config{{Reset: "sysrq"}, {Reset: "none", Watchdog: "/dev/watchdog0"}} {
		if checkResetAllowed(c) == nil {
			t.Errorf("%+v is allowed", c)
		}
	}
}

func TestWatchdogOutlastsAStop(t *testing.T) {
	c := Config{Watchdog: "/dev/watchdog0", StopTimeout: 10 * time.Second}
	if err := c.Validate(); err != nil || c.WatchdogTimeout != 11*time.Second {
		t.Errorf("the default is %s: %v", c.WatchdogTimeout, err)
	}
	c.WatchdogTimeout = 4 * time.Second
	if c.Validate() == nil {
		t.Error("a watchdog that fires during a stop is accepted")
	}
}
