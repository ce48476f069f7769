package recovery

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// StartCommand starts an execution that [View.BuildExecution] has built.
type StartCommand struct {
	Execution Execution `json:"execution"`
	// Timeout sets the Deadline of the execution. 0 sets no deadline.
	Timeout time.Duration `json:"within,omitempty"`
	// BuiltAt is the value of the log's Elapsed clock when the execution was built. A command
	// that reaches the Raft log much later is rejected. 0 disables that check.
	BuiltAt entry.Time `json:"arrived,omitempty"`
}

// CommandName implements entry.Command.
func (StartCommand) CommandName() string { return "execution-start" }

// Requester returns the author of the command and a description of the request.
func (c StartCommand) Requester() (by string, what message.Message) {
	return c.Execution.Who.By, message.New("command.run-plan", "plan", c.Execution.Plan)
}

// StartStep is the Raft leader's decision to start a step. If the step submits a switchover or
// fence request, it does so in the same log entry.
type StartStep struct {
	Execution uint64 `json:"execution"`
	Step      string `json:"step"`
	// Epoch is the epoch of the step's cluster, as the leader saw it.
	Epoch uint64 `json:"epoch,omitempty"`
	// Target and Agent set the fields of [Step] with the same names.
	Target string `json:"target,omitempty"`
	Agent  string `json:"agent,omitempty"`
	// FenceHost is the host that a failover powers off, or "" if none has to be powered off.
	FenceHost string `json:"host,omitempty"`

	// Findings are the results of checking the step's preconditions.
	Findings []health.Finding `json:"findings,omitempty"`
}

// CommandName implements entry.Command.
func (StartStep) CommandName() string { return "step-begin" }

// EndStep reports the outcome of a step. Only the first outcome of a step is accepted.
type EndStep struct {
	Execution uint64  `json:"execution"`
	Step      string  `json:"step"`
	Outcome   Outcome `json:"outcome"`
	// Agent is the host whose agent reports, or "" for the Raft leader. A host must be the one to
	// which the step is assigned.
	Agent string `json:"agent,omitempty"`
}

// CommandName implements entry.Command.
func (EndStep) CommandName() string { return "step-end" }

// EscalateApproval is the Raft leader's decision that an approval step has waited long enough to
// notify its next approver.
type EscalateApproval struct {
	Execution uint64 `json:"execution"`
	Step      string `json:"step"`
	// ApproversNotified is the number of notified approvers after this command.
	ApproversNotified int `json:"asked"`
}

// CommandName implements entry.Command.
func (EscalateApproval) CommandName() string { return "step-ask" }

// SubmitApproval is a user's approval or denial of an approval step.
type SubmitApproval struct {
	Execution uint64   `json:"execution"`
	Step      string   `json:"step"`
	Approval  Approval `json:"approval"`
	// Roles are the roles that allow the user to approve for all clusters of the execution, as
	// determined by the witness that received the request.
	Roles []string `json:"roles,omitempty"`
}

// CommandName implements entry.Command.
func (SubmitApproval) CommandName() string { return "step-answer" }

// Requester returns the author of the command and a description of the request.
func (c SubmitApproval) Requester() (by string, what message.Message) {
	return c.Approval.Who.By, message.New("command.approve-step", "step", c.Step, "execution", c.Execution)
}

// Abort ends an execution early. Drains that are holding clients back are ended first.
type Abort struct {
	// TimedOut reports that the execution timer aborts the execution, and not an operator.
	TimedOut bool `json:"timed_out,omitempty"`

	Execution uint64 `json:"execution"`
	Rollback  bool   `json:"rollback,omitempty"` // Rollback also restores the original primaries.
	By        string `json:"by"`
	Reason    string `json:"reason"`

	// Operator is set if an operator asks for the rollback. See Execution.RollbackBy.
	Operator *Operator `json:"operator,omitempty"`
}

// CommandName implements entry.Command.
func (Abort) CommandName() string { return "execution-abort" }

// Requester returns the author of the command and a description of the request.
func (c Abort) Requester() (by string, what message.Message) {
	return c.By, message.New("command.abort", "execution", c.Execution)
}
