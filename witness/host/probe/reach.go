package probe

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// Timing of the reach probe. The names of the fields are settings in the configuration of a witness.
type Timing struct {
	Interval          time.Duration // between rounds; default 500 ms
	Timeout           time.Duration // of one connection; default 1 s
	DownAfter         time.Duration `yaml:"down_after"` // until "down" on a perfect link; a worse link adds a margin; default 1.5 s
	Fall              int           // rounds in which every port refuses until "down"; default 3
	ClustersPerSecond int           `yaml:"clusters_per_second"` // untroubled clusters that are visited in a second, at most; default 32
}

func (t Timing) withDefaults() Timing {
	t.Interval = cmp.Or(max(t.Interval, 0), 500*time.Millisecond)
	t.Timeout = cmp.Or(max(t.Timeout, 0), time.Second)
	t.DownAfter = cmp.Or(max(t.DownAfter, 0), 1500*time.Millisecond)
	t.Fall = cmp.Or(max(t.Fall, 0), 3)
	t.ClustersPerSecond = cmp.Or(max(t.ClustersPerSecond, 0), 32)
	return t
}

// finding is what this witness thinks of one host now.
type finding struct {
	down   bool
	known  bool
	fell   bool      // it is down, and was up before
	once   bool      // a "down" is reported when it begins, but is not asserted again
	since  time.Time // when a "down" began
	at     time.Time // when a probe last found it so
	detail string
	// afterProof is the value for host.Observation.AfterFencedIndex.
	afterProof uint64
}

// reach is what the probes of one host have found. Whoever has set busy may use the rest.
type reach struct {
	host   string
	busy   atomic.Bool
	good   string    // the target that answered last
	fails  int       // failed rounds; a silence for the whole timeout counts as Timing.Fall of them
	since  time.Time // when the first of these rounds began
	silent bool      // the latest of these rounds got no answer, not even a refusal
	proof  uint64    // HostState.FencedIndex at the latest answer
	link   link
}

// isProbed reports whether the hosts of a cluster get reach probes. Leases can share hosts, so each
// host is left to the first cluster on it.
func isProbed(s *witness.State, c *cluster.Cluster) bool {
	if !usesAgent(c) {
		return c.Traits().PatroniAPI
	}
	owns := func(m cluster.MemberSpec) bool { return s.Placements[m.Host].Cluster == c.Name }
	return isFast(s, c) && slices.ContainsFunc(c.Spec.Members, owns)
}

// usesAgent reports whether the members of a cluster use the lease API. c may be nil.
func usesAgent(c *cluster.Cluster) bool { return c != nil && c.Traits().AgentSessions }

// runsAgent reports whether a host is a member of a lease cluster.
func runsAgent(s *witness.State, host string) bool {
	return usesAgent(s.Cluster(s.Placements[host].Cluster))
}

func isFast(s *witness.State, c *cluster.Cluster) bool { return s.UsesFastFailover(c.Spec) }

// visitor returns a visit that probes the hosts of one cluster until each has answered or is down.
func (r *Reporter) visitor() visit {
	known := map[string]*reach{}
	return func(ctx context.Context, c *cluster.Cluster) (troubled bool) {
		s := r.Node.State()
		fast := isFast(s, c)
		var hosts []*reach
		for _, m := range c.Spec.Members {
			if s.Placements[m.Host].Cluster == c.Name {
				known[m.Host] = cmp.Or(known[m.Host], &reach{host: m.Host})
				hosts = append(hosts, known[m.Host])
			}
		}
		for again := false; ctx.Err() == nil; again = true {
			began := time.Now()
			var awaited []*reach
			for _, p := range hosts {
				if p.busy.Swap(true) {
					continue
				}
				// Without fast failover, only its lease decides about a primary.
				matters := fast || p.host != c.PrimaryHost
				troubled = troubled || p.fails > 0 && matters
				switch {
				case p.fails >= r.Timing.Fall: // the round does not wait for a host that is down
					r.waiting.Go(func() {
						defer p.busy.Store(false)
						r.found(p.host, r.probe(ctx, p))
					})
				case again && !fast && p.fails == 0:
					p.busy.Store(false)
				default:
					awaited = append(awaited, p)
				}
			}
			r.probeTogether(ctx, awaited, fast)
			undecided := false
			for _, p := range awaited {
				undecided = undecided || p.fails > 0 && p.fails < r.Timing.Fall
				troubled = troubled || p.fails >= r.Timing.Fall && fast
				p.busy.Store(false)
			}
			if !undecided {
				break
			}
			retry.Sleep(ctx, r.Timing.Interval-time.Since(began))
		}
		return c.ProtectsLeaderKey() && (troubled || c.OverdueRenewal != nil || c.PendingFence != nil)
	}
}

// probeTogether probes hosts in parallel, and reports those that are down together at the end.
//
// If the network of the witnesses fails, the standbys must not be reported later than the primary,
// or that would look like a failure of the primary alone. So with confirm, the hosts that have
// answered are probed once more before any host is reported as down.
func (r *Reporter) probeTogether(ctx context.Context, hosts []*reach, confirm bool) {
	findings := make([]finding, len(hosts))
	probeAll := func(skip func(*reach) bool) {
		var all panics.Group
		for i, p := range hosts {
			if skip(p) {
				continue
			}
			all.Go(func() {
				if findings[i] = r.probe(ctx, p); !findings[i].down {
					r.found(p.host, findings[i])
				}
			})
		}
		all.Wait()
	}
	probeAll(func(*reach) bool { return false })
	if confirm && slices.ContainsFunc(findings, func(f finding) bool { return f.down }) {
		probeAll(func(p *reach) bool { return p.fails > 0 })
	}
	for i, f := range findings {
		if f.down {
			r.found(hosts[i].host, f)
		}
	}
}

// probe is one round for one host. The host is up if any of its ports accepts a connection. The
// host of a lease member is also up if it refuses one: its agent deals with a stopped service.
func (r *Reporter) probe(ctx context.Context, p *reach) finding {
	s, began := r.Node.State(), time.Now()
	q := request{
		targets:        targetsOf(s, p.host),
		preferred:      p.good,
		timeout:        p.link.timeout(began, r.Timing.DownAfter),
		retry:          retryInterval,
		refusalAnswers: runsAgent(s, p.host),
	}
	wasDown := p.fails >= r.Timing.Fall
	if wasDown { // it only matters whether the host is back, so two attempts will do
		q.timeout = r.Timing.Timeout
		q.retry = r.Timing.Timeout / 2
	}
	if q.refusalAnswers {
		r.enableKeepAlive(s, p.host)
	}
	res := r.connect(ctx, q)
	now := time.Now()
	switch {
	case ctx.Err() != nil:
		return finding{}
	case res.target != "":
		if wasDown && p.silent {
			res.gap = now.Sub(p.since)
		}
		// The silence of a host that was fenced meanwhile says nothing about the link.
		if proof := r.Node.State().Host(p.host).FencedIndex; proof != p.proof {
			p.proof = proof
			res.gap = 0
		}
		p.link.record(now, res.roundTrip, res.gap)
		p.good = res.target
		p.fails = 0
		r.noteDetectionTime(p, now)
		if r.OnLatency != nil {
			r.OnLatency(p.host, now.Sub(began))
		}
		up := finding{known: true}
		// A refusal is not a sign of life here, because a firewall may refuse for a host that is off.
		if h := s.Host(p.host); h.Fenced && res.accepted {
			up.afterProof = h.FencedIndex
		}
		return up
	case res.err == nil:
		p.fails = 0
		return finding{}
	}
	if p.fails == 0 {
		p.since = began
	}
	p.fails++
	p.silent = !res.refused
	detail := fmt.Sprintf("%d probes failed: %v", r.Timing.Fall, res.err)
	if p.silent {
		p.fails = max(p.fails, r.Timing.Fall)
		detail = fmt.Sprintf("no response for %s: %v", now.Sub(p.since).Round(100*time.Millisecond), res.err)
	}
	if p.fails < r.Timing.Fall {
		return finding{}
	}
	fell := p.good != ""
	// Agents only have to dial in. A firewall that never lets probes through must not fill the log.
	return finding{known: true, down: true, fell: fell, once: !fell && q.refusalAnswers, since: p.since, at: now, detail: detail}
}

const (
	// reportTime is a typical time from a finding to the decision that follows from it.
	reportTime = 200 * time.Millisecond
	// firstSignTime is a typical time until a lost session or a late renewal triggers a probe.
	firstSignTime = 4500 * time.Millisecond
)

// noteDetectionTime updates what [Reporter.DetectionTime] returns after a probe was answered.
func (r *Reporter) noteDetectionTime(p *reach, now time.Time) {
	untilProbe := min(p.link.spacing/2, firstSignTime)
	if p.link.samples == 1 && len(r.Node.State().Config.Clusters) <= r.Timing.ClustersPerSecond/2 {
		untilProbe = r.Timing.Interval / 2 // the spacing has not been measured yet
	}
	r.detection.Store(p.host, untilProbe+p.link.timeout(now, r.Timing.DownAfter)+reportTime)
}

// DetectionTime returns how long this witness expects to need to detect a silent failure of a host,
// or 0 if the host has not answered a probe yet. It may be called at any time.
func (r *Reporter) DetectionTime(host string) time.Duration {
	value, _ := r.detection.Load(host)
	d, _ := value.(time.Duration)
	return d
}
