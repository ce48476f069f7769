package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/membership"
)

// checkWitnessPlacement returns the risks in the placement of the voting witnesses, the round-trip
// times between all witnesses in seconds, and the status of the quorum.
func (a *API) checkWitnessPlacement(
	_ context.Context, s *witness.State, _ *ReadInput,
) (adminapi.PlacementCheckBody, error) {
	n := a.backend.NodeInfo()
	out := adminapi.PlacementCheckBody{
		RoundTrips: map[string]map[string]float64{},
		Risks:      cloneNonNil(membership.VoterPlacementRisks(n.Witnesses, s.PlacedWitnesses(), n.HeartbeatTimeout)),
	}
	var witnesses []membership.Witness
	for _, m := range n.Witnesses {
		witnesses = append(witnesses, membership.Witness{Name: m.Name, Voter: m.Voter, Alive: m.IsHealthy()})
		row := map[string]float64{}
		for to, d := range m.RoundTrips {
			row[to] = d.Round(10 * time.Microsecond).Seconds()
		}
		out.RoundTrips[m.Name] = row
	}
	out.Quorum = membership.QuorumOf(witnesses)
	return out, nil
}

// DriftDetector compares the witnesses with each other.
type DriftDetector interface {
	// Detect requests a report from every witness now, and compares the reports.
	Detect(ctx context.Context) ([]drift.WitnessReport, []drift.Difference)
	// LastDifferences returns the differences that the last comparison found.
	LastDifferences() []drift.Difference
}

// detectDrift compares the witnesses now, and returns their reports and the differences between
// them.
func (a *API) detectDrift(ctx context.Context, _ *struct{}) (adminapi.DriftBody, error) {
	reports, found := a.opts.Drift.Detect(ctx)
	return adminapi.DriftBody{Findings: cloneNonNil(found), Reports: cloneNonNil(reports)}, nil
}
