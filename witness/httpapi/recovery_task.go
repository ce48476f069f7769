package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

type tasksInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Host    string `query:"host" required:"true" maxLength:"63" doc:"configured name of the host on which the agent runs"`
	ReadInput
}

func (in *tasksInput) target(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Host)
}

// checkAgentTask returns an error that starts with impact if an agent names an unknown cluster or host.
func checkAgentTask(s *witness.State, impact, clusterName, hostName string) error {
	const format = "%s, because %s %q is not configured. Correct the task in agent.yaml"
	switch {
	case s.Cluster(clusterName) == nil:
		return errorf(entry.CodeNotFound, format, impact, "cluster", clusterName)
	case s.Config.Host(hostName) == nil:
		return errorf(entry.CodeNotFound, format, impact, "host", hostName)
	}
	return nil
}

func (a *API) listTasks(ctx context.Context, s *witness.State, in *tasksInput) (api.TasksBody, error) {
	if err := checkAgentTask(s, "cannot list the agent's tasks", in.Cluster, in.Host); err != nil {
		return api.TasksBody{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Host); err != nil {
		return api.TasksBody{}, err
	}
	tasks := []api.Task{}
	for _, work := range s.AgentTasks(in.Cluster, in.Host, a.b.ElapsedAt(time.Now())) {
		tasks = append(tasks, toTask(&work))
	}
	return api.TasksBody{Tasks: tasks}, nil
}

func toTask(w *recovery.StepInput) api.Task {
	task := api.Task{
		Key:         w.IdempotencyKey,
		Execution:   w.Execution,
		Plan:        w.Plan,
		Mode:        w.Mode,
		Step:        api.TaskStep{ID: w.Step.ID, Kind: w.Step.Kind, Command: w.Step.Command},
		Epoch:       w.Epoch,
		SecondsLeft: seconds(w.Remaining),
		Primary:     toTaskMember(w.Primary),
		Target:      toTaskMember(w.Target),
	}
	for _, m := range w.Members {
		task.Members = append(task.Members, toTaskMember(m))
	}
	return task
}

func toTaskMember(p recovery.MemberLocation) api.TaskMember {
	return api.TaskMember{Member: p.Member, Host: p.Host, Site: p.Site, Address: p.Address, Port: p.Port, Node: p.Node}
}

type endTaskInput struct {
	Cluster   string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Execution uint64 `path:"execution" doc:"ID of the execution"`
	Step      string `path:"step" maxLength:"200" doc:"ID of the step"`
	Body      api.TaskOutcome
}

func (in *endTaskInput) target(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

func (a *API) endTask(ctx context.Context, in *endTaskInput) (api.TaskOutcomeResponse, error) {
	s, err := a.read(ctx, true) // the agent may have heard of the step from a witness that is ahead
	if err != nil {
		return api.TaskOutcomeResponse{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.TaskOutcomeResponse{}, err
	}
	o, step := in.Body, (*recovery.Step)(nil)
	if e := s.Execution(in.Execution); e != nil {
		step = e.Step(in.Step)
	}
	// One answer for all of it: the agent of one cluster learns nothing of the steps of another.
	switch c := s.Cluster(in.Cluster); {
	case c == nil || step == nil || step.Cluster != in.Cluster || step.Agent != o.Host:
		return api.TaskOutcomeResponse{}, errorf(entry.CodeNotFound, "execution %d has no step %q of cluster %s for the agent on %q", in.Execution, textutil.TruncateName(in.Step), in.Cluster, o.Host)
	case o.From != "" && c.Spec.Member(o.From) == nil:
		return api.TaskOutcomeResponse{}, errorf(entry.CodeInvalid, "the field `from` is invalid, because %q is not a member of %s", o.From, in.Cluster)
	case step.HasEnded():
		return api.TaskOutcomeResponse{}, nil
	}
	outcome := recovery.Outcome{OK: o.OK, Text: o.Text, From: o.From}
	for _, f := range o.Findings {
		outcome.Findings = append(outcome.Findings, health.Finding(f))
	}
	_, err = a.propose(ctx, recovery.EndStep{Execution: in.Execution, Step: in.Step, Agent: o.Host, Outcome: outcome})
	if err != nil {
		if e := a.b.State().Execution(in.Execution); e != nil && e.Step(in.Step).HasEnded() { // its twin at another witness was faster
			return api.TaskOutcomeResponse{}, nil
		}
	}
	return api.TaskOutcomeResponse{Accepted: err == nil}, err
}
