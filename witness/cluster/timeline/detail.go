package timeline

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
)

// TransitionDetail is a failover or switchover together with the rules that decided it and the
// events that happened during it.
type TransitionDetail struct {
	*api.Transition
	// Rules lists the rules that were evaluated for the last decision. It is empty if the witnesses
	// made no decision. It is kept only for the last 10 failovers and switchovers of a cluster.
	Rules []api.Finding `json:"rules"`
	// Events lists the retained events of the cluster and its hosts during this time, oldest first.
	// An event has the same index as the phase that it belongs to.
	Events []*api.Event `json:"events"`
}

// NewTransitionDetail returns a failover or switchover of the named cluster with the findings of
// its last decision and its related events. An event is related if it concerns the cluster or one
// of its hosts and lies within the transition's range of Raft log indexes, or if it belongs to the
// request that started the transition.
func NewTransitionDetail(s *cluster.Registry, name string, transition *cluster.Transition) TransitionDetail {
	out := TransitionDetail{Transition: apiconv.Transition(transition), Rules: []api.Finding{}, Events: []*api.Event{}}
	first, last := transition.ID, transition.ID
	for _, phase := range transition.Phases {
		first = min(first, phase.Index)
		last = max(last, phase.Index)
		if len(phase.Findings) > 0 {
			out.Rules = apiconv.Slice(phase.Findings, apiconv.Finding)
		}
	}
	c := s.Cluster(name)
	if c != nil && c.CurrentTransition() == transition {
		last = s.Index // The transition is still in progress.
	}
	for _, ev := range s.Events(0) {
		concernsHost := ev.Cluster == "" && c != nil && c.Spec.MemberOn(ev.Host) != nil
		concernsCluster := ev.Cluster == name || concernsHost
		isDuring := first <= ev.Index && ev.Index <= last
		isOfRequest := transition.Request != 0 && ev.Request == transition.Request
		if (concernsCluster && isDuring) || isOfRequest {
			out.Events = append(out.Events, apiconv.Event(ev))
		}
	}
	return out
}
