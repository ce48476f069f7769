package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

type tasksInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Host    string `query:"host" required:"true" maxLength:"63" doc:"whose agent asks, as it is declared"`
	ReadInput
}

func (in *tasksInput) target(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Host)
}

// TasksBody is the running steps that are for one agent.
type TasksBody struct {
	Meta
	Tasks []recovery.Work `json:"tasks" doc:"begin or end one only by an answer with consistent=true, and each key once"`
}

func (a *API) listTasks(ctx context.Context, s *witness.State, in *tasksInput) (TasksBody, error) {
	if s.Cluster(in.Cluster) == nil || s.Config.Host(in.Host) == nil {
		return TasksBody{}, errorf(entry.CodeNotFound, "the cluster %q or the host %q is not declared: mend the task in agent.yaml", in.Cluster, in.Host)
	}
	if err := checkNotOtherHost(ctx, s, in.Host); err != nil {
		return TasksBody{}, err
	}
	return TasksBody{Tasks: append([]recovery.Work{}, s.Tasks(in.Cluster, in.Host, a.b.ElapsedAt(time.Now()))...)}, nil
}

// TaskOutcome is how an agent's step has ended. It has no measurements: those are the witnesses' own.
type TaskOutcome struct {
	Host     string           `json:"host" minLength:"1" maxLength:"63" doc:"whose agent reports"`
	OK       bool             `json:"ok,omitempty"`
	Text     string           `json:"text" doc:"one sentence; after a failure it says what to do"`
	From     string           `json:"from,omitempty" maxLength:"200" doc:"of a move: the member that ran the resources before"`
	Findings []health.Finding `json:"findings,omitempty" maxItems:"20"`
}

type endTaskInput struct {
	Cluster   string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Execution uint64 `path:"execution" doc:"its id"`
	Step      string `path:"step" maxLength:"200" doc:"its id"`
	Body      TaskOutcome
}

func (in *endTaskInput) target(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

// TaskEnded says how the step stands in the log, where only the first outcome counts.
type TaskEnded struct {
	Meta
	Taken bool `json:"taken" doc:"false: the step was over already"`
}

func (a *API) endTask(ctx context.Context, in *endTaskInput) (TaskEnded, error) {
	s, err := a.read(ctx, true) // the agent may have heard of the step from a witness that is ahead
	if err != nil {
		return TaskEnded{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return TaskEnded{}, err
	}
	o, step := in.Body, (*recovery.Step)(nil)
	if e := s.Execution(in.Execution); e != nil {
		step = e.Step(in.Step)
	}
	// One answer for all of it: the agent of one cluster learns nothing of the steps of another.
	switch c := s.Cluster(in.Cluster); {
	case c == nil || step == nil || step.Cluster != in.Cluster || step.Agent != o.Host:
		return TaskEnded{}, errorf(entry.CodeNotFound, "execution %d has no step %q of cluster %s for the agent on %q", in.Execution, textutil.Short(in.Step), in.Cluster, o.Host)
	case o.From != "" && c.Spec.Member(o.From) == nil:
		return TaskEnded{}, errorf(entry.CodeInvalid, "from: %q is no member of %s", o.From, in.Cluster)
	case step.Over():
		return TaskEnded{}, nil
	}
	_, err = a.propose(ctx, recovery.EndStep{
		Execution: in.Execution, Step: in.Step, Agent: o.Host, Outcome: recovery.Outcome{OK: o.OK, Text: o.Text, From: o.From, Findings: o.Findings},
	})
	if err != nil {
		if e := a.b.State().Execution(in.Execution); e != nil && e.Step(in.Step).Over() { // its twin at another witness was faster
			return TaskEnded{}, nil
		}
	}
	return TaskEnded{Taken: err == nil}, err
}
