package api

import "time"

// PlanView is a plan in a list.
type PlanView struct {
	Name      string   `json:"name"`
	Clusters  []string `json:"clusters"`
	Generated bool     `json:"generated" doc:"nobody has written its steps"`
	Last      uint64   `json:"last,omitempty" doc:"its latest execution"`
}

// PlansBody has the declared plans, and that of each cluster.
type PlansBody struct {
	Meta
	More
	Plans []PlanView `json:"plans"`
}

// StartOrder asks for an execution.
type StartOrder struct {
	To       string   `json:"to,omitempty" maxLength:"63" doc:"the site or member that the clusters go to; without it, the best standby of each"`
	Mode     string   `json:"mode,omitempty" enum:"planned,failover" doc:"failover: holders that are not at the target are powered off, and what has not reached a standby is lost"`
	By       string   `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason   string   `json:"reason,omitempty" doc:"why, for the record; only a dry run needs none"`
	Override []string `json:"override,omitempty" maxItems:"19" doc:"ids of the rules to override; each must be named"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"say what would be done, judge the gates and ask the endpoints; change nothing"`
	Hash     string   `json:"hash,omitempty" maxLength:"64" doc:"that of a dry run: start nothing if plan, holders or targets are others by now"`
}

// DrillBody is one declared drill.
type DrillBody struct {
	Name     string       `json:"name"`
	Kind     string       `json:"kind"`
	Clusters []string     `json:"clusters"`
	Every    string       `json:"every,omitempty" doc:"absent if it is only run by hand"`
	From     time.Time    `json:"from,omitzero" doc:"from when its next date is; absent if it has none"`
	Until    time.Time    `json:"until,omitzero" doc:"after when that is missed"`
	Held     string       `json:"held,omitempty" doc:"why it could not begin when its date came"`
	Running  uint64       `json:"running,omitempty" doc:"its execution, while it runs"`
	Last     *DrillResult `json:"last,omitempty"`
}

// DrillsBody are all drills that the reader may see.
type DrillsBody struct {
	Meta
	Drills []DrillBody `json:"drills"`
}

// DrillHistoryBody is what came of drills.
type DrillHistoryBody struct {
	Meta
	Results   []*DrillResult `json:"results" doc:"the oldest first"`
	Drills    []DrillSummary `json:"drills"`
	Year      int            `json:"year" doc:"that not_tested is about"`
	NotTested []string       `json:"not_tested"`
}

// DrillOrderBody says who wants something of a drill.
type DrillOrderBody struct {
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
}

// DrillSkipBody says who leaves which date out.
type DrillSkipBody struct {
	DrillOrderBody
	From time.Time `json:"from,omitzero" doc:"the date that is meant; without it, whichever is next"`
}

// Recorded answers what has made an entry.
type Recorded struct {
	Meta
	ID uint64 `json:"id" doc:"log index of the entry; of a drill that begins, its execution"`
}

// ExecutionBody is one execution, and how far it is.
type ExecutionBody struct {
	Meta
	Execution *Execution        `json:"execution" doc:"that of a dry run has no id, is pending, and has the outcomes of the checks that it would begin with"`
	Waiting   map[string]string `json:"waiting,omitempty" doc:"by step: what it waits for"`
	MayAgree  []string          `json:"may_agree,omitempty" doc:"of a read: the gates that would take the reader's approval now"`
	Kept      bool              `json:"kept,omitempty" doc:"of an abort: there is no leader; this witness lets clients through by itself, and commits the abort when there is one"`
	Forecasts []PlanForecast    `json:"forecasts,omitempty" doc:"of a dry run, by cluster"`
	Before    []Duration        `json:"before,omitempty" doc:"of a dry run: seconds that the last three executions of the plan took without the time of people, the newest first"`
}

// ExecutionsBody has the executions that are kept.
type ExecutionsBody struct {
	Meta
	More
	Executions []*Execution `json:"executions" doc:"newest first; 20 without a limit"`
}

// GateOrder is the word of a person at a gate.
type GateOrder struct {
	Step   string `json:"step,omitempty" maxLength:"200" doc:"the gate; needed only if several wait"`
	By     string `json:"by,omitempty" doc:"the person; another one than who started it; a principal stands by its own name"`
	Reason string `json:"reason" doc:"the comment, for the record"`
}

// AbortOrder ends an execution early.
type AbortOrder struct {
	Rollback bool   `json:"rollback,omitempty" doc:"move the clusters back, and power on what its fence steps have powered off; it needs what the start needed"`
	By       string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason   string `json:"reason" minLength:"1" doc:"why, for the record"`
}

// PauseOrder pauses an execution, or lets it go on.
type PauseOrder struct {
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" minLength:"1" doc:"why, for the record"`
}

// NoteBody is something for a report that only people know.
type NoteBody struct {
	Kind   string `json:"kind" enum:"scenario,assumption,third-party,observation,action,done,accepted" doc:"done says what became of an action; by accepted its author accepts the result"`
	Text   string `json:"text" maxLength:"500"`
	Owner  string `json:"owner,omitempty" maxLength:"200" doc:"of an action"`
	Due    string `json:"due,omitempty" maxLength:"10" doc:"of an action, such as 2027-03-31"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason,omitempty" doc:"why, for the record"`
}

// TasksBody is the running steps that are for one agent.
type TasksBody struct {
	Meta
	Tasks []Task `json:"tasks" doc:"begin or end one only by an answer with consistent=true, and each key once"`
}

// TaskEnded says how the step stands in the log, where only the first outcome counts.
type TaskEnded struct {
	Meta
	Taken bool `json:"taken" doc:"false: the step was over already"`
}
