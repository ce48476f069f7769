package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// EvaluateRequest evaluates a pending request of a person or a program. Its
// verdict always carries a plan: to do it, to join what is under way, or to
// refuse it by a named rule.
func (v View) EvaluateRequest(r *Request) Verdict {
	q := &RequestEvaluator{View: v, State: v.State, Request: r, Verdict: Verdict{Subject: fmt.Sprintf("request %d", r.ID)}}
	if q.expired() || v.frozenWhileWaiting(r) && !q.passesPolicy() {
		return q.Verdict
	}
	switch r.Kind {
	case RequestReboot:
		q.reboot()
	case RequestFenceOff:
		q.fenceOff()
	case RequestFenceOn:
		q.fenceOn()
	case RequestSwitchover:
		q.switchover()
	case RequestConfirmOff:
		q.confirmOff()
	}
	return q.Verdict
}

// confirmOff records the word of a person. Its rules are those of Apply.
func (q *RequestEvaluator) confirmOff() {
	if q.State.HostSpec(q.Request.Host) == nil {
		q.Decide("host.exists", "the host is no longer configured").Refuse = true
		return
	}
	q.Decide("confirm.operator",
		fmt.Sprintf("%s confirmed that %s is off%s", q.Request.By, q.Request.Host, message.Comment(q.Request.Reason)),
		PlannedAction{Kind: q.Request.Kind, Host: q.Request.Host})
}

// expired refuses what nobody waits for any more.
func (q *RequestEvaluator) expired() bool {
	rule, why := q.State.tooLate(q.Request, q.View.Now)
	if q.Request.Status == StatusAwaitingApproval && q.View.Now >= q.Request.ApprovalExpiresAt {
		rule, why = "approval.expired", message.New("request.approval-expired")
	}
	if rule != "" {
		q.Decide(rule, why.String()).Refuse = true
	}
	return rule != ""
}

// RequestEvaluator collects the findings for one request. Unlike a [Judge] it refuses at the first no, unless the request
// overrides that rule by name.
type RequestEvaluator struct {
	View    View
	State   *Registry
	Request *Request
	Verdict Verdict

	overrode []string // rules that said no
}

// Require lets the request pass a rule, refuses it, or notes the override.
func (q *RequestEvaluator) Require(ok bool, f health.Finding) bool {
	if !ok && q.Request.Overrides(f.Rule) {
		f.Verdict = health.Overridden
		f.Text += ". Overridden by " + q.Request.By + message.Comment(q.Request.Reason)
		if !slices.Contains(q.overrode, f.Rule) {
			q.overrode = append(q.overrode, f.Rule)
		}
		ok = true
	}
	q.Verdict.Findings = append(q.Verdict.Findings, f)
	if !ok {
		q.Verdict.Summary = f.Text
		q.Decide(f.Rule, f.Text).Refuse = true
	}
	return ok
}

// Decide settles the request. The caller may turn the plan into a refusal, a wait or a join.
func (q *RequestEvaluator) Decide(rule, why string, items ...PlannedAction) *Decision {
	if len(items) > 0 && len(q.overrode) > 0 {
		why += ". The request overrides " + strings.Join(q.overrode, ", ")
	}
	p := &Decision{Rule: rule, Reason: why, Findings: q.Verdict.Findings, Actions: items, Request: q.Request.ID, Cluster: q.Request.Cluster}
	if p.Cluster == "" {
		if ref, ok := q.State.Placements[q.Request.Host]; ok {
			p.Cluster = ref.Cluster
		}
	}
	if c := q.State.Cluster(p.Cluster); c != nil {
		p.ClusterVersion, p.Epoch = c.Version, c.Epoch
	} else {
		p.Cluster = "" // declared no more; the request is answered all the same
	}
	q.Verdict.DecisiveRule, q.Verdict.Summary, q.Verdict.Decision = rule, why, p
	return p
}

// join makes the request share an action that is already under way. The steps
// of a reboot are not shared: a power-off that was asked for is to last.
func (q *RequestEvaluator) join(kind string) bool {
	for id := range q.State.pendingActions.All() {
		if a := q.State.Action(id); a.Host == q.Request.Host && a.Kind == kind && (kind == ActionFenceOn || !q.State.ofReboot(a)) {
			q.Decide("fence.dedupe", fmt.Sprintf("a %s of %s is already in progress (action %s)",
				message.ActionName(kind), a.Host, id)).JoinAction = id
			return true
		}
	}
	return false
}

// fenceOff joins a power-off that is under way before any limit is looked at: a fence agent that asks again is not refused
// for what it has asked itself.
func (q *RequestEvaluator) fenceOff() {
	name := q.Request.Host
	if !q.mayAsk() || q.join(ActionFenceOff) {
		return
	}
	if !q.leadsToFailover() || !q.mayOff(name) {
		return
	}
	q.Decide("fence.request", fmt.Sprintf("%s requested a power-off of %s%s", q.Request.By, name, message.Comment(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOff, Host: name, Executor: host.BestExecutor(q.View.Hosts(), name, "")})
}

// mayAsk refuses the side that does not hold the vote.
// No override helps here, since it would be given by the side that the rule is about.
func (q *RequestEvaluator) mayAsk() bool {
	if q.Request.Requester == "" {
		return true
	}
	if q.voteMoves() {
		return false
	}
	ok, f := ruleVote(q.State, q.Request)
	q.Verdict.Findings = append(q.Verdict.Findings, f)
	if !ok {
		q.Decide(f.Rule, f.Text).Refuse = true
	}
	return ok
}

// mayOff are the rules that every power-off that somebody asks for must pass.
func (q *RequestEvaluator) mayOff(host string) bool {
	if !q.Require(q.State.CheckHasDevice(host)) {
		return false
	}
	own := len(q.Verdict.Findings)
	for c, member := range q.State.MembersOnHost(host) {
		// Of many shards the plan keeps what was overridden, and the findings of the last.
		q.Verdict.Findings = append(q.Verdict.Findings[:own], slices.DeleteFunc(q.Verdict.Findings[own:], func(f health.Finding) bool { return f.Verdict != health.Overridden })...)
		if !c.kind.EvaluatePowerOff(q, c, member) || !q.Require(ruleSpread(q.State, c, q.View.Now, host)) {
			return false
		}
	}
	return q.Require(CheckFenceRate(q.State, q.View.Now, host, true)) && q.passesPolicy() && q.RequireApproval()
}

// RequireApproval lets a request that passed every rule wait for a second person, if
// the policy asks for one.
// It comes last, so that nobody is woken for an order that a rule refuses anyway.
func (q *RequestEvaluator) RequireApproval() bool {
	if !q.State.wantsApproval(q.Request) {
		return true
	}
	text := "the approval policy requires approval from a second user"
	q.Verdict.Findings = append(q.Verdict.Findings, health.Finding{Rule: "approval.two-person", Verdict: health.Wait, Text: text})
	q.Decide("approval.two-person", text).AwaitApproval = true
	return false
}

// fenceOn has no limits and needs no second person, but waits while somebody needs the proof that the host is off.
func (q *RequestEvaluator) fenceOn() {
	name := q.Request.Host
	if !q.mayAsk() || q.join(ActionFenceOn) || !q.Require(q.State.CheckHasDevice(name)) || !q.Require(ruleUnfence(q.State, name)) {
		return
	}
	q.Decide("unfence.request", fmt.Sprintf("%s requested a power-on of %s%s", q.Request.By, name, message.Comment(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOn, Host: name, Executor: host.PowerOnExecutor(q.View.Hosts(), name, "")})
}

// ruleUnfence: does a cluster wait for the proof that this host is off?
func ruleUnfence(s *Registry, host string) (bool, health.Finding) {
	c := s.pendingFenceOf(host)
	text := "no failover is waiting for confirmation that " + host + " is off"
	if ref, ok := s.Placements[host]; ok {
		text = ref.Cluster + " is not waiting for confirmation that " + host + " is off"
	}
	if c != nil {
		text = fmt.Sprintf("the failover of %s is waiting for confirmation that %s is off. Power the host on after the failover",
			c.Name, host)
	}
	return c == nil, health.Finding{Rule: "unfence.failover-in-progress", Verdict: health.VerdictOf(c == nil), Text: text}
}

func (q *RequestEvaluator) switchover() {
	c := q.State.Cluster(q.Request.Cluster)
	if c == nil {
		q.Decide("cluster.exists", "the cluster is no longer configured").Refuse = true
		return
	}
	if q.passesPolicy() {
		c.kind.EvaluateSwitchover(q, c)
	}
}

// voteMoves says whether the vote of the cluster of whoever asks is on its way: the
// request waits for it, since either side may get it.
func (q *RequestEvaluator) voteMoves() bool {
	host, known := q.State.RequesterHost(q.Request.Requester, q.Request.Host)
	ref, isMember := q.State.Placements[host]
	if !known || !isMember {
		return false
	}
	c := q.State.Cluster(ref.Cluster)
	if st := c.kind.Status(c); !st.VoteMoving && !st.MembershipUnstable {
		return false
	}
	q.Verdict.Findings = append(q.Verdict.Findings,
		health.Finding{Rule: "fence.vote", Verdict: health.Wait, Text: "the quorum device has not decided yet which partition of " + c.Name + " gets its vote"})
	q.Verdict.DecisiveRule, q.Verdict.Summary = "fence.vote", fmt.Sprintf("the request by %s to power off %s is waiting. "+
		"The quorum device must first decide which partition of %s gets its vote",
		ref.Member, q.Request.Host, c.Name)
	return true
}

// PreviewRequest says what would become of a request if it were made now, rule by
// rule, and changes nothing. It returns an error for a request that would not
// be taken at all.
func (v View) PreviewRequest(r Request) (Verdict, *entry.Error) {
	if err := r.validate(v.State); err != nil {
		return Verdict{}, err
	}
	r.ID, r.Status, r.At, r.Leaderless = 0, StatusPending, v.Now, v.State.Leaderless
	r.Approvals, r.PowerOffAction = nil, ""
	return v.EvaluateRequest(&r), nil
}
