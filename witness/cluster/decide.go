package cluster

import (
	"fmt"
	"iter"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// View is the input of the decision rules: the replicated state, and what the local witness knows
// about the other witnesses.
type View struct {
	State *Registry
	host.Presence
}

// Hosts returns the part of the view that the rules about hosts need.
func (v View) Hosts() host.View {
	return host.View{State: v.State.Inventory, Presence: v.Presence}
}

// advancedTo returns a shallow copy of the state whose clock is at least now. This is the state in
// which a decision that is proposed now will be checked. The clock of the original stands at the
// last entry, so [Registry.CheckDecision] would never see a wait end.
func (s *Registry) advancedTo(now entry.Time) *Registry {
	log := *s.Log
	log.Now = max(log.Now, now)
	inventory := *s.Inventory
	inventory.Log = &log
	advanced := *s
	advanced.Inventory = &inventory
	return &advanced
}

// Verdict is the result of evaluating the rules for one cluster or request. It contains the
// resulting decision, if any, and every rule that led to the decision or prevented one.
type Verdict struct {
	// Subject is the name of the cluster, or a text such as "request 12".
	Subject      string           `json:"subject"`
	Summary      string           `json:"sentence"`       // Summary states the outcome in one sentence.
	DecisiveRule string           `json:"decisive"`       // DecisiveRule is the rule that determined the outcome.
	Findings     []health.Finding `json:"findings"`       // Findings are in the order of evaluation.
	Decision     *Decision        `json:"plan,omitempty"` // Decision is nil if there is nothing to do.
}

// These timeouts and delays are measured in cluster time.
const (
	// actionTimeout is how long an executor has before another witness takes its action over.
	actionTimeout = 90 * time.Second
	// abandonTime is how long an action that cannot be reassigned is kept before it is abandoned.
	abandonTime = 10 * time.Second
	minBackoff  = 2 * time.Second
	maxBackoff  = 30 * time.Second
	// MaxWriteDelay is the longest time after a power-off at which a write from that host can still
	// arrive.
	MaxWriteDelay = time.Minute
)

// FenceBackoff returns the pause after the nth unconfirmed power-off. It doubles from 2 s to 30 s,
// because a BMC that is called without a pause may lock the account.
func FenceBackoff(n int) time.Duration {
	d := minBackoff
	for i := 1; i < n && d < maxBackoff; i++ {
		d *= 2
	}
	return min(d, maxBackoff)
}

// DecideBatch returns up to limit decisions that the Raft leader may propose concurrently. Each is
// about a different cluster, and no rule looks from one cluster to the next. The answer to a
// request, a reassignment and an automatic power-on are always returned alone. Decisions that Apply
// would refuse are left out.
//
// It evaluates the given clusters, which are some or all of [Registry.UnsettledClusters]. Each
// cluster and each request is evaluated inside a call of isolate, which may recover from a panic.
func (v View) DecideBatch(clusters iter.Seq[string], limit int, isolate func(func())) (decisions []*Decision) {
	advanced := v.State.advancedTo(v.Now)
	decideIfValid := func(decide func() *Decision) (decision *Decision) {
		isolate(func() {
			if candidate := decide(); candidate != nil && advanced.CheckDecision(candidate) == nil {
				decision = candidate
			}
		})
		return decision
	}
	// Requests come first, because their authors are waiting, and a decision for the same cluster
	// would make their answer stale.
	for id := range v.State.openRequests.All() {
		decision := decideIfValid(func() *Decision { return v.decideRequest(v.State.Request(id)) })
		if decision != nil {
			return []*Decision{decision}
		}
	}
	for name := range clusters {
		if decision := decideIfValid(func() *Decision { return v.decideCluster(name) }); decision != nil {
			if decisions = append(decisions, decision); len(decisions) == limit {
				break
			}
		}
	}
	// Reassignments and power-ons come last and alone, because they are rare and can wait for a
	// round.
	for _, action := range v.State.pendingActions.All() {
		if len(decisions) > 0 {
			break
		}
		decision := decideIfValid(func() *Decision { return reassignAction(v, action) })
		if decision != nil {
			return []*Decision{decision}
		}
	}
	for name := range v.State.AwaitingPowerOn() {
		if len(decisions) > 0 {
			break
		}
		if decision := decideIfValid(func() *Decision { return v.decidePowerOn(name) }); decision != nil {
			return []*Decision{decision}
		}
	}
	return decisions
}

// decideRequest returns the decision for an open request, or nil if it needs none now.
func (v View) decideRequest(request *Request) *Decision {
	if !v.needsDecision(request) {
		return nil
	}
	return v.EvaluateRequest(request).Decision
}

// decideCluster returns the decision for a cluster, or nil if it needs none now. IsIdle is the
// kind's cheap test that its rules would propose nothing. It does not cover former primaries, which
// were replaced without a confirmed power-off and may still have to be fenced.
func (v View) decideCluster(name string) *Decision {
	c := v.State.Cluster(name)
	if c == nil || len(c.FormerPrimaries) == 0 && c.kind.IsIdle(v, c) {
		return nil
	}
	return v.Evaluate(name).Decision
}

// needsDecision reports whether the Raft leader has to accept or to refuse an open request now.
// That is so for a pending request. It is also so for a request that has not started and must be
// refused, because its approval or its deadline has expired, its target or permissions have
// changed, or a freeze now forbids it.
func (v View) needsDecision(request *Request) bool {
	approvalExpired := request.Status == StatusAwaitingApproval && v.Now >= request.ApprovalExpiresAt
	if request.Status == StatusPending || approvalExpired {
		return true
	}
	refusingRule, _ := v.State.startRefusal(request, v.Now)
	return refusingRule != "" || v.isFrozenWhileWaiting(request)
}

// UnsettledClusters yields the names of the clusters that may need a decision, for example because
// the primary's lease is late or has ended.
func (s *Registry) UnsettledClusters() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range s.dirty.All() {
			if !yield(name) {
				return
			}
		}
	}
}

// UnsettledClusterCount returns the number of [Registry.UnsettledClusters].
func (s *Registry) UnsettledClusterCount() int { return s.dirty.Len() }

// HasPendingWork reports whether a decision can become due merely because time passes. That is so
// while a host awaits its automatic power-on, a cluster is marked for evaluation (dirty), an action
// is pending or a request is open. If not, the Raft leader evaluates the state less often.
func (s *Registry) HasPendingWork() bool {
	if s.AnyAwaitsPowerOn() {
		return true
	}
	return s.dirty.Len() > 0 || s.pendingActions.Len() > 0 || s.openRequests.Len() > 0
}

// Evaluate evaluates all rules for one cluster. The `explain` command shows the result, whether or
// not it contains a decision.
//
// The failover rules of the cluster's kind come first. The remaining steps cover hosts that are
// running although they were reported off, former primaries that may still run, and the automatic
// power-on of fenced hosts.
func (v View) Evaluate(cluster string) Verdict {
	c := v.State.Cluster(cluster)
	if c == nil {
		return Verdict{Subject: cluster, Summary: "the cluster does not exist", DecisiveRule: "cluster.exists"}
	}
	j := &Evaluator{View: v, Cluster: c, Verdict: Verdict{Subject: cluster}}
	c.kind.Evaluate(j)
	j.explainRunning()
	j.evaluateFormerPrimaries()
	j.explainPowerOns()
	return j.Verdict
}

// Evaluator collects the findings for one cluster.
type Evaluator struct {
	View    View
	Cluster *Cluster
	Verdict Verdict
}

// AddFinding records that a rule was evaluated. The inputs are name=value pairs, and the text is
// one sentence.
func (j *Evaluator) AddFinding(rule, verdict, inputs, text string) {
	j.Verdict.Findings = append(j.Verdict.Findings, health.Finding{
		Rule:    rule,
		Verdict: verdict,
		Inputs:  inputs,
		Text:    text,
	})
}

// Conclude sets the decisive rule and the one-sentence summary of the verdict. A later call
// replaces both.
func (j *Evaluator) Conclude(rule, format string, args ...any) {
	j.Verdict.DecisiveRule = rule
	j.Verdict.Summary = fmt.Sprintf(format, args...)
}

// Require adds a finding and returns ok. If ok is false, the finding also concludes the verdict.
func (j *Evaluator) Require(ok bool, f health.Finding) bool {
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	if !ok {
		j.Conclude(f.Rule, "%s", f.Text)
	}
	return ok
}

// RequireQuietly is like [Evaluator.Require], but adds the finding only if ok is false.
func (j *Evaluator) RequireQuietly(ok bool, f health.Finding) bool { return ok || j.Require(ok, f) }

// Propose sets the verdict's decision, with all findings so far. A decision without actions only
// records why nothing is done.
func (j *Evaluator) Propose(rule, reason string, items ...PlannedAction) {
	j.Verdict.Decision = &Decision{
		Cluster: j.Cluster.Name, ClusterVersion: j.Cluster.Version, Epoch: j.Cluster.Epoch, Rule: rule, Reason: reason,
		Findings: j.Verdict.Findings, Actions: items,
	}
}

// ExecutorFor returns the witness that should make the nth attempt, counted from 0, to power off
// the named host. It returns "" for the Raft leader.
//
// It picks the best-ranked witness among those that have made the fewest of the previous attempts.
// The witnesses take turns, because the device may work while one witness's path to it is broken.
func ExecutorFor(v View, name string, n int) string {
	list := host.RankExecutors(v.Hosts(), name)
	if len(list) == 0 {
		return ""
	}
	tried := v.State.countAttemptsByWitness(name, n)
	sort.SliceStable(list, func(i, j int) bool { return tried[list[i]] < tried[list[j]] })
	// The first live witness is the Raft leader itself.
	if list[0] == v.Alive[0] {
		return ""
	}
	return list[0]
}

// countAttemptsByWitness returns how many of the latest n finished power-offs of a host each
// witness executed.
func (s *Registry) countAttemptsByWitness(host string, n int) map[string]int {
	var by []string
	for _, a := range s.actionsOn(host) {
		if a.Kind == ActionFenceOff && a.Outcome != OutcomePending {
			by = append(by, a.ExecutedBy)
		}
	}
	out := map[string]int{}
	for _, w := range by[max(0, len(by)-n):] {
		out[w]++
	}
	return out
}

// reassignAction returns a decision that gives a pending action to another witness, because its
// executor is overdue or unavailable. Otherwise it returns nil.
//
// The old executor stops only when it learns of the decision, so it may still act. That is harmless
// for a power-off, which is idempotent.
func reassignAction(v View, action *Action) *Decision {
	isOverdue := v.Now.Sub(action.attemptStart()) > actionTimeout
	if !isOverdue && !v.isExecutorGone(action) {
		return nil
	}
	// A replacement would not know about the time without a quorum, so it would be executed
	// although its request has expired.
	if v.State.checkActionNotExpired(action) != nil {
		return nil
	}
	decision := &Decision{
		Cluster: action.Cluster, Epoch: action.Epoch, Request: action.Request, Rule: "fence.executor",
	}
	next := host.BestExecutor(v.Hosts(), action.Host, action.Executor)
	if action.Kind == ActionFenceOn {
		next = host.PowerOnExecutor(v.Hosts(), action.Host, action.Executor)
	}
	decision.Reason = fmt.Sprintf("%s did not report a result in time. The %s of %s is reassigned to %s",
		describeOldExecutor(action.Executor), message.ActionName(FencingKind(action.Kind, action.AllowStorage)),
		action.Host, describeNewExecutor(next))
	decision.Actions = []PlannedAction{
		{Kind: action.Kind, Host: action.Host, Executor: next, Replaces: action.ID, DeferIf: action.DeferIf},
	}
	if c := v.State.Cluster(action.Cluster); c != nil {
		decision.ClusterVersion = c.Version
		decision.Epoch = c.Epoch
	} else {
		decision.Cluster = "" // The cluster is no longer configured.
	}
	return decision
}

// isExecutorGone reports whether an action can be reassigned early because its executor is
// unavailable. A witness that does not receive the Raft log never learns of its action.
//
// This applies only to a power-off, which may safely be executed twice. A delayed power-on must not
// arrive after a later power-off, so it is not reassigned before the first executor has certainly
// run out of time.
func (v View) isExecutorGone(action *Action) bool {
	return action.Executor != "" && action.Kind == ActionFenceOff && !slices.Contains(v.Available(), action.Executor)
}

// AbandonedActions returns the pending actions that are overdue and were not reassigned, because
// [Registry.CheckDecision] refuses a replacement or because their request has expired. The delay of
// abandonTime lets an executor that returns with the quorum still report its result. The Raft
// leader ends these actions with an unknown result, so that they do not stay pending forever.
func (v View) AbandonedActions() []*Action {
	var out []*Action
	for _, a := range v.State.pendingActions.All() {
		age := v.Now.Sub(a.attemptStart())
		isOverdue := age > actionTimeout+abandonTime
		isOrphaned := age > abandonTime && v.isExecutorGone(a)
		if isOverdue || (isOrphaned && v.State.checkActionNotExpired(a) != nil) {
			out = append(out, a)
		}
	}
	return out
}

// describeNewExecutor names the witness that receives a reassigned action, for a message.
func describeNewExecutor(executor string) string {
	if executor == "" {
		return "the Raft leader"
	}
	return executor
}

// describeOldExecutor names the witness that failed to finish an action, for a message. An empty
// name stands for the Raft leader at that time.
func describeOldExecutor(executor string) string {
	if executor == "" {
		return "the responsible witness"
	}
	return executor
}
