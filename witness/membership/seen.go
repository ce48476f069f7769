package membership

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/health"
)

// WitnessInfo is one witness as another one sees it.
type WitnessInfo struct {
	Name    string `json:"name"`
	Peer    string `json:"peer" doc:"address of the peer port"`
	API     string `json:"api,omitempty" doc:"URL of the HTTP API, if known"`
	Version string `json:"version,omitempty" doc:"Quorate version, if known"`
	Alive   bool   `json:"alive" doc:"true if the responding witness has had recent contact with this witness"`
	Voter   bool   `json:"voter"`
	Site    string `json:"site,omitempty" doc:"site that the witness reports"`

	Appliance bool               `json:"appliance,omitempty" doc:"true if the witness runs the appliance image, which has no shell access"`
	Impaired  *health.Impairment `json:"impaired,omitempty" doc:"why the witness is unhealthy, although it may respond"`

	RoundTrips map[string]time.Duration `json:"-"` // shortest round trips that it measured lately
}

// IsHealthy says whether the witness answers, and nothing is known that keeps it from its part.
func (m *WitnessInfo) IsHealthy() bool { return m.Alive && m.Impaired == nil }

// ApplianceNames returns the names of the members that have no shell.
func ApplianceNames(members []WitnessInfo) (names []string) {
	for i := range members {
		if members[i].Appliance {
			names = append(names, members[i].Name)
		}
	}
	return names
}

// PeerAddresses returns the addresses of their peer ports.
func PeerAddresses(members []WitnessInfo) (addrs []string) {
	for i := range members {
		addrs = append(addrs, members[i].Peer)
	}
	return addrs
}

// Spec returns what is declared of the witness; what is not declared of its site is what it says itself.
func (m *WitnessInfo) Spec(declared []WitnessSpec) WitnessSpec {
	for _, w := range declared {
		if w.Name == m.Name {
			w.Site = cmp.Or(w.Site, m.Site)
			return w
		}
	}
	return WitnessSpec{Name: m.Name, Site: m.Site}
}

// EffectiveSite returns its declared site, or else the one that it says.
func (m *WitnessInfo) EffectiveSite(declared []WitnessSpec) string { return m.Spec(declared).Site }

// VoterPlacementRisks is [Placement] for the members that vote.
func VoterPlacementRisks(members []WitnessInfo, declared []WitnessSpec, heartbeat time.Duration) []PlacementRisk {
	var specs []WitnessSpec
	trips, impaired := RoundTrips{}, []string(nil)
	for i := range members {
		if m := &members[i]; m.Voter {
			specs, trips[m.Name] = append(specs, m.Spec(declared)), m.RoundTrips
			if m.Impaired != nil {
				impaired = append(impaired, m.Name)
			}
		}
	}
	return PlacementRisks(specs, trips, heartbeat, impaired...)
}
