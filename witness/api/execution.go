package api

import (
	"slices"
	"time"
)

// Execution is one run of a recovery plan, which is a sequence of steps that moves clusters to
// other members or sites.
type Execution struct {
	// ID is the Raft log index at which the execution started.
	ID uint64 `json:"id"`
	// Plan is the name of a configured plan, or the name of a cluster for its generated plan.
	Plan string `json:"plan"`
	// Hash is the SHA-256 hash of the targets and steps at the start.
	Hash string `json:"hash"`
	// Mode is planned, failover, drill or after-failover.
	Mode string `json:"mode"`
	// Drill is the name of the drill that this execution performs, if any.
	Drill string `json:"drill,omitempty"`
	// FailbackOf is the ID of the execution that this execution reverses, or 0.
	FailbackOf uint64 `json:"failback_of,omitempty"`
	// To is the destination site or member. If it is empty, each cluster moves to its best replica.
	To             string `json:"to,omitempty"`
	IdempotencyKey string `json:"key,omitempty"`
	// Who identifies the author.
	Who Attribution `json:"who"`
	// OnBehalfOf is the user for whom a service account claims to act.
	OnBehalfOf string `json:"on_behalf_of,omitempty"`
	// Override lists the IDs of the rules that may fail without stopping the execution.
	Override []string `json:"override,omitempty"`
	// ConfigVersion is the version of the configuration from which the targets and steps were
	// taken.
	ConfigVersion uint64          `json:"config"`
	Targets       []ClusterTarget `json:"targets"`
	// Preconditions has the results of the checks at the start.
	Preconditions []Finding `json:"preconditions,omitempty"`
	// Steps lists the steps of the plan, followed by any steps that undo them.
	Steps []*ExecutionStep `json:"steps"`
	// State is running, undoing, completed, stopped, aborted or rolled-back. A dry run is pending.
	State string `json:"state"`
	// FinalState is the state that follows after the state undoing.
	FinalState    string `json:"ending,omitempty"`
	Reason        string `json:"reason,omitempty" doc:"why the execution did not complete"`
	NextStep      string `json:"next_step,omitempty" doc:"what an operator should do next"`
	Verdict       string `json:"verdict,omitempty" doc:"the result of the drill, such as passed; present after the drill has ended"`
	VerdictReason string `json:"verdict_reason,omitempty" doc:"why the drill did not pass"`
	Finalizing    bool   `json:"finalizing,omitempty" doc:"true if the run is in its final phase, which means that the remaining steps do not affect database clients"`
	// Paused is the current pause, or nil. State remains running during a pause.
	Paused *Pause `json:"paused,omitempty"`
	// Pauses lists the pauses that have ended.
	Pauses  []Pause   `json:"pauses,omitempty"`
	Started time.Time `json:"started,omitzero"`
	// Ended is zero while the execution is open.
	Ended    time.Time `json:"ended,omitzero"`
	Deadline time.Time `json:"deadline,omitzero" doc:"the time at which the execution will be aborted if it has not finished"`
	// FirstEvent and LastEvent are the sequence numbers that delimit the execution in the audit
	// log.
	FirstEvent uint64 `json:"first_event"`
	LastEvent  uint64 `json:"last_event"`
}

// ClusterTarget is a cluster that an execution moves, with its objectives.
type ClusterTarget struct {
	Cluster string `json:"cluster"`
	Tier    string `json:"tier,omitempty"`
	// RTO is the recovery time objective, which is the longest acceptable outage.
	RTO Duration  `json:"rto,omitempty"`
	RPO *Duration `json:"rpo,omitempty" doc:"the recovery point objective (RPO), which is the largest acceptable data loss. The value 0 means that no data may be lost. The field is absent if no RPO is set"`
	// Destination is the site or member to which steps move the cluster by default. If it is empty,
	// any other member is acceptable.
	Destination string `json:"goal,omitempty"`
	// From is the primary before the move.
	From string `json:"from,omitempty"`
	// To is the member that Destination selected at the start. It is empty if no step uses it.
	To string `json:"to,omitempty"`
	// Epoch is the cluster's promotion counter at the start.
	Epoch uint64 `json:"epoch"`
}

// ExecutionStep is one step of an execution. The fields Needs to EscalateAfter are its settings,
// which docs/guides/recovery-plans.md explains. The later fields record its progress.
type ExecutionStep struct {
	ID string `json:"id"`
	// Kind is the type of the step, such as check, approve, switchover or hook.
	Kind        string `json:"kind"`
	Description string `json:"description"`
	Disruptive  bool   `json:"disruptive,omitempty" doc:"true if the step changes a primary or powers a host off"`
	// Needs lists the IDs of the steps that must end first.
	Needs []string `json:"needs,omitempty"`
	// When lists the execution modes in which the step runs. If it is empty, the step runs in all
	// modes.
	When []string `json:"when,omitempty"`
	// Timeout is counted from the start of the step.
	Timeout Duration `json:"timeout,omitempty"`
	// OnFailure is stop, continue or rollback.
	OnFailure string `json:"on_failure,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
	// To is the site or member to which the step moves the cluster.
	To string `json:"to,omitempty"`
	// Host is the host that is powered off or on, or whose agent runs Command.
	Host string `json:"host,omitempty"`
	// Endpoint is the name of the configured endpoint through which the step acts.
	Endpoint string `json:"endpoint,omitempty"`
	// Action is the operation of a drain, dns or fence step, such as begin, lower-ttl or off.
	Action string `json:"action,omitempty"`
	// Command is, for a hook step, the name of a command in the agent's configuration.
	Command string `json:"command,omitempty"`
	// Checks lists the checks of a check or verify step.
	Checks []string `json:"checks,omitempty"`
	// Duration is how long a wait step waits.
	Duration Duration `json:"duration,omitempty"`
	// Until is the condition for which a wait step waits.
	Until string `json:"until,omitempty"`
	// Message is the text that an approve or notify step sends.
	Message string `json:"message,omitempty"`
	// Approvers lists the roles or principals that may approve. If it is empty, any user with the
	// permission may approve.
	Approvers []string `json:"approvers,omitempty"`
	// RequiredApprovals is the number of different users who must approve.
	RequiredApprovals int `json:"required_approvals,omitempty"`
	// EscalateAfter is the interval after which the next entry of Approvers is notified.
	EscalateAfter Duration `json:"escalate_after,omitempty"`
	// Undoes is the ID of the step that this step reverses.
	Undoes string `json:"undoes,omitempty"`
	// State is pending, running, done, failed or skipped.
	State string `json:"state"`
	// Dispatched is true once the step has started its work. It stays false if a precondition
	// refused the step.
	Dispatched bool      `json:"dispatched,omitempty"`
	Started    time.Time `json:"started,omitzero"`
	Ended      time.Time `json:"ended,omitzero"`
	// Epoch is the cluster's promotion counter when the step started.
	Epoch uint64 `json:"epoch,omitempty"`
	// From is the primary when the step started.
	From string `json:"from,omitempty"`
	// Target is the member that To selected.
	Target string `json:"target,omitempty"`
	// Agent is the host whose agent performs the step.
	Agent string `json:"agent,omitempty"`
	// FencedHost is the running host whose power-off the step requested.
	FencedHost string `json:"off,omitempty"`
	// Request is the ID of the [Request] that the step submitted.
	Request uint64 `json:"request,omitempty"`
	// Preconditions has the results of the checks at the start of the step.
	Preconditions []Finding      `json:"preconditions,omitempty"`
	Approvals     []StepApproval `json:"approvals,omitempty"`
	// ApproversNotified is the number of entries of Approvers that have been notified.
	ApproversNotified int         `json:"approvers_notified,omitempty"`
	Outcome           StepOutcome `json:"outcome,omitzero"`
}

// StepApproval is one user's decision at an approval step.
type StepApproval struct {
	Who Attribution `json:"who"`
	// OnBehalfOf is the user for whom a service account claims to act.
	OnBehalfOf string `json:"on_behalf_of,omitempty"`
	// Deny is true if the user refused the approval.
	Deny bool `json:"deny,omitempty"`
	// Hash is the [Execution.Hash] to which the decision applies.
	Hash string    `json:"hash"`
	Time time.Time `json:"time"`
}

// Pause is a period in which an execution starts no steps.
type Pause struct {
	// By is the user who paused the execution.
	By     string `json:"by"`
	Reason string `json:"reason"`
	// Index is the Raft log index at which the pause started.
	Index uint64 `json:"index"`
	// ResumedBy is the user who resumed the execution. It is empty if the execution ended while it
	// was paused.
	ResumedBy string    `json:"resumed_by,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Until     time.Time `json:"until,omitzero" doc:"the deadline for resuming the paused recovery plan. If the plan is still paused at this time, it is aborted"`
	Ended     time.Time `json:"ended,omitzero"`
}

// StepOutcome is the result of a step.
type StepOutcome struct {
	// OK is true if the step succeeded.
	OK bool `json:"ok,omitempty"`
	// Text is the result in one sentence. After a failure, it gives the next step.
	Text string `json:"text,omitempty"`
	// Rule is the ID of the rule that refused the step.
	Rule     string    `json:"rule,omitempty"`
	Findings []Finding `json:"findings,omitempty"`
	// From is, for a move by an agent, the member that ran the resources before.
	From string `json:"from,omitempty"`
	// TargetLag is, for a check step, the replication lag of the target.
	TargetLag *StandbyLag `json:"expected,omitempty"`
	// Tables describes the tables that a check or verify step has read.
	Tables []TableSummary `json:"tables,omitempty"`
	// Measurement is, for a verify step, the measured outage and data loss.
	Measurement *Measurement `json:"measured,omitempty"`
	// EffectDelay is the time from the start of a drain step until it blocked or resumed client
	// traffic. It is 0 if the step changed nothing for clients.
	EffectDelay Duration `json:"took_effect,omitempty"`
	// Unconfirmed is true if a drain has ended without evidence that all clients reach the primary.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// IsOpen reports whether the execution is still running or undoing its steps.
func (e *Execution) IsOpen() bool { return e.State == "running" || e.State == "undoing" }

// Step returns the step with the given ID, or nil.
func (e *Execution) Step(id string) *ExecutionStep {
	if i := slices.IndexFunc(e.Steps, func(s *ExecutionStep) bool { return s.ID == id }); i >= 0 {
		return e.Steps[i]
	}
	return nil
}

// Target returns the target of the given cluster, or nil.
func (e *Execution) Target(cluster string) *ClusterTarget {
	if i := slices.IndexFunc(e.Targets, func(a ClusterTarget) bool { return a.Cluster == cluster }); i >= 0 {
		return &e.Targets[i]
	}
	return nil
}

// HasEnded reports whether the step is done, has failed or was skipped.
func (s *ExecutionStep) HasEnded() bool { return s.State != "pending" && s.State != "running" }
