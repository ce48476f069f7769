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

// lagLimits are how far a standby may be behind; 0 = any.
type lagLimits struct {
	bytes int64
	delay time.Duration
}

func readLimits(s *settings) (l lagLimits) {
	s.Parse(s.given, options.Fields{"max_lag": number(&l.bytes, 1, math.MaxInt64), "max_lag_time": &l.delay})
	return l
}

// orOwn completes limits by those that a cluster has anyway.
func (l lagLimits) orOwn(cfg *witness.Config, c *cluster.Cluster) lagLimits {
	l.bytes = cmp.Or(l.bytes, int64(c.Spec.MaxLag), c.Settings.MaxLag, c.Traits().DefaultMaxLag)
	if tier := cfg.Tier(c.Spec.Tier); tier != nil && tier.RPO != nil {
		// A delay of 0 would mean no limit, and reported positions cannot show less than a second.
		l.delay = cmp.Or(l.delay, time.Duration(*tier.RPO), time.Second)
	}
	return l
}

// lagging is a standby that is too far behind, or will be. Without a kind it is not known yet whether it is.
type lagging struct{ cluster, member, host, kind, text string }

// look notes the positions that the members of a cluster report, and judges them.
func (t *trend) look(c *cluster.Cluster, now entry.Time, l lagLimits) (out []lagging) {
	if t.epoch != c.Epoch || now < t.first {
		*t = trend{epoch: c.Epoch, first: now}
	}
	// A member that is down is the cluster's own condition, and one that may never take over may be late on purpose.
	counts := func(m *cluster.Member) bool {
		return m != nil && m.Name != c.Primary && m.Healthy() && m.Position > 0 && !m.NoFailover
	}
	t.standbys = slices.DeleteFunc(t.standbys, func(s standby) bool { return !counts(c.MemberNamed(s.name)) })
	reached := c.Position
	for i := range c.Members {
		if m := &c.Members[i]; counts(m) {
			reached = min(reached, m.Position)
		}
	}
	t.hold(now, c.Position, reached)
	for i := range c.Members {
		m := &c.Members[i]
		if !counts(m) {
			continue
		}
		late := cluster.RenewalTimeout(c.Settings)
		s := t.follow(now, m.Name, m.Position, c.MinLag(m, now), late)
		// Near a limit each report would cross it anew, so a finding outlasts some of them, unless the standby has caught up.
		over := s.bytes.now == 0 && s.delay == 0 || now.Sub(s.found) > 3*late
		if kind, why := s.judge(l); over || kind == alert.LagHigh || kind != "" && s.kind != alert.LagHigh {
			s.kind, s.why, s.found = kind, why, now
		}
		if s.kind != "" {
			out = append(out, lagging{c.Name, m.Name, m.Host, s.kind, fmt.Sprintf("%s is %s behind %s%s", m.Name, s.behind(), c.Primary, s.why)})
		} else if s.unsure {
			out = append(out, lagging{cluster: c.Name, member: m.Name})
		}
	}
	return out
}

func (s *standby) behind() string {
	return textutil.FormatCount(uint64(s.bytes.now), "byte") + textutil.Either(s.delay == 0, "", " and at least "+textutil.FormatAge(s.delay))
}

func (s *standby) judge(l lagLimits) (kind, text string) {
	if l.bytes > 0 && s.bytes.now > l.bytes {
		return alert.LagHigh, fmt.Sprintf(" (the limit is %d bytes)", l.bytes)
	}
	if l.delay > 0 && s.delay > l.delay {
		return alert.LagHigh, " (the limit is " + textutil.FormatAge(l.delay) + ")"
	}
	if in, soon := s.bytes.reaches(float64(l.bytes)); soon {
		return alert.LagRising, fmt.Sprintf(". At this rate, the lag will exceed %d bytes in %s", l.bytes, textutil.FormatAge(in))
	}
	// The delay is known only to a loop, too coarse for a pace of its own: it is taken to grow as the bytes do.
	if in, soon := s.bytes.reaches(float64(s.bytes.now) * float64(l.delay) / float64(max(s.delay, 1))); soon {
		return alert.LagRising, fmt.Sprintf(". At this rate, the lag will exceed %s in %s", textutil.FormatAge(l.delay), textutil.FormatAge(in))
	}
	return "", ""
}

// lookAtLag looks at every cluster that has a holder with a position.
func (c *Checker) lookAtLag(v witness.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.NoQuorumFor > 0 { // the positions stand still for this witness only
		c.lags = nil
		return
	}
	if c.lagging = nil; c.lags == nil {
		c.lags = map[string]*trend{}
	}
	if c.histories == nil {
		c.histories = map[string]*history{}
	}
	now := time.Now()
	for name, cl := range v.State.Clusters() {
		if cl.LacksLivePrimary() || cl.Position == 0 {
			delete(c.lags, name)
			continue
		}
		t := c.lags[name]
		if t == nil {
			t = &trend{}
			c.lags[name] = t
		}
		h := c.histories[name]
		if h == nil {
			h = &history{}
			c.histories[name] = h
		}
		h.note(now, cl, cl.RequiredPosition(v.Now))
		c.lagging = append(c.lagging, t.look(cl, v.Now, c.limits[name].orOwn(v.State.Config, cl))...)
	}
}

// ForEachLag calls each with how far each standby is behind, at least. It must not call the checker.
func (c *Checker) ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, t := range c.lags {
		for i := range t.standbys {
			s := &t.standbys[i]
			each(name, s.name, s.bytes.now, s.delay)
		}
	}
}

func (c *Checker) lag(s *settings) probe {
	readLimits(s)
	return func(_ context.Context, r *alert.CheckResult) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		t := c.lags[s.spec.Cluster]
		if t == nil || len(t.standbys) == 0 {
			return errNoVerdict
		}
		for _, l := range c.lagging {
			if l.cluster == s.spec.Cluster && l.kind == alert.LagHigh {
				return errors.New(l.text)
			}
		}
		last := slices.MaxFunc(t.standbys, func(a, b standby) int { return cmp.Compare(a.bytes.now, b.bytes.now) })
		r.Text = last.name + " is " + last.behind() + " behind"
		return nil
	}
}
