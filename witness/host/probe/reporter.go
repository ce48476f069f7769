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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// Reporter probes the configured hosts, and proposes changes of their signals to the Raft log. Set
// the exported fields before calling Run.
type Reporter struct {
	Node        witness.Node
	Sessions    Sessions
	Connections Connections // Connections may be nil if no connections are tracked.
	Overload    *OverloadTracker
	Timing      Timing
	Log         *slog.Logger
	// Dial may be nil, in which case the probes never complete the TCP handshake, so that the
	// probed services do not log them as aborted connections.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// OnLatency is called for each probe that gets a response. It must not block, and may be nil.
	OnLatency func(host string, d time.Duration)

	mu sync.Mutex
	// newFindings holds the probe results since the last report, by host. mu guards it.
	newFindings map[string]finding

	detection sync.Map // detection maps host names to time.Duration values. See DetectionTime.

	lastState *witness.State
	lastSweep time.Time                // lastSweep is when all hosts were last evaluated.
	due       timerqueue.Queue[string] // due holds the hosts for which there may be something to report.
	// reach holds the latest probe result of each host, while it is down or may be unreported.
	reach         map[string]finding
	connected     map[string]bool         // connected is the set of IP addresses with a connection to this witness.
	sessionLosses map[string]*sessionLoss // sessionLosses is keyed by host name.
	// reportedAt is when each observation, without its details, was last written to the Raft log.
	reportedAt map[host.Observation]time.Time
	wake       chan struct{}
	jobs       panics.Jobs
}

const (
	reportInterval = 200 * time.Millisecond
	reportTimeout  = 3 * time.Second
	// batchDelay is the wait for further findings that can share one log entry.
	batchDelay = 20 * time.Millisecond
	// sweepTimePerHost, multiplied by the number of hosts, is the shortest time between two sweeps
	// of all hosts during an overload.
	sweepTimePerHost = 200 * time.Microsecond
	maxBatchSize     = 500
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
	r.lastState = witness.New()
	r.newFindings = map[string]finding{}
	r.reach = map[string]finding{}
	r.connected = map[string]bool{}
	r.sessionLosses = map[string]*sessionLoss{}
	r.reportedAt = map[host.Observation]time.Time{}
	r.wake = make(chan struct{}, 1)
	defer r.jobs.Wait()
	ticker := tick.NewTicker(reportInterval)
	defer ticker.Stop()
	r.jobs.Go(func() {
		probes := &scheduler{
			node:             r.Node,
			timing:           r.Timing,
			troubledInterval: r.Timing.Interval,
			// With too many clusters to probe each at every interval, the routine round takes this
			// many times longer.
			slowdown: 8,
			covers:   isProbed,
			newVisit: r.newClusterVisit,
		}
		probes.run(ctx)
	})
	return panics.Restart(ctx, func() error {
		for {
			r.reportChanges(ctx)
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			case <-r.wake:
				retry.Sleep(ctx, batchDelay)
			}
		}
	})
}

// recordFinding stores the result of a probe for the next report. It wakes the report loop if the
// result differs from this witness's signal in the replicated state.
func (r *Reporter) recordFinding(name string, f finding) {
	r.mu.Lock()
	r.newFindings[name] = f
	r.mu.Unlock()
	sig := r.ownSignal(r.Node.State(), name, host.SignalReach)
	reportedDown := sig != nil && sig.Down
	if f.known && f.down != reportedDown {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
}

// collectDueHosts adds to r.due every host whose probe result, sessions, rejections or replicated
// state have changed. It adds all hosts after a change of the configuration or the Raft term, and,
// at a limited rate, after an overload that may affect any host.
func (r *Reporter) collectDueHosts(s *witness.State, now time.Time) {
	r.mu.Lock()
	for host, f := range r.newFindings {
		r.reach[host] = f
		r.due.ScheduleBy(host, now)
	}
	clear(r.newFindings)
	r.mu.Unlock()
	for ip, open := range r.Sessions.SessionChanges() {
		if open {
			r.connected[ip] = true
		} else {
			delete(r.connected, ip)
		}
		if host, ok := s.HostByAddress(ip); ok {
			r.due.ScheduleBy(host, now)
		}
	}
	hosts, anyHostAffected := r.Overload.takeRejectedHosts(r.lastSweep)
	for _, host := range slices.AppendSeq(hosts, s.ChangedHosts(r.lastState)) {
		r.due.ScheduleBy(host, now)
	}
	configOrTermChanged := s.ConfigVersion != r.lastState.ConfigVersion || s.Term != r.lastState.Term
	overloadSweepDue := anyHostAffected && now.Sub(r.lastSweep) > time.Duration(len(s.Config.Hosts))*sweepTimePerHost
	if configOrTermChanged || overloadSweepDue {
		r.lastSweep = now
		for i := range s.Config.Hosts {
			r.due.ScheduleBy(s.Config.Hosts[i].Name, now)
		}
	}
	r.lastState = s
}

// reportChanges evaluates the hosts that are due, and proposes one entry with the observations that
// the replicated state lacks. Hosts beyond maxBatchSize observations wait for the next call.
func (r *Reporter) reportChanges(ctx context.Context) {
	s := r.Node.State()
	now := time.Now()
	r.collectDueHosts(s, now)
	var items []host.Observation
	for _, host := range r.due.PopDue(now) {
		before := len(items)
		if _, _, member := s.MemberOn(host); !member {
			delete(r.reach, host)
			r.detection.Delete(host)
		}
		if spec := s.HostSpec(host); spec != nil && before < maxBatchSize {
			items = r.appendHostObservations(items, s, host, r.sessionFinding(s, spec, now), now)
		}
		if len(items) > before || before >= maxBatchSize {
			r.due.ScheduleBy(host, now) // The entry may be lost, or had no space for this host.
		} else if !r.reach[host].down {
			delete(r.reach, host)
		}
	}
	if len(items) == 0 {
		return
	}
	proposeCtx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, err := r.Node.Propose(proposeCtx, host.Observe{Witness: r.Node.Name(), Items: items}); err != nil {
		r.Log.Debug("cannot record this witness's latest host checks in the Raft log", "items", len(items), "err", err)
		return
	}
	for _, item := range items {
		item.Detail = ""
		item.ObservedAt = 0
		item.AfterFencedIndex = 0
		r.reportedAt[item] = now
	}
}

// appendHostObservations appends the observations that this witness has to report about one host:
// reach, session, rejection and overload.
//
// A lost session is withheld while this witness may have caused it. A host that responded to probes
// earlier and no longer does has failed regardless of any rejection. No rejection or overload is
// reported for such a host, so that a flood of requests cannot delay the failover of a dead host.
func (r *Reporter) appendHostObservations(
	items []host.Observation, s *witness.State, hostName string, session finding, now time.Time,
) []host.Observation {
	reach := r.reach[hostName]
	// With many troubled clusters, the next probe may be a long time away. An outdated down result
	// must not count against a primary. It may count against a successor, because that only blocks
	// a power-off.
	clusterName, _, isMember := s.MemberOn(hostName)
	primaryIsDown := isMember && reach.down && s.Cluster(clusterName).PrimaryHost == hostName
	maxAge := host.SignalRefreshInterval + r.Timing.Interval + r.Timing.Timeout
	if primaryIsDown && now.Sub(reach.at) > maxAge {
		reach = finding{}
	}
	var rejection, shortage string
	// wasUp is set only if the host is down now and has responded to an earlier probe.
	if !reach.wasUp {
		rejection, shortage = r.Overload.silenceCauses(s, hostName, now)
	}
	mayBeOwnFault := rejection != "" || shortage != ""
	if session.down && mayBeOwnFault {
		session = finding{}
		r.due.ScheduleBy(hostName, now)
	}
	items = r.appendIfNeeded(items, s, hostName, host.SignalReach, reach, now)
	items = r.appendIfNeeded(items, s, hostName, host.SignalSession, session, now)
	items = r.appendIfNeeded(items, s, hostName, host.SignalRejected,
		finding{known: true, down: rejection != "", detail: rejection}, now)
	return r.appendIfNeeded(items, s, hostName, host.SignalOverloaded,
		finding{known: true, down: shortage != "", detail: shortage}, now)
}

// appendIfNeeded appends an observation for the finding if the replicated state differs from it, or
// if a down signal has to be repeated to stay valid. It also schedules the next evaluation of a
// host whose signal is down.
func (r *Reporter) appendIfNeeded(
	items []host.Observation, s *witness.State, name, kind string, f finding, now time.Time,
) []host.Observation {
	if !f.known {
		return items
	}
	sig := r.ownSignal(s, name, kind)
	obs := host.Observation{Host: name, Kind: kind, Down: f.down}

	// A new leader accepts only signals that were repeated in its own term.
	fromOldTerm := sig != nil && sig.Term != s.Term
	// reportOnce is set for an agent's host that has never answered a probe, which may only be
	// behind a firewall.
	repeats := f.down && !f.reportOnce && !s.Host(name).Fenced
	repeatNow := repeats && (fromOldTerm || now.Sub(r.reportedAt[obs]) > host.SignalRefreshInterval)
	if f.down && host.IsOverloadSignal(kind) {
		r.due.ScheduleBy(name, now) // These signals expire without any event.
	} else if repeats {
		r.due.ScheduleBy(name, r.reportedAt[obs].Add(host.SignalRefreshInterval))
	}

	var changed bool
	if sig != nil {
		changed = sig.Down != f.down
	} else {
		// A signal that was never down needs no entry. Sessions are the exception, because a
		// session with one witness contradicts the other witnesses' reports that the host is gone.
		changed = f.down || kind == host.SignalSession
	}
	if changed || repeatNow {
		obs.Detail = f.detail
		obs.AfterFencedIndex = f.afterFencedIndex
		if changed && f.down && !f.since.IsZero() {
			obs.ObservedAt = r.Node.ElapsedAt(f.since)
		}
		items = append(items, obs)
	}
	return items
}

// ownSignal returns this witness's last report of one kind about a host from the replicated state,
// or nil.
func (r *Reporter) ownSignal(s *witness.State, host, kind string) *host.Signal {
	signals := s.Host(host).Signals
	for i := range signals {
		if signals[i].Kind == kind && signals[i].Witness == r.Node.Name() {
			return &signals[i]
		}
	}
	return nil
}
