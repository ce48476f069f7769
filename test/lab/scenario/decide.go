package scenario

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// View returns the input of the Raft leader's decisions: the current state, the current time, and
// which witnesses are alive.
func (sc *Scenario) View() witness.View {
	sc.presence.Now = sc.Now()
	return witness.View{State: sc.State(), Presence: sc.presence}
}

// handleObserve applies a witness's observation of a host. The arguments are the witness, the kind
// of signal, the host and the result: `observe w1 reach h1 down`. A renewal signal names a cluster
// in place of the host.
func handleObserve(sc *Scenario, in input) {
	result := in.positionalArg(3)
	observedAt := entry.Time(sc.parseDuration(in.stringOption("seen", "0s")))
	o := host.Observation{
		Kind:        in.positionalArg(1),
		Host:        in.positionalArg(2),
		Down:        result == "down",
		Detail:      in.stringOption("detail", "timeout"),
		Device:      in.stringOption("device", ""),
		FollowsHost: result == "follows",
		ObservedAt:  observedAt,
	}
	if o.Kind == host.SignalStorage && in.stringOption("outdated", "") == "" {
		o.AfterFencedIndex = sc.State().Host(o.Host).BlocklistIndex
	}
	if o.Kind == host.SignalRenewal {
		o.Cluster = o.Host
		o.Host = ""
	}
	sc.apply(host.Observe{Witness: in.positionalArg(0), Items: []host.Observation{o}})
}

// handleRequest submits a request for a power action or a switchover. With `age=2s`, the request
// reached a witness that long ago, and therefore has a deadline.
func handleRequest(sc *Scenario, in input) {
	cmd := cluster.RequestCmd{Request: sc.parseRequest(in)}
	if age := in.stringOption("age", ""); age != "" {
		cmd.ArrivedAt = sc.Now().Add(sc.State().Leaderless).Add(-sc.parseDuration(age))
	}
	sc.apply(cmd)
}

// lastRequest returns the most recent request of the user named by `by=`, or of anna by default. It
// returns nil if the user has made none.
func (sc *Scenario) lastRequest(in input) (last *cluster.Request) {
	for _, r := range sc.State().Requests() {
		if r.By == in.stringOption("by", "anna") {
			last = r
		}
	}
	return last
}

// handleCancel cancels a user's most recent request.
func handleCancel(sc *Scenario, in input) {
	r := sc.lastRequest(in)
	sc.apply(cluster.CancelRequest{Request: r.ID, By: r.By, Reason: "a mistake"})
}

// handleBegin records that the action for a user's most recent request has started.
func handleBegin(sc *Scenario, in input) {
	sc.apply(cluster.StartAction{Action: sc.lastRequest(in).Action})
}

// handleEffect prints the status and the effect of a user's most recent request.
func handleEffect(sc *Scenario, in input) {
	r := sc.lastRequest(in)
	sc.printLine("%s, effect %s", r.Status, r.Effect())
}

// parseRequest builds a request from a script line. The first argument is the kind. The second is
// the cluster for a switchover, and the host for all other kinds.
func (sc *Scenario) parseRequest(in input) cluster.Request {
	r := cluster.Request{
		Kind:           in.positionalArg(0),
		To:             in.stringOption("to", ""),
		By:             in.stringOption("by", "anna"),
		Reason:         in.stringOption("reason", "planned work"),
		IdempotencyKey: in.stringOption("key", ""),
		Requester:      in.stringOption("requester", ""),
		Timeout:        sc.parseDuration(in.stringOption("timeout", "0s")),
		Override:       in.listOption("override"),
		AllowStorage:   in.stringOption("allow_storage", "") == "yes",
	}
	if r.Kind == cluster.RequestSwitchover {
		r.Cluster = in.positionalArg(1)
	} else {
		r.Host = in.positionalArg(1)
	}
	return r
}

// handleApprove lets a second user approve the last request that awaits approval, or deny it with
// `deny=yes`. If no request awaits approval, the command refers to the first request.
func handleApprove(sc *Scenario, in input) {
	id := uint64(0)
	for n, r := range sc.State().Requests() {
		if r.Status == cluster.StatusAwaitingApproval || id == 0 {
			id = n
		}
	}
	sc.apply(cluster.Approve{
		Request: id,
		By:      in.stringOption("by", "bert"),
		Reason:  in.stringOption("reason", "looked at it"),
		Deny:    in.stringOption("deny", "") == "yes",
	})
}

// handlePreview prints how the rules would evaluate a request. It fails the test if this dry run
// changes the state.
func handlePreview(sc *Scenario, in input) {
	before := sc.State().Hash()
	verdict, err := witness.PreviewRequest(sc.View(), sc.parseRequest(in))
	if err != nil {
		sc.printLine("error %s: %s", err.Code, err.Error())
		return
	}
	sc.printVerdict(verdict)
	if sc.State().Hash() != before {
		sc.T.Error("a preview changes the state")
	}
}

// handleReady prints for each witness whether it could power a host off, and then the median
// duration of a power-off: `ready h1`.
func handleReady(sc *Scenario, in input) {
	for _, name := range sc.presence.Voters {
		ready, level := sc.State().FenceReadiness(in.positionalArg(0), name)
		sc.printLine("%s: %s, level %d", name, ready, level)
	}
	sc.printLine("takes %s", sc.State().Host(in.positionalArg(0)).MedianPowerOffTime())
}

// handleDecide prints the decision that the Raft leader would make now, and applies it. `decide
// hold` saves the decision for a later `propose` line instead.
func handleDecide(sc *Scenario, in input) {
	decision := witness.Decide(sc.View())
	if decision == nil {
		sc.printLine("decides nothing")
		return
	}
	sc.printLine("decides [%s] %s", decision.Rule, decision.Reason)
	for _, a := range decision.Actions {
		sc.printLine("  action %s", strings.TrimSpace(fmt.Sprintf("%s %s%s %s", a.Kind, a.Host, a.To, a.Executor)))
	}
	if in.positionalArg(0) == "hold" {
		sc.deferredDecision = decision
		return
	}
	sc.proposeDecision(decision)
}

func (sc *Scenario) proposeDecision(p *cluster.Decision) { sc.apply(cluster.DecisionCmd{Decision: *p}) }

// handlePlan applies a handwritten decision, given as JSON in the body of the input. If the
// decision has no cluster version, it gets the cluster's current version and epoch.
func handlePlan(sc *Scenario, in input) {
	decision := decodeBody[cluster.Decision](sc, in)
	if c := sc.State().Cluster(decision.Cluster); c != nil && decision.ClusterVersion == 0 {
		decision.ClusterVersion = c.Version
		decision.Epoch = c.Epoch
	}
	sc.proposeDecision(decision)
}

// printVerdict prints the finding of each rule, and then the decisive rule with the summary.
func (sc *Scenario) printVerdict(verdict cluster.Verdict) {
	for _, f := range verdict.Findings {
		sc.printLine("  %-4s %s: %s", f.Verdict, f.Rule, f.Text)
	}
	sc.printLine("[%s] %s", verdict.DecisiveRule, verdict.Summary)
}

// handleHealth prints the health status of a cluster: `health pg`.
func handleHealth(sc *Scenario, in input) { sc.printHealth(sc.View().Health(in.positionalArg(0))) }

// handleHeadline prints the overall health status, which is the worst among the witnesses and all
// clusters.
func handleHeadline(sc *Scenario, _ input) {
	v := sc.View()
	var all []health.Health
	for name := range sc.State().Clusters() {
		all = append(all, v.Health(name))
	}
	sc.printHealth(health.Overall(v.WitnessHealth(), all))
}

// printHealth prints a health status with its cause and the recommended next steps.
func (sc *Scenario) printHealth(h health.Health) {
	sc.printLine("%s (%s): %s", strings.ToUpper(string(h.Status)), h.Cause, h.Reason)
	for i := range h.NextSteps {
		sc.printLine("  do: %s", strings.TrimSpace(h.NextSteps[i].Text+" "+h.NextSteps[i].FormatCommand()))
	}
}

// handleFinished reports the result of a power action. The arguments are the host, the outcome and
// the kind of evidence. The result belongs to the action named by `action=`, or else to the host's
// pending action, or else to the host's last ended action. `path=DEVICE` adds an observation of the
// fence device that was used.
func handleFinished(sc *Scenario, in input) {
	id := in.stringOption("action", "")
	for _, a := range sc.State().PendingActions() {
		if a.Host == in.positionalArg(0) && id == "" {
			id = a.ID
		}
	}
	nonePending := id == ""
	for _, a := range sc.State().Actions() {
		if a.Host == in.positionalArg(0) && nonePending {
			id = a.ID
		}
	}
	var paths []host.Observation
	if d := in.stringOption("path", ""); d != "" {
		down := in.positionalArg(1) != string(cluster.OutcomeConfirmed)
		paths = []host.Observation{
			{
				Host:        in.positionalArg(0),
				Kind:        host.SignalFence,
				Device:      d,
				Down:        down,
				FromAttempt: true,
				Detail:      in.stringOption("reason", ""),
			},
		}
	}
	sc.apply(cluster.ActionResult{
		Paths:        paths,
		Action:       id,
		Executor:     in.stringOption("by", "w1"),
		Outcome:      cluster.Outcome(in.positionalArg(1)),
		EvidenceKind: host.Evidence(in.positionalArg(2)),
		Reason:       in.stringOption("reason", "the BMC says so"),
		Deferred:     in.stringOption("deferred", "") != "",
	})
}

// handleRun prints the last transition (change of primary) of a cluster, with its phases and the
// write outage: `run pg`. The cluster may have been removed from the configuration.
func handleRun(sc *Scenario, in input) {
	var transitions []*cluster.Transition
	if c := sc.State().Cluster(in.positionalArg(0)); c != nil {
		transitions = c.Transitions
	} else if removed := sc.State().RemovedCluster(in.positionalArg(0)); removed != nil {
		sc.printLine("taken away by %s at epoch %d", removed.By, removed.Epoch)
		transitions = removed.Transitions
	}
	if len(transitions) == 0 {
		sc.printLine("no run yet")
		return
	}
	last := transitions[len(transitions)-1]
	sc.printLine("%s from %q to %q, epoch %d to %d, %s",
		last.Kind, last.From, last.To, last.Epoch, last.NewEpoch, last.State)
	for _, phase := range last.Phases {
		within := ""
		if phase.Uncertainty != 0 {
			within = fmt.Sprintf(", within %s", phase.Uncertainty)
		}
		sc.printLine("  %6s %s%s", phase.At, phase.Name, within)
	}
	if length, within, ok := last.Outage(); ok {
		sc.printLine("  no writes for %s, or up to %s less", length, within)
	}
	if last.Blackout {
		sc.printLine("  all witnesses were off meanwhile")
	}
}

// handleTestDevices marks every fence device as tested, as `witnessctl cluster test-fencing` does.
func handleTestDevices(sc *Scenario, _ input) { sc.MustApply(memlog.MarkDevicesTested(sc.State())) }
