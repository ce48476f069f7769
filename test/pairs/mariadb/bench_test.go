//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

const benchWriteInterval = 10 * time.Millisecond

// TestBenchOutage measures how long no write is acknowledged after the primary's host has lost its
// power, with Quorate and with orchestrator. Each run uses a new asynchronous pair, and the
// configurations take turns.
func TestBenchOutage(t *testing.T) {
	runs, program := lab.BenchRuns(t), os.Getenv("QUORATE_ORCHESTRATOR")
	if program == "" {
		t.Skip("nothing to compare with: Debian has no orchestrator. " +
			"Build github.com/openark/orchestrator, and name the program in QUORATE_ORCHESTRATOR")
	}
	sides := []struct {
		name    string
		measure func(*testing.T) time.Duration
	}{
		{"ttl2", func(t *testing.T) time.Duration { return measureQuorateOutage(t, 2*time.Second, "", false) }},
		{"advised", func(t *testing.T) time.Duration { return measureOrchestratorOutage(t, program, 5, 4) }},
		{"ttl10", func(t *testing.T) time.Duration { return measureQuorateOutage(t, 10*time.Second, "", false) }},
		{"tuned", func(t *testing.T) time.Duration { return measureOrchestratorOutage(t, program, 1, 2) }},
		{"ttl2-off", func(t *testing.T) time.Duration { return measureQuorateOutage(t, 2*time.Second, "", true) }},
		{"ttl2-off-guard", func(t *testing.T) time.Duration {
			return measureQuorateOutage(t, 2*time.Second, "self_fencing: software", true)
		}},
	}
	took := map[string][]float64{}
	for run := range runs {
		for _, side := range sides {
			t.Run(fmt.Sprint(side.name, "-", run), func(t *testing.T) {
				took[side.name] = append(took[side.name], side.measure(t).Seconds())
				t.Log(took[side.name])
			})
		}
	}
	const advised = "orchestrator as its pages advise: InstancePollSeconds 5, slave_net_timeout 4"
	for _, r := range [][3]string{
		{"ttl2", "advised", "ttl 2s; " + advised},
		{"ttl10", "advised", "ttl 10s, the default; " + advised},
		{"ttl2", "tuned", "ttl 2s; orchestrator with InstancePollSeconds 1, slave_net_timeout 2"},
		{"ttl2-off", "advised", "ttl 2s, and the BMC says Off before it is told; " + advised},
		{"ttl2-off-guard", "advised", "the same with self_fencing: software; " + advised},
	} {
		lab.MedianResult("mariadb/power-loss/"+r[0]+"/"+r[1], "s", r[2], took[r[0]], took[r[1]]).Publish(t)
	}
}

// measureOutage injects a fault, waits until the victim's peer accepts writes, and returns the
// length of the write outage. The fault starts at a random moment within five seconds, which is the
// longest polling period of either product.
func measureOutage(t *testing.T, c *pairs.Client, fault func() (victim *pairs.Member)) time.Duration {
	lab.Sleep(t, rand.N(5*time.Second))
	victim := fault()
	began := time.Now()
	lab.Wait(t, lab.DefaultTimeout, "writes", func(context.Context) error {
		return c.CheckAckedSince(began, victim.Peer.Name)
	})
	return c.LongestOutage(began)
}

// measureQuorateOutage returns the write outage after a power loss of the primary under Quorate. If
// bmcReportsOff is set, the BMC reports "Off" before it is told to power the host off.
func measureQuorateOutage(t *testing.T, ttl time.Duration, clusterYAML string, bmcReportsOff bool) time.Duration {
	p := pairs.Open(t, pairs.Options{
		Service:       &service{},
		Port:          3306,
		TTL:           ttl,
		ClusterYAML:   clusterYAML,
		WriteInterval: benchWriteInterval,
		RealClock:     true,
	})
	return measureOutage(t, p.Client, func() *pairs.Member {
		primary := p.Heal(t)
		p.CutPower(t, primary)
		if bmcReportsOff {
			primary.BMC.SetPower(t, "Off")
		}
		return primary
	})
}

// measureOrchestratorOutage returns the write outage after a power loss of the primary under
// orchestrator. netTimeout is slave_net_timeout in seconds.
//
// orchestrator runs as one process with SQLite, so it has no Raft overhead, and it does no fencing.
// Its servers are not semi-synchronous replicas, which would be slow to stop. The other settings
// come from its sample configuration and its documentation on failure detection.
func measureOrchestratorOutage(t *testing.T, program string, pollSeconds, netTimeout int) time.Duration {
	l := lab.Open(t)
	s := &service{
		options: fmt.Sprintf("init_rpl_role = MASTER\nrpl_semi_sync_slave_enabled = OFF\n"+
			"innodb_flush_log_at_trx_commit = 1\nslave_net_timeout = %d", netTimeout),
	}
	both := pairs.NewMembers(t, l)
	a, b := both[0], both[1]
	for _, m := range both {
		s.SetUp(t, m)
		s.writeConfig(t, m, "report_host = "+m.Host.IP())
		s.startServer(t, m)
	}
	s.execAsRoot(t, a, "SET GLOBAL read_only = OFF; CREATE USER orc IDENTIFIED BY 'orc'; GRANT ALL ON *.* TO orc")
	s.startReplication(t, b)
	client := pairs.NewClient(t, s, benchWriteInterval, both)
	h := l.AddHost(t, "orc", 11)
	config := lab.WriteFile(t, l.DataDir(), "orchestrator.json",
		fmt.Sprintf(`{"ListenAddress": ":3000", "BackendDB": "sqlite", "SQLite3DataFile": "%s/orc.db",
		"MySQLTopologyUser": "orc", "MySQLTopologyPassword": "orc", "MySQLTopologyUseMixedTLS": false, "MySQLConnectTimeoutSeconds": 1,
		"DiscoverByShowSlaveHosts": true, "HostnameResolveMethod": "none", "MySQLHostnameResolveMethod": "@@report_host", "InstancePollSeconds": %d,
		"RecoverMasterClusterFilters": ["*"], "ApplyMySQLPromotionAfterMasterFailover": true}`,
			l.DataDir(), pollSeconds))
	must.NoError(t, os.MkdirAll(l.DataDir()+"/resources/templates", 0o755))
	h.MustStart(t, lab.Command{Name: "orchestrator", Argv: []string{program, "--config", config, "--verbose", "http"}})
	queryAPI := func(path string) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) {
			_, text, err := h.APIClient(10*time.Second, nil).Call(ctx, "GET", "http://127.0.0.1:3000/api/"+path, "",
				nil)
			return text, err
		}
	}
	lab.WaitText(t, lab.DefaultTimeout, queryAPI("discover/"+a.Host.IP()+"/3306"), "Instance discovered")
	lab.WaitText(t, lab.DefaultTimeout, queryAPI("instance/"+b.Host.IP()+"/3306"), `"ReplicationIOThreadRuning":true`,
		`"ReplicationDepth":1`)
	// No recovery starts during orchestrator's first three polling periods.
	lab.Sleep(t, time.Duration(3*pollSeconds+2)*time.Second)
	return measureOutage(t, client, func() *pairs.Member {
		l.Isolate(t, a.Host)
		a.Host.KillAll(t)
		return a
	})
}
