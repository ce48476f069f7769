package httpapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/entry"
)

type runInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	ID      uint64 `path:"run" doc:"ID of the failover or switchover"`
	ReadInput
}

func (in *runInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func (a *API) getRun(ctx context.Context, s *witness.State, in *runInput) (adminapi.TransitionBody, error) {
	var runs []*cluster.Transition
	switch c, old := s.Cluster(in.Cluster), s.RemovedCluster(in.Cluster); {
	case c != nil:
		runs = c.Transitions
	case old != nil:
		runs = old.Transitions
	default:
		return adminapi.TransitionBody{}, noCluster(s, in.Cluster)
	}
	for _, run := range slices.Backward(runs) {
		if run.ID == in.ID {
			story, sees := timeline.NewTransitionDetail(&s.Registry, in.Cluster, run), a.sees(ctx, s)
			story.Events = slices.DeleteFunc(story.Events, func(ev *api.Event) bool { return ev.Cluster != in.Cluster && !sees(ev.Cluster, ev.Host) })
			return adminapi.TransitionBody{Cluster: in.Cluster, Transition: story}, nil
		}
	}
	return adminapi.TransitionBody{}, errorf(entry.CodeNotFound, "%s has no failover or switchover with ID %d. List them with `witnessctl cluster history %[1]s`", in.Cluster, in.ID)
}

type runsInput struct {
	Limit int `query:"limit" default:"50" minimum:"1" maximum:"1000" doc:"maximum number of failovers and switchovers to return"`
	ReadInput
}

// listRuns looks at one run of most clusters: the first that is too old for the list.
func (a *API) listRuns(ctx context.Context, s *witness.State, in *runsInput) (api.TransitionList, error) {
	rows, sees := []api.TransitionSummary{}, a.sees(ctx, s)
	for name, c := range s.Clusters() {
		for _, run := range slices.Backward(c.Transitions) {
			at, _ := slices.BinarySearchFunc(rows, run.ID, func(row api.TransitionSummary, id uint64) int { return cmp.Or(cmp.Compare(id, row.ID), -1) })
			if at == in.Limit || !sees(name, "") {
				break
			}
			outage, _, _ := run.Outage()
			row := api.TransitionSummary{
				Cluster: name, ID: run.ID, Kind: run.Kind, From: run.From, To: run.To, Outcome: run.State,
				Seconds: run.Duration().Seconds(), OutageSeconds: outage.Seconds(),
			}
			if len(run.Phases) > 0 {
				row.Time = apiconv.Time(run.Phases[0].Wall)
			}
			rows = slices.Insert(rows[:min(len(rows), in.Limit-1)], at, row)
		}
	}
	return api.TransitionList{Transitions: rows}, nil
}
