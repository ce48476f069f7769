package cluster

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Outcome is how an action ended.
type Outcome string

// The outcomes. Only Confirmed unlocks anything.
const (
	OutcomePending   Outcome = "pending"
	OutcomeConfirmed Outcome = "confirmed" // done and read back independently
	OutcomeRefused   Outcome = "refused"   // the device or a rule said no
	OutcomeUnknown   Outcome = "unknown"   // a time-out, a lie, a vanished device
)

// The kinds of action.
const (
	ActionFenceOff   = "fence-off"
	ActionFenceOn    = "fence-on"
	ActionRelease    = "release"    // effect in the log only
	ActionRevoke     = "revoke"     // effect in the log only: the primary's lease ends early
	ActionSwitchover = "switchover" // effect in the log only
)

// Action is one intended deed. Its id is the index of the entry that made it
// and its place in the plan.
type Action struct {
	ID             string          `json:"id"`
	Index          uint64          `json:"index"` // of that entry
	Kind           string          `json:"kind"`
	Host           string          `json:"host,omitempty"`
	Cluster        string          `json:"cluster,omitempty"`
	Epoch          uint64          `json:"epoch,omitempty"`    // of the cluster when it was planned
	Executor       string          `json:"executor,omitempty"` // a witness; "" = whoever leads
	Request        uint64          `json:"request,omitempty"`  // the first that asked for it; 0 = the witnesses decided it themselves
	Outcome        Outcome         `json:"outcome"`
	EvidenceKind   host.Evidence   `json:"grade,omitempty"`
	Reason         message.Message `json:"reason,omitzero"`
	Evidence       json.RawMessage `json:"evidence,omitempty"` // what the devices said; kept for people, and read by no rule
	PlannedAt      entry.Time      `json:"planned"`
	Wall           int64           `json:"wall"`                 // Unix milliseconds at Planned
	EndedWall      int64           `json:"ended_wall,omitempty"` // Unix milliseconds at Ended
	EndedAt        entry.Time      `json:"ended,omitempty"`
	ExecutedBy     string          `json:"by,omitempty"`    // the witness that did it
	Rule           string          `json:"rule,omitempty"`  // that led to it
	DecisionReason string          `json:"why,omitempty"`   // as the plan said
	Timeout        time.Duration   `json:"limit,omitempty"` // how long it may take, if the order said so

	Leaderless time.Duration `json:"leaderless,omitempty"` // State.Leaderless when it was planned
	Cancelable bool          `json:"revocable,omitempty"`  // no device was told, and none is before the entry Begin

	// DeferIf is copied from the PlannedAction.
	DeferIf string `json:"defer_if,omitempty"`
}

// Decision is a decision: what shall happen, why, and on which state it rests.
//
// Decision and intent are one entry, so whoever leads next needs no hand-over. A plan without actions records that a rule holds.
type Decision struct {
	ID             uint64           `json:"id,omitempty"` // index of its entry
	Cluster        string           `json:"cluster"`      // "" for a host that is in none
	ClusterVersion uint64           `json:"parent"`       // Cluster.Version that it was made for
	Epoch          uint64           `json:"epoch"`
	Rule           string           `json:"rule"`            // the rule that led to it
	Reason         string           `json:"why"`             // becomes the text of its event
	Findings       []health.Finding `json:"rules,omitempty"` // all rules that were evaluated
	Actions        []PlannedAction  `json:"actions,omitempty"`
	Request        uint64           `json:"request,omitempty"`
	Refuse         bool             `json:"refuse,omitempty"` // the request is refused by Rule
	AwaitApproval  bool             `json:"await,omitempty"`  // the request waits for a second person
	JoinAction     string           `json:"join,omitempty"`   // pending action that already does what the request asks
}

// PlannedAction is one action of a plan.
type PlannedAction struct {
	Kind        string `json:"kind"`
	Host        string `json:"host,omitempty"`
	Member      string `json:"member,omitempty"`
	To          string `json:"to,omitempty"`
	Executor    string `json:"executor,omitempty"`
	RevokeLease bool   `json:"condemn,omitempty"`  // the holder's lease dies with this entry
	Replaces    string `json:"replaces,omitempty"` // pending action that this one takes over

	// Evidence is the evidence on which an ActionRelease rests.
	Evidence host.Evidence `json:"grade,omitempty"`
	// DeferIf names a condition under which a power-off ends without a command to the device:
	// DeferIfHostAnswers, DeferIfDeviceAnswers, or "" for none.
	DeferIf string `json:"defer_if,omitempty"`
}

// DecisionCmd is a decision together with the intent to carry it out.
type DecisionCmd struct {
	Decision Decision `json:"plan"`
}

func (DecisionCmd) CommandName() string { return "plan" }

// ActionResult reports how an action ended.
// Outcome and Grade are the executor's claim: Apply may still find that they prove nothing.
type ActionResult struct {
	Action       string          `json:"action"`
	Executor     string          `json:"executor"`
	Outcome      Outcome         `json:"outcome"`
	EvidenceKind host.Evidence   `json:"grade,omitempty"`
	Reason       string          `json:"reason"`
	Evidence     json.RawMessage `json:"evidence,omitempty"`
	// Paths says which devices did their part in a power-off, and which did not.
	Paths []host.Observation `json:"paths,omitempty"`
	// Deferred reports that no command was sent because the action's DeferIf condition was met.
	Deferred bool `json:"deferred,omitempty"`
}

func (ActionResult) CommandName() string { return "finished" }
