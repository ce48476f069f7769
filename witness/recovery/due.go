package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// TimerActor is the name under which an execution is aborted at its Deadline, or when its pause has expired.
const TimerActor = "the execution timer"

// patience is how long a step waits for its gates, unless clients are held back meanwhile.
const patience = 30 * time.Second

// DueCommands returns what the leader proposes next for the open executions. A command that comes too late is refused by the log.
// The outcomes of steps that speak to an endpoint, or that an agent does, come from there.
func (v View) DueCommands() (out []entry.Command) {
	// These steps are proposed side by side, so later executions have to count them as running.
	var beginning []*Step
	for _, e := range v.State.OpenExecutions() {
		if e.State == Running && e.Deadline != 0 && v.Elapsed > e.Deadline {
			late := v.Elapsed.Sub(e.Deadline) > patience+entry.MaxLeaderlessDelay // no witness led: by now a move may meet a blocked time
			out = append(out, Abort{
				Execution: e.ID, Rollback: !e.IsFinalizing() && !late,
				TimedOut: true, By: TimerActor, Reason: "the execution did not finish within " + textutil.FormatAge(e.Deadline.Sub(e.Started)),
			})
			continue
		}
		if why := v.State.lapsed(e, v.Elapsed); why != "" { // a drill puts things back, unless a cluster has failed or no witness led
			over := v.Elapsed.Sub(e.Paused.Until)
			out = append(out, Abort{
				Execution: e.ID, Rollback: e.Drill != "" && !e.IsFinalizing() && over > 0 && over <= patience+entry.MaxLeaderlessDelay,
				TimedOut: true, By: TimerActor, Reason: why,
			})
			continue
		}
		// A drill ends itself when a real failure occurs, and records that as the reason.
		if e.Drill == "" && v.State.recheck(e) != nil {
			out = append(out, Stop{Execution: e.ID})
			continue
		}
		w, held := v.world(e), e.held()
		for _, s := range beginning {
			w.addOtherStep(s, s.Target)
		}
		for _, s := range e.Steps {
			var cmd entry.Command
			if since, ok := e.ready(s); ok && !held[s.ID] {
				cmd = w.begin(s, v.Elapsed.Sub(since))
			} else if s.State == Running {
				cmd = v.watch(e, s)
			}
			if cmd != nil {
				out = append(out, cmd)
			}
			if begin, ok := cmd.(StartStep); ok && s.IsDisruptive() {
				beginning = append(beginning, &Step{StepSpec: s.StepSpec, Target: begin.Target})
			}
		}
	}
	return out
}

// ready says whether a step waits for no other any more, and since when.
func (e *Execution) ready(s *Step) (since entry.Time, ok bool) {
	if s.State != Pending {
		return 0, false
	}
	since = max(e.Started, s.Added)
	if n := len(e.Pauses); n > 0 { // whoever resumes wants it now
		since = max(since, e.Pauses[n-1].Ended)
	}
	for _, id := range s.Needs {
		need := e.Step(id)
		if need == nil || !need.HasEnded() {
			return 0, false
		}
		since = max(since, need.Ended)
	}
	return since, true
}

// begin returns the beginning of a step, or its refusal, or nil while it waits for its gates.
func (w *world) begin(s *Step, waited time.Duration) entry.Command {
	e, c := w.e, w.State.clusters.Cluster(s.Cluster)
	fail := func(o Outcome) entry.Command { return EndStep{Execution: e.ID, Step: s.ID, Outcome: o} }
	cmd := StartStep{Execution: e.ID, Step: s.ID}
	switch {
	case s.Cluster != "" && c == nil:
		return fail(Outcome{Text: s.Cluster + " is no longer configured"})
	case s.Undoes == "" && waited > patience+entry.MaxLeaderlessDelay && (s.IsDisruptive() || s.is(StepDrain, DrainBegin) || s.Kind == StepHook):
		return fail(Outcome{Rule: "step.late", Text: fmt.Sprintf("the step was not started, because it is %s overdue. "+
			"The witnesses had no Raft leader for a long time, and the cluster may have changed since then", textutil.FormatAge(waited))})
	case c != nil:
		cmd.Epoch = c.Epoch
	}
	cmd.Target = w.targetOf(e, s)
	if cmd.Findings = w.judge(s, cmd.Target); len(refusals(cmd.Findings)) > 0 {
		if f := refusals(cmd.Findings)[0]; waited >= min(patience, s.EffectiveTimeout()) || e.holdsBack(s.Cluster) {
			return fail(Outcome{Rule: f.Rule, Text: f.Text, Findings: cmd.Findings})
		}
		return nil
	}
	switch {
	case s.Kind == StepFailover:
		cmd.FenceHost, _ = w.victim(e, c, &s.StepSpec, cmd.Target)
	case (s.Kind == StepSwitchover || s.asksAgent()) && !c.Traits().SinglePrimary:
		cmd.Agent = w.State.LocateMember(c.Spec, cmd.Target).Host
	case s.Command != "":
		if cmd.Agent = cmp.Or(s.Host, w.State.LocateMember(c.Spec, w.State.holder(e, c)).Host); cmd.Agent == "" {
			return fail(Outcome{Text: "cannot run the command, because " + c.Name + " has no known primary. Set `host` in the step"})
		}
	}
	return cmd
}

// targetOf returns the member to which the move leads that a step is or prepares, or "".
func (v View) targetOf(e *Execution, s *Step) string {
	if move := e.moveOf(s); move != nil {
		return v.target(e, v.State.clusters.Cluster(s.Cluster), move.To)
	}
	return ""
}

// moveOf returns the move that a step is or prepares: for a check and a drain the next one of its cluster. A check
// without one asks whether a switchover could be made.
func (e *Execution) moveOf(s *Step) *Step {
	if s.ChangesPrimary() {
		return s
	}
	if s.Kind != StepCheck && !s.is(StepDrain, DrainBegin) {
		return nil
	}
	later := e.Steps[slices.Index(e.Steps, s):]
	if i := slices.IndexFunc(later, func(o *Step) bool { return o.ChangesPrimary() && o.Cluster == s.Cluster }); i >= 0 && s.To == "" {
		return later[i]
	}
	if s.Kind == StepCheck {
		return &Step{StepSpec: StepSpec{ID: s.ID, Kind: textutil.Either(e.Mode == ModeFailover, StepFailover, StepSwitchover), Cluster: s.Cluster, To: s.To}}
	}
	return nil
}

// judge returns the findings that decide whether a step may begin.
func (w *world) judge(s *Step, target string) (out []health.Finding) {
	e, move := w.e, w.e.moveOf(s)
	if s.is(StepFence, FenceOff) {
		move = s
	}
	if move == nil || s.Kind == StepCheck && move.State == "" && !w.State.clusters.Cluster(s.Cluster).Traits().SinglePrimary && cmp.Or(s.To, e.Target(s.Cluster).Destination) == "" {
		return nil
	}
	out = w.ready(e, move, target)
	switch {
	case s.Undoes != "" && s.ChangesPrimary():
		out = append(out, w.passUndo(&s.StepSpec, target)...)
	case s.Undoes != "" || s.Kind == StepCheck: // Rules may count on the steps that come in between.
	case s == move:
		out = append(out, w.pass(&move.StepSpec, target)...)
	default: // before clients are held back, and not after
		out = append(out, w.View.world(e).pass(&move.StepSpec, target)...)
	}
	return out
}

// watch returns the end of a running step if the state shows it, or if its time is over.
func (v View) watch(e *Execution, s *Step) entry.Command {
	o, over := v.StepProgress(e, s)
	switch age := v.Elapsed.Sub(s.Started); {
	case over:
	case age > s.EffectiveTimeout():
		o = Outcome{Rule: "step.timeout", Text: fmt.Sprintf("timed out after %s: %s", textutil.FormatAge(s.EffectiveTimeout()), o.Text)}
		if s.Agent != "" { // one that listens speaks before the limit
			o.Text = fmt.Sprintf("timed out after %s without a response from the agent on %s. "+
				"Check that witness-agent runs there, and that its agent.yaml has a task for cluster %s", textutil.FormatAge(s.EffectiveTimeout()), s.Agent, s.Cluster)
		}
	case s.Kind == StepApprove && s.ApproversNotified < len(s.Approvers) && age >= time.Duration(s.EscalateAfter)*time.Duration(s.ApproversNotified):
		return EscalateApproval{Execution: e.ID, Step: s.ID, ApproversNotified: s.ApproversNotified + 1}
	default:
		return nil
	}
	return EndStep{Execution: e.ID, Step: s.ID, Outcome: o}
}

// StepProgress returns the outcome of a running step if it is over, and else in its Text what the step waits for.
func (v View) StepProgress(e *Execution, s *Step) (o Outcome, over bool) {
	say := func(ok bool, format string, args ...any) (Outcome, bool) {
		return Outcome{OK: ok, Text: fmt.Sprintf(format, args...)}, ok
	}
	c, r := v.State.clusters.Cluster(s.Cluster), v.State.clusters.Request(s.Request)
	switch {
	case s.Cluster != "" && c == nil:
		return Outcome{Text: s.Cluster + " is no longer configured"}, true
	case s.Agent != "":
		return say(false, "waiting for a response from the agent on %s", s.Agent)
	case s.Endpoint != "":
		return say(false, "waiting for endpoint %s to finish the step", s.Endpoint)
	case s.Kind == StepDrill:
		return say(false, "%s", s.Message)
	case s.ID == AlertAckStepID:
		return say(false, "the test alert has not been acknowledged. Run `witnessctl alert list` to see which receivers were notified")
	case s.Kind == StepApprove:
		return say(false, "%d of %d required approvals received. To approve, run `witnessctl execution approve %d --reason TEXT`", len(s.Approvals), max(s.RequiredApprovals, 1), e.ID)
	case s.is(StepDNS, DNSLowerTTL) && c.PreparedChange == nil:
		return Outcome{Text: "the DNS TTL of " + c.Name + " was reset to its normal value too early. " +
			"This step was still waiting for cached DNS responses to expire. Run the plan again"}, true
	case v.ChecksSecondaries(s):
		return say(false, "the DNS TTL is lowered. Waiting for the DNS secondaries to serve the new TTL. "+
			"The step then waits %s for cached responses to expire", time.Duration(s.Duration))
	case s.Duration > 0:
		passed := v.Elapsed.Sub(s.Started) >= time.Duration(s.Duration)
		return say(passed, "%s %s%s", textutil.Either(passed, "waited", "waiting"), time.Duration(s.Duration),
			textutil.Either(s.Kind == StepDNS, " for cached DNS responses to expire after lowering the TTL", ""))
	case r != nil && r.Status == cluster.StatusAwaitingApproval:
		return say(false, "request %d needs approval from a second user. To approve, run `witnessctl fence approve %[1]d --reason TEXT`", r.ID)
	case r != nil && r.IsOpen():
		return say(false, "waiting for request %d (status: %s). Run `witnessctl events` to follow its progress", r.ID, r.Status)
	case s.Kind == StepFailover && c.Traits().SinglePrimary && r != nil && r.Status == cluster.StatusFailed && c.Epoch == s.Epoch:
		// If the host is off after all, its lease ends, and the witnesses go on by themselves.
		return say(false, "the power-off of the old primary is unconfirmed. Run `witnessctl cluster explain %[2]s`. Cause: %[1]s", r.Message, c.Name)
	case r != nil && r.Status != cluster.StatusDone && (r.Status == cluster.StatusRefused || s.Kind != StepFailover || !c.Traits().SinglePrimary):
		return Outcome{Rule: r.Rule, Text: r.Message.String()}, true
	case s.Kind == StepFence && r == nil:
		return Outcome{Text: fmt.Sprintf("the result of request %d is no longer stored. Run `witnessctl fence status` to see the state of %s", s.Request, s.Host)}, true
	case s.Kind == StepFence, s.Kind == StepFailover && !c.Traits().SinglePrimary && r != nil:
		return say(true, "%s", r.Message)
	case s.Kind == StepFailover && (c.LacksLivePrimary() || c.Epoch == s.Epoch && s.Request != 0) && c.Traits().SinglePrimary:
		return say(false, "no replica has been promoted yet. Run `witnessctl cluster explain %s` to see why", c.Name)
	case s.Kind == StepSwitchover && v.State.holder(e, c) != s.Target:
		return Outcome{Text: fmt.Sprintf("%s did not become the primary of %s. Run `witnessctl cluster history %[2]s` to see what happened", s.Target, c.Name)}, true
	case s.ChangesPrimary() && !e.waitsForWritesAfter(s) && v.checkWritable(e, c) != nil:
		return say(false, "%v", v.checkWritable(e, c))
	case s.ChangesPrimary():
		return say(true, "%s is the primary of %s (epoch %d)", c.Primary, c.Name, c.Epoch)
	case s.Kind == StepCheck:
		return v.checked(e, s, c), true
	case s.Until == UntilWritable && c.FailedPromotion(e.ID) != nil: // The former primary may be writable again.
		return Outcome{Rule: "switchover.promotion", Text: c.FailedPromotion(e.ID).Text.String()}, true
	case s.Until != "":
		ok, text := v.until(e, s, c)
		return say(ok, "%s", text)
	case s.Kind == StepDNS:
		return say(true, "the DNS records of %s have their %s TTL", c.Name, textutil.Either(c.PreparedChange == nil, "normal", "lowered"))
	}
	return say(true, "%s", s.Message)
}

func (v View) checked(e *Execution, s *Step, c *cluster.Cluster) Outcome {
	if !c.Traits().WALPositions || s.Target == c.Primary {
		return Outcome{OK: true, Text: c.Name + " is ready for the change of primary"}
	}
	expected := v.StandbyLag(c, s.Target)
	return Outcome{OK: true, TargetLag: &expected, Text: c.Name + " can change its primary to " + expected.String()}
}

func (v View) until(e *Execution, s *Step, c *cluster.Cluster) (bool, string) {
	holder := v.State.holder(e, c)
	switch s.Until {
	case UntilWritable:
		if err := v.checkWritable(e, c); err != nil {
			return false, err.Error()
		}
		return true, cmp.Or(holder, c.Name) + " accepts writes"
	case UntilRejoined:
		from := e.Target(c.Name).From
		if from != "" && from == holder {
			return true, "the original primary " + from + " is the primary now. This step does not wait for other members"
		}
		if from == "" || c.Spec.Member(from) == nil {
			return true, "no former primary needs to rejoin"
		}
		if why := v.StandbyLag(c, from).IneligibleReason; why != "" {
			host := c.Spec.Member(from).Host
			return false, fmt.Sprintf("%s has not rejoined as a replica yet: %s%s", from, why,
				textutil.Either(v.State.clusters.Host(host).Fenced, ". Save any data that exists only on that host, then run `witnessctl fence on "+host+" --reason TEXT`", ""))
		}
		return true, from + " has rejoined as a replica"
	}
	h := v.clusters().Health(c.Name)
	return h.Status.OK(), fmt.Sprintf("the health status of %s is %s: %s", c.Name, h.Status, h.Reason)
}

// waitsForWritesAfter reports whether a later step confirms that the new primary accepts writes. A
// step that changes the primary has to confirm that itself otherwise, because a member can acquire
// the lease and then fail to promote its server.
func (e *Execution) waitsForWritesAfter(move *Step) bool {
	later := e.Steps[slices.Index(e.Steps, move)+1:]
	return slices.ContainsFunc(later, func(s *Step) bool { return s.Cluster == move.Cluster && s.Until == UntilWritable })
}

// checkWritable returns an error unless the cluster has a primary that accepts writes.
func (v View) checkWritable(e *Execution, c *cluster.Cluster) error {
	primary := v.State.holder(e, c)
	switch {
	case !c.Traits().SinglePrimary: // The agent has confirmed that Pacemaker runs the resources.
		return nil
	case primary == "" || !v.writable(c):
		return fmt.Errorf("%s does not accept writes. Run `witnessctl cluster explain %s`", cmp.Or(primary, c.Name), c.Name)
	case v.IsReadOnly != nil && v.IsReadOnly(c.Name, primary):
		return fmt.Errorf("%s does not accept writes, because default_transaction_read_only is on. Turn it off", primary)
	}
	return nil
}

// writable takes whichever says it first: a witness that has asked the holder, or the holder's own report.
func (v View) writable(c *cluster.Cluster) bool {
	if n := len(c.Transitions); n > 0 && c.Transitions[n-1].NewEpoch == c.Epoch && c.Transitions[n-1].Phase(cluster.PhaseWritable) != nil {
		return c.AcceptsWrites()
	}
	m := c.MemberNamed(c.Primary)
	return m != nil && m.Healthy() && slices.Contains([]string{"primary", "master", "standby_leader"}, m.Role)
}

// fresh is for how long a move that no execution has made is followed by one.
const fresh = 10 * time.Minute

// PostFailoverCommand returns the execution that follows the last move of a cluster, if none has made it and there is something to do.
func (v View) PostFailoverCommand(name string) (StartCommand, bool) {
	b, c := v.State, v.State.clusters.Cluster(name)
	if c == nil || !c.Traits().SinglePrimary || c.LacksLivePrimary() || len(c.Transitions) == 0 {
		return StartCommand{}, false
	}
	run := c.Transitions[len(c.Transitions)-1]
	if followed, _ := b.followed.Get(name); followed > run.Epoch || run.NewEpoch != c.Epoch || run.NewEpoch == run.Epoch || run.From == "" || run.From == c.Primary ||
		v.Now.Sub(c.PrimarySince) > fresh || len(b.config.RecoveryConfig().EndpointsOf(name, withClientDrivers(DriverHAProxy, DriverPgBouncer, DriverBackup)...)) == 0 {
		return StartCommand{}, false
	}
	e := Execution{
		Plan: name, Mode: ModeAfterFailover, ConfigVersion: b.clusters.ConfigVersion,
		Who:     entry.Attribution{By: "the witnesses", Reason: textutil.TruncateName(fmt.Sprintf("%s of %s from %s to %s", run.Kind, name, run.From, c.Primary))},
		Targets: []ClusterTarget{{Cluster: name, Objectives: b.config.Objectives(c.Spec), From: run.From, To: c.Primary, Epoch: run.Epoch}},
	}
	b.freeze(&e, nil, aftermath(b.config, c.Spec))
	return StartCommand{Execution: e}, true
}
