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

// bench is a guard in virtual time, with a stop_timeout of 3 s. It notes when things happened.
type bench struct {
	*testing.T
	began   time.Time
	orders  chan request
	replies chan reply

	mu                 sync.Mutex
	stopped, fed, dead time.Duration // first, last, first
	works              time.Duration // from when Stop does
}

func (b *bench) now() time.Duration   { return time.Since(b.began) }
func (b *bench) wakeAt(time.Duration) {}
func (b *bench) feed()                { b.with(func() { b.fed = b.now() }) }
func (b *bench) reset()               { b.first(&b.dead) }

func (b *bench) with(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

func (b *bench) first(at *time.Duration) {
	b.with(func() {
		if *at == 0 {
			*at = b.now()
		}
	})
}

func (b *bench) stop(ctx context.Context, _ string) error {
	b.first(&b.stopped)
	select {
	case <-time.After(b.works - b.now()):
		return nil
	case <-ctx.Done():
		return errors.New("it hangs")
	}
}

func (b *bench) tell(o Request, taken bool) {
	b.Helper()
	b.orders <- request{Request: o}
	if r := <-b.replies; (r.Err == "") != taken {
		b.Errorf("at %s, %+v: %q", b.now(), o, r.Err)
	}
}

func TestWatch(t *testing.T) {
	const s = time.Second
	arm := func(term uint64, at time.Duration) Request { return Request{Lease: "l", Term: term, Strike: at} }
	for name, c := range map[string]struct {
		story              func(b *bench) // after it was armed for 5 s, at 1 s
		works              time.Duration
		stopped, fed, dead time.Duration // at 20 s
	}{
		"strikes at the deadline":     {story: func(*bench) {}, stopped: 5 * s, fed: 20 * s},
		"a renewal moves it":          {story: func(b *bench) { b.tell(arm(1, 9*s), true); b.tell(arm(1, 7*s), true) }, stopped: 9 * s, fed: 20 * s},
		"a late one does not":         {story: func(b *bench) { time.Sleep(4 * s); b.tell(arm(1, 30*s), false) }, stopped: 5 * s, fed: 20 * s},
		"the next term is its own":    {story: func(b *bench) { time.Sleep(5 * s); b.tell(arm(2, 30*s), true); b.tell(arm(1, 40*s), false) }, stopped: 5 * s, fed: 20 * s},
		"disarmed for good":           {story: func(b *bench) { b.tell(Request{Lease: "l", Term: 1, Disarm: true}, true); b.tell(arm(1, 9*s), false) }, fed: 20 * s},
		"the agent is gone":           {story: func(b *bench) { close(b.orders); b.orders = nil }, stopped: s, fed: s},
		"a slow stop":                 {story: func(*bench) {}, works: 7 * s, stopped: 5 * s, fed: 20 * s},
		"no stop":                     {story: func(*bench) {}, works: 25 * s, stopped: 5 * s, fed: 5*s - tick, dead: 8 * s},
		"another lease feeds nothing": {story: func(b *bench) { b.tell(Request{Lease: "m", Term: 1, Strike: 30 * s}, true) }, works: 25 * s, stopped: 5 * s, fed: 5*s - tick, dead: 8 * s},
		"the agent was faster":        {story: func(b *bench) { time.Sleep(5 * s); b.tell(Request{Lease: "l", Term: 1, Disarm: true}, true) }, works: 25 * s, stopped: 5 * s, fed: 20 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &bench{T: t, began: time.Now(), orders: make(chan request), replies: make(chan reply, 1), works: c.works}
				var running sync.WaitGroup
				orders := b.orders
				running.Go(func() { newWatch(b.stop, 3*s, b.replies, slog.New(slog.DiscardHandler)).run(orders, b) })
				time.Sleep(s)
				b.tell(arm(1, 5*s), true)
				c.story(b)
				time.Sleep(20*s - b.now())
				synctest.Wait()
				b.with(func() {
					if b.stopped != c.stopped || b.fed != c.fed || b.dead != c.dead {
						t.Errorf("stopped at %s, last fed at %s, reset at %s; want %s, %s, %s", b.stopped, b.fed, b.dead, c.stopped, c.fed, c.dead)
					}
				})
				if b.orders != nil {
					close(b.orders)
				}
				running.Wait()
			})
		})
	}
}

func TestALaboratoryIsNeverReset(t *testing.T) {
	t.Setenv("QUORATE_NEVER_RESET", "1")
	for _, c := range []Config{{Reset: "sysrq"}, {Reset: "none", Watchdog: "/dev/watchdog0"}} {
		if mayReset(c) == nil {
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
