package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"quorate/witness/agenda"
	"quorate/witness/cluster"
)

// Timing of the reach probe. The names of the fields are settings in the configuration of a witness.
type Timing struct {
	Interval time.Duration // between rounds; default 500 ms
	Timeout  time.Duration // of one connection; default 1 s
	Fall     int           // failed rounds until "down"; default 3
	Rate     int           // untroubled clusters that are visited in a second, at most; default 32
}

func (t Timing) withDefaults() Timing {
	t.Interval = cmp.Or(max(t.Interval, 0), 500*time.Millisecond)
	t.Timeout = cmp.Or(max(t.Timeout, 0), time.Second)
	t.Fall = cmp.Or(max(t.Fall, 0), 3)
	t.Rate = cmp.Or(max(t.Rate, 0), 32)
	return t
}

// finding is what this witness thinks of one host now.
type finding struct {
	down   bool
	known  bool
	fell   bool      // it is down, and was up before
	since  time.Time // when a "down" began
	at     time.Time // when a probe last found it so
	detail string
}

// headStart is for how long the port that answered last is the only one that is tried.
const headStart = 100 * time.Millisecond

// reach is what the probes of one host have found. Whoever has set busy may use the rest.
type reach struct {
	busy  atomic.Bool
	good  string // where it last took a connection
	fails int
	since time.Time // when the first of these rounds began
}

// visitor probes the hosts of a cluster in step, until each has answered or failed often enough: whether the witnesses still
// reach a successor must not be known later than that they do not reach the holder.
func (r *Reporter) visitor() visit {
	hosts := map[string]*reach{}
	return func(ctx context.Context, c *cluster.Cluster) (troubled bool) {
		fast := c.Spec.Fast == cluster.FastOn
		for again := false; ctx.Err() == nil; again = true {
			var round sync.WaitGroup
			var open atomic.Bool
			began := time.Now()
			for _, m := range c.Spec.Members {
				p := cmp.Or(hosts[m.Host], new(reach))
				if hosts[m.Host] = p; p.busy.Swap(true) {
					continue
				}
				if again && !fast && p.fails == 0 {
					p.busy.Store(false)
					continue
				}
				troubled = troubled || p.fails > 0 && (fast || m.Host != c.HolderHost) // a holder comes back by its lease
				group := &round
				if p.fails >= r.Timing.Fall { // nobody waits for one that is known to be silent
					group = &r.waiting
				}
				group.Go(func() {
					defer p.busy.Store(false)
					if r.probe(ctx, m.Host, p); p.fails > 0 && p.fails < r.Timing.Fall {
						open.Store(true)
					}
				})
			}
			if round.Wait(); !open.Load() {
				break
			}
			agenda.Sleep(ctx, r.Timing.Interval-time.Since(began))
		}
		return c.Guarded() && (troubled || c.Overdue != nil || c.PendingFence != nil)
	}
}

// probe is one round. The host is there if any of its ports accepts.
func (r *Reporter) probe(ctx context.Context, host string, p *reach) {
	began := time.Now()
	good, err := r.connect(ctx, targetsOf(r.Node.State(), host), p.good)
	switch {
	case ctx.Err() != nil:
	case good != "":
		p.good, p.fails = good, 0
		r.found(host, finding{known: true, detail: "connects"})
		if r.Took != nil {
			r.Took(host, time.Since(began))
		}
	case err == nil:
		p.fails = 0
		r.found(host, finding{})
	default:
		if p.fails++; p.fails == 1 {
			p.since = began
		}
		if p.fails >= r.Timing.Fall {
			r.found(host, finding{known: true, down: true, fell: p.good != "", since: p.since, at: time.Now(), detail: fmt.Sprintf("%d rounds failed: %v", r.Timing.Fall, err)})
		}
	}
}

// connect returns a target that takes a connection, or why none does. It returns neither if the host was not asked.
func (r *Reporter) connect(ctx context.Context, targets []string, first string) (good string, fault error) {
	if len(targets) == 0 {
		return "", nil
	}
	if !slices.Contains(targets, first) {
		first = slices.Max(targets) // as a rule Patroni's port: PostgreSQL starts a process for each connection
	}
	ctx, cancel := whileAwake(ctx, r.Timing.Timeout)
	defer cancel()
	alone, others := context.WithTimeout(ctx, min(headStart, r.Timing.Timeout/4))
	defer others()
	errs := make([]error, len(targets))
	var all sync.WaitGroup
	for i, addr := range targets {
		all.Go(func() {
			defer others()
			if addr != first {
				<-alone.Done()
			}
			if errs[i] = ctx.Err(); errs[i] != nil {
				return
			}
			conn, err := r.Dial(ctx, "tcp", addr)
			if errs[i] = err; err == nil {
				_ = conn.Close()
				cancel()
			}
		})
	}
	all.Wait()
	if i := slices.Index(errs, nil); i >= 0 {
		return targets[i], nil
	}
	fault = os.ErrDeadlineExceeded
	for _, err := range errs {
		if r.Hearing.Failed(err) {
			return "", nil
		} else if !errors.Is(err, context.Canceled) {
			fault = err
		}
	}
	return "", fault
}
