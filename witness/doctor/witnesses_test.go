package doctor

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// The transcript tests cannot cover these cases, because their witnesses share one state.
func TestClusterChecks(t *testing.T) {
	newStatus := func(names ...string) *adminapi.StatusBody {
		s := &adminapi.StatusBody{WitnessHealth: health.Health{Status: health.Protected}}
		for _, n := range names {
			s.Witnesses = append(s.Witnesses, adminapi.WitnessInfo{Name: n, Voter: true, Alive: true})
		}
		return s
	}
	left := newStatus("a", "b", "c")
	left.FormerAddresses = []api.FormerAddress{{Witness: "d", Peer: "10.0.4.11:7400"}}
	for _, c := range []struct {
		name string
		c    WitnessResponses
		want string
	}{
		{"all is well", WitnessResponses{Preferred: newStatus("a", "b", "c")}, ""},
		{"a witness has left", WitnessResponses{Preferred: left}, ""},
		{
			"and is still asked",
			WitnessResponses{Preferred: left, Errs: map[string]error{"https://10.0.4.11:8080": os.ErrDeadlineExceeded}},
			"stale-witness-address",
		},
		{
			"a witness that is not in the member list",
			WitnessResponses{
				Preferred: newStatus("a", "b", "c"),
				Status:    map[string]*adminapi.StatusBody{"u": {Meta: api.Meta{Node: "d"}}},
			},
			"witness-membership",
		},
		{"two states", WitnessResponses{Preferred: newStatus("a", "b", "c"), Status: map[string]*adminapi.StatusBody{
			"u": {Meta: api.Meta{Node: "a", Index: 7}, Digest: "1"},
			"v": {Meta: api.Meta{Node: "b", Index: 7}, Digest: "2"},
		}}, "state-consistency"},
	} {
		var got []string
		var r Result
		RunChecks(t.Context(), &r, WitnessChecks, &c.c)
		for _, p := range r.Problems {
			got = append(got, p.Kind)
			if p.Text == "" || len(p.NextSteps) == 0 || alert.KindOf(p.Kind).Impact == "" {
				t.Errorf("%s: %+v", c.name, p)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
