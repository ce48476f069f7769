package learner

import (
	"cmp"
	"maps"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// holder is when the holder of a cluster has last renewed.
type holder struct {
	epoch   uint64
	pause   time.Duration // that it means to make
	renewed time.Time
	longest time.Duration // gap of this minute
	polled  time.Time
}

// jitter is by how much two readings of one renewal may differ, since the lease has a reading of the clock of its own.
const jitter = 200 * time.Millisecond

// watchRenewals reads, once a second, when each holder has renewed: the way of a renewal does nothing for it. A gap counts when the
// same holder ends it.
func (l *Learner) watchRenewals(s *witness.State, now time.Time) {
	// A witness that stood still gives all leases their time anew, which would look like renewals that came late.
	if stalled := now.Sub(l.polled) > 2*time.Second; stalled || !l.Node.IsLeader() {
		l.holders = nil
	}
	if l.polled = now; !l.Node.IsLeader() {
		return
	}
	if l.holders == nil {
		l.holders = map[string]*holder{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, c := range s.Clusters() {
		if c.Primary == "" || !c.Traits().SinglePrimary {
			continue
		}
		before := time.Now()
		since, ok := l.Node.SinceRenewal(c.PrimaryLease)
		if !ok {
			continue
		}
		h, renewed, pause := l.holders[name], before.Add(-since), timing(c).RenewInterval
		if h == nil || h.epoch != c.Epoch || h.pause != pause {
			h = &holder{epoch: c.Epoch, pause: pause, renewed: renewed}
			l.holders[name] = h
		}
		if gap := renewed.Sub(h.renewed); gap > jitter {
			if l.silences[name] == nil && len(l.silences) < baseline.Metrics[baseline.MetricRenewal].MaxSeries {
				l.silences[name] = new(baseline.RenewalDelays)
			}
			if seen := l.silences[name]; seen != nil {
				seen.Add(renewed, gap, pause)
			}
			h.renewed, h.longest = renewed, max(h.longest, gap)
		}
		h.polled = now
	}
	maps.DeleteFunc(l.holders, func(_ string, h *holder) bool { return h.polled != now })
}

// timing returns that of a cluster with a lease. The defaults are Patroni's.
func timing(c *cluster.Cluster) baseline.LeaseTiming {
	if c.Traits().AgentSessions {
		return baseline.LeaseTiming{TTL: lease.TTL(c.Spec), RenewInterval: lease.TTL(c.Spec) / 3}
	}
	seconds := func(n, usual int64) time.Duration {
		return time.Duration(cmp.Or(min(max(n, 0), 3600), usual)) * time.Second
	}
	return baseline.LeaseTiming{TTL: seconds(c.Settings.TTL, 30), RenewInterval: seconds(c.Settings.RenewInterval, 10)}
}

// candidates returns other timings that a cluster could have. Recent Patroni versions reject a ttl under 20, and all require that loop_wait +
// 2 retry_timeout ≤ ttl: a quarter for the loop leaves room for that.
func candidates(c *cluster.Cluster) (out []baseline.LeaseTiming) {
	if c.Traits().AgentSessions {
		for _, ttl := range []time.Duration{2, 3, 5, 10, 20, 30} {
			out = append(out, baseline.LeaseTiming{TTL: ttl * time.Second, RenewInterval: ttl * time.Second / 3})
		}
		return out
	}
	for _, ttl := range []time.Duration{20, 30, 45, 60} {
		out = append(out, baseline.LeaseTiming{TTL: ttl * time.Second, RenewInterval: min(timing(c).RenewInterval, ttl/4*time.Second)})
	}
	return out
}
