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

// The roles that a gate can name, as package access calls them.
const roleApprover, roleAdmin = "approver", "admin"

const maxApprovals = 10

// asks says whether somebody with some roles is among the first of a line. An admin has every role.
func asks(line []string, name string, roles []string) bool {
	return len(line) == 0 || slices.ContainsFunc(line, func(who string) bool {
		if who == roleApprover || who == roleAdmin {
			return slices.Contains(roles, who) || slices.Contains(roles, roleAdmin)
		}
		return who == name
	})
}

// ask lets the first n of the line answer.
func (tx Tx) ask(e *Execution, s *Step, n int) {
	if s.ApproversNotified = min(n, len(s.Approvers)); s.ID == AlertAckStepID { // its alert asks
		return
	}
	tx.event(e, s, "approval-required", entry.SeverityWarn, "approval.step", message.New("step.needs-approval",
		"count", max(s.RequiredApprovals, 1)-len(s.Approvals), "approvers", message.JoinFirst(s.Approvers[:s.ApproversNotified], 10),
		"text", s.Message, "execution", e.ID, "left_seconds", s.Started.Add(s.EffectiveTimeout()).Sub(tx.now())))
}

func (tx Tx) askNext(c EscalateApproval) {
	if e, s := tx.open(c.Execution, c.Step, Running); e != nil && c.ApproversNotified == s.ApproversNotified+1 && c.ApproversNotified <= len(s.Approvers) {
		tx.ask(e, s, c.ApproversNotified)
		tx.put(e)
	}
}

// answer takes the word of a person. Whoever may approve at all may deny; a gate that has had its time is never opened.
func (tx Tx) answer(c SubmitApproval) {
	e, s := tx.open(c.Execution, c.Step, Running)
	if e == nil {
		return
	}
	if tx.Err = tx.State.CheckApproval(e, s, c, tx.now()); tx.Err != nil {
		return
	}
	if stale := tx.stopIfStale(e); stale != nil {
		tx.Err = entry.Refusedf(stale.Rule, "execution %d was stopped and can no longer be approved or denied. Cause: %s", e.ID, stale.Msg)
		return
	}
	a := c.Approval
	a.Who, a.OnBehalfOf, a.At, a.Hash = a.Who.Truncated(), textutil.TruncateName(a.OnBehalfOf), tx.now(), e.Hash
	s.Approvals = append(slices.Clip(s.Approvals), a)
	text := message.New("step.approval",
		"by", a.Who.String(), "denied", a.Deny, "reason", a.Who.Reason, "ticket", a.Who.Ticket)
	if a.Deny || len(s.Approvals) >= s.RequiredApprovals {
		tx.close(e, s, Outcome{OK: !a.Deny, Rule: textutil.Either(a.Deny, "approval.denied", ""), Cause: text})
	} else {
		tx.event(e, s, "approved", entry.SeverityInfo, "approval.step", message.New("step.approved",
			"approvals", len(s.Approvals), "required", s.RequiredApprovals, "approval", text))
	}
	tx.settle(e)
}

// CheckApproval says why a running step of an execution would not take an answer at a time, or is nil.
func (b *State) CheckApproval(e *Execution, s *Step, c SubmitApproval, now entry.Time) *entry.Error {
	a, people := c.Approval, b.clusters
	approver := &cluster.Approve{By: a.Who.By, Principal: a.Who.Principal, OnBehalfOf: a.OnBehalfOf, Accounts: a.Who.Accounts}
	author := func(who entry.Attribution, person string) *cluster.Request {
		return &cluster.Request{By: who.By, Principal: who.Principal, OnBehalfOf: person, Accounts: who.Accounts}
	}
	same := func(who entry.Attribution, person string) bool {
		return people.IsSelfApproval(author(who, person), approver)
	}
	switch gone := cmp.Or(people.AccessChecker.CheckPrincipalExists(a.Who.Principal), people.AccessChecker.CheckPrincipalExists(e.Who.Principal)); {
	case s.Kind != StepApprove:
		return entry.Errorf(entry.CodeInvalid, "step %s of execution %d is not an approval step", s.ID, e.ID)
	case s.ID == AlertAckStepID:
		return entry.Errorf(entry.CodeInvalid, "execution %d is an alert drill and cannot be approved. Acknowledge its test alert with `witnessctl alert ack ID`", e.ID)
	case strings.TrimSpace(a.Who.By) == "" || strings.TrimSpace(a.Who.Reason) == "":
		return entry.Errorf(entry.CodeInvalid, "the approver's name (--by) and a reason (--reason) are required")
	case a.Deny:
	case gone != nil:
		return gone
	case now > s.Started.Add(s.EffectiveTimeout()):
		return entry.Refusedf("approval.expired", "approval step %s of execution %d has expired and can no longer be approved", s.ID, e.ID)
	case same(e.Who, e.OnBehalfOf):
		why := people.SelfApprovalReason(author(e.Who, e.OnBehalfOf), approver)
		return entry.Refuse("approval.two-person", message.New("approval.own-execution",
			"author", e.Who.String(), "execution", e.ID, "explanation", why))
	case slices.ContainsFunc(s.Approvals, func(o Approval) bool { return same(o.Who, o.OnBehalfOf) }):
		return entry.Refuse("approval.two-person", message.New("approval.repeated",
			"by", textutil.TruncateName(a.Who.String()), "step", s.ID, "required", s.RequiredApprovals))
	case !asks(s.Approvers[:s.ApproversNotified], cmp.Or(a.Who.Principal, a.Who.By), c.Roles):
		return entry.Refusedf("approval.approver", "approval step %s can currently be approved only by %s, and not by %s", s.ID, textutil.JoinFirst(s.Approvers[:s.ApproversNotified], 10), textutil.TruncateName(a.Who.String()))
	}
	return nil
}

// AlertAckStepID is the id of the gate at which a drill of the pager waits until its test alert is acknowledged. No declared id has a colon.
const AlertAckStepID = "alert:acknowledge"

// AcknowledgeTestAlert opens the [AlertAckStepID] of an execution, unless its time is over.
func (tx Tx) AcknowledgeTestAlert(id uint64, who entry.Attribution) {
	e := tx.State.Execution(id)
	if e == nil || !e.AwaitsAlertAck() || tx.now() > e.Step(AlertAckStepID).Started.Add(e.Step(AlertAckStepID).EffectiveTimeout()) {
		return
	}
	e, s := tx.open(id, AlertAckStepID, Running)
	s.Approvals = []Approval{{Who: who, At: tx.now(), Hash: e.Hash}}
	tx.close(e, s, Outcome{OK: true, Cause: message.New("step.alert-acknowledged", "by", who.String(), "reason", who.Reason)})
	tx.settle(e)
}

// AwaitsAlertAck says whether it waits at the [AlertAckStepID].
func (e *Execution) AwaitsAlertAck() bool {
	s := e.Step(AlertAckStepID)
	return s != nil && s.State == Running && e.IsOpen()
}

// openable refuses a gate that those who are declared now could not open. Of people whom only an identity provider knows nothing is
// known, so it can be overridden.
func (b *State) openable(s *StepSpec, e *Execution) []health.Finding {
	people, open := b.approvers.EligibleApprovers(b.ClustersAffectedBy(e))
	person, could := b.clusters.AccessChecker.UserOf, map[string]bool{}
	for name, roles := range people {
		author := entry.Actor{Principal: e.Who.Principal, OnBehalfOf: e.OnBehalfOf, Accounts: e.Who.Accounts}
		same, _ := b.clusters.AccessChecker.MayBeSameUser(author, entry.Actor{Principal: name})
		if asks(s.Approvers, name, roles) && !same {
			could[person(name)] = true
		}
	}
	if open || s.ID == AlertAckStepID || len(could) >= max(s.RequiredApprovals, 1) {
		return nil
	}
	return []health.Finding{e.judged(no("approval.no-approver", "step %s cannot be approved, because there are too few approvers. "+
		"The step needs %s from %s, but %s has %s%s. See `witnessctl access list`",
		s.ID, textutil.FormatCount(max(s.RequiredApprovals, 1), "approval"), textutil.OrDefault(textutil.JoinFirst(s.Approvers, 5), "any approver"),
		textutil.JoinFirst(b.ClustersAffectedBy(e), 5), textutil.FormatCount(len(could), "eligible approver"),
		textutil.Either(e.Who.By == "", "", " other than the requester")))}
}

// UnknownApprovers returns the approvers in plans who are neither a role, nor a person that is declared, nor a login of an identity provider.
func (b *State) UnknownApprovers(plans []PlanSpec) (out []host.ValidationError) {
	people, open := b.approvers.EligibleApprovers(nil)
	for i, p := range plans {
		for j, s := range p.Steps {
			for k, name := range s.Approvers {
				if !open && people[name] == nil && name != roleApprover && name != roleAdmin && !strings.Contains(name, ":") {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("plans[%d].steps[%d].approvers[%d]", i, j, k), Msg: fmt.Sprintf("approver %q of step %q is not a known user. Create the user with `witnessctl access grant %[1]s approver`", name, s.ID)})
				}
			}
		}
	}
	return out
}

// UnsatisfiableApprovals returns the gates of declared plans that nobody could open with the principals that there are.
func (b *State) UnsatisfiableApprovals(cfg Config) (out []host.ValidationError) {
	for i, p := range cfg.RecoveryConfig().Plans {
		e := &Execution{}
		for _, name := range p.Clusters {
			e.Targets = append(e.Targets, ClusterTarget{Cluster: name})
		}
		for j := range p.Steps {
			if s := &p.Steps[j]; s.Kind == StepApprove {
				for _, f := range b.openable(s, e) {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("plans[%d].steps[%d]", i, j), Msg: f.Text})
				}
			}
		}
	}
	return out
}

// PendingApprovalSteps returns the ids of the steps that wait for a person.
func (e *Execution) PendingApprovalSteps() (ids []string) {
	for _, s := range e.Steps {
		if s.Kind == StepApprove && s.State == Running {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
