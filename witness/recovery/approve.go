package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// These are the roles that an approval step can list. Their names are defined by package access.
const roleApprover, roleAdmin = "approver", "admin"

// maxApprovals is the highest number of approvals that one step can require.
const maxApprovals = 10

// isListedApprover reports whether a user matches a list of approvers, by name or by role. An empty
// list matches every user, and an admin also matches the role approver.
func isListedApprover(approvers []string, name string, roles []string) bool {
	return len(approvers) == 0 || slices.ContainsFunc(approvers, func(approver string) bool {
		if isApproverRole(approver) {
			return slices.Contains(roles, approver) || slices.Contains(roles, roleAdmin)
		}
		return approver == name
	})
}

// isApproverRole reports whether an entry in a list of approvers is a role rather than a user.
func isApproverRole(name string) bool { return name == roleApprover || name == roleAdmin }

// notifyApprovers allows the first n approvers of a step to approve it, and emits the event that
// asks for their approval.
func (tx Tx) notifyApprovers(e *Execution, s *Step, n int) {
	s.ApproversNotified = min(n, len(s.Approvers))
	if s.ID == AlertAckStepID { // The test alert itself is the notification.
		return
	}
	tx.emitEvent(e, s, "approval-required", entry.SeverityWarn, "approval.step", message.New("step.needs-approval",
		"count", max(s.RequiredApprovals, 1)-len(s.Approvals), "approvers",
		message.JoinFirst(s.Approvers[:s.ApproversNotified], 10),
		"text", s.Message, "execution", e.ID, "left_seconds", s.Started.Add(s.EffectiveTimeout()).Sub(tx.now())))
}

// escalateApproval notifies the next approver of a running step. It ignores a command that does not
// name exactly the next approver, such as a duplicate.
func (tx Tx) escalateApproval(c EscalateApproval) {
	e, s := tx.editOpenStep(c.Execution, c.Step, Running)
	if e == nil {
		return
	}
	if c.ApproversNotified == s.ApproversNotified+1 && c.ApproversNotified <= len(s.Approvers) {
		tx.notifyApprovers(e, s, c.ApproversNotified)
		tx.storeExecution(e)
	}
}

// submitApproval records a user's approval or denial of a running approval step. The step succeeds
// when it has enough approvals, and fails at the first denial. If the execution has become stale,
// because a permission or a primary has changed, the execution is stopped instead.
func (tx Tx) submitApproval(cmd SubmitApproval) {
	execution, step := tx.editOpenStep(cmd.Execution, cmd.Step, Running)
	if execution == nil {
		return
	}
	if tx.Err = tx.State.CheckApproval(execution, step, cmd, tx.now()); tx.Err != nil {
		return
	}
	if stale := tx.stopIfStale(execution); stale != nil {
		tx.Err = entry.Refusedf(stale.Rule,
			"execution %d was stopped and can no longer be approved or denied. Cause: %s", execution.ID, stale.Msg)
		return
	}
	approval := cmd.Approval
	approval.Who = approval.Who.Truncated()
	approval.OnBehalfOf = textutil.TruncateName(approval.OnBehalfOf)
	approval.At = tx.now()
	approval.Hash = execution.Hash
	step.Approvals = append(slices.Clip(step.Approvals), approval)
	text := message.New("step.approval",
		"by", approval.Who.String(), "denied", approval.Deny, "reason", approval.Who.Reason, "ticket",
		approval.Who.Ticket)
	switch {
	case approval.Deny:
		tx.finishStep(execution, step, Outcome{Rule: "approval.denied", Cause: text})
	case len(step.Approvals) >= step.RequiredApprovals:
		tx.finishStep(execution, step, Outcome{OK: true, Cause: text})
	default:
		tx.emitEvent(execution, step, "approved", entry.SeverityInfo, "approval.step", message.New("step.approved",
			"approvals", len(step.Approvals), "required", step.RequiredApprovals, "approval", text))
	}
	tx.advanceExecution(execution)
}

// CheckApproval returns the reason why a running step would reject an approval or a denial at the
// given time, or nil. Any user with the permission to approve may deny, even one who is not listed.
func (b *State) CheckApproval(e *Execution, s *Step, c SubmitApproval, now entry.Time) *entry.Error {
	a := c.Approval
	switch {
	case s.Kind != StepApprove:
		return entry.Errorf(entry.CodeInvalid, "step %q of execution %d is not an approval step", s.ID, e.ID)
	case s.ID == AlertAckStepID:
		return entry.Errorf(entry.CodeInvalid, "execution %d is an alert drill and cannot be approved. "+
			"Acknowledge its test alert with `witnessctl alert ack ID`", e.ID)
	case strings.TrimSpace(a.Who.By) == "" || strings.TrimSpace(a.Who.Reason) == "":
		return entry.Errorf(entry.CodeInvalid, "the approver's name (--by) and a reason (--reason) are required")
	case a.Deny:
		return nil
	}
	return b.checkApprover(e, s, c, now)
}

// checkApprover returns an error unless the sender of a command may approve a step at the given
// time.
//
// Invariant (two-person rule): each approval comes from a different user, who is not the author of
// the execution and to whom the step has already been escalated. Otherwise, one user could run a
// protected plan alone. A step that has timed out is never approved.
func (b *State) checkApprover(execution *Execution, step *Step, cmd SubmitApproval, now entry.Time) *entry.Error {
	approval := cmd.Approval
	if err := b.clusters.AccessChecker.CheckPrincipalExists(approval.Who.Principal); err != nil {
		return err
	}
	if err := b.clusters.AccessChecker.CheckPrincipalExists(execution.Who.Principal); err != nil {
		return err
	}
	// IsSelfApproval compares the author of a cluster request with its approver. The users are
	// converted to those types, so that the same two-person check applies here.
	approver := &cluster.Approve{
		By:         approval.Who.By,
		Principal:  approval.Who.Principal,
		OnBehalfOf: approval.OnBehalfOf,
		Accounts:   approval.Who.Accounts,
	}
	requestBy := func(who entry.Attribution, onBehalfOf string) *cluster.Request {
		return &cluster.Request{By: who.By, Principal: who.Principal, OnBehalfOf: onBehalfOf, Accounts: who.Accounts}
	}
	isSameUser := func(who entry.Attribution, onBehalfOf string) bool {
		return b.clusters.IsSelfApproval(requestBy(who, onBehalfOf), approver)
	}
	notified := step.Approvers[:step.ApproversNotified]
	switch {
	case now > step.Started.Add(step.EffectiveTimeout()):
		return entry.Refusedf("approval.expired",
			"approval step %q of execution %d has expired and can no longer be approved", step.ID, execution.ID)
	case isSameUser(execution.Who, execution.OnBehalfOf):
		explanation := b.clusters.SelfApprovalReason(requestBy(execution.Who, execution.OnBehalfOf), approver)
		return entry.Refuse("approval.two-person", message.New("approval.own-execution",
			"author", execution.Who.String(), "execution", execution.ID, "explanation", explanation))
	case slices.ContainsFunc(step.Approvals, func(earlier Approval) bool {
		return isSameUser(earlier.Who, earlier.OnBehalfOf)
	}):
		return entry.Refuse("approval.two-person", message.New("approval.repeated",
			"by", textutil.TruncateName(approval.Who.String()), "step", step.ID, "required", step.RequiredApprovals))
	case !isListedApprover(notified, cmp.Or(approval.Who.Principal, approval.Who.By), cmd.Roles):
		sender := textutil.TruncateName(approval.Who.String())
		return entry.Refusedf("approval.approver",
			"approval step %q can currently be approved only by %s, and not by %s",
			step.ID, textutil.JoinFirst(notified, 10), sender)
	}
	return nil
}

// AlertAckStepID is the ID of the approval step at which an alert drill waits until its test alert
// is acknowledged. It cannot collide with a configured step, whose ID never contains a colon.
const AlertAckStepID = "alert:acknowledge"

// AcknowledgeTestAlert completes the step [AlertAckStepID] of an execution. It does nothing if the
// execution is not waiting at that step, or if the step has timed out.
func (tx Tx) AcknowledgeTestAlert(id uint64, who entry.Attribution) {
	e := tx.State.Execution(id)
	if e == nil || !e.AwaitsAlertAck() {
		return
	}
	if ack := e.Step(AlertAckStepID); tx.now() > ack.Started.Add(ack.EffectiveTimeout()) {
		return
	}
	e, s := tx.editOpenStep(id, AlertAckStepID, Running)
	s.Approvals = []Approval{{Who: who, At: tx.now(), Hash: e.Hash}}
	tx.finishStep(e, s, Outcome{
		OK:    true,
		Cause: message.New("step.alert-acknowledged", "by", who.String(), "reason", who.Reason),
	})
	tx.advanceExecution(e)
}

// AwaitsAlertAck reports whether the execution is waiting at the step [AlertAckStepID].
func (e *Execution) AwaitsAlertAck() bool {
	s := e.Step(AlertAckStepID)
	return s != nil && s.State == Running && e.IsOpen()
}

// checkEnoughApprovers returns a refusal if too few configured users, other than the author of the
// execution, could approve a step. Users who are known only to an identity provider cannot be
// counted, so the refusal can be overridden. There is no refusal if callers are not authenticated,
// because anyone may then approve.
func (b *State) checkEnoughApprovers(step *StepSpec, execution *Execution) []health.Finding {
	eligible, anyoneMayApprove := b.approvers.EligibleApprovers(b.ClustersAffectedBy(execution))
	users := map[string]bool{}
	for name, roles := range eligible {
		author := entry.Actor{
			Principal:  execution.Who.Principal,
			OnBehalfOf: execution.OnBehalfOf,
			Accounts:   execution.Who.Accounts,
		}
		mayBeAuthor, _ := b.clusters.AccessChecker.MayBeSameUser(author, entry.Actor{Principal: name})
		if isListedApprover(step.Approvers, name, roles) && !mayBeAuthor {
			users[b.clusters.AccessChecker.UserOf(name)] = true
		}
	}
	required := max(step.RequiredApprovals, 1)
	if anyoneMayApprove || step.ID == AlertAckStepID || len(users) >= required {
		return nil
	}
	listed := ""
	if len(step.Approvers) > 0 {
		listed = " from " + textutil.JoinFirst(step.Approvers, 5)
	}
	suffix := ""
	if execution.Who.By != "" {
		suffix = " other than the requester"
	}
	return []health.Finding{
		execution.ApplyOverride(newRefusal("approval.no-approver",
			"step %q has too few approvers. It needs %s%s, but Quorate found %s%s. An approver needs permission for "+
				"these clusters: %s. See `witnessctl access list`",
			step.ID, textutil.FormatCount(required, "approval"), listed,
			textutil.FormatCount(len(users), "eligible approver"), suffix,
			textutil.JoinFirst(b.ClustersAffectedBy(execution), 5))),
	}
}

// UnknownApprovers returns an error for each approver in the plans that is not a role, a configured
// user, or a login of an identity provider. It returns nothing if no principals are configured. A
// configuration with such an approver is rejected, so that the mistake is found before an execution
// waits for that approver.
func (b *State) UnknownApprovers(plans []PlanSpec) (out []host.ValidationError) {
	users, anyoneMayApprove := b.approvers.EligibleApprovers(nil)
	for i, p := range plans {
		for j, s := range p.Steps {
			for k, name := range s.Approvers {
				isLogin := strings.Contains(name, ":")
				isKnown := users[name] != nil || isApproverRole(name) || isLogin
				if !anyoneMayApprove && !isKnown {
					out = append(out, host.ValidationError{
						Path: fmt.Sprintf("plans[%d].steps[%d].approvers[%d]", i, j, k),
						Msg: fmt.Sprintf("approver %q of step %q is not a known user. "+
							"Create the user with `witnessctl access grant %[1]s approver`", name, s.ID),
					})
				}
			}
		}
	}
	return out
}

// UnsatisfiableApprovals returns an error for each approval step of the configured plans for which
// the existing principals include too few approvers. Configuration validation shows these as
// warnings, because an execution could not get past such a step.
func (b *State) UnsatisfiableApprovals(cfg Config) (out []host.ValidationError) {
	for i, p := range cfg.RecoveryConfig().Plans {
		e := &Execution{}
		for _, name := range p.Clusters {
			e.Targets = append(e.Targets, ClusterTarget{Cluster: name})
		}
		for j := range p.Steps {
			if s := &p.Steps[j]; s.Kind == StepApprove {
				for _, f := range b.checkEnoughApprovers(s, e) {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("plans[%d].steps[%d]", i, j), Msg: f.Text})
				}
			}
		}
	}
	return out
}

// PendingApprovalSteps returns the IDs of the steps that are waiting for an approval. These steps
// raise the alert for a pending approval, and are offered to the approvers.
func (e *Execution) PendingApprovalSteps() (ids []string) {
	for _, s := range e.Steps {
		if s.Kind == StepApprove && s.State == Running {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
