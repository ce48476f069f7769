package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// lagLimits defines how far a standby may be behind, in bytes and in time. Zero means no limit.
type lagLimits struct {
	bytes int64
	delay time.Duration
}

// parseLagLimits reads the settings max_lag and max_lag_time of a lag check, and adds any errors to
// s.
func parseLagLimits(s *settingsParser) (l lagLimits) {
	s.Parse(s.values, options.Fields{"max_lag": intParser(&l.bytes, 1, math.MaxInt64), "max_lag_time": &l.delay})
	return l
}

// withClusterDefaults fills in the limits that no check has set. The limit in bytes defaults to the
// maximum lag of the cluster, and the limit in time to the RPO of its tier.
func (l lagLimits) withClusterDefaults(cfg *witness.Config, c *cluster.Cluster) lagLimits {
	l.bytes = cmp.Or(l.bytes, int64(c.Spec.MaxLag), c.Settings.MaxLag, c.Traits().DefaultMaxLag)
	if tier := cfg.ClusterTier(c.Spec); tier.RPO != nil {
		// A delay of 0 would mean no limit, and reported positions cannot show less than a second.
		l.delay = cmp.Or(l.delay, time.Duration(*tier.RPO), time.Second)
	}
	return l
}

// lagFinding describes a standby that is too far behind, or soon will be. kind is the alert kind,
// or "" if it is not yet known whether the standby lags.
type lagFinding struct{ cluster, member, host, kind, text string }

// evaluateLag records the replication positions that the members of a cluster report, and returns
// the standbys that exceed the limits, are about to, or cannot be evaluated yet. The trend starts
// again in each epoch, that is, after each promotion.
//
// The trend t remembers when the primary reached each position that some standby has not reached
// yet. A standby's delay is derived from the oldest such position, minus reportDelay, the maximum
// age of the standby's own report. A standby is undecided if it is behind, but has been observed
// too briefly to know its delay and the growth of its lag.
func (t *lagTrend) evaluateLag(c *cluster.Cluster, now entry.Time, limits lagLimits) (out []lagFinding) {
	if t.epoch != c.Epoch || now < t.startedAt {
		*t = lagTrend{epoch: c.Epoch, startedAt: now}
	}
	// A member that is down has its own alert condition, and a member that may never be promoted
	// may be delayed on purpose.
	isTracked := func(member *cluster.Member) bool {
		if member == nil || member.Name == c.Primary {
			return false
		}
		// A replica in a lease cluster may replicate while it is not ready, for example until a plan
		// has verified its data. A limit in time applies to that replica too.
		isRunning := member.Healthy() || member.State == "not ready" && limits.delay > 0
		return isRunning && member.Position > 0 && !member.NoFailover
	}
	t.standbys = slices.DeleteFunc(t.standbys, func(standby standbyLag) bool {
		return !isTracked(c.MemberNamed(standby.name))
	})
	lowestPosition := c.Position
	for i := range c.Members {
		if member := &c.Members[i]; isTracked(member) {
			lowestPosition = min(lowestPosition, member.Position)
		}
	}
	t.recordPrimaryPosition(now, c.Position, lowestPosition)
	for i := range c.Members {
		member := &c.Members[i]
		if !isTracked(member) {
			continue
		}
		reportDelay := cluster.RenewalTimeout(c.Settings)
		standby := t.updateStandby(now, member.Name, member.Position, c.MinLag(member, now), reportDelay)
		// Near a limit, the lag would cross it back and forth with each report. A finding is
		// therefore replaced by a milder one only after several reports, or when the standby has
		// caught up.
		caughtUp := standby.bytes.current == 0 && standby.delay == 0
		findingExpired := caughtUp || now.Sub(standby.foundAt) > 3*reportDelay
		kind, detail := standby.checkLimits(limits)
		isAtLeastAsSevere := kind == alert.LagHigh || kind != "" && standby.kind != alert.LagHigh
		if findingExpired || isAtLeastAsSevere {
			standby.kind = kind
			standby.detail = detail
			standby.foundAt = now
		}
		if standby.kind != "" {
			out = append(out, lagFinding{
				c.Name,
				member.Name,
				member.Host,
				standby.kind,
				fmt.Sprintf("%s is %s behind %s%s", member.Name, standby.formatLag(), c.Primary, standby.detail),
			})
		} else if standby.undecided {
			out = append(out, lagFinding{cluster: c.Name, member: member.Name})
		}
	}
	return out
}

// formatLag describes the lag in bytes and, if it is known, in time.
func (s *standbyLag) formatLag() string {
	text := textutil.FormatCount(uint64(s.bytes.current), "byte")
	if s.delay != 0 {
		text += " and at least " + textutil.FormatAge(s.delay)
	}
	return text
}

// checkLimits classifies the lag of a standby. The kind is [alert.LagHigh] if the lag exceeds a
// limit, [alert.LagRising] if it is expected to do so soon, and otherwise "". The text completes
// the sentence that describes the lag.
//
// timeToReach extrapolates the recent growth of the lag in bytes. It reports soon only if that
// growth has been steady, and never for a limit of zero.
func (s *standbyLag) checkLimits(limits lagLimits) (kind, text string) {
	if limits.bytes > 0 && s.bytes.current > limits.bytes {
		return alert.LagHigh, fmt.Sprintf(" (the limit is %d bytes)", limits.bytes)
	}
	if limits.delay > 0 && s.delay > limits.delay {
		return alert.LagHigh, " (the limit is " + textutil.FormatAge(limits.delay) + ")"
	}
	if timeLeft, soon := s.bytes.timeToReach(float64(limits.bytes)); soon {
		return alert.LagRising, fmt.Sprintf(". At this rate, the lag will exceed its limit (%d bytes) in %s",
			limits.bytes, textutil.FormatAge(timeLeft))
	}
	// The delay is accurate only to one reporting interval, which is too coarse to compute its own
	// growth rate. It is assumed to grow in proportion to the bytes.
	bytesAtDelayLimit := float64(s.bytes.current) * float64(limits.delay) / float64(max(s.delay, 1))
	if timeLeft, soon := s.bytes.timeToReach(bytesAtDelayLimit); soon {
		return alert.LagRising, fmt.Sprintf(". At this rate, the lag will exceed its limit (%s) in %s",
			textutil.FormatAge(limits.delay), textutil.FormatAge(timeLeft))
	}
	return "", ""
}

// updateLag updates the lag trends, histories and findings for every cluster that has a live
// primary with a known position.
func (c *Checker) updateLag(v witness.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Without a quorum, the positions stop advancing on this witness only, so they show no trend.
	if v.NoQuorumFor > 0 {
		c.lagTrends = nil
		return
	}
	c.lagFindings = nil
	if c.lagTrends == nil {
		c.lagTrends = map[string]*lagTrend{}
	}
	if c.histories == nil {
		c.histories = map[string]*lagHistory{}
	}
	now := time.Now()
	for name, cl := range v.State.Clusters() {
		if cl.LacksLivePrimary() || cl.Position == 0 {
			delete(c.lagTrends, name)
			continue
		}
		trend := c.lagTrends[name]
		if trend == nil {
			trend = &lagTrend{}
			c.lagTrends[name] = trend
		}
		history := c.histories[name]
		if history == nil {
			history = &lagHistory{}
			c.histories[name] = history
		}
		history.recordLag(now, cl, cl.RequiredPosition(v.Now))
		c.lagFindings = append(c.lagFindings,
			trend.evaluateLag(cl, v.Now, c.lagLimits[name].withClusterDefaults(v.State.Config, cl))...)
	}
}

// ForEachLag calls each with a lower bound for the lag of every monitored standby. The callback
// runs under the checker's lock, and must not call the checker. The values feed the replication lag
// metrics and baselines.
func (c *Checker) ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, t := range c.lagTrends {
		for i := range t.standbys {
			s := &t.standbys[i]
			each(name, s.name, s.bytes.current, s.delay)
		}
	}
}

// newLagProbe returns a probe that fails while a standby of the cluster exceeds its lag limits. The
// probe only reads the findings of updateLag, and has no verdict while no standby is monitored.
func (c *Checker) newLagProbe(s *settingsParser) probe {
	// This call only validates the settings.
	parseLagLimits(s)
	return func(_ context.Context, r *alert.CheckResult) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		t := c.lagTrends[s.spec.Cluster]
		if t == nil || len(t.standbys) == 0 {
			return errNoVerdict
		}
		for _, l := range c.lagFindings {
			if l.cluster == s.spec.Cluster && l.kind == alert.LagHigh {
				return errors.New(l.text)
			}
		}
		furthest := slices.MaxFunc(t.standbys, func(a, b standbyLag) int {
			return cmp.Compare(a.bytes.current, b.bytes.current)
		})
		r.Text = furthest.name + " is " + furthest.formatLag() + " behind"
		return nil
	}
}
