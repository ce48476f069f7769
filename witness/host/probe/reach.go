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
	"github.com/quorate/quorate/witness/host"
)

// Timing configures the probes that check whether hosts are reachable. Its fields are settings in
// the configuration of a witness.
type Timing struct {
	// Interval is the time between two rounds of probes. The default is 500 ms.
	Interval time.Duration
	Timeout  time.Duration // Timeout limits one connection attempt. The default is 1 s.
	// DownAfter is the silence after which a host on a perfect link is down. A worse link adds a
	// margin. The default is 1.5 s.
	DownAfter time.Duration `yaml:"down_after"`
	// Fall is the number of rounds in which every port must refuse before the host is down. The
	// default is 3.
	Fall int
	// ClustersPerSecond is the largest number of healthy clusters that are probed in a second. The
	// default is 32.
	ClustersPerSecond int `yaml:"clusters_per_second"`
}

func (t Timing) withDefaults() Timing {
	t.Interval = cmp.Or(max(t.Interval, 0), 500*time.Millisecond)
	t.Timeout = cmp.Or(max(t.Timeout, 0), time.Second)
	t.DownAfter = cmp.Or(max(t.DownAfter, 0), 1500*time.Millisecond)
	t.Fall = cmp.Or(max(t.Fall, 0), 3)
	t.ClustersPerSecond = cmp.Or(max(t.ClustersPerSecond, 0), 32)
	return t
}

// finding is this witness's current assessment of one signal of a host. The zero value means that
// there is nothing to report.
type finding struct {
	down bool
	// known is false if the signal is undecided.
	known      bool
	wasUp      bool      // wasUp is true if the host is down and has responded earlier.
	reportOnce bool      // reportOnce is true if a down signal is reported when it begins, but is not repeated.
	since      time.Time // since is when the signal went down.
	at         time.Time // at is when a probe last found the host down.
	detail     string
	// afterFencedIndex is the value for host.Observation.AfterFencedIndex.
	afterFencedIndex uint64
}

// reachState is the probe history of one host. Only the goroutine that has set busy may use the
// fields below it.
type reachState struct {
	host       string
	busy       atomic.Bool
	lastTarget string // lastTarget is the target that responded last.
	// fails counts consecutive failed rounds. A silence for the whole timeout counts as Timing.Fall
	// rounds.
	fails       int
	since       time.Time // since is when the first of these rounds began.
	silent      bool      // silent is true if the latest of these rounds got no response, not even a refusal.
	fencedIndex uint64    // fencedIndex is the value of HostState.FencedIndex at the latest response.
	link        link
}

// isProbed reports whether the hosts of a cluster get reach probes. Patroni clusters always do.
// Lease clusters, whose members run an agent that uses the lease API, do if they use fast failover.
// They can share hosts, so each host is left to the first cluster on it, which s.Placements names.
func isProbed(s *witness.State, c *cluster.Cluster) bool {
	if !usesAgent(c) {
		return c.Traits().PatroniAPI
	}
	owns := func(m cluster.MemberSpec) bool { return s.Placements[m.Host].Cluster == c.Name }
	return usesFastFailover(s, c) && slices.ContainsFunc(c.Spec.Members, owns)
}

// usesAgent reports whether the members of a cluster use the lease API. c may be nil.
func usesAgent(c *cluster.Cluster) bool { return c != nil && c.Traits().AgentSessions }

// runsAgent reports whether a host is a member of a lease cluster.
func runsAgent(s *witness.State, host string) bool {
	return usesAgent(s.Cluster(s.Placements[host].Cluster))
}

// usesFastFailover reports whether the primary of a cluster may lose its lease before it expires.
func usesFastFailover(s *witness.State, c *cluster.Cluster) bool { return s.UsesFastFailover(c.Spec) }

// newClusterVisit returns the function with which the scheduler probes one cluster. Each call
// probes the cluster's hosts in rounds until each has responded or is down. It reports whether the
// cluster is troubled, and so needs frequent visits. The function keeps the probe history of the
// hosts between calls.
func (r *Reporter) newClusterVisit() visitFunc {
	var hosts []*reachState
	return func(ctx context.Context, c *cluster.Cluster) (troubled bool) {
		s := r.Node.State()
		fast := usesFastFailover(s, c)
		hosts = updateReachStates(hosts, s, c)
		for isRepeat := false; ctx.Err() == nil; isRepeat = true {
			began := time.Now()
			var awaited []*reachState
			for _, state := range hosts {
				if state.busy.Swap(true) {
					continue
				}
				// Without fast failover, only the lease decides whether the primary has failed.
				matters := fast || state.host != c.PrimaryHost
				troubled = troubled || state.fails > 0 && matters
				switch {
				case state.fails >= r.Timing.Fall:
					// The round does not wait for a host that is already down.
					r.jobs.Go(func() {
						defer state.busy.Store(false)
						r.recordFinding(state.host, r.probeHost(ctx, state))
					})
				case isRepeat && !fast && state.fails == 0:
					state.busy.Store(false)
				default:
					awaited = append(awaited, state)
				}
			}
			r.probeTogether(ctx, awaited, fast)
			undecided := false
			for _, state := range awaited {
				undecided = undecided || state.fails > 0 && state.fails < r.Timing.Fall
				troubled = troubled || state.fails >= r.Timing.Fall && fast
				state.busy.Store(false)
			}
			if !undecided {
				break
			}
			retry.Sleep(ctx, r.Timing.Interval-time.Since(began))
		}
		// The primary's renewal is overdue, or it has lost its lease and is not fenced yet.
		// Frequent visits only help a cluster that uses fencing, which ProtectsLeaderKey reports.
		primaryIsLate := c.OverdueRenewal != nil || c.PendingFence != nil
		return c.ProtectsLeaderKey() && (troubled || primaryIsLate)
	}
}

// updateReachStates returns the probe history of each host that is probed for a cluster. It takes
// the existing histories from known.
func updateReachStates(known []*reachState, s *witness.State, c *cluster.Cluster) (hosts []*reachState) {
	for _, m := range c.Spec.Members {
		if s.Placements[m.Host].Cluster != c.Name {
			continue
		}
		if i := slices.IndexFunc(known, func(state *reachState) bool { return state.host == m.Host }); i >= 0 {
			hosts = append(hosts, known[i])
		} else {
			hosts = append(hosts, &reachState{host: m.Host})
		}
	}
	return hosts
}

// probeTogether probes hosts in parallel, and reports those that are down together at the end.
//
// If the network of the witnesses fails, the standbys must not be reported later than the primary,
// or that would look like a failure of the primary alone. So with confirm, the hosts that have
// answered are probed once more before any host is reported as down.
func (r *Reporter) probeTogether(ctx context.Context, hosts []*reachState, confirm bool) {
	findings := make([]finding, len(hosts))
	probeAll := func(skip func(*reachState) bool) {
		var all panics.Group
		for i, state := range hosts {
			if skip(state) {
				continue
			}
			all.Go(func() {
				findings[i] = r.probeHost(ctx, state)
				if !findings[i].down {
					r.recordFinding(state.host, findings[i])
				}
			})
		}
		all.Wait()
	}
	probeAll(func(*reachState) bool { return false })
	if confirm && slices.ContainsFunc(findings, func(f finding) bool { return f.down }) {
		probeAll(func(state *reachState) bool { return state.fails > 0 })
	}
	for i, f := range findings {
		if f.down {
			r.recordFinding(hosts[i].host, f)
		}
	}
}

// probeHost runs one round for one host, updates its probe history, and returns the finding. The
// finding is undecided if the host has not failed often enough yet, or if this witness could not
// probe.
//
// The host is up if any of its ports accepts a connection. The host of a lease member is also up if
// it refuses one, because its agent handles a stopped service.
func (r *Reporter) probeHost(ctx context.Context, state *reachState) finding {
	s := r.Node.State()
	began := time.Now()
	req := probeRequest{
		targets:           probeTargets(s, state.host),
		preferred:         state.lastTarget,
		timeout:           state.link.silenceTimeout(began, r.Timing.DownAfter),
		retry:             retryInterval,
		refusalIsResponse: runsAgent(s, state.host),
	}
	wasDown := state.fails >= r.Timing.Fall
	if wasDown { // It only matters whether the host is back, so two attempts are enough.
		req.timeout = r.Timing.Timeout
		req.retry = r.Timing.Timeout / 2
	}
	if req.refusalIsResponse {
		// TCP keepalives make the agent's idle connections show whether the host is alive.
		r.enableKeepAlive(s, state.host)
	}
	res := r.connectToAny(ctx, req)
	now := time.Now()
	switch {
	case ctx.Err() != nil:
		return finding{}
	case res.target != "":
		if wasDown && state.silent {
			res.gap = now.Sub(state.since)
		}
		// The silence of a host that was fenced meanwhile says nothing about the link.
		if fencedIndex := r.Node.State().Host(state.host).FencedIndex; fencedIndex != state.fencedIndex {
			state.fencedIndex = fencedIndex
			res.gap = 0
		}
		state.link.recordSample(now, res.roundTrip, res.gap)
		state.lastTarget = res.target
		state.fails = 0
		r.noteDetectionTime(state, now)
		if r.OnLatency != nil {
			r.OnLatency(state.host, now.Sub(began))
		}
		up := finding{known: true}
		// If a host that counts as off accepts a connection, afterFencedIndex tells the state
		// machine which confirmed power-off that contradicts. A refusal is not a sign of life here,
		// because a firewall may refuse for a host that is off.
		if h := s.Host(state.host); h.Fenced && res.accepted {
			up.afterFencedIndex = h.FencedIndex
		}
		return up
	case res.err == nil:
		// This witness could not probe, which says nothing about the host.
		state.fails = 0
		return finding{}
	}
	if state.fails == 0 {
		state.since = began
	}
	state.fails++
	state.silent = !res.refused
	detail := fmt.Sprintf("%d probes failed: %v", r.Timing.Fall, res.err)
	if state.silent {
		state.fails = max(state.fails, r.Timing.Fall)
		silence := now.Sub(state.since).Round(100 * time.Millisecond)
		detail = fmt.Sprintf("%s for %s: %v", host.NoResponseDetail, silence, res.err)
	}
	if state.fails < r.Timing.Fall {
		return finding{}
	}
	wasUp := state.lastTarget != ""
	// Agents need only outgoing connections. A firewall that never lets probes through must not
	// fill the Raft log with repeated reports.
	reportOnce := !wasUp && req.refusalIsResponse
	return finding{
		known:      true,
		down:       true,
		wasUp:      wasUp,
		reportOnce: reportOnce,
		since:      state.since,
		at:         now,
		detail:     detail,
	}
}

const (
	// reportTime is a typical time from a finding to the decision that follows from it.
	reportTime = 200 * time.Millisecond
	// firstSignTime is a typical time until a lost session or a late renewal triggers a probe.
	firstSignTime = 4500 * time.Millisecond
)

// noteDetectionTime updates what [Reporter.DetectionTime] returns after a probe was answered. The
// estimate is the sum of the wait for the next probe (half of the measured time between two probes,
// but at most firstSignTime), the silence that this link requires, and reportTime.
func (r *Reporter) noteDetectionTime(state *reachState, now time.Time) {
	untilProbe := min(state.link.spacing/2, firstSignTime)
	if state.link.samples == 1 && len(r.Node.State().Config.Clusters) <= r.Timing.ClustersPerSecond/2 {
		untilProbe = r.Timing.Interval / 2 // The spacing has not been measured yet.
	}
	r.detection.Store(state.host, untilProbe+state.link.silenceTimeout(now, r.Timing.DownAfter)+reportTime)
}

// DetectionTime returns how long this witness expects to need to detect a silent failure of a host,
// or 0 if the host has not answered a probe yet. It may be called at any time.
func (r *Reporter) DetectionTime(host string) time.Duration {
	value, _ := r.detection.Load(host)
	d, _ := value.(time.Duration)
	return d
}
