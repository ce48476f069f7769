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

func (in *tasksInput) accessTarget(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Host)
}

// checkAgentTask returns an error that starts with impact if an agent names an unknown cluster or
// host.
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

// listTasks returns the steps of recovery plans that the agent on a host must run now. It refuses a
// call that comes from another configured host.
func (a *API) listTasks(ctx context.Context, s *witness.State, in *tasksInput) (api.TasksBody, error) {
	if err := checkAgentTask(s, "cannot list the agent's tasks", in.Cluster, in.Host); err != nil {
		return api.TasksBody{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Host); err != nil {
		return api.TasksBody{}, err
	}
	tasks := []api.Task{}
	for _, work := range s.AgentTasks(in.Cluster, in.Host, a.backend.ElapsedAt(time.Now())) {
		tasks = append(tasks, toTask(&work))
	}
	return api.TasksBody{Tasks: tasks}, nil
}

// toTask converts the input of a plan step to the task that an agent receives.
func toTask(step *recovery.StepInput) api.Task {
	task := api.Task{
		Key:         step.IdempotencyKey,
		Execution:   step.Execution,
		Plan:        step.Plan,
		Mode:        step.Mode,
		Step:        api.TaskStep{ID: step.Step.ID, Kind: step.Step.Kind, Command: step.Step.Command},
		Epoch:       step.Epoch,
		SecondsLeft: roundedSeconds(step.Remaining),
		Primary:     toTaskMember(step.Primary),
		Target:      toTaskMember(step.Target),
	}
	for _, m := range step.Members {
		task.Members = append(task.Members, toTaskMember(m))
	}
	if fault := step.Fault; fault != nil {
		task.Fault = &api.TaskFault{
			Action:       step.Step.Action,
			Seconds:      fault.Duration.Seconds(),
			DelaySeconds: fault.Delay.Seconds(),
			CleanUp:      step.IsUndo,
		}
		for _, peer := range step.Peers {
			task.Fault.Peers = append(task.Fault.Peers,
				api.TaskPeer{Host: peer.Host, Addresses: peer.Addresses, Port: peer.Port})
		}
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

func (in *endTaskInput) accessTarget(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

// endTask records the outcome of a plan step that an agent has run. A report for a step that has
// already ended succeeds without effect, and Accepted is then false.
func (a *API) endTask(ctx context.Context, in *endTaskInput) (api.TaskOutcomeResponse, error) {
	// The agent may have received the step from a witness that is ahead of this one.
	s, err := a.readState(ctx, true)
	if err != nil {
		return api.TaskOutcomeResponse{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.TaskOutcomeResponse{}, err
	}
	result := in.Body
	var step *recovery.Step
	if e := s.Execution(in.Execution); e != nil {
		step = e.Step(in.Step)
	}
	// All mismatches get the same error, so that the agent of one cluster learns nothing about the
	// steps of another.
	isAgentsStep := step != nil && step.Cluster == in.Cluster && step.Agent == result.Host
	switch c := s.Cluster(in.Cluster); {
	case c == nil || !isAgentsStep:
		return api.TaskOutcomeResponse{}, errorf(entry.CodeNotFound,
			"the step result was rejected. The agent on host %q was not asked to run the step %q for cluster %s in "+
				"execution %d",
			result.Host, textutil.TruncateName(in.Step), in.Cluster, in.Execution)
	case result.From != "" && c.Spec.Member(result.From) == nil:
		return api.TaskOutcomeResponse{}, errorf(entry.CodeInvalid,
			"the field `from` is invalid, because %q is not a member of cluster %s", result.From, in.Cluster)
	case step.HasEnded():
		return api.TaskOutcomeResponse{}, nil
	}
	outcome := recovery.Outcome{OK: result.OK, Text: result.Text, From: result.From}
	for _, f := range result.Findings {
		outcome.Findings = append(outcome.Findings, health.Finding(f))
	}
	_, err = a.propose(ctx, recovery.EndStep{
		Execution: in.Execution,
		Step:      in.Step,
		Agent:     result.Host,
		Outcome:   outcome,
	})
	if err != nil {
		// A duplicate of this report may have reached another witness first.
		if e := a.backend.State().Execution(in.Execution); e != nil && e.Step(in.Step).HasEnded() {
			return api.TaskOutcomeResponse{}, nil
		}
	}
	return api.TaskOutcomeResponse{Accepted: err == nil}, err
}
