package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// halt begins the end of an execution that does not complete. Steps that have not begun never will, and those that run are ended,
// but for what cannot be taken back: that is waited for, so that clients are led to whoever holds afterwards.
func (tx Tx) halt(e *Execution, ending string, why message.Message) {
	e.State, e.FinalState, e.Reason, e.UndoStepsAdded = Undoing, ending, why.Truncate(entry.MaxClientText), false
	if ending == RolledBack { // The way back starts from wherever the clusters are now.
		e.ExpectedEpochs = tx.State.currentPrimaries(e)
	}
	tx.event(e, nil, "execution-halted", entry.SeverityWarn, "", e.Reason)
	for _, s := range e.Steps {
		if s.State == Running {
			tx.CancelRequest(s.Request, message.New("execution.halted", "execution", e.ID))
		}
		if s.State == Pending || s.State == Running && !s.ChangesPrimary() && s.Kind != StepFence {
			s = e.edit(s.ID)
			if s.State == Running {
				s.Outcome.Cause = message.New("step.interrupted")
			}
			s.State, s.Ended = Skipped, tx.now()
		}
	}
}

// settle puts an execution into the state. When its last step is over, it adds those that tidy up; after these it ends.
func (tx Tx) settle(e *Execution) {
	defer func() {
		if e.Paused != nil && e.State != Running {
			e.unpause(tx.now(), "")
		}
		tx.put(e)
	}()
	tx.leave(e)
	if slices.ContainsFunc(e.Steps, func(s *Step) bool { return !s.HasEnded() }) {
		return
	}
	if !e.UndoStepsAdded {
		e.UndoStepsAdded = true
		if undo := tx.undo(e); len(undo) > 0 {
			e.State, e.Steps = Undoing, append(e.Steps, undo...)
			return
		}
	}
	var failed, left []message.Message
	for _, s := range e.Steps {
		if s.State == Failed && s.Undoes != "" && s.Kind != StepWait && !s.is(StepDrain, DrainBegin) {
			left = append(left, message.New("step.undo-failed", "step", s.Describe(), "cause", s.Outcome.Summary()))
		} else if s.State == Failed {
			failed = append(failed, message.New("step.failed", "step", s.ID, "cause", s.Outcome.Summary()))
		}
	}
	e.State, e.FinalState, e.Ended = textutil.OrDefault(e.FinalState, Completed), "", tx.now()
	e.ExpectedEpochs = nil
	if len(left) > 0 || e.State == RolledBack && slices.ContainsFunc(e.Targets, func(a ClusterTarget) bool { return tx.State.moved(e, a.Cluster) }) {
		e.State = Stopped
	}
	e.Reason = cmp.Or(e.Reason, message.Join(append(failed, left...))).Truncate(entry.MaxClientText)
	e.NextStep = tx.wayOut(e, left).Truncate(entry.MaxClientText)
	level := textutil.Either(e.State == Stopped || len(failed) > 0, entry.SeverityAlert, textutil.Either(e.State == Completed, entry.SeverityInfo, entry.SeverityWarn))
	tx.event(e, nil, "execution-"+e.State, level, "", message.New("execution.ended",
		"state", e.State, "took_seconds", e.Ended.Sub(e.Started), "cause", e.Reason, "next_steps", e.NextStep))
}

// leave gives a move to an execution of ModeAfterFailover if this one does not lead clients to the new holder, or ends before its backup.
func (tx Tx) leave(e *Execution) {
	b := tx.State
	for i, move := range e.Steps {
		if followed, _ := b.followed.Get(move.Cluster); !move.ChangesPrimary() || !move.Dispatched || followed != move.Epoch+1 {
			continue
		}
		for _, at := range b.config.RecoveryConfig().EndpointsOf(move.Cluster, DriverHAProxy, DriverPgBouncer, DriverBackup) {
			backup := at.Driver == DriverBackup
			sees := slices.ContainsFunc(e.Steps[i:], func(s *Step) bool {
				return s.State != Skipped && (backup && s.Cluster == at.Cluster && s.Command == CommandBackup || s.Endpoint == at.Name && s.Action == DrainEnd)
			})
			undoes := !backup && !e.UndoStepsAdded && slices.ContainsFunc(e.StepsToUndo(StepDrain, DrainBegin), func(s *Step) bool { return s.Endpoint == at.Name })
			if !sees && !undoes && (!backup || e.FinalState == Stopped || e.FinalState == Aborted) {
				b.followed = b.followed.Set(move.Cluster, move.Epoch)
			}
		}
	}
}

// StepsToUndo returns the steps whose effect lasts, and that no later step has taken back: drains, low TTLs, hosts that are off.
func (e *Execution) StepsToUndo(kind, action string) (out []*Step) {
	for _, s := range e.Steps {
		same := func(o *Step) bool { return o.Cluster == s.Cluster && o.Endpoint == s.Endpoint && o.Host == s.Host }
		switch {
		case s.Kind != kind:
		case s.Action == action && s.Dispatched:
			out = append(slices.DeleteFunc(out, same), s)
		case s.Action != action && s.State == Done:
			out = slices.DeleteFunc(out, same)
		}
	}
	return out
}

// holdsBack says whether clients of a cluster wait in a drain.
func (e *Execution) holdsBack(cluster string) bool {
	return slices.ContainsFunc(e.StepsToUndo(StepDrain, DrainBegin), func(s *Step) bool { return s.Cluster == cluster })
}

// undo returns the steps that tidy up. Each is taken whatever became of the one before.
func (tx Tx) undo(e *Execution) (out []*Step) {
	var last []string
	then := func(of *Step, specs ...StepSpec) {
		needs := last
		for i, s := range specs {
			s.ID, s.Needs, s.When, s.OnFailure, s.Duration, s.Timeout = fmt.Sprintf("undo.%d", len(e.Steps)+len(out)), needs, nil, OnFailureContinue, 0, 0
			for e.Step(s.ID) != nil {
				s.ID += "x"
			}
			s.Timeout = entry.Duration(3 * s.EffectiveTimeout()) // nobody comes after it
			out, last = append(out, &Step{StepSpec: s, Undoes: of.ID, State: Pending, Added: tx.now()}), append(slices.Clip(last[:min(i, len(last))]), s.ID)
		}
	}
	with := func(action string, steps ...*Step) (specs []StepSpec) {
		for _, s := range steps {
			spec := s.StepSpec
			if spec.Action = action; !slices.ContainsFunc(specs, func(o StepSpec) bool { return o.Endpoint == s.Endpoint && s.Endpoint != "" }) {
				specs = append(specs, spec)
			}
		}
		return specs
	}
	drain := func(of *Step, action string, steps []*Step) {
		for _, specs := range inTurn(tx.State.config, with(action, steps...)) {
			then(of, specs...)
		}
	}
	if held := e.StepsToUndo(StepDrain, DrainBegin); len(held) > 0 {
		drain(held[0], DrainEnd, held)
	}
	on := map[string]bool{}
	for _, s := range e.StepsToUndo(StepFence, FenceOff) { // a drill leaves nothing off, however it ends, and also if nothing proved it off
		r, off := tx.State.clusters.Request(s.Request), tx.State.clusters.Host(s.Host).Fenced
		if on[s.Host] = s.FencedHost != "" && (off && e.FinalState == RolledBack || e.Drill != "" && (off || r != nil && r.Effect() == api.EffectUnknown)); on[s.Host] {
			then(s, with(FenceOn, s)...)
		}
	}
	if e.FinalState == RolledBack {
		seen := map[string]bool{}
		for _, s := range e.Steps { // in the order of the plan, which is that of the dependencies
			if !s.ChangesPrimary() || seen[s.Cluster] || !tx.State.moved(e, s.Cluster) {
				continue
			}
			seen[s.Cluster] = true
			// A holder that was given up may have what nobody else has: only a person powers it on.
			if home := tx.State.LocateMember(tx.State.config.Cluster(s.Cluster), e.Target(s.Cluster).From).Host; tx.State.clusters.Host(home).Fenced && !on[home] {
				continue
			}
			drains := slices.DeleteFunc(slices.Clone(e.Steps), func(o *Step) bool { return o.Kind != StepDrain || o.Cluster != s.Cluster })
			then(s, StepSpec{Kind: StepWait, Cluster: s.Cluster, Until: UntilRejoined})
			drain(s, DrainBegin, drains)
			then(s, StepSpec{Kind: StepSwitchover, Cluster: s.Cluster, To: ToOrigin})
			then(s, StepSpec{Kind: StepWait, Cluster: s.Cluster, Until: UntilWritable})
			drain(s, DrainEnd, drains)
		}
	}
	if low := e.StepsToUndo(StepDNS, DNSLowerTTL); len(low) > 0 {
		then(low[0], with(DNSRestoreTTL, low...)...)
	}
	return out
}

// moved says whether a step has taken a cluster from where it was, and it is not back.
func (b *State) moved(e *Execution, name string) bool {
	c, from := b.clusters.Cluster(name), e.Target(name).From
	tried := slices.ContainsFunc(e.Steps, func(s *Step) bool {
		return s.ChangesPrimary() && s.Cluster == name && (s.Request != 0 || s.State == Done)
	})
	return tried && c != nil && from != "" && b.holder(e, c) != from
}

// wayOut says where things are, and what a person does now; "" if all went well.
func (tx Tx) wayOut(e *Execution, left []message.Message) message.Message {
	var out, moved []message.Message
	for _, text := range left {
		out = append(out, message.New("remedy.manual-step", "step", text))
	}
	for _, a := range e.Targets {
		c := tx.State.clusters.Cluster(a.Cluster)
		switch {
		case c == nil || e.Reason == message.None:
		case c.IsPrimaryDown():
			out = append(out, message.New("remedy.no-primary", "cluster", c.Name))
		case tx.State.moved(e, c.Name):
			moved = append(moved, message.New("remedy.moved", "cluster", c.Name, "member", tx.State.holder(e, c)))
		}
		if c != nil && e.Reason != message.None && (c.CurrentTransition() != nil && c.CurrentTransition().Kind == cluster.TransitionSwitchover || slices.ContainsFunc(e.Steps, func(s *Step) bool {
			return s.ChangesPrimary() && s.Cluster == c.Name && s.Agent != "" && s.State == Failed
		})) {
			out = append(out, message.New("remedy.switchover-pending", "cluster", c.Name))
		}
	}
	for _, s := range e.Steps {
		if s.FencedHost != "" && tx.State.clusters.Host(s.FencedHost).Fenced && e.Reason != message.None {
			out = append(out, message.New("remedy.power-on", "host", s.FencedHost))
		}
	}
	if len(moved) > 0 && e.State != Completed {
		out = append(out, message.New("remedy.fail-back", "moved", message.JoinFirst(moved, 5), "execution", e.ID))
	}
	switch {
	case e.Reason == message.None || e.Mode == ModeAfterFailover && e.State == Aborted:
	case e.State == Completed || e.Mode == ModeAfterFailover:
		out = append(out, message.New("remedy.show-execution", "execution", e.ID))
	case e.Drill != "":
		out = append(out, message.New("remedy.repeat-drill", "drill", e.Drill))
	case e.FailbackOf != 0:
		out = append(out, message.New("remedy.repeat-failback", "execution", e.FailbackOf))
	default:
		if again := tx.again(e, len(moved) > 0); len(again) > 0 {
			out = append(out, message.New("remedy.continue", "commands", message.JoinFirst(again, 5)))
		}
	}
	return message.Join(out)
}

// again returns the commands that do the rest. Without a target the plan itself would move on what has moved already.
func (tx Tx) again(e *Execution, moved bool) (out []message.Message) {
	run := func(plan, to string) {
		out = append(out, message.New("remedy.run-plan",
			"plan", plan, "target", to, "failover", e.Mode == ModeFailover))
	}
	var rest []ClusterTarget
	for _, a := range e.Targets {
		if !tx.State.moved(e, a.Cluster) {
			rest = append(rest, a)
		}
	}
	switch generated := tx.State.config.RecoveryConfig().Plan(e.Plan) == nil || len(tx.State.config.RecoveryConfig().Plan(e.Plan).Steps) == 0; {
	case len(rest) == 0 && generated:
	case moved && slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.To == ToOrigin && s.Undoes == "" }): // its origin would be where it is now
	case e.To != "" || len(e.Targets) > 1 && !moved:
		run(e.Plan, e.To)
	case len(e.Targets) == 1:
		run(e.Plan, e.Targets[0].To)
	default:
		for _, a := range rest {
			run(a.Cluster, a.To)
		}
	}
	return out
}
