package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/member"
)

// MemberCheck says how well the witnesses are placed.
type MemberCheck struct {
	api.Meta
	Quorum member.QuorumStatus           `json:"quorum"`
	Trips  map[string]map[string]float64 `json:"round_trips" doc:"shortest round trips of the last half minute in seconds, by who measured and to whom"`
	Risks  []member.PlacementRisk        `json:"risks"`
}

func (a *API) checkMembers(_ context.Context, s *witness.State, _ *ReadInput) (MemberCheck, error) {
	n := a.b.Node()
	out := MemberCheck{Trips: map[string]map[string]float64{}, Risks: list(member.PlacementOf(n.Members, s.Config.Witnesses, n.Heartbeat))}
	var seats []member.Member
	for _, m := range n.Members {
		seats = append(seats, member.Member{Name: m.Name, Voter: m.Voter, Alive: m.Able()})
		row := map[string]float64{}
		for to, d := range m.Trips {
			row[to] = d.Round(10 * time.Microsecond).Seconds()
		}
		out.Trips[m.Name] = row
	}
	out.Quorum = member.QuorumOf(seats)
	return out, nil
}

// Drift compares the witnesses with each other.
type Drift interface {
	// Look asks every witness for a report now, and compares them.
	Look(ctx context.Context) ([]drift.Self, []drift.Difference)
	// Found returns what the last look has found.
	Found() []drift.Difference
}

// DriftBody is what is different between the witnesses.
type DriftBody struct {
	api.Meta
	Findings []drift.Difference `json:"findings" doc:"the grave ones first; none if the witnesses are alike"`
	Reports  []drift.Self       `json:"reports" doc:"what each witness says of itself"`
}

func (a *API) drift(ctx context.Context, _ *struct{}) (DriftBody, error) {
	reports, found := a.opts.Drift.Look(ctx)
	return DriftBody{Findings: list(found), Reports: list(reports)}, nil
}
