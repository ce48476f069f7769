// Package healthcheck runs the TCP, HTTP and HTTPS health checks of DNS pools from one witness.
//
// It only reports its results. Package pool decides by a majority of the witnesses whether DNS
// returns a target. These checks never lead to fencing, unlike those of package probe. Start
// reading at [Checker].
package healthcheck

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

const (
	maxBatchSize  = 500 // This limits the observations in one Raft log entry.
	reportTimeout = 3 * time.Second
)

// targetStatus is this witness's assessment of a target. known is false until the checks have
// reached the rise or the fall threshold for the first time.
type targetStatus struct {
	known, down bool
	detail      string
}

// Checker checks the targets of all pools from this witness. It reports only results that differ
// from those in the replicated state. The exported fields must be set before Run is called.
type Checker struct {
	Node witness.Node
	Log  *slog.Logger
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	watches map[[2]string]*targetWatch // The key is the name of the pool and that of the target.
	wake    chan struct{}
	jobs    panics.Jobs
}

// targetWatch runs the periodic health check of one target.
type targetWatch struct {
	checkJob
	cancel   context.CancelFunc
	checkNow chan struct{} // It triggers a check at once, when another witness disagrees.

	mu     sync.Mutex
	status targetStatus
}

// Run runs the checks and reports their results until ctx is done.
func (c *Checker) Run(ctx context.Context) error {
	c.watches = map[[2]string]*targetWatch{}
	c.wake = make(chan struct{}, 1)
	defer c.jobs.Wait()
	// The ticker picks up a new configuration, and retries results that could not be recorded.
	ticker := tick.NewTicker(time.Second)
	defer ticker.Stop()
	version := uint64(0)
	last := c.Node.State()
	return panics.Restart(ctx, func() error {
		for {
			changed := c.Node.Changed()
			s := c.Node.State()
			if s.ConfigVersion != version {
				c.syncWatches(ctx, s)
				version = s.ConfigVersion
			}
			c.reportChanges(ctx, s)
			if !s.SamePools(last) {
				c.recheckDisputedTargets(s)
			}
			last = s
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-ticker.C:
			case <-c.wake:
			}
		}
	})
}

// syncWatches starts and stops checks to match the configuration. A check whose settings or
// addresses have changed is restarted.
func (c *Checker) syncWatches(ctx context.Context, s *witness.State) {
	want := map[[2]string]checkJob{}
	for i := range s.Config.Pools {
		p := &s.Config.Pools[i]
		if p.Check.Kind == pool.CheckNone {
			continue
		}
		name := p.Record
		if name == "" || name == "@" {
			name = p.Name
		}
		spec := withDefaults(p.Check, strings.TrimSuffix(name+"."+p.Zone, "."))
		for _, t := range p.Targets {
			addresses := t.Addresses
			if h := s.Config.Host(t.Host); h != nil && len(addresses) == 0 {
				addresses = h.Addresses
			}
			want[[2]string{p.Name, t.Name}] = checkJob{p.Name, t.Name, spec, addresses}
		}
	}
	for key, w := range c.watches {
		if j, ok := want[key]; !ok || !reflect.DeepEqual(j, w.checkJob) {
			w.cancel()
			delete(c.watches, key)
		}
	}
	for key, j := range want {
		if c.watches[key] != nil {
			continue
		}
		wctx, cancel := context.WithCancel(ctx)
		w := &targetWatch{checkJob: j, cancel: cancel, checkNow: make(chan struct{}, 1)}
		c.watches[key] = w
		c.jobs.Loop(wctx, func() { w.run(wctx, c.Dial, c.wake) })
	}
}

// recheckDisputedTargets triggers an immediate check of each target that a witness has reported as
// down and that is not down here. A majority then forms soon after the first witness notices a
// failure, and not only when the intervals of the others end.
func (c *Checker) recheckDisputedTargets(s *witness.State) {
	for _, w := range c.watches {
		p := s.Pool(w.pool)
		if p == nil || w.getStatus().down {
			continue
		}
		for _, t := range p.Targets {
			if t.Name == w.target && slices.ContainsFunc(t.Results, func(o pool.ProbeResult) bool { return o.Down }) {
				wakeUp(w.checkNow)
			}
		}
	}
}

// run checks the target repeatedly until ctx is done, and signals wake when its status changes. The
// status changes only after Rise consecutive successes or Fall consecutive failures. Random jitter
// keeps the checks out of step with those of other witnesses and targets.
func (w *targetWatch) run(ctx context.Context, dial dialer, wake chan<- struct{}) {
	interval := time.Duration(w.spec.Interval)
	pause := rand.N(interval)
	successes := 0
	failures := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-w.checkNow:
		}
		began := time.Now()
		err := w.checkOnce(ctx, dial)
		if ctx.Err() != nil {
			return
		}
		next := targetStatus{known: true, detail: "answers"}
		if err == nil {
			successes++
			failures = 0
		} else {
			successes = 0
			failures++
			next.down = true
			next.detail = err.Error()
		}
		if (successes >= w.spec.Rise || failures >= w.spec.Fall) && w.setStatus(next) {
			wakeUp(wake)
		}
		pause = max(0, interval*9/10+rand.N(interval/5+1)-time.Since(began))
	}
}

// wakeUp sends a signal on a buffered channel without blocking.
func wakeUp(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // A signal is already pending.
	}
}

// setStatus stores the status of the target, and reports whether it has changed other than in its
// detail.
func (w *targetWatch) setStatus(status targetStatus) (changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed = w.status.known != status.known || w.status.down != status.down
	w.status = status
	return changed
}

func (w *targetWatch) getStatus() targetStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// reportChanges proposes up to maxBatchSize results that the state does not have yet. A failure is
// only logged, because the next call proposes the results again.
func (c *Checker) reportChanges(ctx context.Context, s *witness.State) {
	var items []host.Observation
	for _, w := range c.watches {
		status := w.getStatus()
		if !status.known || len(items) >= maxBatchSize || isRecorded(s, c.Node.Name(), w, status.down) {
			continue
		}
		items = append(items, host.Observation{
			Kind:   host.SignalCheck,
			Pool:   w.pool,
			Target: w.target,
			Down:   status.down,
			Detail: status.detail,
		})
	}
	if len(items) == 0 {
		return
	}
	pctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, err := c.Node.Propose(pctx, host.Observe{Witness: c.Node.Name(), Items: items}); err != nil {
		c.Log.Debug("cannot record health check results", "items", len(items), "err", err)
	}
}

// isRecorded reports whether the state already has the given result of the named witness for a
// target. It also returns true for a target that is no longer configured, which needs no report.
func isRecorded(s *witness.State, name string, w *targetWatch, down bool) bool {
	p := s.Pool(w.pool)
	if p == nil {
		return true
	}
	for _, t := range p.Targets {
		if t.Name != w.target {
			continue
		}
		for _, result := range t.Results {
			if result.Witness == name {
				return result.Down == down
			}
		}
		return false
	}
	return true
}
