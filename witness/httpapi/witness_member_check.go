package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/membership"
)

func (a *API) checkMembers(_ context.Context, s *witness.State, _ *ReadInput) (adminapi.PlacementCheckBody, error) {
	n := a.b.NodeInfo()
	out := adminapi.PlacementCheckBody{RoundTrips: map[string]map[string]float64{}, Risks: list(membership.VoterPlacementRisks(n.Witnesses, s.Config.Witnesses, n.HeartbeatTimeout))}
	var seats []membership.Witness
	for _, m := range n.Witnesses {
		seats = append(seats, membership.Witness{Name: m.Name, Voter: m.Voter, Alive: m.IsHealthy()})
		row := map[string]float64{}
		for to, d := range m.RoundTrips {
			row[to] = d.Round(10 * time.Microsecond).Seconds()
		}
		out.RoundTrips[m.Name] = row
	}
	out.Quorum = membership.QuorumOf(seats)
	return out, nil
}

// DriftDetector compares the witnesses with each other.
type DriftDetector interface {
	// Detect asks every witness for a report now, and compares them.
	Detect(ctx context.Context) ([]drift.WitnessReport, []drift.Difference)
	// LastDifferences returns what the last look has found.
	LastDifferences() []drift.Difference
}

func (a *API) drift(ctx context.Context, _ *struct{}) (adminapi.DriftBody, error) {
	reports, found := a.opts.Drift.Detect(ctx)
	return adminapi.DriftBody{Findings: list(found), Reports: list(reports)}, nil
}
