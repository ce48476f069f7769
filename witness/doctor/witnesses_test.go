package doctor

import (
	"os"
	"strings"
	"testing"
	"time"

	"quorate/witness/drift"
	"quorate/witness/health"
	"quorate/witness/httpapi"
	"quorate/witness/member"
)

// What the transcripts cannot show, since their witnesses are one.
func TestClusterChecks(t *testing.T) {
	m := func(names ...string) *httpapi.StatusBody {
		s := &httpapi.StatusBody{Witnesses: health.Health{Word: health.Protected}}
		for _, n := range names {
			s.Members = append(s.Members, httpapi.NodeMember{Name: n, Voter: true, Alive: true})
		}
		return s
	}
	at := func(sites ...string) httpapi.DriftBody {
		var b httpapi.DriftBody
		for i, site := range sites {
			b.Reports = append(b.Reports, drift.Self{Node: string(rune('a' + i)), Site: site})
		}
		return b
	}
	left := func(ago time.Duration, tried bool) *httpapi.StatusBody {
		s := m("a", "b", "c")
		s.Clusters = map[string]int{httpapi.StateOK: 1}
		s.Former = []member.FormerAddress{{Witness: "d", Peer: "10.0.4.11:7400", Left: time.Now().Add(-ago).UnixMilli(), Tried: tried}}
		return s
	}
	for _, c := range []struct {
		name string
		c    Witnesses
		want string
	}{
		{"all is well", Witnesses{Best: m("a", "b", "c"), Drift: at("x", "y", "z")}, ""},
		{"a witness has just left", Witnesses{Best: left(time.Hour, false)}, "former"},
		{"an address was only tried", Witnesses{Best: left(time.Hour, true)}, ""},
		{"it has left long ago", Witnesses{Best: left(2*remindFor, false)}, ""},
		{"and is still asked", Witnesses{Best: left(2*remindFor, false), Errs: map[string]error{"https://10.0.4.11:8080": os.ErrDeadlineExceeded}}, "former"},
		{"a fourth", Witnesses{Best: m("a", "b", "c", "d")}, "voters"},
		{"two", Witnesses{Best: m("a", "b")}, "voters"},
		{"two at one site", Witnesses{Best: m("a", "b", "c"), Drift: at("x", "y", "x")}, "sites"},
		{"sites are not told", Witnesses{Best: m("a", "b", "c"), Drift: at("", "", "")}, ""},
		{"a stranger", Witnesses{Best: m("a", "b", "c"), Status: map[string]*httpapi.StatusBody{"u": {Meta: httpapi.Meta{Node: "d"}}}}, "member"},
		{"two states", Witnesses{Best: m("a", "b", "c"), Status: map[string]*httpapi.StatusBody{
			"u": {Meta: httpapi.Meta{Node: "a", Index: 7}, Digest: "1"}, "v": {Meta: httpapi.Meta{Node: "b", Index: 7}, Digest: "2"},
		}}, "state"},
	} {
		var got []string
		var r Result
		Look(t.Context(), &r, WitnessChecks, &c.c)
		for _, p := range r.Problems {
			got = append(got, p.ID)
			if p.Text == "" || p.Do == "" {
				t.Errorf("%s: %+v", c.name, p)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
