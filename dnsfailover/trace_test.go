package dnsfailover

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestTrace(t *testing.T) {
	view := buildAt(t, 42, benchZones(), []ClusterView{benchCluster()}, benchPools()...)
	for _, tt := range []struct {
		name, typ string
		age       time.Duration
		want      string // want is the response code, followed by the explanation of each name.
	}{
		{"db.example.test", "a", 0, "NOERROR|a static record|tracks the primary of cluster pg"},
		{"primary.pg.example.test.", "A", time.Minute, "SERVFAIL|tracks the primary of cluster pg"},
		{"pg1.pg.example.test.", "A", 0, "NOERROR|tracks a member of cluster pg"},
		{"x.wild.example.test.", "A", 0, "NOERROR|matches the wildcard *.wild.example.test., a static record"},
		{"apps.example.test.", "MX", 0, "NOERROR|tracks pool apps"},
		{"cdn.example.test.", "A", 0, "NOERROR|tracks pool cdn|tracks pool share"},
		{"www.sub.example.test.", "A", 0, "NOERROR|sub.example.test. is delegated"},
		{"a.b.old.example.test.", "A", 0, "NOERROR|old.example.test. has a DNAME|a static record"},
		{"nx.example.test.", "TYPE4711", 0, "NXDOMAIN|does not exist"},
		{"mail.example.test.", "MX", 0, "NOERROR|has no record of this type"},
		{"example.test.", "SOA", 0, "NOERROR|generated from the zone configuration"},
		{"other.test.", "A", 0, "REFUSED|not in any zone that the witnesses serve"},
	} {
		got, err := view.Trace(tt.name, tt.typ, tt.age, testClient)
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		want := strings.Split(tt.want, "|")
		if got.Rcode != want[0] || len(got.Steps) != len(want)-1 {
			t.Errorf("%s: %+v", tt.name, got)
			continue
		}
		for i, st := range got.Steps {
			if !strings.Contains(st.Source, want[i+1]) {
				t.Errorf("%s: step %d is %q, want %q", tt.name, i, st.Source, want[i+1])
			}
		}
	}
	for _, bad := range [][2]string{{"x.test", "NOPE"}, {"", "A"}, {strings.Repeat("x", 64), "A"}} {
		if _, err := view.Trace(bad[0], bad[1], 0, testClient); err == nil {
			t.Errorf("%q is traced", bad)
		}
	}
}

// A server traces answers from the index that it serves, without compiling all zones again for each
// question.
func TestServerTrace(t *testing.T) {
	zones := benchZones()
	zones[0].Keys, zones[0].SignedAt = testKeys(t), time.Now()
	source := new(StaticSource)
	server := newServer(t, Config{Source: source})
	if _, err := server.Trace("primary.pg7.example.test", "A", testClient); err == nil {
		t.Error("a server without a view explains an answer")
	}
	view := mustBuild(t, zones, copiesOf("pg", 100)...)
	server.publishView(view)
	for _, tt := range [][2]string{
		{"primary.pg7.example.test", "A"},
		{"mail.example.test", "A"},
		{"nx.example.test", "A"},
		{"example.test", "SOA"},
	} {
		want := must.Get(view.Trace(tt[0], tt[1], 0, testClient))(t)
		if got, err := server.Trace(tt[0], tt[1], testClient); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%v: %+v, %v; want %+v", tt, got, err, want)
		}
	}
	if got, err := server.Trace("example.test", "DNSKEY", testClient); err != nil ||
		got.Steps[0].Source != "generated for DNSSEC" {
		t.Errorf("%+v, %v", got, err)
	}
	if n := testing.AllocsPerRun(10, func() {
		_, _ = server.Trace("primary.pg7.example.test", "A", testClient)
	}); n > 200 {
		t.Errorf("%.0f allocations for one question", n)
	}
}
