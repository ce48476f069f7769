//go:build integration

package checks

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/patroni"
)

// TestPatroni goes by the cluster's own name, through a real resolver, and by what a real Patroni reports.
func TestPatroni(t *testing.T) {
	if !full {
		t.Skip("not in the sample: make integration RUN=alerts runs it")
	}
	t.Parallel()
	l := lab.Open(t)
	w, bmcs := patroni.NewWitnesses(t, l, nil), map[string]*lab.BMC{}
	db := patroni.NewCluster(t, l, w.Client, patroni.Settings{Endpoints: w.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2})
	for i, m := range db.Members {
		bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	// The second keeps an answer for an hour, whatever its TTL.
	var resolvers []string
	for i, least := range []int{0, 3600} {
		h := l.AddHost(t, fmt.Sprint("resolver", i), 70+i)
		h.MustStart(t, lab.Command{Argv: []string{"unbound", "-d", "-c", lab.WriteFile(t, t.TempDir(), "conf", fmt.Sprintf(`server:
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
`, h.IP(), least, w.Nodes[0].Host.IP()))}})
		resolvers = append(resolvers, h.IP())
	}
	w.ApplyConfig(t, db, bmcs, patroni.Policy{FastFailover: "off"})
	db.Bootstrap(t)
	db.Exec(t, lab.ReadExample(t, "monitoring/check.sql"))
	w.Apply(t, fmt.Sprintf(`checks:
- {name: write, driver: postgres, cluster: demo, interval: 1s, settings: {database: postgres}}
- {name: lag, driver: lag, cluster: demo, interval: 1s}
- {name: honest, driver: dns, cluster: demo, interval: 1s, settings: {resolvers: %s}}
- {name: sticky, driver: dns, cluster: demo, interval: 1s, settings: {resolvers: %s}}`, resolvers[0], resolvers[1]))
	r := &rig{WitnessCluster: w.WitnessCluster, t: t}
	r.finds("write", "passing", "through primary.demo.")
	r.finds("sticky", "passing")
	r.finds("lag", "passing")

	w.Ctl(t, "switchover", "demo", "--reason", "test")
	r.finds("sticky", "failing", "returned ")
	r.finds("honest", "passing")
	r.finds("write", "passing")

	db.WaitHealthy(t)
	l.Cut(t, db.Members[0].Host, db.Members[1].Host)
	db.Exec(t, "SET synchronous_commit = local; CREATE TABLE filler AS SELECT generate_series(1, 100000)")
	r.finds("lag", "failing", "the limit is 1048576 bytes")
	t.Log(w.WaitCtlOutput(t, lab.DefaultTimeout, "connect", "check", "baselines"))
	w.WaitCtlOutput(t, lab.DefaultTimeout, "(current setting)", "check", "baselines", "demo")
}
