package probe

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// Reporter probes all declared hosts and reports edges. The fields are set
// before Run.
type Reporter struct {
	Node        witness.Node
	Sessions    Sessions
	Connections Connections // nil = none are known
	Overload    *OverloadTracker
	Timing      Timing
	Log         *slog.Logger
	Dial        func(ctx context.Context, network, addr string) (net.Conn, error) // nil = half-open connections
	OnLatency   func(host string, d time.Duration)                                // is told of each probe that connects, and does not wait; may be nil

	mu    sync.Mutex
	fresh map[string]finding // of probes, since the last report

	detection sync.Map // host name → time.Duration; see DetectionTime

	seen      *witness.State
	swept     time.Time                // when all hosts were last looked at
	due       timerqueue.Queue[string] // hosts of which there may be something to say
	reach     map[string]finding       // by host, while the state may not know it
	connected map[string]bool          // by IP address
	lostAt    map[string]*loss         // by host
	downAt    map[host.Observation]time.Time
	wake      chan struct{}
	waiting   panics.Jobs
}

const (
	reportEvery = 200 * time.Millisecond
	reportMax   = 3 * time.Second
	together    = 20 * time.Millisecond  // findings that are no further apart share an entry
	sweepEach   = 200 * time.Microsecond // for each host, between two looks at all of them
	batchMax    = 500
)

// Run probes and reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) error {
	r.Timing = r.Timing.withDefaults()
	if r.Dial == nil {
		r.Dial = (&net.Dialer{KeepAlive: -1, Control: keepHalfOpen}).DialContext
	}
	if r.Connections == nil {
		r.Connections = &SocketTracker{}
	}
	r.seen, r.fresh, r.reach, r.connected = witness.New(), map[string]finding{}, map[string]finding{}, map[string]bool{}
	r.lostAt, r.downAt = map[string]*loss{}, map[host.Observation]time.Time{}
	r.wake = make(chan struct{}, 1)
	defer r.waiting.Wait()
	ticker := time.NewTicker(reportEvery)
	defer ticker.Stop()
	r.waiting.Go(func() {
		(&rota{node: r.Node, timing: r.Timing, hurry: r.Timing.Interval, thrift: 8, covers: isProbed, visitor: r.visitor}).run(ctx)
	})
	return panics.Restart(ctx, func() error {
		for {
			r.report(ctx)
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			case <-r.wake:
				retry.Sleep(ctx, together)
			}
		}
	})
}

// found takes the verdict of a probe.
func (r *Reporter) found(name string, f finding) {
	r.mu.Lock()
	r.fresh[name] = f
	r.mu.Unlock()
	if sig := r.said(r.Node.State(), name, host.SignalReach); f.known && f.down != (sig != nil && sig.Down) {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
}

// gather makes the hosts due of which something has changed.
func (r *Reporter) gather(s *witness.State, now time.Time) {
	r.mu.Lock()
	for host, f := range r.fresh {
		r.reach[host] = f
		r.due.ScheduleBy(host, now)
	}
	clear(r.fresh)
	r.mu.Unlock()
	for ip, open := range r.Sessions.SessionChanges() {
		if r.connected[ip] = open; !open {
			delete(r.connected, ip)
		}
		if host, ok := s.HostByAddress(ip); ok {
			r.due.ScheduleBy(host, now)
		}
	}
	hosts, anybody := r.Overload.concerned(r.swept)
	for _, host := range slices.AppendSeq(hosts, s.ChangedHosts(r.seen)) {
		r.due.ScheduleBy(host, now)
	}
	if s.ConfigVersion != r.seen.ConfigVersion || s.Term != r.seen.Term || anybody && now.Sub(r.swept) > time.Duration(len(s.Config.Hosts))*sweepEach {
		r.swept = now
		for i := range s.Config.Hosts {
			r.due.ScheduleBy(s.Config.Hosts[i].Name, now)
		}
	}
	r.seen = s
}

// report proposes whatever the replicated state does not know yet.
func (r *Reporter) report(ctx context.Context) {
	s, now := r.Node.State(), time.Now()
	r.gather(s, now)
	var items []host.Observation
	for _, host := range r.due.PopDue(now) {
		before := len(items)
		if _, _, member := s.MemberOn(host); !member {
			delete(r.reach, host)
			r.detection.Delete(host)
		}
		if spec := s.HostSpec(host); spec != nil && before < batchMax {
			items = r.about(items, s, host, r.session(s, spec, now), now)
		}
		if len(items) > before || before >= batchMax {
			r.due.ScheduleBy(host, now) // the entry may be lost
		} else if !r.reach[host].down {
			delete(r.reach, host)
		}
	}
	if len(items) == 0 {
		return
	}
	pctx, cancel := context.WithTimeout(ctx, reportMax)
	defer cancel()
	if _, err := r.Node.Propose(pctx, host.Observe{Witness: r.Node.Name(), Items: items}); err != nil {
		r.Log.Debug("cannot record host observations", "items", len(items), "err", err)
		return
	}
	for _, item := range items {
		item.Detail, item.ObservedAt, item.AfterFencedIndex = "", 0, 0
		r.downAt[item] = now
	}
}

// about adds what there is to say of one host. One that this witness reached, and reaches no more, is silent by itself,
// whoever was turned away: so no flood holds up the failover of a dead machine.
func (r *Reporter) about(items []host.Observation, s *witness.State, hostName string, session finding, now time.Time) []host.Observation {
	reach := r.reach[hostName]
	// Among many troubled clusters the next probe may be far away. An old "down" must not speak against a holder; against a
	// successor it may, which holds a power-off back.
	if name, _, ok := s.MemberOn(hostName); ok && reach.down && s.Cluster(name).PrimaryHost == hostName && now.Sub(reach.at) > host.SignalRefreshInterval+r.Timing.Interval+r.Timing.Timeout {
		reach = finding{}
	}
	var turnedAway, deaf string
	if !reach.fell {
		turnedAway, deaf = r.Overload.excuses(s, hostName, now)
	}
	if session.down && turnedAway+deaf != "" {
		session = finding{}
		r.due.ScheduleBy(hostName, now)
	}
	items = r.edge(items, s, hostName, host.SignalReach, reach, now)
	items = r.edge(items, s, hostName, host.SignalSession, session, now)
	items = r.edge(items, s, hostName, host.SignalRejected, finding{known: true, down: turnedAway != "", detail: turnedAway}, now)
	return r.edge(items, s, hostName, host.SignalOverloaded, finding{known: true, down: deaf != "", detail: deaf}, now)
}

// edge adds an observation if the state knows otherwise, or if a "down" has to
// be asserted again.
func (r *Reporter) edge(items []host.Observation, s *witness.State, name, kind string, f finding, now time.Time) []host.Observation {
	if !f.known {
		return items
	}
	h, sig := s.Host(name), r.said(s, name, kind)
	known := sig != nil
	down, old := known && sig.Down, known && sig.Term != s.Term
	obs := host.Observation{Host: name, Kind: kind, Down: f.down}
	// A new leader believes only what was asserted under its own term.
	repeats := f.down && !f.once && !h.Fenced
	again := repeats && (old || now.Sub(r.downAt[obs]) > host.SignalRefreshInterval)
	if f.down && (kind == host.SignalRejected || kind == host.SignalOverloaded) {
		r.due.ScheduleBy(name, now) // it ends by time
	} else if repeats {
		r.due.ScheduleBy(name, r.downAt[obs].Add(host.SignalRefreshInterval))
	}
	// An "up" that was never down needs no entry, except for sessions: that one
	// witness still has them is what contradicts the others.
	news := known && down != f.down || !known && (f.down || kind == host.SignalSession)
	if news || again {
		obs.Detail = f.detail
		obs.AfterFencedIndex = f.afterProof
		if news && f.down && !f.since.IsZero() {
			obs.ObservedAt = r.Node.ElapsedAt(f.since)
		}
		items = append(items, obs)
	}
	return items
}

// said returns what the state has from this witness, or nil.
func (r *Reporter) said(s *witness.State, host, kind string) *host.Signal {
	signals := s.Host(host).Signals
	for i := range signals {
		if signals[i].Kind == kind && signals[i].Witness == r.Node.Name() {
			return &signals[i]
		}
	}
	return nil
}
