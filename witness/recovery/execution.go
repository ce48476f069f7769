package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// Execution is one run of a plan. It has its own copy of the steps, so changing the plan does not
// affect it. A stored Execution is immutable: the state machine modifies a clone and stores that.
type Execution struct {
	ID uint64 `json:"id"` // ID is the index of the Raft log entry that started the execution.
	// Plan names a configured plan, or a cluster whose generated plan is used.
	Plan string `json:"plan"`
	// Hash is the SHA-256 of the targets and steps at the start, without the chosen standbys.
	Hash string `json:"hash"`
	Mode string `json:"mode"`
	// Drill names the drill that this execution performs, if any.
	Drill string `json:"drill,omitempty"`
	// Fault is the network fault of a partition or delay drill, and nil for any other execution.
	Fault *NetworkFault `json:"fault,omitempty"`
	// FailbackOf is the ID of the execution that this one reverses, or 0.
	FailbackOf uint64 `json:"failback_of,omitempty"`
	// To is a site or a member. "" selects the best standby of each cluster.
	To string `json:"to,omitempty"`
	// IdempotencyKey lets a principal repeat its request without starting a second execution.
	IdempotencyKey string `json:"key,omitempty"`

	Who entry.Attribution `json:"who"`
	// OnBehalfOf is the user for whom a service account claims to act.
	OnBehalfOf string `json:"on_behalf_of,omitempty"`
	// Override lists the rules whose refusals are ignored.
	Override []string `json:"override,omitempty"`

	// Credential is the credential of the author, whose permissions are checked again before each
	// step.
	Credential entry.Credential `json:"credential,omitzero"`
	// RollbackBy is the operator who asked for a rollback. The rollback uses that operator's
	// permissions. It is nil if the plan itself rolls back.
	RollbackBy *Operator `json:"rollback_by,omitempty"`
	// ExpectedEpochs holds, for each affected cluster, the highest epoch that the execution has
	// seen or caused. In a start command, it holds the epochs that the author saw. It is dropped
	// when the execution ends.
	ExpectedEpochs []cluster.Precondition `json:"expected,omitempty"`

	// ConfigVersion is the version of the configuration that the targets and steps come from.
	ConfigVersion uint64          `json:"config"`
	Targets       []ClusterTarget `json:"targets"` // Targets has one element for each cluster of the plan.
	// Preconditions holds the results of the checks before the start.
	Preconditions []health.Finding `json:"preconditions,omitempty"`
	// Steps holds the steps of the plan, followed by any undo steps.
	Steps []*Step `json:"steps"`

	State string `json:"state"`
	// FinalState is the state in which the execution will end. It is set only while State is
	// Undoing.
	FinalState string `json:"ending,omitempty"`
	// TimedOut reports that the execution timer has aborted the execution.
	TimedOut bool `json:"timed_out,omitempty"`
	// UndoStepsAdded reports that the undo steps, if any are needed, have been added to Steps.
	UndoStepsAdded bool `json:"tidied,omitempty"`
	// Reason explains why the execution did not complete, or which steps failed.
	Reason message.Message `json:"reason,omitzero"`
	// Remediation tells the operator what to do after the execution has ended.
	Remediation message.Message `json:"next_step,omitzero"`

	// Paused is the current pause, or nil. State remains Running during a pause.
	Paused *Pause  `json:"paused,omitempty"`
	Pauses []Pause `json:"pauses,omitempty"` // Pauses holds the pauses that have ended.

	// Started, Ended and Deadline use the log's Elapsed clock, which includes time without a Raft
	// leader.
	Started entry.Time `json:"started"`
	Ended   entry.Time `json:"ended,omitempty"`
	// Deadline is when the execution is aborted. 0 means never.
	Deadline entry.Time `json:"deadline,omitempty"`
	Wall     int64      `json:"wall"` // Wall is the start time in Unix milliseconds.

	// FirstEvent and LastEvent delimit the execution's events in the audit log.
	FirstEvent uint64 `json:"first_event"`
	LastEvent  uint64 `json:"last_event"`
}

// Operator is a principal together with the credential that it presented.
type Operator struct {
	Principal  string           `json:"principal,omitempty"`
	Credential entry.Credential `json:"credential,omitzero"`
}

// These are the states of an execution. A step is Pending, Running, Done, Failed or Skipped.
const (
	Running    = "running"
	Undoing    = "undoing"     // Drains are ended and TTLs restored. A rollback also restores the primaries.
	Completed  = "completed"   // All steps have ended. Those with on_failure: continue may have failed.
	Stopped    = "stopped"     // A step or a precondition has failed.
	Aborted    = "aborted"     // An operator or the execution timer has ended the execution.
	RolledBack = "rolled-back" // The clusters have their original primaries again.

	Pending = "pending"
	Done    = "done"
	Failed  = "failed"
	Skipped = "skipped"
)

// ClusterTarget holds the parameters of an execution for one cluster. They are set before the
// start.
type ClusterTarget struct {
	Cluster string `json:"cluster"`
	Objectives
	// Destination is the site or member for steps that have no target of their own. "" allows any
	// member other than From.
	Destination string `json:"goal,omitempty"`
	// From is the original primary. For a corosync cluster, it is set at the first change of
	// primary, as reported by the agent.
	From string `json:"from,omitempty"`
	// To is the member that Destination resolved to at the start, or "" if no step uses
	// Destination.
	To string `json:"to,omitempty"`
	// Epoch is the cluster's epoch at the start. It increases with every promotion.
	Epoch uint64 `json:"epoch"`
}

// Step is a step of an execution. The defaults of its Needs, Timeout and OnFailure are filled in.
type Step struct {
	StepSpec
	Undoes string `json:"undoes,omitempty"` // Undoes is the ID of the step that this step reverses, or "".

	State string     `json:"state"`           // State is Pending, Running, Done, Failed or Skipped.
	Added entry.Time `json:"added,omitempty"` // Added is when an undo step was added to the execution.
	// Dispatched reports that the step has started. It stays false if a precondition refused the
	// step.
	Dispatched bool       `json:"dispatched,omitempty"`
	Started    entry.Time `json:"started,omitempty"`
	Ended      entry.Time `json:"ended,omitempty"`
	Epoch      uint64     `json:"epoch,omitempty"`  // Epoch is the cluster's epoch when the step started.
	From       string     `json:"from,omitempty"`   // From is the primary when the step started.
	Target     string     `json:"target,omitempty"` // Target is the member that To resolved to.
	Agent      string     `json:"agent,omitempty"`  // Agent is the host whose agent performs the step.
	// FencedHost is the running host whose power-off the step has requested.
	FencedHost string `json:"off,omitempty"`
	// Request is the ID of the switchover or fence request that the step submitted, or 0.
	Request uint64 `json:"request,omitempty"`

	// Preconditions holds the results of the checks before the step started.
	Preconditions []health.Finding `json:"preconditions,omitempty"`
	Approvals     []Approval       `json:"approvals,omitempty"`
	// ApproversNotified is the number of Approvers, from the start of the list, who have been
	// notified.
	ApproversNotified int     `json:"approvers_notified,omitempty"`
	Outcome           Outcome `json:"outcome,omitzero"`
}

// Approval is one user's approval or denial of an approval step.
type Approval struct {
	Who        entry.Attribution `json:"who"` // Who.Reason holds the user's comment.
	OnBehalfOf string            `json:"on_behalf_of,omitempty"`
	Deny       bool              `json:"deny,omitempty"`
	At         entry.Time        `json:"at"`
	// Hash is the hash of the execution that the user has approved.
	Hash string `json:"hash"`

	// Credential is checked again before each later step.
	Credential entry.Credential `json:"credential,omitzero"`
}

// Outcome is how a step ended.
type Outcome struct {
	// Cause replaces Text if the state machine itself has ended the step. See [Outcome.Summary].
	Cause message.Message `json:"cause,omitzero"`

	OK bool `json:"ok,omitempty"`
	// Text is one sentence. After a failure, it tells the operator what to do.
	Text     string           `json:"text,omitempty"`
	Rule     string           `json:"rule,omitempty"` // Rule is the ID of the rule that refused the step.
	Findings []health.Finding `json:"findings,omitempty"`
	// From is the member that ran the resources before an agent moved them.
	From string `json:"from,omitempty"`

	// TargetLag is the replication lag of the target, as found by a check step.
	TargetLag *StandbyLag  `json:"expected,omitempty"`
	Tables    []TableStats `json:"tables,omitempty"` // Tables is set by check and verify steps.
	// Measurement is set by a verify step with CheckLoss.
	Measurement *Measurement `json:"measured,omitempty"`

	// EffectDelay is how long after its start a drain step began to hold clients back, or let them
	// through. It is 0 if the step changed nothing for them.
	EffectDelay time.Duration `json:"took_effect,omitempty"`
	// Unconfirmed reports that a drain has ended without evidence that all clients reach the
	// primary.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// IsOpen reports whether the execution has not ended yet.
func (e *Execution) IsOpen() bool { return e.State == Running || e.State == Undoing }

// describeState returns a predicate, such as "has already completed", that explains why an execution
// is not running.
func (e *Execution) describeState() string {
	switch e.State {
	case Undoing:
		if e.FinalState == RolledBack {
			return "is already being rolled back"
		}
		return "is already cleaning up before it ends"
	case Completed:
		return "has already completed"
	case Stopped:
		return "has already stopped after a failure"
	case Aborted:
		return "was already aborted"
	case RolledBack:
		return "was already rolled back"
	}
	return "is not running"
}

// IsFinalizing reports whether a running execution has no active drain, and only has to wait for
// standbys and take backups. It then no longer blocks other executions, and can no longer be rolled
// back.
func (e *Execution) IsFinalizing() bool {
	if e.State != Running || len(e.StepsToUndo(StepDrain, DrainBegin)) > 0 {
		return false
	}
	return !slices.ContainsFunc(e.Steps, func(s *Step) bool { return !s.HasEnded() && !s.isFinalization() })
}

// blocksOtherExecutions reports whether an open execution prevents others from starting on its
// clusters. A follow-up execution (ModeAfterFailover) does not, because it changes no primary. The
// result is false if e is nil.
func (e *Execution) blocksOtherExecutions() bool {
	return e != nil && e.Mode != ModeAfterFailover && !e.IsFinalizing()
}

// Step returns the step with an ID, or nil.
func (e *Execution) Step(id string) *Step {
	if i := slices.IndexFunc(e.Steps, func(s *Step) bool { return s.ID == id }); i >= 0 {
		return e.Steps[i]
	}
	return nil
}

// Target returns the parameters for a cluster, or nil if the execution does not cover the cluster.
func (e *Execution) Target(cluster string) *ClusterTarget {
	if i := slices.IndexFunc(e.Targets, func(a ClusterTarget) bool { return a.Cluster == cluster }); i >= 0 {
		return &e.Targets[i]
	}
	return nil
}

// HasEnded reports whether the step has succeeded, has failed or was skipped.
func (s *Step) HasEnded() bool { return s.State != Pending && s.State != Running }

// StepKey returns the idempotency key that identifies one step of one execution to external
// systems. A system that receives the same key twice, from two Raft leaders, should act only once.
// clusterID identifies the witness cluster.
func StepKey(clusterID, execution uint64, step string) string {
	return fmt.Sprintf("%016x-%d-%s", clusterID, execution, step)
}

// Summary describes the outcome, whether a driver or the state machine has ended the step.
func (o *Outcome) Summary() message.Message {
	if o.Cause != message.None {
		return o.Cause
	}
	return message.Text(o.Text)
}
