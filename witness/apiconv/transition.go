package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// PendingFence converts a stored value to [api.PendingFence].
func PendingFence(in *cluster.PendingFence) *api.PendingFence {
	if in == nil {
		return nil
	}
	return &api.PendingFence{
		Index:     in.Index,
		Cause:     in.Cause,
		Host:      in.Host,
		Action:    in.Action,
		Attempts:  in.Attempts,
		BlockedBy: in.BlockedBy,
		LastError: in.LastError.String(),
	}
}

// Release converts a stored value to [api.Release].
func Release(in *cluster.Release) *api.Release {
	if in == nil {
		return nil
	}
	return &api.Release{
		Epoch:    in.Epoch,
		Member:   in.Member,
		Evidence: api.Evidence(in.Evidence),
		Index:    in.Index,
		By:       in.By,
		Reason:   in.Reason.String(),
		Failed:   in.Failed,
		Text:     in.Describe().String(),
	}
}

// Maintenance converts a stored value to [api.Maintenance].
func Maintenance(in *lease.Maintenance) *api.Maintenance {
	if in == nil {
		return nil
	}
	return &api.Maintenance{
		By:     in.By,
		Reason: in.Reason,
	}
}

// Transition converts a stored failover or switchover to [api.Transition], and computes its
// durations.
func Transition(in *cluster.Transition) *api.Transition {
	if in == nil {
		return nil
	}
	outage, uncertainty, _ := in.Outage()
	return &api.Transition{
		ID:                in.ID,
		Kind:              in.Kind,
		From:              in.From,
		To:                in.To,
		Epoch:             in.Epoch,
		NewEpoch:          in.NewEpoch,
		State:             in.State,
		By:                in.By,
		Reason:            in.Reason,
		Ticket:            in.Ticket,
		Request:           in.Request,
		Phases:            convertPhases(in.Phases),
		Blackout:          in.Blackout,
		Outage:            api.Duration(outage),
		OutageUncertainty: api.Duration(uncertainty),
		Duration:          api.Duration(in.Duration()),
	}
}

// Phase converts a stored phase to [api.Phase]. The offset is counted from start, which is the log
// time of the transition's first phase.
func Phase(in cluster.Phase, start entry.Time) api.Phase {
	return api.Phase{
		Name:        in.Name,
		Time:        Time(in.Wall),
		Offset:      api.Duration(in.At.Sub(start)),
		Uncertainty: api.Duration(in.Uncertainty),
		Index:       in.Index,
		Text:        in.Text.String(),
		Rule:        in.Rule,
		Findings:    Slice(in.Findings, Finding),
	}
}

// convertPhases converts the phases of one transition, with offsets counted from the first phase.
func convertPhases(in []cluster.Phase) []api.Phase {
	return Slice(in, func(p cluster.Phase) api.Phase { return Phase(p, in[0].At) })
}
