package cluster

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Outcome is the result of an action, or OutcomePending while the action has no result.
type Outcome string

// The outcomes of an action. Only OutcomeConfirmed allows a failover to continue.
const (
	OutcomePending Outcome = "pending"
	// The action was executed, and an independent read confirmed its effect.
	OutcomeConfirmed Outcome = "confirmed"
	OutcomeRefused   Outcome = "refused" // The device or a rule refused the action.
	// The effect is not known, because the device timed out, gave a false answer or disappeared.
	OutcomeUnknown Outcome = "unknown"
)

// The kinds of action. A witness executes the power actions through a fence device. The other kinds
// take effect within the Raft log entry of their decision.
const (
	ActionFenceOff   = "fence-off"
	ActionFenceOn    = "fence-on"
	ActionUnblock    = "fence-unblock" // ActionUnblock lifts a storage fence through its device.
	ActionRelease    = "release"       // ActionRelease ends the primary's epoch without a confirmed power-off.
	ActionRevoke     = "revoke"        // ActionRevoke ends the primary's lease before it expires.
	ActionSwitchover = "switchover"    // ActionSwitchover asks the primary to hand its role to another member.
)

// Action is a power-off or a power-on that was decided in the Raft log, together with its result.
// The ID consists of the index of the decision's entry and the position of the action in that
// decision.
type Action struct {
	ID      string `json:"id"`
	Index   uint64 `json:"index"` // Index is the Raft index of the decision.
	Kind    string `json:"kind"`
	Host    string `json:"host,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// Epoch is the cluster's epoch at the time of the decision.
	Epoch uint64 `json:"epoch,omitempty"`
	// Executor is the witness that must execute the action, or "" for the current Raft leader.
	Executor string `json:"executor,omitempty"`
	// Request is the ID of the first request for the action, or 0 if the witnesses decided on it
	// automatically.
	Request      uint64          `json:"request,omitempty"`
	Outcome      Outcome         `json:"outcome"`
	EvidenceKind host.Evidence   `json:"grade,omitempty"`
	Reason       message.Message `json:"reason,omitzero"`
	// Evidence contains the responses of the fence devices. It is kept for operators, and no rule
	// reads it.
	Evidence  json.RawMessage `json:"evidence,omitempty"`
	PlannedAt entry.Time      `json:"planned"`
	Wall      int64           `json:"wall"`                 // Wall is PlannedAt in Unix milliseconds.
	EndedWall int64           `json:"ended_wall,omitempty"` // EndedWall is EndedAt in Unix milliseconds.
	EndedAt   entry.Time      `json:"ended,omitempty"`
	// ExecutedBy is the witness that executed the action.
	ExecutedBy string `json:"by,omitempty"`
	// Rule is the ID of the rule that led to the action.
	Rule           string `json:"rule,omitempty"`
	DecisionReason string `json:"why,omitempty"` // DecisionReason is copied from Decision.Reason.
	// Timeout limits how long the action may take. It is 0 unless the request has a timeout.
	Timeout time.Duration `json:"limit,omitempty"`

	// Leaderless is the total time without a Raft leader (entry.Log.Leaderless) at the time of the
	// decision.
	Leaderless time.Duration `json:"leaderless,omitempty"`
	// Cancelable reports that no device has received a command, and that none will before a
	// [StartAction] entry is committed.
	Cancelable bool `json:"revocable,omitempty"`

	// AllowStorage reports that an ActionFenceOff may use the host's storage fence device.
	AllowStorage bool `json:"allow_storage,omitempty"`

	// DeferIf is copied from the PlannedAction.
	DeferIf string `json:"defer_if,omitempty"`

	// ContinuedAt is when the executor last reported that a slow device needs more time, or 0.
	ContinuedAt entry.Time `json:"continued,omitempty"`
	// FirstPlannedAt is when a repeated power-off was first planned, before any reassignment. It is
	// valid only if ContinuedAt is set.
	FirstPlannedAt entry.Time `json:"first_planned,omitempty"`
}

// Decision records what the Raft leader has decided, why, and for which version of a cluster.
//
// The decision and the intent to execute it are a single Raft log entry, so a new Raft leader needs
// no handover. A decision without actions records that a rule blocks the failover, or answers a
// request.
type Decision struct {
	ID uint64 `json:"id,omitempty"` // ID is the Raft index of the decision.
	// Cluster is empty if the target host belongs to no cluster.
	Cluster string `json:"cluster"`
	// ClusterVersion is the Cluster.Version for which the decision was made.
	ClusterVersion uint64           `json:"parent"`
	Epoch          uint64           `json:"epoch"`
	Rule           string           `json:"rule"`            // Rule is the ID of the rule that led to the decision.
	Reason         string           `json:"why"`             // Reason becomes the text of the decision's event.
	Findings       []health.Finding `json:"rules,omitempty"` // Findings lists all rules that were evaluated.
	Actions        []PlannedAction  `json:"actions,omitempty"`
	Request        uint64           `json:"request,omitempty"`
	Refuse         bool             `json:"refuse,omitempty"` // Refuse means that Rule refuses the request.
	// AwaitApproval means that the request must wait for approval by a second user.
	AwaitApproval bool `json:"await,omitempty"`
	// JoinAction is the ID of a pending action that already does what the request asks for.
	JoinAction string `json:"join,omitempty"`
}

// PlannedAction is one action of a [Decision].
type PlannedAction struct {
	Kind        string `json:"kind"`
	Host        string `json:"host,omitempty"`
	Member      string `json:"member,omitempty"`
	To          string `json:"to,omitempty"`
	Executor    string `json:"executor,omitempty"`
	RevokeLease bool   `json:"condemn,omitempty"` // RevokeLease ends the primary's lease in the same entry.
	// Replaces is the ID of a pending action that this action takes over.
	Replaces string `json:"replaces,omitempty"`

	// Evidence is the evidence on which an ActionRelease rests.
	Evidence host.Evidence `json:"grade,omitempty"`
	// DeferIf names a condition under which a power-off ends without a command to the device:
	// DeferIfHostAnswers, DeferIfDeviceAnswers, or "" for none.
	DeferIf string `json:"defer_if,omitempty"`
}

// DecisionCmd is the Raft log command that records a decision and starts its actions.
type DecisionCmd struct {
	Decision Decision `json:"plan"`
}

// CommandName returns the name of the command in the Raft log.
func (DecisionCmd) CommandName() string { return "plan" }

// ActionResult is the Raft log command that reports how an action ended. Outcome and EvidenceKind
// are only the executor's claim. Apply may still find that they do not confirm a power-off.
type ActionResult struct {
	Action       string          `json:"action"`
	Executor     string          `json:"executor"`
	Outcome      Outcome         `json:"outcome"`
	EvidenceKind host.Evidence   `json:"grade,omitempty"`
	Reason       string          `json:"reason"`
	Evidence     json.RawMessage `json:"evidence,omitempty"`
	// Paths reports which fence devices succeeded in a power-off, and which failed.
	Paths []host.Observation `json:"paths,omitempty"`
	// Deferred reports that no command was sent because the action's DeferIf condition was met.
	Deferred bool `json:"deferred,omitempty"`
	// SlowOffTimeout is set if a power-off is unconfirmed because a device needs more time than one
	// attempt has. It is the total time that the device may take.
	SlowOffTimeout time.Duration `json:"slow_timeout,omitempty"`
	// TestTime is the part of a power-off that was spent on testing a new device, and that the next
	// failover will not need. It is left out of the duration from which failovers are predicted.
	TestTime time.Duration `json:"test_time,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (ActionResult) CommandName() string { return "finished" }
