//go:build integration

package status

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

const allSessionsUp = "BGP sessions: 6 up"

// TestStatus checks that sessions, routes and check results appear in the CLI, the API and the
// metrics.
func TestStatus(t *testing.T) {
	t.Parallel()
	f, p := startRedis(t, routerlab.Options{Software: routerlab.BIRD}, "")
	primary := p.Heal(t)
	f.waitSummary(t, allSessionsUp)
	f.waitCheck(t, 0, "w3: passed: the primary "+primary.Name+" answers at port 6379, as verified by a redis query")
	out := f.WaitCtlOutput(t, lab.DefaultTimeout, "current: w1, w2, w3", "routing", "status")
	t.Log(out)
	must.Contain(t, out, primary.Host.IP(), f.router.String(), "Sentinel name cache")
	f.WaitCtlOutput(t, lab.DefaultTimeout, address+" (bgp), passed", "cluster", "show", pairs.LeaseName)
	f.waitSummary(t, "service addresses: 1 passed")

	w1 := f.Nodes[0]
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		_, text, err := f.Client.APIClient(lab.DefaultTimeout, nil).Call(ctx, "GET", w1.URL()+"/metrics", "", nil)
		return text, err
	},
		"quorate_bgp_speaker_up 1",
		fmt.Sprintf("quorate_bgp_session_up{address=%q,router=%q} 1", f.router.Host.IP(), f.router),
		fmt.Sprintf("quorate_bgp_session_announced_routes{address=%q,router=%q} 1", f.router.Host.IP(), f.router),
		fmt.Sprintf("quorate_bgp_route_current{address=%q,cluster=%q} 1", address, pairs.LeaseName),
		`method="bgp",result="passed"} 1`,
	)

	f.overrideRoute(t, otherMember(p, primary).Host)
	f.waitCheck(t, exitFailed, "leads to a replica instead of the primary "+primary.Name)
	f.router.Host.Run(t, "ip", "route", "delete", address, "metric", "1")

	// A witness that cannot test the address must not make it fail.
	f.Nodes[1].Host.Run(t, "ip", "route", "replace", "unreachable", address)
	f.Nodes[2].Host.Run(t, "ip", "address", "add", address+"/32", "dev", "lo")
	f.waitCheck(t, 0, "w2: unknown: the witness has no route", "w3: unknown: the check was skipped",
		"is assigned to the witness's own host")

	f.Nodes[1].Kill()
	f.Nodes[2].Kill()
	lab.Wait(t, lab.DefaultTimeout, "the status without a quorum", func(ctx context.Context) error {
		var body api.RoutingBody
		if err := w1.Get(ctx, "/v1/routing", &body); err != nil {
			return err
		}
		counts := body.Summarize().Sessions
		return lab.ErrorUnless(body.ReadOnly && counts[api.BGPUp] == 2 && counts[api.BGPUnknown] == 4, body)
	})
}

// TestStoppedRouter also checks that a start, a switchover and a failover raise no alert about the
// routing.
func TestStoppedRouter(t *testing.T) {
	startLongTest(t)
	f, p := startRedis(t, routerlab.Options{Software: routerlab.FRR}, "")
	first := p.Heal(t)
	second := otherMember(p, first)
	f.waitSummary(t, allSessionsUp)
	f.Ctl(t, "switchover", pairs.LeaseName, "--to", second.Name, "--by", "anna", "--reason", "a test")
	f.WaitCtlOutput(t, lab.DefaultTimeout, "the primary "+second.Name+" answers", "routing", "status")
	p.Heal(t)
	p.CutPower(t, second)
	f.WaitCtlOutput(t, lab.DefaultTimeout, "the primary "+first.Name+" answers", "routing", "status")
	lab.Sleep(t, 15*time.Second) // An alert would be raised within this time.
	must.Equal(t, len(must.Get(f.listAlerts(t.Context()))(t)), 0)

	f.router.Stop(t)
	f.waitOnlyAlert(t, alert.BGPRouterDown, "router "+f.router.String()+" has no BGP session with any")
	f.waitSummary(t, "clients cannot reach the primary")
	lab.Sleep(t, 7*time.Second) // A second alert for the address would be raised within this time.
	f.waitOnlyAlert(t, alert.BGPRouterDown)
	f.router.Start(t)
	f.waitCheck(t, 0)
	f.waitNoConditions(t)
}

func TestWrongPassword(t *testing.T) {
	startLongTest(t)
	f, _ := startRedis(t, routerlab.Options{Software: routerlab.BIRD, Edit: func(config string) string {
		return strings.Replace(config, "w3_v4 from witness4 {", `w3_v4 from witness4 { password "other";`, 1)
	}}, "")
	f.waitOnlyAlert(t, alert.BGPSessionDown, "has no BGP session with w3", "the password must be the same")
	f.waitSummary(t, "BGP sessions: 1 down, 5 up")
	f.waitCheck(t, 0)
	f.ExpectCtl(t, 1, alert.BGPSessionDown, "", "doctor")
}

// TestUnreachableNextHop gives each host a first address to which the router has no route.
func TestUnreachableNextHop(t *testing.T) {
	startLongTest(t)
	f, _ := startRedis(t, routerlab.Options{Software: routerlab.FRR}, "10.88.0.%d")
	f.waitSummary(t, allSessionsUp)
	f.waitOnlyAlert(t, alert.ServiceAddressFailing,
		"does not respond", "resolve the next hop 10.88.0.", "multihop", "import policy", "dev lo")
}

// TestPatroni identifies PostgreSQL servers. The REST API listens on the service address only on
// pg1.
func TestPatroni(t *testing.T) {
	startLongTest(t)
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil)
	db := patroni.NewCluster(t, l, w.Client, patroni.Settings{Endpoints: w.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2})
	pg1, pg2 := db.Members[0], db.Members[1]
	bmcs := map[string]*lab.BMC{}
	for i, m := range db.Members {
		bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
		config := lab.ReadFile(t, m.ConfigFile())
		config = strings.Replace(config, "listen: "+m.Host.IP()+":5432", "listen: 0.0.0.0:5432", 1)
		if m == pg1 {
			config = strings.Replace(config, "listen: "+m.Host.IP()+":8008", "listen: 0.0.0.0:8008", 1)
		}
		must.WriteFile(t, m.ConfigFile(), config)
	}
	f := newFixture(t, w.WitnessCluster, routerlab.Options{Software: routerlab.BIRD}, pg1.Host, pg2.Host)
	w.ApplyConfig(t, db, bmcs,
		patroni.Policy{FastFailover: "off", ClusterYAML: serviceAddressYAML, ExtraYAML: f.network.YAML(t, "")})
	db.Bootstrap(t)
	f.waitCheck(t, 0, "the primary pg1 answers at port 5432, as verified by Patroni's REST API")

	f.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", "demo", "--to", "pg2",
		"--by", "anna", "--reason", "a test")
	f.waitCheck(t, exitNotVerified, "not-verified: port 5432 accepts connections")
	db.WaitHealthy(t)
	db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	f.Apply(t, "checks: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres}}]")
	f.waitCheck(t, 0, "the primary pg2 answers at port 5432, as verified by a postgres query")

	f.overrideRoute(t, pg1.Host)
	f.waitOnlyAlert(t, alert.ServiceAddressFailing,
		"leads to a replica instead of the primary pg2. The server was identified by Patroni's REST API",
		"prefer another route")
}
