package api

import "time"

// PlanView is the summary of a recovery plan in a list.
type PlanView struct {
	Name string `json:"name"`
	// Clusters lists the clusters that the plan moves.
	Clusters      []string `json:"clusters"`
	Generated     bool     `json:"generated" doc:"true if Quorate generated the plan's steps, because the configuration defines none"`
	LastExecution uint64   `json:"last,omitempty" doc:"the ID of the plan's latest execution"`
}

// PlansBody lists the configured recovery plans, and the generated plan of each cluster.
type PlansBody struct {
	Meta
	Pagination
	Plans []PlanView `json:"plans"`
}

// StartExecutionRequest starts an execution of a recovery plan, or a dry run of it.
type StartExecutionRequest struct {
	To string `json:"to,omitempty" maxLength:"63" doc:"the site or member to move the clusters to; by default, each cluster moves to its best replica"`
	// Mode is planned or failover. A failover powers off the primaries that are not at the target,
	// and loses any writes that have not reached a replica.
	Mode     string   `json:"mode,omitempty" enum:"planned,failover"`
	By       string   `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason   string   `json:"reason,omitempty" doc:"the reason for the request, which is recorded in the audit log; required except for a dry run"`
	Override []string `json:"override,omitempty" maxItems:"19" doc:"the IDs of the safety rules to override"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"show the steps, and check the preconditions and endpoints, without changing anything"`
	// Hash is the hash from a dry run; the execution is refused if the plan, the primaries or the
	// targets have changed since.
	Hash string `json:"hash,omitempty" maxLength:"64"`
}

// DrillView is the status of a configured drill, which is a scheduled or manual test of recovery.
type DrillView struct {
	Name string `json:"name"`
	// Kind is the type of the drill, such as dry-run, switchover or fence-test.
	Kind          string    `json:"kind"`
	Clusters      []string  `json:"clusters"`
	Interval      string    `json:"interval,omitempty" doc:"how often the drill runs; absent if it only runs manually"`
	From          time.Time `json:"from,omitzero" doc:"the earliest time at which the next scheduled run can start; absent if none is scheduled"`
	Until         time.Time `json:"until,omitzero" doc:"the deadline for starting the next scheduled run; if the run has not started by then, it counts as missed"`
	BlockedReason string    `json:"blocked_by,omitempty" doc:"why the drill could not start at its scheduled time"`
	Running       uint64    `json:"running,omitempty" doc:"the ID of the drill's current run (its execution ID); absent if the drill is not running"`
	// LastResult is nil if the drill has no result yet, or if the caller may not read that result.
	LastResult *DrillResult `json:"last,omitempty"`
}

// DrillsBody lists the drills that the caller may see.
type DrillsBody struct {
	Meta
	Drills []DrillView `json:"drills"`
}

// DrillHistoryBody contains the results and trends of past drills.
type DrillHistoryBody struct {
	Meta
	Results []*DrillResult `json:"results" doc:"oldest first"`
	Drills  []DrillSummary `json:"drills"`
	Year    int            `json:"year" doc:"the calendar year that the list 'not_tested' covers"`
	// NotTested describes the tests that were not run in Year, or that never passed. Dry runs do
	// not count as tests.
	NotTested []string `json:"not_tested"`
}

// DrillRequest gives the author and the reason of an operation on a drill, such as starting it.
type DrillRequest struct {
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
}

// DrillSkipRequest skips one scheduled run of a drill.
type DrillSkipRequest struct {
	DrillRequest
	ScheduledAt time.Time `json:"from,omitzero" doc:"the start time of the scheduled run to skip; by default, the next run"`
}

// CommitResponse is the response to a change that was committed to the Raft log.
type CommitResponse struct {
	Meta
	ID uint64 `json:"id" doc:"the Raft log index of the change; if the request started a drill, this is also the ID of that run (its execution ID)"`
}

// ExecutionBody contains one execution of a recovery plan and its progress.
type ExecutionBody struct {
	Meta
	// Execution is the execution of the plan. For a dry run, the execution has no ID, is pending,
	// and contains the results of its initial checks.
	Execution  *Execution        `json:"execution"`
	Waiting    map[string]string `json:"waiting,omitempty" doc:"what each waiting step is waiting for, by step ID"`
	CanApprove []string          `json:"can_approve,omitempty" doc:"the approval steps that the caller can approve now; present only in the response to a GET request"`
	// Queued is true for an abort without a Raft leader. This witness resumes client traffic on its
	// own, and commits the abort when there is a leader again.
	Queued    bool           `json:"queued,omitempty"`
	Forecasts []PlanForecast `json:"forecasts,omitempty" doc:"for a dry run: the expected effect on each cluster"`
	// PreviousDurations lists, for a dry run, the durations of the plan's last three executions in
	// seconds, newest first, without the time spent waiting for operators.
	PreviousDurations []Duration `json:"previous_durations,omitempty"`
}

// ExecutionsBody lists the executions that are still stored.
type ExecutionsBody struct {
	Meta
	Pagination
	Executions []*Execution `json:"executions" doc:"the runs of recovery plans and drills (executions), newest first; by default, at most 20 are returned"`
}

// StepApprovalRequest approves or denies an approval step of an execution.
type StepApprovalRequest struct {
	Step string `json:"step,omitempty" maxLength:"200" doc:"the ID of the approval step; required only if several steps are waiting for approval"`
	// By is the user who approves or denies, who must not be the user who started the execution; an
	// authenticated principal is recorded under its own name.
	By     string `json:"by,omitempty"`
	Reason string `json:"reason" doc:"a comment for the audit log"`
}

// AbortRequest ends an execution early.
type AbortRequest struct {
	// Rollback also moves the clusters back, and powers on the hosts that fence steps have powered
	// off; this requires the same permissions as starting the execution.
	Rollback bool   `json:"rollback,omitempty"`
	By       string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason   string `json:"reason" minLength:"1" doc:"the reason for the request, which is recorded in the audit log"`
}

// PauseRequest pauses or resumes an execution.
type PauseRequest struct {
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason" minLength:"1" doc:"the reason for the request, which is recorded in the audit log"`
}

// ReportNoteRequest adds a note to a report, for information that only an operator can supply.
type ReportNoteRequest struct {
	// Kind is the kind of note. The value done records the result of an action item. accepted
	// records that the author accepts the result of the report.
	Kind   string `json:"kind" enum:"scenario,assumption,third-party,observation,action,done,accepted"`
	Text   string `json:"text" maxLength:"500"`
	Owner  string `json:"owner,omitempty" maxLength:"200" doc:"for a note that records an action item: the person who is responsible for it"`
	Due    string `json:"due,omitempty" maxLength:"10" doc:"the due date of an action item, such as 2027-03-31"`
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason,omitempty" doc:"the reason for the request, which is recorded in the audit log"`
}

// TasksBody lists the running steps that one agent has to perform.
type TasksBody struct {
	Meta
	Tasks []Task `json:"tasks" doc:"the tasks (recovery plan steps) that this agent must run. Each task has a unique 'key' and must run only once. The list may be stale, so fetch it with consistent=true before you start or stop a task"`
}

// TaskOutcomeResponse is the response to a [TaskOutcome]. Only the first outcome of a step is
// recorded.
type TaskOutcomeResponse struct {
	Meta
	Accepted bool `json:"accepted" doc:"true if the reported outcome was recorded; false if it was ignored because the step had already ended"`
}
