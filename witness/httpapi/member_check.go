package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"quorate/witness"
	"quorate/witness/drift"
	"quorate/witness/health"
	"quorate/witness/member"
)

// MemberCheck says how well the witnesses are placed.
type MemberCheck struct {
	Meta
	Quorum   member.QuorumStatus           `json:"quorum"`
	Strength member.QuorumStatus           `json:"strength" deprecated:"true" doc:"as quorum, under its former name"`
	Trips    map[string]map[string]float64 `json:"round_trips" doc:"shortest round trips of the last half minute in milliseconds, by who measured and to whom"`
	Risks    []member.PlacementRisk        `json:"risks"`
}

func (a *API) checkMembers(_ context.Context, s *witness.State, _ *ReadInput) (MemberCheck, error) {
	n := a.b.Node()
	out := MemberCheck{Trips: map[string]map[string]float64{}, Risks: list(placement(s, n))}
	var seats []member.Member
	for _, m := range n.Members {
		seats = append(seats, member.Member{Name: m.Name, Voter: m.Voter, Alive: m.Able()})
		row := map[string]float64{}
		for to, d := range m.Trips {
			row[to] = float64(d.Round(10*time.Microsecond)) / float64(time.Millisecond)
		}
		out.Trips[m.Name] = row
	}
	out.Quorum = member.QuorumOf(seats)
	out.Strength = out.Quorum
	return out, nil
}

// placement judges the witnesses that vote, by what is declared of them; what is
// not declared of a site is what the witness itself says.
func placement(s *witness.State, n NodeInfo) []member.PlacementRisk {
	declared := map[string]member.WitnessSpec{}
	for _, w := range s.Config.Witnesses {
		declared[w.Name] = w
	}
	var specs []member.WitnessSpec
	trips, impaired := member.RoundTrips{}, []string(nil)
	for _, m := range n.Members {
		if !m.Voter {
			continue
		}
		w := declared[m.Name]
		w.Name, w.Site = m.Name, cmp.Or(w.Site, m.Site)
		specs = append(specs, w)
		trips[m.Name] = m.Trips
		if m.Impaired != nil {
			impaired = append(impaired, m.Name)
		}
	}
	return member.Placement(specs, trips, n.Heartbeat, impaired...)
}

// memberAttention has what a person should know of the witnesses.
func memberAttention(s *witness.State, n NodeInfo, h health.Health) []Attention {
	var out []Attention
	if !h.Word.OK() {
		out = append(out, Attention{Grave: true, Text: fmt.Sprintf("%s: %s", h.Word, h.Why), Do: h.Do})
	}
	for _, r := range placement(s, n) {
		if r.Fatal {
			out = append(out, Attention{Text: r.Text})
		}
	}
	for _, m := range n.Members {
		switch {
		case s.Removed(m.Name) != 0:
			out = append(out, Attention{
				Witness: m.Name, Text: "it is being removed and still a member",
				Do: []health.Remedy{{Text: "to finish that:", Run: "witnessctl member remove " + m.Name + " --reason 'once more'"}},
			})
		case m.Impaired != nil && h.Word.OK(): // else it is told of as the reason
			out = append(out, Attention{Witness: m.Name, Text: m.Impaired.Why, Do: m.Impaired.Do()})
		case !m.Alive && h.Word.OK():
			out = append(out, Attention{
				Witness: m.Name, Text: "the others do not hear this witness",
				Do: health.Awaken(m.Name),
			})
		case !m.Voter && n.Quorum && h.Word.OK():
			out = append(out, Attention{
				Witness: m.Name, Text: "this witness has no vote",
				Do: []health.Remedy{health.Promotion(m.Name)},
			})
		}
	}
	return out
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
	Meta
	Findings []drift.Difference `json:"findings" doc:"the grave ones first; none if the witnesses are alike"`
	Reports  []drift.Self       `json:"reports" doc:"what each witness says of itself"`
}

func (a *API) drift(ctx context.Context, _ *struct{}) (DriftBody, error) {
	reports, found := a.opts.Drift.Look(ctx)
	return DriftBody{Findings: list(found), Reports: list(reports)}, nil
}

// driftAttention words what the last look has found for the status. That a witness
// is silent is told of once.
func (a *API) driftAttention(n NodeInfo) []Attention {
	if a.opts.Drift == nil {
		return nil
	}
	away := func(name string) bool {
		return a.b.State().Removed(name) != 0 || slices.ContainsFunc(n.Members, func(m NodeMember) bool { return m.Name == name && !m.Alive })
	}
	var out []Attention
	for _, f := range a.opts.Drift.Found() {
		if f.ID == drift.Silent && slices.ContainsFunc(f.Nodes, away) {
			continue
		}
		out = append(out, Attention{Text: f.Text, Grave: f.Grave, Do: f.Do})
	}
	return out
}
