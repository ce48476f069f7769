package timeline

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
)

// TransitionDetail is a run with why it was decided, and who did what meanwhile.
type TransitionDetail struct {
	*api.Transition
	Rules  []api.Finding `json:"rules" doc:"the rules that were evaluated for the last decision. Empty if the witnesses made no decision. Kept only for the last 10 failovers and switchovers of a cluster"`
	Events []*api.Event  `json:"events" doc:"the retained events of the cluster and its hosts during this time, oldest first. An event has the same index as the phase that it belongs to"`
}

// NewTransitionDetail joins a run of the named cluster with the events of its time.
func NewTransitionDetail(s *cluster.Registry, name string, run *cluster.Transition) TransitionDetail {
	out := TransitionDetail{Transition: apiconv.Transition(run), Rules: []api.Finding{}, Events: []*api.Event{}}
	first, last := run.ID, run.ID
	for _, p := range run.Phases {
		if first, last = min(first, p.Index), max(last, p.Index); len(p.Findings) > 0 {
			out.Rules = apiconv.Slice(p.Findings, apiconv.Finding)
		}
	}
	c := s.Cluster(name)
	if c != nil && c.CurrentTransition() == run {
		last = s.Index
	}
	for _, ev := range s.Events(0) {
		ours := ev.Cluster == name || ev.Cluster == "" && c != nil && c.Spec.MemberOn(ev.Host) != nil
		if ours && first <= ev.Index && ev.Index <= last || run.Request != 0 && ev.Request == run.Request {
			out.Events = append(out.Events, apiconv.Event(ev))
		}
	}
	return out
}
