// Package healthcheck runs the health checks of DNS pools from one witness: TCP, HTTP and HTTPS.
//
// It only says what it sees. Whether a target is served is for the majority of the witnesses, in the door of
// this room, and nothing here ever leads to fencing: that is package probe. Start at [Checker].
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
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

const (
	batchMax  = 500 // observations in one entry
	reportMax = 3 * time.Second
)

// finding is what this witness thinks of a target; nothing is known before it has risen or fallen once.
type finding struct {
	known, down bool
	detail      string
}

// Checker looks at the targets of all pools from this witness and reports edges: what the
// replicated state already knows of this witness is not said again. The fields are set
// before Run.
type Checker struct {
	Node witness.Node
	Log  *slog.Logger
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	watches map[[2]string]*targetWatch // by pool and target
	wake    chan struct{}
	waiting panics.Jobs
}

// targetWatch is one target under one check.
type targetWatch struct {
	job
	cancel context.CancelFunc
	soon   chan struct{} // another witness sees something else: look at once

	mu  sync.Mutex
	now finding
}

// Run checks and reports until ctx ends.
func (c *Checker) Run(ctx context.Context) error {
	c.watches, c.wake = map[[2]string]*targetWatch{}, make(chan struct{}, 1)
	defer c.waiting.Wait()
	tick := time.NewTicker(time.Second) // for a new configuration, and for what could not be recorded
	defer tick.Stop()
	version, last := uint64(0), c.Node.State()
	return panics.Restart(ctx, func() error {
		for {
			changed := c.Node.Changed()
			s := c.Node.State()
			if s.ConfigVersion != version {
				c.follow(ctx, s)
				version = s.ConfigVersion
			}
			c.report(ctx, s)
			if !s.SamePools(last) {
				c.doubt(s)
			}
			last = s
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-tick.C:
			case <-c.wake:
			}
		}
	})
}

// follow starts, stops and changes checks as the configuration says.
func (c *Checker) follow(ctx context.Context, s *witness.State) {
	want := map[[2]string]job{}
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
			want[[2]string{p.Name, t.Name}] = job{p.Name, t.Name, spec, addresses}
		}
	}
	for key, w := range c.watches {
		if j, ok := want[key]; !ok || !reflect.DeepEqual(j, w.job) {
			w.cancel()
			delete(c.watches, key)
		}
	}
	for key, j := range want {
		if c.watches[key] != nil {
			continue
		}
		wctx, cancel := context.WithCancel(ctx)
		w := &targetWatch{job: j, cancel: cancel, soon: make(chan struct{}, 1)}
		c.watches[key] = w
		c.waiting.Loop(wctx, func() { w.run(wctx, c.Dial, c.wake) })
	}
}

// doubt lets targets be looked at now that are well here and down for another witness: so the
// majority comes soon after the first who notices, and not when the intervals of the others end.
func (c *Checker) doubt(s *witness.State) {
	for _, w := range c.watches {
		p := s.Pool(w.pool)
		if p == nil || w.get().down {
			continue
		}
		for _, t := range p.Targets {
			if t.Name == w.target && slices.ContainsFunc(t.Results, func(o pool.ProbeResult) bool { return o.Down }) {
				nudge(w.soon)
			}
		}
	}
}

// run looks at the target again and again, never in step with other witnesses or targets.
func (w *targetWatch) run(ctx context.Context, dial dialer, wake chan<- struct{}) {
	every := time.Duration(w.spec.Interval)
	pause := rand.N(every)
	ok, failed := 0, 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-w.soon:
		}
		began := time.Now()
		err := w.once(ctx, dial)
		if ctx.Err() != nil {
			return
		}
		next := finding{known: true, detail: "answers"}
		if err == nil {
			ok, failed = ok+1, 0
		} else {
			ok, failed = 0, failed+1
			next.down, next.detail = true, err.Error()
		}
		if (ok >= w.spec.Rise || failed >= w.spec.Fall) && w.set(next) {
			nudge(wake)
		}
		pause = max(0, every*9/10+rand.N(every/5+1)-time.Since(began))
	}
}

func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // it was told already
	}
}

func (w *targetWatch) set(f finding) (edge bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	edge = w.now.known != f.known || w.now.down != f.down
	w.now = f
	return edge
}

func (w *targetWatch) get() finding {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// report proposes what the state does not know yet.
func (c *Checker) report(ctx context.Context, s *witness.State) {
	var items []host.Observation
	for _, w := range c.watches {
		f := w.get()
		if !f.known || len(items) >= batchMax || said(s, c.Node.Name(), w, f.down) {
			continue
		}
		items = append(items, host.Observation{Kind: host.SignalCheck, Pool: w.pool, Target: w.target, Down: f.down, Detail: f.detail})
	}
	if len(items) == 0 {
		return
	}
	pctx, cancel := context.WithTimeout(ctx, reportMax)
	defer cancel()
	if _, err := c.Node.Propose(pctx, host.Observe{Witness: c.Node.Name(), Items: items}); err != nil {
		c.Log.Debug("cannot record health check results", "items", len(items), "err", err)
	}
}

// said says whether the state knows already what this witness found. A target that is
// declared no more is nobody's concern.
func said(s *witness.State, name string, w *targetWatch, down bool) bool {
	p := s.Pool(w.pool)
	if p == nil {
		return true
	}
	for _, t := range p.Targets {
		if t.Name != w.target {
			continue
		}
		for _, sight := range t.Results {
			if sight.Witness == name {
				return sight.Down == down
			}
		}
		return false
	}
	return true
}
