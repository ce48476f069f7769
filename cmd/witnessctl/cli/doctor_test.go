package cli

import (
	"os"
	"strings"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/doctor"
	"quorate/witness/drift"
	"quorate/witness/httpapi"
)

func TestDoctorsChecksAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/doctor.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := doctor.Documentation(clusterChecks); !strings.Contains(string(page), want) {
		t.Errorf("docs/doctor.md lacks this table:\n%s", want)
	}
}

// What the transcripts cannot show, since their witnesses are one.
func TestClusterChecks(t *testing.T) {
	member := func(names ...string) *httpapi.StatusBody {
		s := &httpapi.StatusBody{Witnesses: witness.Health{Word: witness.Protected}}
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
		s := member("a", "b", "c")
		s.Clusters = map[string]int{httpapi.StateOK: 1}
		s.Former = []witness.FormerAddress{{Witness: "d", Peer: "10.0.4.11:7400", Left: time.Now().Add(-ago).UnixMilli(), Tried: tried}}
		return s
	}
	for _, c := range []struct {
		name string
		c    clinic
		want string
	}{
		{"all is well", clinic{best: member("a", "b", "c"), drift: at("x", "y", "z")}, ""},
		{"a witness has just left", clinic{best: left(time.Hour, false)}, "former"},
		{"an address was only tried", clinic{best: left(time.Hour, true)}, ""},
		{"it has left long ago", clinic{best: left(2*remindFor, false)}, ""},
		{"and is still asked", clinic{best: left(2*remindFor, false), errs: map[string]error{"https://10.0.4.11:8080": os.ErrDeadlineExceeded}}, "former"},
		{"a fourth", clinic{best: member("a", "b", "c", "d")}, "voters"},
		{"two", clinic{best: member("a", "b")}, "voters"},
		{"two at one site", clinic{best: member("a", "b", "c"), drift: at("x", "y", "x")}, "sites"},
		{"sites are not told", clinic{best: member("a", "b", "c"), drift: at("", "", "")}, ""},
		{"a stranger", clinic{best: member("a", "b", "c"), status: map[string]*httpapi.StatusBody{"u": {Meta: httpapi.Meta{Node: "d"}}}}, "member"},
		{"two states", clinic{best: member("a", "b", "c"), status: map[string]*httpapi.StatusBody{
			"u": {Meta: httpapi.Meta{Node: "a", Index: 7}, Digest: "1"}, "v": {Meta: httpapi.Meta{Node: "b", Index: 7}, Digest: "2"},
		}}, "state"},
	} {
		var got []string
		for _, p := range doctor.Run(t.Context(), clusterChecks, &c.c) {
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
