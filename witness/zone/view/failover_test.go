package view

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

func testConfig() witness.Config {
	cfg := witness.Config{
		Devices: []host.Device{{Name: "bmc", Driver: "redfish"}},
		Zones:   []zone.ZoneSpec{{Name: "db.test", NS: []zone.NameServer{{Name: "ns1.db.test", Address: "10.0.0.1"}}}},
	}
	c := cluster.ClusterSpec{Name: "demo", Kind: patroni.Name, Zone: "db.test."}
	for _, n := range []string{"1", "2"} {
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      "db" + n,
			Addresses: []string{"10.0.1." + n},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
		})
		c.Members = append(c.Members, cluster.MemberSpec{Name: "pg" + n, Host: "db" + n})
	}
	cfg.Clusters = []cluster.ClusterSpec{c}
	return cfg
}

// During a failover, DNS returns the old primary until it is fenced, and the new one only after its
// promotion.
func TestNamesFollowTheState(t *testing.T) {
	st := memlog.New()
	replica := `{"role":"replica","state":"running","conn_url":"postgres://10.0.1.2:5433/postgres"}`
	st.Must(t, witness.Configure{Config: testConfig()},
		cluster.LeaseGrant{ID: 1, TTL: 30}, cluster.LeaseGrant{ID: 2, TTL: 30},
		memlog.PutDemoKey("members/pg1", `{"role":"master","state":"running"}`, 1),
		memlog.PutDemoKey("members/pg2", replica, 2), memlog.PutDemoKey("leader", "pg1", 1))
	expectZone := func(when string, wants ...string) {
		t.Helper()
		zone := zoneText(t, new(Builder), st.State(), "db.test.")
		for _, want := range wants {
			line, absent := strings.CutPrefix(want, "no ")
			if strings.Contains(zone, line) == absent {
				t.Errorf("%s: want %q in\n%s", when, want, zone)
			}
		}
	}
	primary := func(ip string) string { return "\nprimary.demo.db.test.\t5\tIN\tA\t" + ip }
	expectZone("granted", primary("10.0.1.1"), "\nreplica.demo.db.test.\t5\tIN\tA\t10.0.1.2", "epoch=1 primary=pg1",
		"0 1 5433 pg2.demo.db.test.")

	st.Must(t, memlog.MarkDevicesTested(st.State()), cluster.LeaseExpire{IDs: []int64{1}, Term: 1})
	expectZone("lease expired", primary("10.0.1.1"), "no "+primary("10.0.1.2"))

	view := witness.View{
		State:    st.State(),
		Presence: host.Presence{Voters: []string{"w1", "w2", "w3"}, Alive: []string{"w1"}},
	}
	plan := witness.Decide(view)
	if plan == nil || len(plan.Actions) != 1 {
		t.Fatalf("no power-off is decided: %+v", witness.Evaluate(view, "demo"))
	}
	st.Must(t, cluster.DecisionCmd{Decision: *plan})
	action := st.State().PendingActions()[0].ID
	st.Must(t, cluster.ActionResult{
		Action:       action,
		Executor:     "w1",
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: host.EvidenceObservedOff,
	})
	expectZone("fenced", "no \t10.0.1.1\n", "no "+primary("10.0.1.2"))

	st.Must(t, memlog.PutDemoKey("leader", "pg2", 2))
	expectZone("next", primary("10.0.1.2"), "epoch=2 primary=pg2", "no \t10.0.1.1\n")
}
