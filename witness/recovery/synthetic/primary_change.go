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

// PrimaryChange is the failover or switchover that a step of an execution measures or verifies.
type PrimaryChange struct {
	Execution *recovery.Execution
	Target    recovery.ClusterTarget
	// Step is the step that changed the primary. It is nil if the witnesses failed over
	// automatically, or if the primary has not changed.
	Step *recovery.Step
	// Transition is nil if the epoch, which counts the promotions, has not changed.
	Transition      *cluster.Transition
	PreviousEpoch   uint64 // PreviousEpoch is the epoch before the change.
	PreviousPrimary string // PreviousPrimary is the primary before the change.

	// startedAt and finishedAt delimit the change: the new primary confirmed no write before
	// startedAt, and the change was complete at finishedAt.
	startedAt, finishedAt entry.Time
}

// maxClockSkew is how much the clocks of the witnesses may differ.
const maxClockSkew = 300 * time.Millisecond

// LastPrimaryChange returns the last primary change of the named cluster in the execution of input.
// An execution that is no longer in the state is treated as one without steps and targets.
func LastPrimaryChange(s *witness.State, input recovery.StepInput, name string) PrimaryChange {
	execution := input.DryRun
	if execution == nil {
		execution = s.Execution(input.Execution)
	}
	if execution == nil {
		execution = &recovery.Execution{}
	}
	change := PrimaryChange{Execution: execution, startedAt: execution.Started, finishedAt: execution.Started}
	if target := execution.Target(name); target != nil {
		change.Target = *target
	}
	change.PreviousEpoch = change.Target.Epoch
	change.PreviousPrimary = change.Target.From
	change.findStep(name)
	if c := s.Cluster(name); c != nil {
		change.findTransition(c)
	}
	return change
}

// findStep fills in the last finished step that changed the primary of the named cluster.
//
// The first measurement of a failover plan is about the loss of the primary, whether a step or the
// witnesses handled it. A switchover may follow, which loses nothing, so such a plan's switchovers
// count only once the cluster has been measured.
func (m *PrimaryChange) findStep(name string) {
	wasMeasured := slices.ContainsFunc(m.Execution.Steps, func(step *recovery.Step) bool {
		return step.Cluster == name && step.Outcome.Measurement != nil
	})
	countsSwitchovers := wasMeasured || m.Execution.Mode != recovery.ModeFailover
	for _, step := range m.Execution.Steps {
		isSwitchover := step.Kind == recovery.StepSwitchover
		changesPrimary := step.Kind == recovery.StepFailover || isSwitchover && countsSwitchovers
		if !changesPrimary || step.Cluster != name || step.State != recovery.Done {
			continue
		}
		if m.Step != nil && step.Started < m.Step.Started {
			continue
		}
		m.Step = step
		m.startedAt = step.Started
		m.finishedAt = step.Ended
		// For the first measurement of a failover, the previous primary remains the one at the
		// start of the execution.
		if isSwitchover || wasMeasured {
			m.PreviousEpoch = step.Epoch
			m.PreviousPrimary = cmp.Or(step.Outcome.From, step.From)
		}
	}
}

// findTransition fills in the entry of the cluster's history that promoted the successor of
// PreviousEpoch, and widens the time span of the change to include that promotion.
func (m *PrimaryChange) findTransition(c *cluster.Cluster) {
	for _, transition := range c.Transitions {
		promotion := transition.Phase("promoted")
		endsPreviousEpoch := transition.Epoch == m.PreviousEpoch && transition.NewEpoch > transition.Epoch
		if endsPreviousEpoch && promotion != nil {
			m.Transition = transition
			m.startedAt = min(m.startedAt, promotion.At.Add(-maxClockSkew))
			m.finishedAt = max(m.finishedAt, promotion.At)
		}
	}
}

// toClientTime converts a time of the Raft log to the clock that the attempts use.
func (c *Client) toClientTime(at entry.Time) time.Duration {
	now := time.Now()
	return now.Sub(c.origin) - c.Node.ElapsedAt(now).Sub(at)
}

// SleepFastInterval waits for [FastInterval]. It returns false if ctx is done first.
func SleepFastInterval(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(FastInterval):
		return true
	}
}

// errNotReady is the cause that [Client.WaitReady] reports if the client has no error to show.
var errNotReady = errors.New("the check timed out before two attempts in a row had succeeded")

// WaitReady waits until two consecutive attempts that began after the call are confirmed. The
// client is then running at the fast interval, so a primary change that follows is measured at that
// resolution. A dry run also accepts earlier attempts. WaitReady returns a negative finding after
// five attempt timeouts and four seconds, which include the wait for steady writes.
func (c *Client) WaitReady(ctx context.Context, input recovery.StepInput) health.Finding {
	ctx, cancel := context.WithTimeout(ctx, 5*c.Timeout+time.Second+maxSteadyWait)
	defer cancel()
	began := c.Now()
	needsSteadyWrites := input.DryRun == nil
	for {
		attempts, err := c.Attempts()
		if endsWithTwoConfirmed(attempts) && (attempts[len(attempts)-2].Started > began || input.DryRun != nil) {
			if needsSteadyWrites {
				c.awaitSteadyWrites(ctx)
				needsSteadyWrites = false
				continue // Writes may have failed in the meantime.
			}
			return health.Finding{
				Rule:    RuleClient,
				Verdict: health.Yes,
				Text: fmt.Sprintf("Quorate's test client on %s can measure the RTO and RPO. It connects to %s",
					c.Node.Name(), c.DescribeTarget()),
			}
		}
		if !SleepFastInterval(ctx) {
			return health.Finding{
				Rule:    RuleClient,
				Verdict: health.No,
				Text: fmt.Sprintf("RTO and RPO cannot be measured. Quorate's test client on %s cannot use %s. "+
					"Error: %v",
					c.Node.Name(), c.DescribeTarget(), cmp.Or(err, errNotReady)),
			}
		}
	}
}

// maxSteadyWait limits awaitSteadyWrites, because a slow primary must not prevent a switchover.
const maxSteadyWait = 3 * time.Second

// awaitSteadyWrites waits until enough writes have succeeded since the last slow or failed one.
// Otherwise [Measure] would add that write to the outage of a switchover that starts now.
func (c *Client) awaitSteadyWrites(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxSteadyWait)
	defer cancel()
	for {
		attempts, _ := c.Attempts()
		recent := attempts[max(len(attempts)-steadyWrites, 0):]
		confirmed, outageBefore := confirmedAttempts(recent)
		isSteady := len(confirmed) == len(recent) && !slices.Contains(outageBefore, true)
		if isSteady || !SleepFastInterval(ctx) {
			return
		}
	}
}

// endsWithTwoConfirmed reports whether the last two attempts were confirmed.
func endsWithTwoConfirmed(attempts []Attempt) bool {
	n := len(attempts)
	return n >= 2 && attempts[n-2].Result == Confirmed && attempts[n-1].Result == Confirmed
}

// runCheckStep runs a step of kind check for a driver that does not query the members.
func (c *Client) runCheckStep(ctx context.Context, input recovery.StepInput, change PrimaryChange) recovery.Outcome {
	if input.Mode == recovery.ModeFailover {
		return recovery.Outcome{
			OK:   true,
			Text: "this check is skipped in a failover, because the service may already be down",
		}
	}
	f := c.WaitReady(ctx, input)
	return EvaluateFindings(change.Execution, f.Text, []health.Finding{f})
}

// Measure waits until writes succeed steadily after a primary change, and returns the outage with
// its phases and data loss. It returns an error if no write had succeeded before the change, or if
// ctx is done first.
func (c *Client) Measure(ctx context.Context, change PrimaryChange) (Outage, error) {
	from, until := c.toClientTime(change.startedAt), c.toClientTime(change.finishedAt)
	for {
		attempts, lastErr := c.Attempts()
		outage, err := Measure(attempts, from, until)
		switch {
		case err == nil:
			outage.Witness = c.Node.Name()
			outage.Method = fmt.Sprintf("A test client on %s connects to %s. "+
				"While the primary changes, it makes an attempt every %s. In each attempt, it %s. "+
				"The recovery time starts at the client's last successful attempt before the outage. "+
				"It ends at the first of %d consecutive successful attempts",
				outage.Witness, c.DescribeTarget(), FastInterval, c.Description, steadyWrites)
			latest := LastPrimaryChange(c.Node.State(), recovery.StepInput{Execution: change.Execution.ID}, c.Cluster)
			if latest.Transition != nil {
				outage.Transition = latest.Transition.ID
			}
			outage.Phases = c.buildPhases(latest, &outage)
			if change.Step == nil || change.Step.Kind != recovery.StepSwitchover {
				// Without confirmed fencing, assume that clients use the new primary by the end of
				// the outage.
				stoppedAt := outage.FirstAfter.Ended
				if latest.Transition != nil && latest.Transition.Phase("fenced") != nil {
					stoppedAt = c.toClientTime(latest.Transition.Phase("fenced").At) + maxClockSkew
				}
				outage.setLossBounds(stoppedAt)
			}
			c.includeDrains(latest, &outage)
			return outage, nil
		case errors.Is(err, ErrNoPriorWrite):
			return outage, fmt.Errorf("cannot measure how long the outage lasted. Quorate does not know when it "+
				"began, because %w. This does not mean that the service is still down. Run `witnessctl cluster "+
				"history %s` to see when the primary changed", err, c.Cluster)
		case !SleepFastInterval(ctx):
			cause := lastErr
			if cause == nil {
				cause = ctx.Err()
			}
			return outage, fmt.Errorf("%w. Quorate's test client connects to %s. Run `witnessctl status` to check "+
				"the primary. Last error: %v",
				err, c.DescribeTarget(), cause)
		}
	}
}

// findMilestone returns the last phase with the given name, or nil. For "decided" it returns the
// first, because a blocked failover repeats that phase for each fencing attempt.
func findMilestone(transition *cluster.Transition, name string) *cluster.Phase {
	first := slices.IndexFunc(transition.Phases, func(p cluster.Phase) bool { return p.Name == name })
	if name == "decided" && first >= 0 {
		return &transition.Phases[first]
	}
	return transition.Phase(name)
}

// buildPhases returns the milestones of a primary change in chronological order, from the cluster's
// history and the DNS server. Their times count from the last confirmed write before the outage.
func (c *Client) buildPhases(change PrimaryChange, o *Outage) (out []recovery.Phase) {
	transition := change.Transition
	add := func(name string, at time.Duration) {
		out = append(out, recovery.Phase{Name: name, At: (at - o.LastBefore.Ended).Round(time.Millisecond)})
	}
	if transition != nil {
		for _, names := range [][2]string{
			{"suspected", "failure suspected"},
			{"decided", "decided"},
			{"fenced", "fenced"},
			{"promoted", "promoted"},
		} {
			if p := findMilestone(transition, names[0]); p != nil {
				add(names[1], c.toClientTime(p.At))
			}
		}
	}
	// The history of a requested power-off begins only with its confirmation.
	hasDecision := transition != nil && transition.Phase("decided") != nil
	if change.Step != nil && !hasDecision {
		add("decided", c.toClientTime(change.Step.Started))
	}
	writable := o.FirstAfter.Ended
	// The primary was writable before the client saw it if a pooler delayed the client.
	if transition != nil && transition.Phase(cluster.PhaseWritable) != nil {
		writable = min(writable, c.toClientTime(transition.Phase(cluster.PhaseWritable).At))
	}
	add("writable", writable)
	if name := c.primaryDNSName(); name != "" && c.Resolver != nil && transition != nil {
		var lastUpdate, lastExpiry time.Duration
		firstExpiry := entry.Forever
		c.Resolver.ForEachChange(name, func(when time.Time, ttl time.Duration) {
			at := when.Sub(c.origin)
			changeStart := min(o.LastBefore.Ended, c.toClientTime(transition.Phases[0].At))
			if at > changeStart && at < o.FirstAfter.Ended+stallThreshold {
				firstExpiry = min(firstExpiry, at+ttl)
				lastUpdate = max(lastUpdate, at)
				lastExpiry = max(lastExpiry, at+ttl)
			}
		})
		if lastUpdate > 0 {
			add("DNS updated", lastUpdate)
			add("DNS caches expired", max(lastExpiry, firstExpiry+c.extraCacheTime(change), o.FirstAfter.Ended))
		}
	}
	slices.SortStableFunc(out, func(a, b recovery.Phase) int { return cmp.Compare(a.At, b.At) })
	return out
}

// extraCacheTime returns how much longer than the low TTL a resolver may cache the old primary's
// address, because it received the usual TTL. That is 0 if a step lowered the TTL and waited for
// the caches before the primary change.
func (c *Client) extraCacheTime(change PrimaryChange) time.Duration {
	cfg := c.Node.State().Config
	spec := cfg.Cluster(c.Cluster)
	loweredTTLInTime := func(s *recovery.Step) bool {
		lowersTTL := s.Cluster == c.Cluster && s.Action == recovery.DNSLowerTTL
		return lowersTTL && s.State == recovery.Done && s.Ended <= change.startedAt.Add(maxClockSkew)
	}
	if spec == nil || slices.ContainsFunc(change.Execution.Steps, loweredTTLInTime) {
		return 0
	}
	return cfg.TTLDifference(spec)
}
