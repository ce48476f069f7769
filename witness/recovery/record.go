package recovery

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// now returns the time on the log's Elapsed clock, which includes time without a Raft leader.
func (tx Tx) now() entry.Time { return tx.State.clusters.Elapsed() }

// clone returns a copy of the execution that may be modified. The steps are still shared with the
// original, so use editStep to modify one.
func (e *Execution) clone() *Execution {
	out := *e
	out.Steps = slices.Clone(e.Steps)
	out.Targets = slices.Clone(e.Targets)
	return &out
}

// editStep replaces a step of a cloned execution by a copy that may be modified, and returns that
// copy. The step must exist.
func (e *Execution) editStep(id string) *Step {
	i := slices.Index(e.Steps, e.Step(id))
	e.Steps[i] = new(*e.Steps[i])
	return e.Steps[i]
}

// storeExecution puts an execution into the state, and updates the set of open executions.
func (tx Tx) storeExecution(e *Execution) {
	b := tx.State
	b.executions = b.executions.Set(e.ID, e)
	b.openIDs = b.openIDs.Delete(e.ID)
	if e.IsOpen() {
		b.openIDs = b.openIDs.Set(e.ID, struct{}{})
	}
}

// pruneExecutions deletes finished executions when there are too many. It deletes from the clusters
// that have the most, and among those from the principals that have the most, so that no user can
// displace the executions and reports of others. It prefers the oldest minor execution, and
// otherwise deletes the oldest one.
func (tx Tx) pruneExecutions() {
	b := tx.State
	for b.executions.Len()-b.openIDs.Len() > maxFinishedExecutions {
		finished := slices.DeleteFunc(textutil.CollectValues(b.executions.All()), (*Execution).IsOpen)
		finished = textutil.OfLargestOwners(finished, func(e *Execution) string {
			return strings.Join(e.Clusters(), " ")
		})
		finished = textutil.OfLargestOwners(finished, func(e *Execution) string { return e.Who.Principal })
		oldest := finished[max(0, slices.IndexFunc(finished, tx.isMinor))]
		b.executions = b.executions.Delete(oldest.ID)
	}
}

// isMinor reports whether an execution is among the first to be pruned. That requires that it
// disrupted nothing and, if it is a drill, had only check steps. It must also have ended at least
// recentPeriod ago, unless it merely followed up on a failover.
func (tx Tx) isMinor(e *Execution) bool {
	matters := func(s *Step) bool { return s.IsDisruptive() || e.Drill != "" && s.Kind != StepCheck }
	recent := tx.now().Sub(e.Ended) < recentPeriod && e.Mode != ModeAfterFailover
	return !recent && !slices.ContainsFunc(e.Steps, matters)
}

// emitEvent emits an event about an execution, or about one of its steps if s is not nil. It also
// updates e.LastEvent.
func (tx Tx) emitEvent(e *Execution, s *Step, kind, level, rule string, text message.Message) {
	ev := entry.Event{
		Kind: kind, Severity: level, Rule: rule, Execution: e.ID,
		Message: message.New("execution.event", "execution", e.ID, "event", text),
	}
	if len(e.Targets) == 1 {
		ev.Cluster = e.Targets[0].Cluster
	}
	if s != nil {
		ev.Message = message.New("step.event", "execution", e.ID, "step", s.ID, "event", text)
		ev.Cluster = textutil.OrDefault(s.Cluster, ev.Cluster)
		ev.Epoch = s.Epoch
	}
	tx.Emit(ev)
	e.LastEvent = tx.State.clusters.LastEventSeq()
}

// emitOverrideEvents emits an event for each overridden refusal among the findings. For the
// findings of a step, it skips those that were already reported at the start of the execution. s is
// nil for the findings of the start itself.
func (tx Tx) emitOverrideEvents(e *Execution, s *Step, findings []health.Finding) {
	for _, f := range findings {
		isSame := func(other health.Finding) bool { return other.Rule == f.Rule && other.Verdict == f.Verdict }
		isReported := s != nil && slices.ContainsFunc(e.Preconditions, isSame)
		if f.Verdict == health.Overridden && !isReported {
			text := message.Text(tx.TruncateClientText(f.Text))
			tx.emitEvent(e, nil, "rule-overridden", entry.SeverityWarn, textutil.TruncateName(f.Rule), text)
		}
	}
}

// maxFindings limits the number of findings, and of tables, that are stored for one step.
const maxFindings = 100

// truncateFindings limits the number and the size of findings before they enter the state, because
// they may come from an endpoint or an agent.
func truncateFindings(all []health.Finding) (out []health.Finding) {
	for _, f := range all[:min(len(all), maxFindings)] {
		out = append(out, health.Finding{
			Rule:    textutil.TruncateName(f.Rule),
			Inputs:  textutil.TruncateName(f.Inputs),
			Verdict: textutil.TruncateName(f.Verdict),
			Text:    textutil.Truncate(f.Text, api.MaxTaskText),
		})
	}
	return out
}

// Describe returns a short description of a step. The result is stored in events, so it is part of
// the replicated state.
func (s *Step) Describe() message.Message {
	to := cmp.Or(s.Target, s.To)
	switch s.Kind {
	case StepCheck:
		return message.New("step.check",
			"cluster", s.Cluster, "endpoint", s.Endpoint, "by_agent", s.isAgentCheck(), "target", to)
	case StepApprove:
		return message.New("step.approve",
			"count", max(s.RequiredApprovals, 1), "approvers", message.JoinFirst(s.Approvers, 5), "text", s.Message)
	case StepDrain:
		return message.New("step.drain", "begin", s.Action == DrainBegin, "endpoint", s.Endpoint)
	case StepSwitchover:
		return message.New("step.switchover", "cluster", s.Cluster, "target", to)
	case StepFailover:
		return message.New("step.failover", "cluster", s.Cluster, "target", to)
	case StepFence:
		return message.New("step.fence", "host", s.Host, "action", s.Action)
	case StepHook:
		return message.New("step.hook",
			"command", s.Command, "endpoint", s.Endpoint, "host", cmp.Or(s.Agent, s.Host),
			"cluster", s.Cluster)
	case StepDNS:
		return message.New("step.dns", "action", s.Action, "cluster", s.Cluster)
	case StepWait:
		return message.New("step.wait",
			"until", s.Until, "cluster", s.Cluster, "wait_seconds", time.Duration(s.Duration))
	case StepNetwork:
		return message.New("step.network", "action", s.Action, "host", s.Host)
	case StepDrill:
		return message.Text(s.Message)
	case StepVerify:
		return message.New("step.verify", "cluster", s.Cluster, "checks", message.JoinFirst(s.Checks, 5))
	}
	return message.New("step.notify", "text", s.Message)
}
