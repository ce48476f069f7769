package cluster

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// View is what a cluster is judged from: the agreed state, and what whoever looks knows of the witnesses.
type View struct {
	State *Registry
	host.Presence
}

// Hosts returns the part that rules about hosts need.
func (v View) Hosts() host.View {
	return host.View{State: v.State.Inventory, Presence: v.Presence}
}

// at returns the state as it will be when a plan is applied that is proposed now.
// Check reads the clock of the state, which stands at the last entry: by that a wait would never be over.
func (s *Registry) at(now entry.Time) *Registry {
	log, hosts, soon := *s.Log, *s.Inventory, *s
	log.Now, hosts.Log, soon.Inventory = max(log.Now, now), &log, &hosts
	return &soon
}

// Verdict is the leader's judgement of one cluster or request: the plan that
// follows, if any, and every rule that led to it or kept it away.
type Verdict struct {
	Subject      string           `json:"subject"`        // the name of the cluster, or "request 12"
	Summary      string           `json:"sentence"`       // the outcome in one sentence
	DecisiveRule string           `json:"decisive"`       // the rule that settled it
	Findings     []health.Finding `json:"findings"`       // in the order in which they were evaluated
	Decision     *Decision        `json:"plan,omitempty"` // nil if there is nothing to do
}

// How long decisions wait. All are cluster time.
const (
	actionTimeout = 90 * time.Second // after it another executor takes over
	abandonTime   = 10 * time.Second // after that an action ends that no executor may take over
	minBackoff    = 2 * time.Second
	maxBackoff    = 30 * time.Second
	MaxWriteDelay = time.Minute // no write of a program that has been powered off arrives later
)

// FenceBackoff is the pause after the nth fence that proved nothing.
// It doubles from 2 s to 30 s: a BMC that is asked without pause may lock the account.
func FenceBackoff(n int) time.Duration {
	d := minBackoff
	for i := 1; i < n && d < maxBackoff; i++ {
		d *= 2
	}
	return min(d, maxBackoff)
}

// DecideBatch is Decide for up to most plans that may be proposed side by side: each is of another cluster, and no rule
// looks from one cluster to the next. The answer to a request comes alone.
// Each cluster and each request is judged inside a call of isolate, which may recover from a panic.
func (v View) DecideBatch(most int, isolate func(func())) (plans []*Decision) {
	soon := v.State.at(v.Now)
	possible := func(judge func() *Decision) (plan *Decision) {
		isolate(func() {
			if p := judge(); p != nil && soon.CheckDecision(p) == nil {
				plan = p
			}
		})
		return plan
	}
	// Orders first: somebody waits for them, and a plan for the same cluster would make theirs stale.
	for id := range v.State.openRequests.All() {
		if plan := possible(func() *Decision { return v.answer(v.State.Request(id)) }); plan != nil {
			return []*Decision{plan}
		}
	}
	for name := range v.State.dirty.All() {
		if plan := possible(func() *Decision { return v.nextPlan(name) }); plan != nil {
			if plans = append(plans, plan); len(plans) == most {
				break
			}
		}
	}
	// Last and alone, since that is rare and can wait for a round.
	for id := range v.State.pendingActions.All() {
		if len(plans) > 0 {
			break
		}
		if plan := possible(func() *Decision { return reassign(v, v.State.Action(id)) }); plan != nil {
			return []*Decision{plan}
		}
	}
	for name := range v.State.AwaitingPowerOn() {
		if len(plans) > 0 {
			break
		}
		if plan := possible(func() *Decision { return v.planPowerOn(name) }); plan != nil {
			return []*Decision{plan}
		}
	}
	return plans
}

// answer returns the plan for an open request, or nil if it needs none now.
func (v View) answer(r *Request) *Decision {
	if !v.needsAnswer(r) {
		return nil
	}
	return v.EvaluateRequest(r).Decision
}

// nextPlan returns the plan for a cluster, or nil if it needs none now.
func (v View) nextPlan(name string) *Decision {
	c := v.State.Cluster(name)
	if c == nil || len(c.FormerPrimaries) == 0 && c.kind.IsIdle(v, c) {
		return nil
	}
	return v.Evaluate(name).Decision
}

// needsAnswer reports whether the leader has to plan or to refuse an open request now.
func (v View) needsAnswer(r *Request) bool {
	if r.Status == StatusPending || r.Status == StatusAwaitingApproval && v.Now >= r.ApprovalExpiresAt {
		return true
	}
	late, _ := v.State.tooLate(r, v.Now)
	return late != "" || v.frozenWhileWaiting(r)
}

// HasPendingWork says whether Decide can come to a plan by the passing of time alone.
// If not, the leader looks less often.
func (s *Registry) HasPendingWork() bool {
	if s.AnyAwaitsPowerOn() {
		return true
	}
	return s.dirty.Len() > 0 || s.pendingActions.Len() > 0 || s.openRequests.Len() > 0
}

// Evaluate evaluates all rules for one cluster. It is what `explain` shows, for
// decisions and for non-decisions alike.
func (v View) Evaluate(cluster string) Verdict {
	c := v.State.Cluster(cluster)
	if c == nil {
		return Verdict{Subject: cluster, Summary: "the cluster does not exist", DecisiveRule: "cluster.exists"}
	}
	j := &Evaluator{View: v, Cluster: c, Verdict: Verdict{Subject: cluster}}
	c.kind.Evaluate(j)
	j.explainRunning()
	j.judgeFormerPrimaries()
	j.explainPowerOns()
	return j.Verdict
}

// Evaluator collects the findings for one cluster.
type Evaluator struct {
	View    View
	Cluster *Cluster
	Verdict Verdict
}

// AddFinding notes that a rule was evaluated. inputs are name=value pairs, text is one sentence.
func (j *Evaluator) AddFinding(rule, verdict, inputs, text string) {
	j.Verdict.Findings = append(j.Verdict.Findings, health.Finding{Rule: rule, Verdict: verdict, Inputs: inputs, Text: text})
}

// Conclude says which rule decides, and the outcome in one sentence. The last call counts.
func (j *Evaluator) Conclude(rule, format string, args ...any) {
	j.Verdict.DecisiveRule, j.Verdict.Summary = rule, fmt.Sprintf(format, args...)
}

// Require adds a finding and, when it says no, settles the verdict by it.
func (j *Evaluator) Require(ok bool, f health.Finding) bool {
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	if !ok {
		j.Conclude(f.Rule, "%s", f.Text)
	}
	return ok
}

// RequireQuietly is a gate that is mentioned only when it says no.
func (j *Evaluator) RequireQuietly(ok bool, f health.Finding) bool { return ok || j.Require(ok, f) }

// Propose makes the plan, with all findings so far; without items it only records why nothing is done.
func (j *Evaluator) Propose(rule, why string, items ...PlannedAction) {
	j.Verdict.Decision = &Decision{
		Cluster: j.Cluster.Name, ClusterVersion: j.Cluster.Version, Epoch: j.Cluster.Epoch, Rule: rule, Reason: why,
		Findings: j.Verdict.Findings, Actions: items,
	}
}

// ExecutorFor returns the executor of the nth attempt on a host, from 0: the best of
// those that have tried least often. "" is the leader, whoever that is.
// So attempts go round: the device may be well, and one witness's way to it broken.
func ExecutorFor(v View, name string, n int) string {
	list := host.RankExecutors(v.Hosts(), name)
	if len(list) == 0 {
		return ""
	}
	tried := v.State.triedBy(name, n)
	sort.SliceStable(list, func(i, j int) bool { return tried[list[i]] < tried[list[j]] })
	if list[0] == v.Alive[0] {
		return ""
	}
	return list[0]
}

// triedBy counts who made the latest n power-offs of a host.
func (s *Registry) triedBy(host string, n int) map[string]int {
	var by []string
	for _, a := range s.actions.All() {
		if a.Host == host && a.Kind == ActionFenceOff && a.Outcome != OutcomePending {
			by = append(by, a.ExecutedBy)
		}
	}
	out := map[string]int{}
	for _, w := range by[max(0, len(by)-n):] {
		out[w]++
	}
	return out
}

// reassign gives an action to somebody else when its executor is silent.
// The old executor stops only when it learns of that, and may still act. Off is idempotent.
func reassign(v View, a *Action) *Decision {
	late := v.Now.Sub(a.PlannedAt) > actionTimeout
	// A new action would know nothing of the time without a majority, and be done though nobody waits for it.
	if !late && !v.executorGone(a) || v.State.late(a) != "" {
		return nil
	}
	p := &Decision{
		Cluster: a.Cluster, Epoch: a.Epoch, Request: a.Request, Rule: "fence.executor",
	}
	next := host.BestExecutor(v.Hosts(), a.Host, a.Executor)
	if a.Kind == ActionFenceOn {
		next = host.PowerOnExecutor(v.Hosts(), a.Host, a.Executor)
	}
	p.Reason = fmt.Sprintf("%s did not report a result in time. The %s of %s is reassigned to %s",
		orLeader(a.Executor), message.ActionName(a.Kind), a.Host, orTheLeader(next))
	p.Actions = []PlannedAction{{Kind: a.Kind, Host: a.Host, Executor: next, Replaces: a.ID, DeferIf: a.DeferIf}}
	if c := v.State.Cluster(a.Cluster); c != nil {
		p.ClusterVersion, p.Epoch = c.Version, c.Epoch
	} else {
		p.Cluster = "" // declared no more
	}
	return p
}

// executorGone says whether an action need not wait for its executor: a witness that gets nothing of the log never learns of it.
// Off may be done twice. On may not come after a later off: nobody else begins before the time of the first executor is surely over.
func (v View) executorGone(a *Action) bool {
	return a.Executor != "" && a.Kind != ActionFenceOn && !slices.Contains(v.Available(), a.Executor)
}

// AbandonedActions returns the actions that are overdue and were given to nobody else, because Check does not let them be
// planned anew or nobody waits for them. An executor that comes back with the majority has time to bring its proof.
func (v View) AbandonedActions() []*Action {
	var out []*Action
	for _, a := range v.State.PendingActions() {
		if age := v.Now.Sub(a.PlannedAt); age > actionTimeout+abandonTime || age > abandonTime && v.executorGone(a) && v.State.late(a) != "" {
			out = append(out, a)
		}
	}
	return out
}

func orTheLeader(executor string) string {
	if executor == "" {
		return "the Raft leader"
	}
	return executor
}

func orLeader(executor string) string {
	if executor == "" {
		return "the responsible witness"
	}
	return executor
}
