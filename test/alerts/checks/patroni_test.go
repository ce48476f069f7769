//go:build integration

package checks

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/patroni"
)

// TestPatroni runs checks that use the cluster's DNS name through a real resolver, and checks that
// use the reports of a real Patroni.
func TestPatroni(t *testing.T) {
	if !isFullRun {
		t.Skip("not in the sample: make integration RUN=alerts runs it")
	}
	t.Parallel()
	testLab := lab.Open(t)
	witnesses, bmcs := patroni.NewWitnesses(t, testLab, nil), map[string]*lab.BMC{}
	db := patroni.NewCluster(t, testLab, witnesses.Client, patroni.Settings{
		Endpoints: witnesses.Addrs(lab.EtcdPort),
		Size:      2,
		LoopWait:  2,
	})
	for i, m := range db.Members {
		bmcs[m.Name] = testLab.AddBMC(t, i+1, m.Host)
	}
	// The second resolver caches every answer for an hour, regardless of its TTL.
	var resolvers []string
	for i, minTTL := range []int{0, 3600} {
		resolver := testLab.AddHost(t, fmt.Sprint("resolver", i), 70+i)
		resolver.MustStart(t, lab.Command{
			Argv: []string{"unbound", "-d", "-c", lab.WriteFile(t, t.TempDir(), "conf", fmt.Sprintf(`server:
 interface: %s
 access-control: 0.0.0.0/0 allow
 username: ""
 chroot: ""
 pidfile: ""
 use-syslog: no
 module-config: iterator
 local-zone: "test." nodefault
 cache-min-ttl: %d
stub-zone:
 name: db.test.
 stub-addr: %s
`, resolver.IP(), minTTL, witnesses.Nodes[0].Host.IP()))},
		})
		resolvers = append(resolvers, resolver.IP())
	}
	witnesses.ApplyConfig(t, db, bmcs, patroni.Policy{FastFailover: "off"})
	db.Bootstrap(t)
	db.Exec(t, lab.ReadExample(t, "monitoring/check.sql"))
	witnesses.Apply(t, fmt.Sprintf(`checks:
- {name: write, driver: postgres, cluster: demo, interval: 1s, settings: {database: postgres}}
- {name: lag, driver: lag, cluster: demo, interval: 1s}
- {name: honest, driver: dns, cluster: demo, interval: 1s, settings: {resolvers: %s}}
- {name: sticky, driver: dns, cluster: demo, interval: 1s, settings: {resolvers: %s}}`, resolvers[0], resolvers[1]))
	env := &testEnv{WitnessCluster: witnesses.WitnessCluster, t: t}
	env.waitVerdict("write", "passing", "through primary.demo.")
	env.waitVerdict("sticky", "passing")
	env.waitVerdict("lag", "passing")

	witnesses.Ctl(t, "switchover", "demo", "--reason", "test")
	env.waitVerdict("sticky", "failing", "returned ")
	env.waitVerdict("honest", "passing")
	env.waitVerdict("write", "passing")

	db.WaitHealthy(t)
	testLab.Cut(t, db.Members[0].Host, db.Members[1].Host)
	db.Exec(t, "SET synchronous_commit = local; CREATE TABLE filler AS SELECT generate_series(1, 100000)")
	env.waitVerdict("lag", "failing", "the limit is 1048576 bytes")
	t.Log(witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "connect", "check", "baselines"))
	witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "(current setting)", "check", "baselines", "demo")
}
