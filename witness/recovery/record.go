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

func (tx Tx) now() entry.Time { return tx.State.clusters.Elapsed() }

// copy returns an execution that may be changed, but for its steps: see edit.
func (e *Execution) copy() *Execution {
	out := *e
	out.Steps, out.Targets = slices.Clone(e.Steps), slices.Clone(e.Targets)
	return &out
}

// edit returns a step of a copy that may be changed.
func (e *Execution) edit(id string) *Step {
	i := slices.Index(e.Steps, e.Step(id))
	e.Steps[i] = new(*e.Steps[i])
	return e.Steps[i]
}

func (tx Tx) put(e *Execution) {
	b := tx.State
	if b.executions, b.open = b.executions.Set(e.ID, e), b.open.Delete(e.ID); e.IsOpen() {
		b.open = b.open.Set(e.ID, struct{}{})
	}
}

// prune forgets finished executions when there are too many. It takes them from the clusters that
// have the most, and there from the principals that have the most, so that nobody can push out the
// executions and reports of others. Among those it takes the oldest, and minor ones first.
func (tx Tx) prune() {
	b := tx.State
	for b.executions.Len()-b.open.Len() > keepExecutions {
		finished := slices.DeleteFunc(textutil.CollectValues(b.executions.All()), (*Execution).IsOpen)
		finished = textutil.OfLargestOwners(finished, func(e *Execution) string { return strings.Join(e.Clusters(), " ") })
		finished = textutil.OfLargestOwners(finished, func(e *Execution) string { return e.Who.Principal })
		oldest := finished[max(0, slices.IndexFunc(finished, tx.isMinor))]
		b.executions = b.executions.Delete(oldest.ID)
	}
}

// isMinor reports whether an execution disrupted nothing, and is too old to count as a fresh check.
func (tx Tx) isMinor(e *Execution) bool {
	matters := func(s *Step) bool { return s.IsDisruptive() || e.Drill != "" && s.Kind != StepCheck }
	recent := tx.now().Sub(e.Ended) < fresh && e.Mode != ModeAfterFailover
	return !recent && !slices.ContainsFunc(e.Steps, matters)
}

// event records something about an execution, or about one of its steps.
func (tx Tx) event(e *Execution, s *Step, kind, level, rule string, text message.Message) {
	ev := entry.Event{
		Kind: kind, Severity: level, Rule: rule, Execution: e.ID,
		Message: message.New("execution.event", "execution", e.ID, "event", text),
	}
	if len(e.Targets) == 1 {
		ev.Cluster = e.Targets[0].Cluster
	}
	if s != nil {
		ev.Message = message.New("step.event", "execution", e.ID, "step", s.ID, "event", text)
		ev.Cluster, ev.Epoch = textutil.OrDefault(s.Cluster, ev.Cluster), s.Epoch
	}
	tx.Emit(ev)
	e.LastEvent = tx.State.clusters.LastEventSeq()
}

// overridden records each rule that said no and did not count, once.
func (tx Tx) overridden(e *Execution, s *Step, findings []health.Finding) {
	for _, f := range findings {
		told := s != nil && slices.ContainsFunc(e.Preconditions, func(g health.Finding) bool { return g.Rule == f.Rule && g.Verdict == f.Verdict })
		if f.Verdict == health.Overridden && !told {
			tx.event(e, nil, "rule-overridden", entry.SeverityWarn, textutil.TruncateName(f.Rule), message.Text(tx.TruncateClientText(f.Text)))
		}
	}
}

const maxFindings = 100

// clipped bounds what an endpoint or an agent has a say in.
func clipped(all []health.Finding) (out []health.Finding) {
	for _, f := range all[:min(len(all), maxFindings)] {
		out = append(out, health.Finding{Rule: textutil.TruncateName(f.Rule), Inputs: textutil.TruncateName(f.Inputs), Verdict: textutil.TruncateName(f.Verdict), Text: textutil.Truncate(f.Text, api.MaxTaskText)})
	}
	return out
}

// Describe says in a few words what a step does. It is part of events, and so of the state.
func (s *Step) Describe() message.Message {
	to := cmp.Or(s.Target, s.To)
	switch s.Kind {
	case StepCheck:
		return message.New("step.check",
			"cluster", s.Cluster, "endpoint", s.Endpoint, "by_agent", s.asksAgent(), "target", to)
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
	case StepDrill:
		return message.Text(s.Message)
	case StepVerify:
		return message.New("step.verify", "cluster", s.Cluster, "checks", message.JoinFirst(s.Checks, 5))
	}
	return message.New("step.notify", "text", s.Message)
}
