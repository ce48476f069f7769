package synthetic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// PrimaryChange is the change of holder that a step of an execution looks back on.
type PrimaryChange struct {
	Execution       *recovery.Execution
	Target          recovery.ClusterTarget
	Step            *recovery.Step      // nil if the witnesses moved it by themselves, or nobody has
	Transition      *cluster.Transition // nil if the epoch has not changed
	PreviousEpoch   uint64              // before
	PreviousPrimary string              // the holder before

	begun, over entry.Time // see from and until of Measure
}

// clockError is by how much the clocks of witnesses may differ.
const clockError = 300 * time.Millisecond

// LastPrimaryChange returns the last move of a cluster in an execution. One that is not kept counts as one without steps and aims.
func LastPrimaryChange(s *witness.State, w recovery.StepInput, name string) PrimaryChange {
	m := PrimaryChange{Execution: cmp.Or(w.DryRun, s.Execution(w.Execution), &recovery.Execution{})}
	if aim := m.Execution.Target(name); aim != nil {
		m.Target = *aim
	}
	m.PreviousEpoch, m.PreviousPrimary, m.begun, m.over = m.Target.Epoch, m.Target.From, m.Execution.Started, m.Execution.Started
	measured := false
	for _, st := range m.Execution.Steps {
		measured = measured || st.Cluster == name && st.Outcome.Measurement != nil
	}
	for _, st := range m.Execution.Steps {
		// The first to be measured of a failover is the loss of the holder, whoever saw to it: a switchover may follow, and loses nothing.
		moves := st.Kind == recovery.StepFailover || st.Kind == recovery.StepSwitchover && (measured || m.Execution.Mode != recovery.ModeFailover)
		if moves && st.Cluster == name && st.State == recovery.Done && (m.Step == nil || st.Started >= m.Step.Started) {
			m.Step, m.begun, m.over = st, st.Started, st.Ended
			if st.Kind == recovery.StepSwitchover || measured {
				m.PreviousEpoch, m.PreviousPrimary = st.Epoch, cmp.Or(st.Outcome.From, st.From)
			}
		}
	}
	c := s.Cluster(name)
	if c == nil {
		return m
	}
	for _, r := range c.Transitions {
		if granted := r.Phase("promoted"); r.Epoch == m.PreviousEpoch && r.NewEpoch > r.Epoch && granted != nil {
			m.Transition, m.begun, m.over = r, min(m.begun, granted.At.Add(-clockError)), max(m.over, granted.At)
		}
	}
	return m
}

// local turns a time of the log into one of attempts.
func (c *Client) local(at entry.Time) time.Duration {
	now := time.Now()
	return now.Sub(c.origin) - c.Node.ElapsedAt(now).Sub(at)
}

// SleepFastInterval waits for the time between two fast attempts, and says whether ctx goes on.
func SleepFastInterval(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(FastInterval):
		return true
	}
}

// WaitReady waits until attempts are confirmed at the fast rate, so that a move that follows is measured at that. It gives up
// after some timeouts of an attempt.
func (c *Client) WaitReady(ctx context.Context, w recovery.StepInput) health.Finding {
	ctx, cancel := context.WithTimeout(ctx, 5*c.Timeout+time.Second)
	defer cancel()
	for began := c.Now(); ; {
		all, err := c.Attempts()
		if n := len(all) - 2; n >= 0 && (all[n].Started > began || w.DryRun != nil) && all[n].Result == Confirmed && all[n+1].Result == Confirmed {
			return health.Finding{Rule: RuleClient, Verdict: health.Yes, Text: fmt.Sprintf("the synthetic client on %s can use %s", c.Node.Name(), c.DescribeTarget())}
		}
		if !SleepFastInterval(ctx) {
			return health.Finding{Rule: RuleClient, Verdict: health.No, Text: fmt.Sprintf("RTO and RPO cannot be measured. The synthetic client (Quorate's test client) on %s cannot use %s. "+
				"Fix the service or the endpoint's settings. Cause: %v",
				c.Node.Name(), c.DescribeTarget(), cmp.Or(err, ErrNotSteady))}
		}
	}
}

// check runs a step of kind check for a driver that does not query the members.
func (c *Client) check(ctx context.Context, w recovery.StepInput, m PrimaryChange) recovery.Outcome {
	if w.Mode == recovery.ModeFailover {
		return recovery.Outcome{OK: true, Text: "the service was not tested, because it may already be down when a failover starts"}
	}
	f := c.WaitReady(ctx, w)
	return EvaluateFindings(m.Execution, f.Text, []health.Finding{f})
}

// Measure waits until writes are steady after a move, and returns what the move cost.
func (c *Client) Measure(ctx context.Context, m PrimaryChange) (Outage, error) {
	from, until := c.local(m.begun), c.local(m.over)
	for {
		all, trouble := c.Attempts()
		o, err := Measure(all, from, until)
		switch {
		case err == nil:
			o.Witness = c.Node.Name()
			o.Method = fmt.Sprintf("A synthetic client on %s %s through %s every %s while the primary changes. "+
				"The recovery time starts at the client's last successful attempt before the outage. "+
				"It ends at the first of %d consecutive successful attempts", o.Witness, c.Description, c.DescribeTarget(), FastInterval, steady)
			now := LastPrimaryChange(c.Node.State(), recovery.StepInput{Execution: m.Execution.ID}, c.Cluster)
			if o.Phases = c.phases(now, &o); m.Step == nil || m.Step.Kind != recovery.StepSwitchover {
				off := o.FirstAfter.Ended // without a proof: by then clients go to the new one
				if now.Transition != nil && now.Transition.Phase("fenced") != nil {
					off = c.local(now.Transition.Phase("fenced").At) + clockError
				}
				o.bound(off)
			}
			c.includeDrains(now, &o)
			return o, nil
		case errors.Is(err, ErrNoPriorWrite):
			return o, fmt.Errorf("cannot measure the outage, because %w. Run `witnessctl cluster history %s` to see the times that the witnesses recorded", err, c.Cluster)
		case !SleepFastInterval(ctx):
			return o, fmt.Errorf("%w through %s. Run `witnessctl status` to check the primary. Cause: %v", err, c.DescribeTarget(), cmp.Or(trouble, ctx.Err()))
		}
	}
}

// phases takes what the log and the DNS server know, and puts it on the client's clock.
func (c *Client) phases(m PrimaryChange, o *Outage) (out []recovery.Phase) {
	run := m.Transition
	add := func(name string, at time.Duration) {
		out = append(out, recovery.Phase{Name: name, At: (at - o.LastBefore.Ended).Round(time.Millisecond)})
	}
	if run != nil {
		for _, names := range [][2]string{{"suspected", "failure suspected"}, {"decided", "decided"}, {"fenced", "fenced"}, {"promoted", "promoted"}} {
			if p := run.Phase(names[0]); p != nil {
				add(names[1], c.local(p.At))
			}
		}
	}
	if m.Step != nil && (run == nil || run.Phase("decided") == nil) { // the history of an order to power off begins with its proof
		add("decided", c.local(m.Step.Started))
	}
	writable := o.FirstAfter.Ended
	if run != nil && run.Phase(cluster.PhaseWritable) != nil { // earlier than the client saw it if a pooler held that back
		writable = min(writable, c.local(run.Phase(cluster.PhaseWritable).At))
	}
	add("writable", writable)
	if name := c.name(); name != "" && c.Resolver != nil && run != nil {
		var followed, cached time.Duration
		first := entry.Forever
		c.Resolver.ForEachChange(name, func(when time.Time, ttl time.Duration) {
			if at := when.Sub(c.origin); at > min(o.LastBefore.Ended, c.local(run.Phases[0].At)) && at < o.FirstAfter.Ended+stall {
				first, followed, cached = min(first, at+ttl), max(followed, at), max(cached, at+ttl)
			}
		})
		if followed > 0 {
			add("DNS updated", followed)
			add("DNS caches expired", max(cached, first+c.unlowered(m), o.FirstAfter.Ended))
		}
	}
	slices.SortStableFunc(out, func(a, b recovery.Phase) int { return cmp.Compare(a.At, b.At) })
	return out
}

// unlowered is by how much the usual TTL is longer than that of bad days, unless a step has waited that out before the move.
func (c *Client) unlowered(m PrimaryChange) time.Duration {
	cfg := c.Node.State().Config
	spec := cfg.Cluster(c.Cluster)
	if spec == nil || slices.ContainsFunc(m.Execution.Steps, func(s *recovery.Step) bool {
		return s.Cluster == c.Cluster && s.Action == recovery.DNSLowerTTL && s.State == recovery.Done && s.Ended <= m.begun.Add(clockError)
	}) {
		return 0
	}
	return cfg.TTLDifference(spec)
}
