package risk_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service/risk"
)

func TestSiteWithoutRedundantSessionsIsARisk(t *testing.T) {
	f := newFixture(t, `
bgp: {local_as: 65100}
routers: [{name: r1, site: north, as: 65000, addresses: [10.9.0.1]}]
clusters:
  - {name: orders, kind: patroni, fencing: self, members: [{name: a, host: o1}, {name: b, host: o2}],
     service_addresses: [{address: 10.100.0.10, method: bgp}]}`)
	const found = "single-route/site:north[shop]"
	// Each session has the form ROUTER/WITNESS/STATE.
	for _, c := range []struct{ sessions, want, wantText string }{
		{"r1/w1/up r2/w2/up r2/w3/down", "", ""},
		{"r1/w1/up r1/w2/up", found, "only one router"},
		{"r1/w1/up r2/w1/up", found, "only one witness"},
		{"r1/w1/up r1/w2/up r2/w1/down r2/w2/down", found, "sessions are down"},
		{"r1/w1/up r2/w2/unknown", "?single-route/sessions-unknown[shop]", ""},
	} {
		sources := f.sources()
		sources.Routers = func(*witness.State) (routers []api.RouterStatus) {
			for session := range strings.FieldsSeq(c.sessions) {
				parts := strings.Split(session, "/")
				routers = append(routers, api.RouterStatus{Name: parts[0], Site: "north", Sessions: []api.RouterSession{
					{Witness: parts[1], Address: "10.9.0.1", State: parts[2]},
					{Witness: "w3", Address: "fd00::1", State: api.BGPUp}, // This session carries no IPv4 route.
				}})
			}
			return routers
		}
		report := must.Get(risk.Analyze(t.Context(), f.node.View(), sources))(t).Report(risk.Filter{})
		must.Equal(t, formatReport(t, report), c.want, c.sessions)
		if c.wantText != "" {
			must.Contain(t, report.Risks[0].Text, c.wantText)
		}
	}
}
