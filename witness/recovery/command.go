package recovery

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// StartCommand begins an execution that [View.BuildExecution] has made.
type StartCommand struct {
	Execution  Execution     `json:"execution"`
	Timeout    time.Duration `json:"within,omitempty"`  // sets its Deadline; 0 = none
	ComposedAt entry.Time    `json:"arrived,omitempty"` // State.Elapsed when it was composed
}

func (StartCommand) CommandName() string { return "execution-start" }

func (c StartCommand) Requester() (by string, what message.Message) {
	return c.Execution.Who.By, message.New("command.run-plan", "plan", c.Execution.Plan)
}

// StartStep is the leader's word that a step begins. An order that the step places is placed by this entry.
type StartStep struct {
	Execution uint64 `json:"execution"`
	Step      string `json:"step"`
	Epoch     uint64 `json:"epoch,omitempty"`  // of its cluster, as the leader saw it
	Target    string `json:"target,omitempty"` // see Step
	Agent     string `json:"agent,omitempty"`
	FenceHost string `json:"host,omitempty"` // that a failover powers off; "" if nobody has to be

	Findings []health.Finding `json:"findings,omitempty"` // of its gates
}

func (StartStep) CommandName() string { return "step-begin" }

// EndStep brings the outcome of a step. Only the first one counts.
type EndStep struct {
	Execution uint64  `json:"execution"`
	Step      string  `json:"step"`
	Outcome   Outcome `json:"outcome"`
	Agent     string  `json:"agent,omitempty"` // the host that reports; it must be the step's. "" = the leader
}

func (EndStep) CommandName() string { return "step-end" }

// EscalateApproval is the leader's word that a gate has waited long enough to ask one more of its line.
type EscalateApproval struct {
	Execution         uint64 `json:"execution"`
	Step              string `json:"step"`
	ApproversNotified int    `json:"asked"` // afterwards
}

func (EscalateApproval) CommandName() string { return "step-ask" }

// SubmitApproval is the word of a person at a gate.
type SubmitApproval struct {
	Execution uint64   `json:"execution"`
	Step      string   `json:"step"`
	Approval  Approval `json:"approval"`
	Roles     []string `json:"roles,omitempty"` // by which they may approve all clusters of the execution, as the witness that was asked found
}

func (SubmitApproval) CommandName() string { return "step-answer" }

func (c SubmitApproval) Requester() (by string, what message.Message) {
	return c.Approval.Who.By, message.New("command.approve-step", "step", c.Step, "execution", c.Execution)
}

// Abort ends an execution early. What holds clients back is undone first.
type Abort struct {
	// TimedOut reports that the dead-man timer aborts the execution, and not an operator.
	TimedOut bool `json:"timed_out,omitempty"`

	Execution uint64 `json:"execution"`
	Rollback  bool   `json:"rollback,omitempty"` // move the clusters back too
	By        string `json:"by"`
	Reason    string `json:"reason"`

	// Operator is set if an operator asks for the rollback. See Execution.RollbackBy.
	Operator *Operator `json:"operator,omitempty"`
}

func (Abort) CommandName() string { return "execution-abort" }

func (c Abort) Requester() (by string, what message.Message) {
	return c.By, message.New("command.abort", "execution", c.Execution)
}
