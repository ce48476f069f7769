package api

import (
	"encoding/json"
	"time"
)

// Request is a request to fence, power on or reboot a host, to confirm that it is off, or to switch
// over.
type Request struct {
	ID uint64 `json:"id,omitempty" doc:"the ID of the request, which is the index of its entry in the Raft log"`
	// Kind is fence-off, fence-on, fence-unblock, reboot, confirm-off or switchover.
	Kind string `json:"kind"`
	// Host is the target of every kind except a switchover, which names a Cluster.
	Host    string `json:"host,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// To is the member that a switchover promotes, or "" for the best replica.
	To string `json:"to,omitempty"`
	// By names the author for display.
	By string `json:"by"`
	// Principal is the authenticated identity of the author.
	Principal string `json:"principal,omitempty"`
	// OnBehalfOf is the user for whom a service account claims to act.
	OnBehalfOf string `json:"on_behalf_of,omitempty"`
	// Requester is the host or member on whose behalf a client sent the request.
	Requester string `json:"requester,omitempty"`
	Reason    string `json:"reason"`
	// Ticket refers to a change or an incident in another system.
	Ticket string `json:"ticket,omitempty"`
	// IdempotencyKey lets a client repeat the request without executing it twice.
	IdempotencyKey string `json:"key,omitempty"`
	// Override lists the IDs of the rules that may fail without refusing the request.
	Override []string `json:"override,omitempty"`
	// Status is one of the Status constants, such as [StatusPending].
	Status string `json:"status,omitempty"`
	Rule   string `json:"rule,omitempty" doc:"the rule that refused the request"`
	// Message explains the status for operators.
	Message        string     `json:"message,omitempty"`
	Action         string     `json:"action,omitempty" doc:"the ID of the power action (such as a power-off) that the request is waiting for"`
	PowerOffAction string     `json:"off,omitempty" doc:"for a reboot request: the ID of the action that powered the host off"`
	Approvals      []Approval `json:"approvals,omitempty"`
	// Execution is the ID of the recovery plan execution that submitted the request, or 0.
	Execution uint64 `json:"execution,omitempty"`
	// Started is true once the request can no longer be canceled.
	Started bool `json:"dispatched,omitempty"`
	// Timeout is the time after which the request is abandoned. With 0, the default applies.
	Timeout Duration  `json:"timeout,omitempty"`
	Time    time.Time `json:"time,omitzero" doc:"when the request was recorded"`
	// EndedAt is zero while the request is open.
	EndedAt           time.Time `json:"ended,omitzero"`
	ApprovalExpiresAt time.Time `json:"expires,omitzero" doc:"the deadline for approving the request. An outage of the witness cluster extends the deadline"`
}

// Approval is a second user's approval of a request.
type Approval struct {
	// By names the approver for display, and Principal is the approver's authenticated identity.
	By        string `json:"by"`
	Principal string `json:"principal,omitempty"`
	Reason    string `json:"reason"`
	// Index is the Raft log index of the approval.
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"`
}

// Action is one attempt to change the power state of a host.
type Action struct {
	ID string `json:"id"`
	// Index is the Raft log index of the decision that created the action.
	Index uint64 `json:"index"`
	// Kind is fence-off, fence-on or fence-unblock.
	Kind    string `json:"kind"`
	Host    string `json:"host,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// Epoch is the cluster's promotion counter at the time of the decision.
	Epoch      uint64 `json:"epoch,omitempty"`
	Executor   string `json:"executor,omitempty" doc:"the witness that was assigned to run the action; absent if the Raft leader runs it"`
	ExecutedBy string `json:"by,omitempty" doc:"the witness that ran the action"`
	Request    uint64 `json:"request,omitempty" doc:"the ID of the request that started the action; absent if the witnesses started the action automatically"`
	// Rule is the ID of the rule that led to the action.
	Rule string `json:"rule,omitempty"`
	// DecisionReason explains why the action was started.
	DecisionReason string `json:"decision_reason,omitempty"`
	Outcome        string `json:"outcome" doc:"the result of the power action; the action succeeded only if this field has the value 'confirmed'"`
	// EvidenceKind is the kind of evidence that confirmed a power-off.
	EvidenceKind Evidence `json:"grade,omitempty"`
	// Reason explains Outcome.
	Reason   string          `json:"reason,omitempty"`
	Evidence json.RawMessage `json:"evidence,omitempty" doc:"the power states that the fence devices reported"`
	// PlannedAt is the time of the decision.
	PlannedAt time.Time `json:"planned"`
	// EndedAt is zero while the action is pending.
	EndedAt    time.Time `json:"ended,omitzero"`
	Cancelable bool      `json:"revocable,omitempty" doc:"true if the action can still be canceled, because no command has been sent to a fence device yet"`
	// DeferIf names a condition under which a power-off ends without a command to the device:
	// host-answers, device-answers, or "" for none.
	DeferIf string `json:"defer_if,omitempty"`
}

// Preview is the result of a dry run.
type Preview struct {
	// Subject is the name of the cluster, or a text such as "request 12".
	Subject string `json:"subject"`
	// Summary states the result in one sentence.
	Summary string `json:"summary"`
	// DecisiveRule is the ID of the rule that determined the result.
	DecisiveRule string `json:"deciding_rule"`
	// Findings lists the rules in the order of evaluation.
	Findings []Finding `json:"findings"`
	Decision *Decision `json:"plan,omitempty" doc:"the actions that the witnesses would take; absent if the witnesses cannot decide yet"`
}

// Decision describes the actions that the Raft leader has chosen for a cluster or a request. A
// decision without actions records that a rule blocks a failover, or responds to a request.
type Decision struct {
	// Cluster is empty if the target host belongs to no cluster.
	Cluster string `json:"cluster"`
	// Epoch is the cluster's promotion counter at the time of the decision.
	Epoch uint64 `json:"epoch"`
	// Rule is the ID of the rule that led to the decision.
	Rule   string `json:"rule"`
	Reason string `json:"reason"`
	// Findings lists all rules that were evaluated.
	Findings []Finding       `json:"rules,omitempty"`
	Actions  []PlannedAction `json:"actions,omitempty"`
	// Request is the ID of the request to which the decision responds, or 0.
	Request uint64 `json:"request,omitempty"`
	// Refuse is true if Rule refuses the request.
	Refuse        bool   `json:"refuse,omitempty"`
	AwaitApproval bool   `json:"needs_approval,omitempty" doc:"true if a second user must approve the request"`
	JoinAction    string `json:"joins_action,omitempty" doc:"the ID of an identical action that is already pending. The request waits for that action instead of starting a new one"`
}

// PlannedAction is one action of a decision.
type PlannedAction struct {
	// Kind is fence-off, fence-on, release (end the primary's epoch without a power-off), revoke
	// (end its lease early) or switchover.
	Kind   string `json:"kind"`
	Host   string `json:"host,omitempty"`
	Member string `json:"member,omitempty"`
	// To is the member that a switchover promotes.
	To string `json:"to,omitempty"`
	// Executor is the witness that must run the action, or "" for the Raft leader.
	Executor string `json:"executor,omitempty"`
	// Evidence is the reason why a release is safe.
	Evidence Evidence `json:"grade,omitempty"`
}

// Finding is the result of evaluating one rule.
type Finding struct {
	// Rule is the ID of the rule.
	Rule string `json:"rule"`
	// Inputs shows the values on which the rule was evaluated.
	Inputs string `json:"inputs,omitempty"`
	// Verdict is yes, no, wait or overridden.
	Verdict string `json:"verdict"`
	// Text states the result in one sentence.
	Text string `json:"text"`
}

// These are the values of [Action.Outcome]. Only OutcomeConfirmed means that the action succeeded.
const (
	OutcomePending   = "pending"
	OutcomeConfirmed = "confirmed"
	OutcomeRefused   = "refused"
	OutcomeUnknown   = "unknown"
)
