package recovery

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// StartCmd begins an execution that [View.Compose] has made.
type StartCmd struct {
	Execution Execution     `json:"execution"`
	Within    time.Duration `json:"within,omitempty"`  // sets its Deadline; 0 = none
	Arrived   entry.Time    `json:"arrived,omitempty"` // State.Elapsed when it was composed
}

func (StartCmd) CommandName() string { return "execution-start" }

func (c StartCmd) Requester() (by string, what message.Message) {
	return c.Execution.Who.By, message.New("command.run-plan", "plan", c.Execution.Plan)
}

// BeginStep is the leader's word that a step begins. An order that the step places is placed by this entry.
type BeginStep struct {
	Execution uint64 `json:"execution"`
	Step      string `json:"step"`
	Epoch     uint64 `json:"epoch,omitempty"`  // of its cluster, as the leader saw it
	Target    string `json:"target,omitempty"` // see Step
	Agent     string `json:"agent,omitempty"`
	Host      string `json:"host,omitempty"` // that a failover powers off; "" if nobody has to be

	Findings []health.Finding `json:"findings,omitempty"` // of its gates
}

func (BeginStep) CommandName() string { return "step-begin" }

// EndStep brings the outcome of a step. Only the first one counts.
type EndStep struct {
	Execution uint64  `json:"execution"`
	Step      string  `json:"step"`
	Outcome   Outcome `json:"outcome"`
	Agent     string  `json:"agent,omitempty"` // the host that reports; it must be the step's. "" = the leader
}

func (EndStep) CommandName() string { return "step-end" }

// AskNext is the leader's word that a gate has waited long enough to ask one more of its line.
type AskNext struct {
	Execution uint64 `json:"execution"`
	Step      string `json:"step"`
	Asked     int    `json:"asked"` // afterwards
}

func (AskNext) CommandName() string { return "step-ask" }

// Answer is the word of a person at a gate.
type Answer struct {
	Execution uint64   `json:"execution"`
	Step      string   `json:"step"`
	Approval  Approval `json:"approval"`
	Roles     []string `json:"roles,omitempty"` // by which they may approve all clusters of the execution, as the witness that was asked found
}

func (Answer) CommandName() string { return "step-answer" }

func (c Answer) Requester() (by string, what message.Message) {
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
