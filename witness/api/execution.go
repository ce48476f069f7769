package api

import (
	"slices"
	"time"
)

// Execution is one run of a recovery plan.
type Execution struct {
	ID             uint64           `json:"id"`
	Plan           string           `json:"plan"`
	Hash           string           `json:"hash"`
	Mode           string           `json:"mode"`
	Drill          string           `json:"drill,omitempty"`
	FailbackOf     uint64           `json:"failback_of,omitempty"`
	To             string           `json:"to,omitempty"`
	IdempotencyKey string           `json:"key,omitempty"`
	Who            Attribution      `json:"who"`
	OnBehalfOf     string           `json:"on_behalf_of,omitempty"`
	Override       []string         `json:"override,omitempty"`
	ConfigVersion  uint64           `json:"config"`
	Targets        []ClusterTarget  `json:"targets"`
	Preconditions  []Finding        `json:"preconditions,omitempty"`
	Steps          []*ExecutionStep `json:"steps"`
	State          string           `json:"state"`
	FinalState     string           `json:"ending,omitempty"`
	Reason         string           `json:"reason,omitempty" doc:"why the execution did not complete"`
	NextStep       string           `json:"next_step,omitempty" doc:"what an operator should do next"`
	Verdict        string           `json:"verdict,omitempty" doc:"the result of a drill that has ended"`
	VerdictReason  string           `json:"verdict_reason,omitempty" doc:"why the drill did not pass"`
	Finalizing     bool             `json:"finalizing,omitempty" doc:"only steps that do not affect clients remain"`
	Paused         *Pause           `json:"paused,omitempty"`
	Pauses         []Pause          `json:"pauses,omitempty"`
	Started        time.Time        `json:"started,omitzero"`
	Ended          time.Time        `json:"ended,omitzero"`
	Deadline       time.Time        `json:"deadline,omitzero" doc:"when the execution is aborted"`
	FirstEvent     uint64           `json:"first_event"`
	LastEvent      uint64           `json:"last_event"`
}

// ClusterTarget is a cluster that an execution moves, with its objectives.
type ClusterTarget struct {
	Cluster     string    `json:"cluster"`
	Tier        string    `json:"tier,omitempty"`
	RTO         Duration  `json:"rto,omitempty"`
	RPO         *Duration `json:"rpo,omitempty" doc:"absent without an objective; 0 allows no loss"`
	Destination string    `json:"goal,omitempty"`
	From        string    `json:"from,omitempty"`
	To          string    `json:"to,omitempty"`
	Epoch       uint64    `json:"epoch"`
}

// ExecutionStep is one step of an execution. docs/guides/recovery-plans.md explains the settings.
type ExecutionStep struct {
	ID                string         `json:"id"`
	Kind              string         `json:"kind"`
	Description       string         `json:"description"`
	Disruptive        bool           `json:"disruptive,omitempty" doc:"the step changes a primary or powers a host off"`
	Needs             []string       `json:"needs,omitempty"`
	When              []string       `json:"when,omitempty"`
	Timeout           Duration       `json:"timeout,omitempty"`
	OnFailure         string         `json:"on_failure,omitempty"`
	Cluster           string         `json:"cluster,omitempty"`
	To                string         `json:"to,omitempty"`
	Host              string         `json:"host,omitempty"`
	Endpoint          string         `json:"endpoint,omitempty"`
	Action            string         `json:"action,omitempty"`
	Command           string         `json:"command,omitempty"`
	Checks            []string       `json:"checks,omitempty"`
	Duration          Duration       `json:"duration,omitempty"`
	Until             string         `json:"until,omitempty"`
	Message           string         `json:"message,omitempty"`
	Approvers         []string       `json:"approvers,omitempty"`
	RequiredApprovals int            `json:"required_approvals,omitempty"`
	EscalateAfter     Duration       `json:"escalate_after,omitempty"`
	Undoes            string         `json:"undoes,omitempty"`
	State             string         `json:"state"`
	Dispatched        bool           `json:"dispatched,omitempty"`
	Started           time.Time      `json:"started,omitzero"`
	Ended             time.Time      `json:"ended,omitzero"`
	Epoch             uint64         `json:"epoch,omitempty"`
	From              string         `json:"from,omitempty"`
	Target            string         `json:"target,omitempty"`
	Agent             string         `json:"agent,omitempty"`
	FencedHost        string         `json:"off,omitempty"`
	Request           uint64         `json:"request,omitempty"`
	Preconditions     []Finding      `json:"preconditions,omitempty"`
	Approvals         []StepApproval `json:"approvals,omitempty"`
	ApproversNotified int            `json:"approvers_notified,omitempty"`
	Outcome           StepOutcome    `json:"outcome,omitzero"`
}

// StepApproval is one user's decision at an approval step.
type StepApproval struct {
	Who        Attribution `json:"who"`
	OnBehalfOf string      `json:"on_behalf_of,omitempty"`
	Deny       bool        `json:"deny,omitempty"`
	Hash       string      `json:"hash"`
	Time       time.Time   `json:"time"`
}

// Pause is a period in which an execution starts no steps.
type Pause struct {
	By        string    `json:"by"`
	Reason    string    `json:"reason"`
	Index     uint64    `json:"index"`
	ResumedBy string    `json:"resumed_by,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Until     time.Time `json:"until,omitzero" doc:"when the execution is aborted unless it is resumed"`
	Ended     time.Time `json:"ended,omitzero"`
}

// StepOutcome is the result of a step.
type StepOutcome struct {
	OK          bool           `json:"ok,omitempty"`
	Text        string         `json:"text,omitempty"`
	Rule        string         `json:"rule,omitempty"`
	Findings    []Finding      `json:"findings,omitempty"`
	From        string         `json:"from,omitempty"`
	TargetLag   *StandbyLag    `json:"expected,omitempty"`
	Tables      []TableSummary `json:"tables,omitempty"`
	Measurement *Measurement   `json:"measured,omitempty"`
	EffectDelay Duration       `json:"took_effect,omitempty"`
	Unconfirmed bool           `json:"unconfirmed,omitempty"`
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
