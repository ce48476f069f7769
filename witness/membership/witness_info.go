package membership

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/health"
)

// WitnessInfo describes one witness as another witness sees it.
type WitnessInfo struct {
	Name    string `json:"name"`
	Peer    string `json:"peer" doc:"address at which the other witnesses reach this witness, as host:port"`
	API     string `json:"api,omitempty" doc:"URL of the HTTP API, if known"`
	Version string `json:"version,omitempty" doc:"Quorate version, if known"`
	Alive   bool   `json:"alive" doc:"true if the listed witness was recently in contact with the witness that answered this API request"`
	Voter   bool   `json:"voter"`
	Site    string `json:"site,omitempty" doc:"site at which the witness runs, as reported by the witness itself"`

	Appliance bool               `json:"appliance,omitempty" doc:"true if the witness runs the appliance image, which has no shell access"`
	Impaired  *health.Impairment `json:"impaired,omitempty" doc:"reason why the witness is unhealthy; an unhealthy witness may still be reachable"`

	// RoundTrips holds the shortest round-trip times that the witness has measured recently, by
	// peer name.
	RoundTrips map[string]time.Duration `json:"-"`
}

// IsHealthy reports whether the witness responds and has no known impairment.
func (m *WitnessInfo) IsHealthy() bool { return m.Alive && m.Impaired == nil }

// ApplianceNames returns the names of the witnesses that run the appliance image, which has no
// shell. Status output and alerts use the names to replace suggested shell commands that could not
// run on those witnesses.
func ApplianceNames(members []WitnessInfo) (names []string) {
	for i := range members {
		if members[i].Appliance {
			names = append(names, members[i].Name)
		}
	}
	return names
}

// PeerAddresses returns the address of the peer port of each witness.
func PeerAddresses(members []WitnessInfo) (addrs []string) {
	for i := range members {
		addrs = append(addrs, members[i].Peer)
	}
	return addrs
}

// Spec returns the entry of this witness in the configured list declared, or a minimal entry if
// there is none. If no site is configured, it uses the site that the witness reports.
func (m *WitnessInfo) Spec(declared []WitnessSpec) WitnessSpec {
	for _, w := range declared {
		if w.Name == m.Name {
			w.Site = cmp.Or(w.Site, m.Site)
			return w
		}
	}
	return WitnessSpec{Name: m.Name, Site: m.Site}
}

// EffectiveSite returns the configured site of the witness, or else the site that it reports.
func (m *WitnessInfo) EffectiveSite(declared []WitnessSpec) string { return m.Spec(declared).Site }

// VoterPlacementRisks returns the [PlacementRisks] of the voting witnesses in members, based on
// their configuration, their measured round trips and their impairments. The placement check lists
// all of them, and the fatal ones also raise an alert and appear as single points of failure in the
// topology map.
func VoterPlacementRisks(members []WitnessInfo, declared []WitnessSpec, heartbeat time.Duration) []PlacementRisk {
	var specs []WitnessSpec
	var impaired []string
	trips := RoundTrips{}
	for i := range members {
		if m := &members[i]; m.Voter {
			specs = append(specs, m.Spec(declared))
			trips[m.Name] = m.RoundTrips
			if m.Impaired != nil {
				impaired = append(impaired, m.Name)
			}
		}
	}
	return PlacementRisks(specs, trips, heartbeat, impaired...)
}
