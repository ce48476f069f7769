package learner

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/kv"
)

// primaryRenewals tracks the lease renewals of the current primary of one cluster.
type primaryRenewals struct {
	// epoch identifies the primary, because it increases with every promotion.
	epoch         uint64
	renewInterval time.Duration // renewInterval is the intended time between renewals.
	renewedAt     time.Time
	longestGap    time.Duration // longestGap is the longest time between renewals in the current minute.
}

// renewalJitter is how much two polls may disagree about the time of one renewal, because the lease
// reads the clock separately.
const renewalJitter = 200 * time.Millisecond

// maxPollGap is the longest time between two polls on a witness that is not stalled.
const maxPollGap = 2 * time.Second

// pollRenewals records the gaps between the lease renewals of each primary. It is called once a
// second, and does nothing on a follower. Polling keeps this work out of the code path that renews
// a lease. A gap counts only if the same primary renews again.
func (l *Learner) pollRenewals(s *witness.State, now time.Time) {
	// A witness that was stalled restarts the time of all leases, which would look like late
	// renewals.
	if stalled := now.Sub(l.lastPolledAt) > maxPollGap; stalled || !l.Node.IsLeader() {
		l.primaries = nil
		l.polledClusters = kv.Map[string, *cluster.Cluster]{}
		l.duePolls = timerqueue.Queue[string]{}
	}
	l.lastPolledAt = now
	if !l.Node.IsLeader() {
		return
	}
	if l.primaries == nil {
		l.primaries = map[string]*primaryRenewals{}
	}
	for name := range kv.Diff(l.polledClusters, s.ClusterStates()) {
		l.duePolls.ScheduleBy(name, now)
	}
	l.polledClusters = s.ClusterStates()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range l.duePolls.PopDue(now) {
		if c := s.Cluster(name); c != nil && c.Primary != "" && c.Traits().SinglePrimary {
			l.duePolls.ScheduleBy(name, l.pollPrimary(c))
		} else {
			delete(l.primaries, name)
		}
	}
}

// pollPrimary records the latest renewal of a cluster's primary, and returns the time from which it
// must be polled again. That is shortly before the next renewal is due. Early renewals may
// therefore be counted as one, but never as a late one. The caller must hold l.mu.
func (l *Learner) pollPrimary(c *cluster.Cluster) time.Time {
	name, before := c.Name, time.Now()
	since, ok := l.Node.SinceRenewal(c.PrimaryLease)
	if !ok {
		delete(l.primaries, name)
		return before
	}
	primary := l.primaries[name]
	renewedAt := before.Add(-since)
	renewInterval := currentLeaseTiming(c).RenewInterval
	if primary == nil || primary.epoch != c.Epoch || primary.renewInterval != renewInterval {
		primary = &primaryRenewals{epoch: c.Epoch, renewInterval: renewInterval, renewedAt: renewedAt}
		l.primaries[name] = primary
	}
	if gap := renewedAt.Sub(primary.renewedAt); gap > renewalJitter {
		maxClusters := baseline.Metrics[baseline.MetricRenewal].MaxSeries
		if l.renewalDelays[name] == nil && len(l.renewalDelays) < maxClusters {
			l.renewalDelays[name] = new(baseline.RenewalDelays)
		}
		if delays := l.renewalDelays[name]; delays != nil {
			delays.Add(renewedAt, gap, renewInterval)
		}
		primary.renewedAt = renewedAt
		primary.longestGap = max(primary.longestGap, gap)
	}
	return renewedAt.Add(renewInterval - maxPollGap)
}

// currentLeaseTiming returns the TTL and the renewal interval of a cluster that uses a lease. An
// agent renews three times per TTL. Other clusters use their reported settings, or Patroni's
// defaults.
func currentLeaseTiming(c *cluster.Cluster) baseline.LeaseTiming {
	// On these clusters, an agent on each host renews the lease through the HTTP API.
	if c.Traits().AgentSessions {
		return baseline.LeaseTiming{TTL: lease.TTL(c.Spec), RenewInterval: lease.TTL(c.Spec) / 3}
	}
	seconds := func(n, fallback int64) time.Duration {
		return time.Duration(cmp.Or(min(max(n, 0), 3600), fallback)) * time.Second
	}
	return baseline.LeaseTiming{TTL: seconds(c.Settings.TTL, 30), RenewInterval: seconds(c.Settings.RenewInterval, 10)}
}

// candidateLeaseTimings returns alternative lease timings to evaluate for a cluster. Recent Patroni
// versions reject a ttl under 20, and all versions require that loop_wait + 2*retry_timeout ≤ ttl.
// A renewal interval of at most a quarter of the TTL allows for that. The baseline report compares
// each with the measured renewal delays, to help operators choose a TTL.
func candidateLeaseTimings(c *cluster.Cluster) (out []baseline.LeaseTiming) {
	// On these clusters, an agent on each host renews the lease, three times per TTL.
	if c.Traits().AgentSessions {
		for _, ttl := range []time.Duration{2, 3, 5, 10, 20, 30} {
			out = append(out, baseline.LeaseTiming{TTL: ttl * time.Second, RenewInterval: ttl * time.Second / 3})
		}
		return out
	}
	for _, ttl := range []time.Duration{20, 30, 45, 60} {
		out = append(out, baseline.LeaseTiming{
			TTL:           ttl * time.Second,
			RenewInterval: min(currentLeaseTiming(c).RenewInterval, ttl/4*time.Second),
		})
	}
	return out
}
