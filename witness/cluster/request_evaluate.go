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

// EvaluateRequest evaluates a pending request of an operator or a client. The decision in the
// verdict executes the request, joins it to an action in progress, makes it wait for approval, or
// refuses it by a named rule. There is no decision while the request waits for the vote of a quorum
// device.
func (v View) EvaluateRequest(request *Request) Verdict {
	q := &RequestEvaluator{
		View:    v,
		State:   v.State,
		Request: request,
		Verdict: Verdict{Subject: fmt.Sprintf("request %d", request.ID)},
	}
	if q.refuseIfExpired() {
		return q.Verdict
	}
	// A freeze that began after the request was accepted still refuses it, as long as no device has
	// received a command.
	if v.isFrozenWhileWaiting(request) && !q.passesPolicy() {
		return q.Verdict
	}
	switch request.Kind {
	case RequestReboot:
		q.evaluateReboot()
	case RequestFenceOff:
		q.evaluateFenceOff()
	case RequestFenceOn:
		q.evaluateFenceOn()
	case RequestUnblock:
		q.evaluateUnblock()
	case RequestSwitchover:
		q.evaluateSwitchover()
	case RequestConfirmOff:
		q.evaluateConfirmOff()
	}
	return q.Verdict
}

// evaluateConfirmOff decides to record an operator's confirmation that a host is off. Apply checks
// whether the state contradicts the confirmation.
func (q *RequestEvaluator) evaluateConfirmOff() {
	if q.State.HostSpec(q.Request.Host) == nil {
		q.Decide("host.exists", "the host is no longer configured").Refuse = true
		return
	}
	q.Decide("confirm.operator",
		fmt.Sprintf("%s confirmed that %s is off%s",
			q.Request.By, q.Request.Host, message.CommentSentence(q.Request.Reason)),
		PlannedAction{Kind: q.Request.Kind, Host: q.Request.Host})
}

// refuseIfExpired refuses a request that has timed out, has become stale, or was not approved in
// time. It reports whether it refused the request.
func (q *RequestEvaluator) refuseIfExpired() bool {
	rule, reason := q.State.startRefusal(q.Request, q.View.Now)
	if q.Request.Status == StatusAwaitingApproval && q.View.Now >= q.Request.ApprovalExpiresAt {
		rule = "approval.expired"
		reason = message.New("request.approval-expired")
	}
	if rule != "" {
		q.Decide(rule, reason.String()).Refuse = true
	}
	return rule != ""
}

// RequestEvaluator collects the findings for one request. Unlike an [Evaluator], it refuses the
// request at the first rule that fails, unless the request overrides that rule by name.
type RequestEvaluator struct {
	View    View
	State   *Registry
	Request *Request
	Verdict Verdict

	overriddenRules []string // overriddenRules lists the failed rules that the request overrides.
}

// Require adds the finding of a rule, and reports whether the request may continue. If ok is false,
// it refuses the request unless the request overrides that rule.
func (q *RequestEvaluator) Require(ok bool, f health.Finding) bool {
	if !ok && q.Request.Overrides(f.Rule) {
		f.Verdict = health.Overridden
		f.Text += ". Overridden by " + q.Request.By + message.CommentSentence(q.Request.Reason)
		if !slices.Contains(q.overriddenRules, f.Rule) {
			q.overriddenRules = append(q.overriddenRules, f.Rule)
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

// Decide sets and returns the decision for the request. The caller may then turn the decision into
// a refusal, a wait for approval, or a join of a pending action.
func (q *RequestEvaluator) Decide(rule, reason string, items ...PlannedAction) *Decision {
	if len(items) > 0 && len(q.overriddenRules) > 0 {
		reason += ". The request overrides " + strings.Join(q.overriddenRules, ", ")
	}
	decision := &Decision{
		Rule:     rule,
		Reason:   reason,
		Findings: q.Verdict.Findings,
		Actions:  items,
		Request:  q.Request.ID,
		Cluster:  q.Request.Cluster,
	}
	if decision.Cluster == "" {
		if placement, ok := q.State.Placements[q.Request.Host]; ok {
			decision.Cluster = placement.Cluster
		}
	}
	if c := q.State.Cluster(decision.Cluster); c != nil {
		decision.ClusterVersion = c.Version
		decision.Epoch = c.Epoch
	} else {
		decision.Cluster = "" // The request is answered even if its cluster is no longer configured.
	}
	q.Verdict.DecisiveRule = rule
	q.Verdict.Summary = reason
	q.Verdict.Decision = decision
	return decision
}

// joinPendingAction makes the request share a pending action of the given kind on the same host,
// and reports whether it did. The power-off of a reboot is not shared, because a host that is
// powered off on request must stay off.
func (q *RequestEvaluator) joinPendingAction(kind string) bool {
	for _, a := range q.State.PendingActionsOn(q.Request.Host) {
		if a.Kind != kind {
			continue
		}
		if kind == ActionFenceOn || !q.State.isRebootStep(a) {
			q.Decide("fence.dedupe", fmt.Sprintf("a %s of %s is already in progress (action %s)",
				message.ActionName(FencingKind(kind, a.AllowStorage)), a.Host, a.ID)).JoinAction = a.ID
			return true
		}
	}
	return false
}

// evaluateFenceOff decides on a request to power a host off. It joins a pending power-off before it
// checks any limit, so a fence agent that repeats its request is not refused because of its own
// earlier request.
func (q *RequestEvaluator) evaluateFenceOff() {
	name := q.Request.Host
	if !q.requireVote() || q.joinPendingAction(ActionFenceOff) {
		return
	}
	// If the purpose of the power-off is a failover, the target must still be the primary and must
	// have a successor.
	if !q.leadsToFailover() || !q.requirePowerOffRules(name) {
		return
	}
	what := message.ActionName(FencingKind(ActionFenceOff, q.Request.AllowStorage))
	q.Decide("fence.request",
		fmt.Sprintf("%s requested a %s of %s%s", q.Request.By, what, name, message.CommentSentence(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOff, Host: name, Executor: host.BestExecutor(q.View.Hosts(), name, "")})
}

// requireVote reports whether the request may continue, and refuses it if its requester is not in
// the partition that has the cluster's vote. This prevents the two halves of a split cluster from
// fencing each other. The rule cannot be overridden, because the override would come from the
// partition that the rule restricts.
func (q *RequestEvaluator) requireVote() bool {
	if q.Request.Requester == "" {
		return true
	}
	if q.waitIfVoteMoving() {
		return false
	}
	ok, f := checkRequesterVote(q.State, q.Request)
	q.Verdict.Findings = append(q.Verdict.Findings, f)
	if !ok {
		q.Decide(f.Rule, f.Text).Refuse = true
	}
	return ok
}

// requirePowerOffRules evaluates the rules that every requested power-off must pass, and reports
// whether it may start. If not, the verdict already contains the refusal or the wait for approval.
func (q *RequestEvaluator) requirePowerOffRules(host string) bool {
	if !q.Require(q.State.CheckHasDevice(host)) || !q.requireSuitableDevice() {
		return false
	}
	start := len(q.Verdict.Findings)
	isNotOverridden := func(f health.Finding) bool { return f.Verdict != health.Overridden }
	for c, member := range q.State.MembersOnHost(host) {
		// Many clusters may share the host. The decision keeps all findings of the last cluster,
		// but only the overridden findings of the others.
		overridden := slices.DeleteFunc(q.Verdict.Findings[start:], isNotOverridden)
		q.Verdict.Findings = append(q.Verdict.Findings[:start], overridden...)
		if !c.kind.EvaluatePowerOff(q, c, member) || !q.Require(checkFenceSpread(q.State, c, q.View.Now, host)) {
			return false
		}
	}
	return q.Require(CheckFenceRate(q.State, q.View.Now, host, true)) && q.passesPolicy() && q.RequireApproval()
}

// RequireApproval reports whether the request may continue without further approval. Otherwise it
// makes the request wait for a second user. Call it after all other rules, so that no approver is
// woken for a request that would be refused anyway.
func (q *RequestEvaluator) RequireApproval() bool {
	if !q.State.needsApproval(q.Request) {
		return true
	}
	text := "the approval policy requires approval from a second user"
	q.Verdict.Findings = append(q.Verdict.Findings, health.Finding{
		Rule:    "approval.two-person",
		Verdict: health.Wait,
		Text:    text,
	})
	q.Decide("approval.two-person", text).AwaitApproval = true
	return false
}

// evaluateFenceOn decides on a request to power a host on. A power-on has no rate limit and needs
// no approval, but it is refused while a failover waits for confirmation that the host is off.
func (q *RequestEvaluator) evaluateFenceOn() {
	name := q.Request.Host
	if !q.requireVote() || q.joinPendingAction(ActionFenceOn) || !q.requireSuitableDevice() {
		return
	}
	if !q.Require(q.State.CheckHasDevice(name)) || !q.Require(checkNoFailoverWaiting(q.State, name)) {
		return
	}
	q.Decide("unfence.request",
		fmt.Sprintf("%s requested a power-on of %s%s", q.Request.By, name, message.CommentSentence(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOn, Host: name, Executor: host.PowerOnExecutor(q.View.Hosts(), name, "")})
}

// checkNoFailoverWaiting passes unless a failover is waiting for confirmation that the host is off.
// Such a host must not be powered on.
func checkNoFailoverWaiting(s *Registry, host string) (bool, health.Finding) {
	c := s.clusterAwaitingFence(host)
	text := "powering on " + host + " does not interfere with a failover"
	if placement, ok := s.Placements[host]; ok {
		text = "powering on " + host + " does not interfere with a failover of " + placement.Cluster
	}
	if c != nil {
		text = fmt.Sprintf("the failover of %s is waiting for confirmation that %s is off. "+
			"Do not power the host on until the failover has finished",
			c.Name, host)
	}
	return c == nil, health.Finding{
		Rule:    "unfence.failover-in-progress",
		Verdict: health.VerdictOf(c == nil),
		Text:    text,
	}
}

// evaluateSwitchover applies the configured freezes and rules to a switchover request, and then
// lets the cluster's kind decide.
func (q *RequestEvaluator) evaluateSwitchover() {
	c := q.State.Cluster(q.Request.Cluster)
	if c == nil {
		q.Decide("cluster.exists", "the cluster is no longer configured").Refuse = true
		return
	}
	if q.passesPolicy() {
		c.kind.EvaluateSwitchover(q, c)
	}
}

// waitIfVoteMoving reports whether the quorum device is still deciding which partition of the
// requester's cluster gets its vote. If so, it records that the request waits, because either
// partition may get the vote.
func (q *RequestEvaluator) waitIfVoteMoving() bool {
	host, known := q.State.RequesterHost(q.Request.Requester, q.Request.Host)
	placement, isMember := q.State.Placements[host]
	if !known || !isMember {
		return false
	}
	c := q.State.Cluster(placement.Cluster)
	if st := c.kind.Status(c); !st.VoteMoving && !st.MembershipUnstable {
		return false
	}
	q.Verdict.Findings = append(q.Verdict.Findings,
		health.Finding{
			Rule:    "fence.vote",
			Verdict: health.Wait,
			Text:    "the quorum device has not decided yet which partition of cluster " + c.Name + " gets its vote",
		})
	q.Verdict.DecisiveRule = "fence.vote"
	q.Verdict.Summary = fmt.Sprintf("the request by %s to power off %s is waiting. "+
		"The quorum device must first decide which partition of cluster %s gets its vote",
		placement.Member, q.Request.Host, c.Name)
	return true
}

// PreviewRequest returns the verdict that a request would get if it were made now, and changes
// nothing. It returns an error if the request is invalid.
func (v View) PreviewRequest(r Request) (Verdict, *entry.Error) {
	if err := r.validate(v.State); err != nil {
		return Verdict{}, err
	}
	r.ID = 0
	r.Status = StatusPending
	r.At = v.Now
	r.Leaderless = v.State.Leaderless
	r.Approvals = nil
	r.PowerOffAction = ""
	return v.EvaluateRequest(&r), nil
}
