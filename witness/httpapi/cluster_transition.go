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

type transitionInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	ID      uint64 `path:"run" doc:"ID of the failover or switchover"`
	ReadInput
}

func (in *transitionInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

// getTransition returns one failover or switchover with its events, even if the cluster has been
// removed. It omits events of other clusters and hosts that the caller may not read.
func (a *API) getTransition(
	ctx context.Context, s *witness.State, in *transitionInput,
) (adminapi.TransitionBody, error) {
	var transitions []*cluster.Transition
	switch c, old := s.Cluster(in.Cluster), s.RemovedCluster(in.Cluster); {
	case c != nil:
		transitions = c.Transitions
	case old != nil:
		transitions = old.Transitions
	default:
		return adminapi.TransitionBody{}, clusterNotFoundError(s, in.Cluster)
	}
	for _, transition := range slices.Backward(transitions) {
		if transition.ID == in.ID {
			detail := timeline.NewTransitionDetail(&s.Registry, in.Cluster, transition)
			canRead := a.newReadFilter(ctx, s)
			detail.Events = slices.DeleteFunc(detail.Events, func(ev *api.Event) bool {
				return ev.Cluster != in.Cluster && !canRead(ev.Cluster, ev.Host)
			})
			return adminapi.TransitionBody{Cluster: in.Cluster, Transition: detail}, nil
		}
	}
	return adminapi.TransitionBody{}, errorf(entry.CodeNotFound,
		"%s has no failover or switchover with ID %d. List them with `witnessctl cluster history %[1]s`",
		in.Cluster, in.ID)
}

type transitionsInput struct {
	Limit int `query:"limit" default:"50" minimum:"1" maximum:"1000" doc:"maximum number of failovers and switchovers to return"`
	ReadInput
}

// listTransitions returns the latest failovers and switchovers of all clusters that the caller may
// read, newest first. It keeps the list sorted and bounded, and leaves a cluster at its first
// transition that is too old for the list. For most clusters, it therefore examines only one
// transition.
func (a *API) listTransitions(ctx context.Context, s *witness.State, in *transitionsInput) (api.TransitionList, error) {
	rows, canRead := []api.TransitionSummary{}, a.newReadFilter(ctx, s)
	for name, c := range s.Clusters() {
		for _, transition := range slices.Backward(c.Transitions) {
			// The rows are in descending order of ID. A new row goes after the rows with the same
			// ID.
			at, _ := slices.BinarySearchFunc(rows, transition.ID, func(row api.TransitionSummary, id uint64) int {
				return cmp.Or(cmp.Compare(id, row.ID), -1)
			})
			if at == in.Limit || !canRead(name, "") {
				break
			}
			outage, _, _ := transition.Outage()
			row := api.TransitionSummary{
				Cluster:       name,
				ID:            transition.ID,
				Kind:          transition.Kind,
				From:          transition.From,
				To:            transition.To,
				Outcome:       transition.State,
				Seconds:       transition.Duration().Seconds(),
				OutageSeconds: outage.Seconds(),
			}
			if len(transition.Phases) > 0 {
				row.Time = apiconv.Time(transition.Phases[0].Wall)
			}
			rows = slices.Insert(rows[:min(len(rows), in.Limit-1)], at, row)
		}
	}
	return api.TransitionList{Transitions: rows}, nil
}
