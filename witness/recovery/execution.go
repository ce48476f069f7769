package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// Execution is one run of a plan. It has a copy of the steps, so a change of the plan never changes it. It is immutable.
type Execution struct {
	ID             uint64 `json:"id"`   // index of its first entry
	Plan           string `json:"plan"` // a declared one, or a cluster for its generated plan
	Hash           string `json:"hash"` // SHA-256 of aims and steps as they were at the start, but for the best standby
	Mode           string `json:"mode"`
	Drill          string `json:"drill,omitempty"`       // that it is
	FailbackOf     uint64 `json:"failback_of,omitempty"` // the execution that it is the way back of
	To             string `json:"to,omitempty"`          // a site or a member; "" = the best standby of each cluster
	IdempotencyKey string `json:"key,omitempty"`         // idempotency key

	Who        entry.Attribution `json:"who"`
	OnBehalfOf string            `json:"on_behalf_of,omitempty"` // the person for whom a program says that it asks
	Override   []string          `json:"override,omitempty"`     // rules whose no does not count

	// Credential is the author's. Its permissions are checked again before each step.
	Credential entry.Credential `json:"credential,omitzero"`
	// RollbackBy is the operator who asked for a rollback. The rollback uses that operator's
	// permissions. It is nil if the plan itself rolls back.
	RollbackBy *Operator `json:"rollback_by,omitempty"`
	// ExpectedEpochs holds, for each affected cluster, the highest epoch that the execution has seen or
	// caused. It is dropped when the execution ends.
	ExpectedEpochs []cluster.Precondition `json:"expected,omitempty"`

	ConfigVersion uint64           `json:"config"`                  // version of the configuration that aims and steps are from
	Targets       []ClusterTarget  `json:"targets"`                 // by cluster
	Preconditions []health.Finding `json:"preconditions,omitempty"` // as they were judged at the start
	Steps         []*Step          `json:"steps"`                   // those that undo something are added at the end

	State          string          `json:"state"`
	FinalState     string          `json:"ending,omitempty"`    // while it is undoing: the state that follows
	TimedOut       bool            `json:"timed_out,omitempty"` // The dead-man timer has aborted the execution.
	UndoStepsAdded bool            `json:"tidied,omitempty"`    // the steps that undo something are added
	Reason         message.Message `json:"reason,omitzero"`     // it did not complete
	NextStep       message.Message `json:"next_step,omitzero"`  // what a person does now

	Paused *Pause  `json:"paused,omitempty"` // now; its State stays Running
	Pauses []Pause `json:"pauses,omitempty"` // that have ended

	// Times are as State.Elapsed counts, so time without a leader is in them.
	Started  entry.Time `json:"started"`
	Ended    entry.Time `json:"ended,omitempty"`
	Deadline entry.Time `json:"deadline,omitempty"` // the dead-man timer: it is aborted then; 0 = none
	Wall     int64      `json:"wall"`               // Unix milliseconds at Began

	FirstEvent uint64 `json:"first_event"` // its range of the audit chain
	LastEvent  uint64 `json:"last_event"`
}

// Operator is a principal together with the credential that it presented.
type Operator struct {
	Principal  string           `json:"principal,omitempty"`
	Credential entry.Credential `json:"credential,omitzero"`
}

// The states of an execution, and of a step.
const (
	Running    = "running"
	Undoing    = "undoing"     // drains are ended and TTLs raised; in a rollback, clusters are moved back
	Completed  = "completed"   // all steps have ended; those with on_failure: continue may have failed
	Stopped    = "stopped"     // a step failed, or a gate refused
	Aborted    = "aborted"     // by a person, or by the dead-man timer
	RolledBack = "rolled-back" // the clusters are where they were

	Pending = "pending"
	Done    = "done"
	Failed  = "failed"
	Skipped = "skipped"
)

// ClusterTarget is what is fixed for one cluster before the start.
type ClusterTarget struct {
	Cluster string `json:"cluster"`
	Objectives
	Destination string `json:"goal,omitempty"` // the site or member that steps without a target lead to; "" = any other member
	From        string `json:"from,omitempty"` // the holder; of a corosync cluster as its agent says at the first move
	To          string `json:"to,omitempty"`   // the member that Goal meant at the start; "" if no step uses that
	Epoch       uint64 `json:"epoch"`
}

// Step is a step of an execution. Its Needs are written out, and so are its Timeout and OnFailure.
type Step struct {
	StepSpec
	Undoes string `json:"undoes,omitempty"` // the step that it takes back

	State      string     `json:"state"`                // Pending, Running, Done, Failed or Skipped
	Added      entry.Time `json:"added,omitempty"`      // of one that undoes
	Dispatched bool       `json:"dispatched,omitempty"` // false for one that a gate has refused
	Started    entry.Time `json:"started,omitempty"`
	Ended      entry.Time `json:"ended,omitempty"`
	Epoch      uint64     `json:"epoch,omitempty"`   // of its cluster when it began
	From       string     `json:"from,omitempty"`    // the holder when it began
	Target     string     `json:"target,omitempty"`  // the member that To means
	Agent      string     `json:"agent,omitempty"`   // the host whose agent does it
	FencedHost string     `json:"off,omitempty"`     // the host that was on, and that it has ordered off
	Request    uint64     `json:"request,omitempty"` // the order that it placed

	Preconditions     []health.Finding `json:"preconditions,omitempty"` // as they were judged when it began
	Approvals         []Approval       `json:"approvals,omitempty"`
	ApproversNotified int              `json:"approvers_notified,omitempty"` // how many of the line of Approvers have been asked
	Outcome           Outcome          `json:"outcome,omitzero"`
}

// Approval is the word of one person at a gate.
type Approval struct {
	Who        entry.Attribution `json:"who"` // Reason is the comment
	OnBehalfOf string            `json:"on_behalf_of,omitempty"`
	Deny       bool              `json:"deny,omitempty"`
	At         entry.Time        `json:"at"`
	Hash       string            `json:"hash"` // of the execution that they agree to

	// Credential is checked again before each later step.
	Credential entry.Credential `json:"credential,omitzero"`
}

// Outcome is how a step ended.
type Outcome struct {
	// Cause replaces Text if the state machine itself has ended the step. See [Outcome.Summary].
	Cause message.Message `json:"cause,omitzero"`

	OK       bool             `json:"ok,omitempty"`
	Text     string           `json:"text,omitempty"` // one sentence; after a failure it says what to do
	Rule     string           `json:"rule,omitempty"` // that refused
	Findings []health.Finding `json:"findings,omitempty"`
	From     string           `json:"from,omitempty"` // of a move by an agent: the member that ran the resources before

	TargetLag   *StandbyLag  `json:"expected,omitempty"` // of a check: how far behind the target is
	Tables      []TableStats `json:"tables,omitempty"`   // of a check or a verify
	Measurement *Measurement `json:"measured,omitempty"` // of a verify with CheckLoss

	// EffectDelay is how long after its start a drain step began to hold clients back, or let them
	// through. It is 0 if the step changed nothing for them.
	EffectDelay time.Duration `json:"took_effect,omitempty"`
	// Unconfirmed reports that a drain has ended without evidence that all clients reach the primary.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// IsOpen says whether it is not over.
func (e *Execution) IsOpen() bool { return e.State == Running || e.State == Undoing }

// IsFinalizing says whether all that is left of an open execution is waiting for standbys and taking backups. It keeps no other from
// starting then, and is too late for a rollback.
func (e *Execution) IsFinalizing() bool {
	return e.State == Running && len(e.StepsToUndo(StepDrain, DrainBegin)) == 0 && !slices.ContainsFunc(e.Steps, func(s *Step) bool { return !s.HasEnded() && !s.aftercare() })
}

// busy says whether it keeps others from its clusters.
func (e *Execution) busy() bool { return e != nil && e.Mode != ModeAfterFailover && !e.IsFinalizing() }

// Step returns the step with an id, or nil.
func (e *Execution) Step(id string) *Step {
	if i := slices.IndexFunc(e.Steps, func(s *Step) bool { return s.ID == id }); i >= 0 {
		return e.Steps[i]
	}
	return nil
}

// Target returns the aim for a cluster, or nil if the execution does not cover it.
func (e *Execution) Target(cluster string) *ClusterTarget {
	if i := slices.IndexFunc(e.Targets, func(a ClusterTarget) bool { return a.Cluster == cluster }); i >= 0 {
		return &e.Targets[i]
	}
	return nil
}

// HasEnded says whether the step has ended, in whatever way.
func (s *Step) HasEnded() bool { return s.State != Pending && s.State != Running }

// StepKey names one step of one execution to the world outside. Whoever is told twice with one key, by two leaders, acts once.
func StepKey(clusterID, execution uint64, step string) string {
	return fmt.Sprintf("%016x-%d-%s", clusterID, execution, step)
}

// Summary describes the outcome, whether a driver or the state machine has ended the step.
func (o *Outcome) Summary() message.Message { return cmp.Or(o.Cause, message.Text(o.Text)) }
