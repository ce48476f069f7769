package api

import (
	"encoding/json"
	"time"
)

// Request is a request to fence, power on or reboot a host, to confirm that it is off, or to switch
// over.
type Request struct {
	ID                uint64     `json:"id,omitempty" doc:"the index of its entry in the Raft log"`
	Kind              string     `json:"kind"`
	Host              string     `json:"host,omitempty"`
	Cluster           string     `json:"cluster,omitempty"`
	To                string     `json:"to,omitempty"`
	By                string     `json:"by"`
	Principal         string     `json:"principal,omitempty"`
	OnBehalfOf        string     `json:"on_behalf_of,omitempty"`
	Requester         string     `json:"requester,omitempty"`
	Reason            string     `json:"reason"`
	Ticket            string     `json:"ticket,omitempty"`
	IdempotencyKey    string     `json:"key,omitempty"`
	Override          []string   `json:"override,omitempty"`
	Status            string     `json:"status,omitempty"`
	Rule              string     `json:"rule,omitempty" doc:"the rule that refused the request"`
	Message           string     `json:"message,omitempty"`
	Action            string     `json:"action,omitempty" doc:"the power action that the request waits for"`
	PowerOffAction    string     `json:"off,omitempty" doc:"the action that powered the host off during a reboot"`
	Approvals         []Approval `json:"approvals,omitempty"`
	Execution         uint64     `json:"execution,omitempty"`
	Started           bool       `json:"dispatched,omitempty"`
	Timeout           Duration   `json:"timeout,omitempty"`
	Time              time.Time  `json:"time,omitzero" doc:"when the request was recorded"`
	EndedAt           time.Time  `json:"ended,omitzero"`
	ApprovalExpiresAt time.Time  `json:"expires,omitzero" doc:"the deadline for an approval; any time without a Raft leader is added to it"`
}

// Approval is a second user's approval of a request.
type Approval struct {
	By        string    `json:"by"`
	Principal string    `json:"principal,omitempty"`
	Reason    string    `json:"reason"`
	Index     uint64    `json:"index"`
	Time      time.Time `json:"time"`
}

// Action is one attempt to change the power state of a host.
type Action struct {
	ID             string          `json:"id"`
	Index          uint64          `json:"index"`
	Kind           string          `json:"kind"`
	Host           string          `json:"host,omitempty"`
	Cluster        string          `json:"cluster,omitempty"`
	Epoch          uint64          `json:"epoch,omitempty"`
	Executor       string          `json:"executor,omitempty" doc:"the witness that was assigned to run the action; absent if the Raft leader runs it"`
	ExecutedBy     string          `json:"by,omitempty" doc:"the witness that ran the action"`
	Request        uint64          `json:"request,omitempty" doc:"the ID of the request; absent if the witnesses started the action automatically"`
	Rule           string          `json:"rule,omitempty"`
	DecisionReason string          `json:"decision_reason,omitempty"`
	Outcome        string          `json:"outcome" doc:"only confirmed means that the action succeeded"`
	EvidenceKind   Evidence        `json:"grade,omitempty"`
	Reason         string          `json:"reason,omitempty"`
	Evidence       json.RawMessage `json:"evidence,omitempty" doc:"the readings of the fence devices"`
	PlannedAt      time.Time       `json:"planned"`
	EndedAt        time.Time       `json:"ended,omitzero"`
	Cancelable     bool            `json:"revocable,omitempty" doc:"no command has been sent to a device yet"`
	DeferIf        string          `json:"defer_if,omitempty"`
}

// Preview is the result of a dry run.
type Preview struct {
	Subject      string    `json:"subject"`
	Summary      string    `json:"summary"`
	DecisiveRule string    `json:"deciding_rule"`
	Findings     []Finding `json:"findings"`
	Decision     *Decision `json:"plan,omitempty" doc:"absent if the request would have to wait"`
}

// Decision is what the witnesses decide to do about a cluster or a request.
type Decision struct {
	Cluster       string          `json:"cluster"`
	Epoch         uint64          `json:"epoch"`
	Rule          string          `json:"rule"`
	Reason        string          `json:"reason"`
	Findings      []Finding       `json:"rules,omitempty"`
	Actions       []PlannedAction `json:"actions,omitempty"`
	Request       uint64          `json:"request,omitempty"`
	Refuse        bool            `json:"refuse,omitempty"`
	AwaitApproval bool            `json:"needs_approval,omitempty" doc:"the request needs an approval"`
	JoinAction    string          `json:"joins_action,omitempty" doc:"a pending action that already does what the request asks for"`
}

// PlannedAction is one action of a decision.
type PlannedAction struct {
	Kind     string   `json:"kind"`
	Host     string   `json:"host,omitempty"`
	Member   string   `json:"member,omitempty"`
	To       string   `json:"to,omitempty"`
	Executor string   `json:"executor,omitempty"`
	Evidence Evidence `json:"grade,omitempty"`
}

// Finding is the result of evaluating one rule.
type Finding struct {
	Rule    string `json:"rule"`
	Inputs  string `json:"inputs,omitempty"`
	Verdict string `json:"verdict"`
	Text    string `json:"text"`
}

// The outcomes of an action.
const (
	OutcomePending   = "pending"
	OutcomeConfirmed = "confirmed"
	OutcomeRefused   = "refused"
	OutcomeUnknown   = "unknown"
)
