//go:build integration

package alerts

import (
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/alert"
)

// setUpPatroni starts witnesses and a Patroni cluster of two members with BMCs, and returns the
// faults to inject.
func setUpPatroni(t *testing.T) (*testEnv, []fault) {
	l := lab.Open(t)
	w := &patroni.Witnesses{
		WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{
			Config: lab.SeparateSitesConfig + lab.EtcdConfig + `dns: {listen: "$IP:53"}` +
				"\nfencing: {check_interval: 2s}",
		}),
	}
	r, bmcs := &testEnv{w.WitnessCluster, newPager(t, w.WitnessCluster, 1)}, map[string]*lab.BMC{}
	db := patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2})
	for i, m := range db.Members {
		bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	w.ApplyConfig(t, db, bmcs, patroni.Policy{FastFailover: "off", ClusterYAML: "fence_window: 1s"})
	db.Bootstrap(t)
	db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))

	primary := func() *patroni.Member { return lab.WaitValue(t, lab.DefaultTimeout, "a primary", db.Leader) }
	boot := func(m *patroni.Member) {
		r.powerOn(t, m.Host, bmcs[m.Name])
		db.Start(t, m)
		db.WaitHealthy(t)
	}
	failover := func(breakPrimary func(*patroni.Member)) func() func() {
		return func() func() {
			old := primary()
			breakPrimary(old)
			return func() {
				w.WaitView(t, "a successor", func(v patroni.ClusterView) bool {
					return v.Primary == db.Replica(old).Name
				})
				boot(old)
			}
		}
	}
	addSQLCheck := func() {
		r.Apply(t,
			"checks: [{name: sql, driver: postgres, cluster: demo, interval: 1s, settings: {database: postgres}}]")
	}
	return r, []fault{
		{name: "planned switchover", inject: func() func() {
			r.Ctl(t, "switchover", "demo", "--to", db.Replica(primary()).Name, "--reason", "a new rack")
			db.WaitHealthy(t)
			return nil
		}},
		{
			name:           "the primary loses its power",
			kind:           alert.Failover,
			detectionEvent: leaseLostEvent,
			inject:         failover(func(m *patroni.Member) { r.cutPower(t, m.Host) }),
		},
		{
			name:           "the primary is cut off",
			kind:           alert.Failover,
			detectionEvent: leaseLostEvent,
			inject:         failover(func(m *patroni.Member) { l.Isolate(t, m.Host) }),
		},
		{
			name:           "Patroni hangs, PostgreSQL runs on",
			kind:           alert.Failover,
			detectionEvent: leaseLostEvent,
			inject:         failover(func(m *patroni.Member) { m.Signal(syscall.SIGSTOP) }),
		},
		{
			name:           "the only standby loses its power",
			kind:           alert.Unprotected,
			wantText:       "is not connected to the witnesses",
			detectionEvent: "signal",
			inject: func() func() {
				m := db.Replica(primary())
				r.cutPower(t, m.Host)
				return func() { boot(m) }
			},
		},
		{name: "Patroni is left paused", kind: alert.Unprotected, wantText: "resume", inject: func() func() {
			db.Patronictl(t, "pause")
			return func() { db.Patronictl(t, "resume") }
		}},
		{name: "a BMC has another password", kind: alert.Unfenceable, wantText: "401", inject: func() func() {
			bmc := bmcs[primary().Name]
			bmc.SetFaults(t, "unauthorized")
			return func() { bmc.SetFaults(t) }
		}},
		{name: "the standby lags", kind: alert.LagHigh, wantText: "behind", inject: func() func() {
			l.Cut(t, db.Members[0].Host, db.Members[1].Host)
			db.Exec(t, "CREATE TABLE bulk AS SELECT generate_series(1, 100000)")
			return func() {
				l.Heal(t, db.Members[0].Host)
				db.WaitHealthy(t)
			}
		}},
		{name: "the primary refuses writes", kind: alert.CheckFailing, wantText: "read-only", inject: func() func() {
			addSQLCheck()
			db.Exec(t, "ALTER ROLE quorate SET default_transaction_read_only = on")
			return func() { db.Exec(t, "ALTER ROLE quorate RESET ALL") }
		}},
		{
			name:           "the primary loses its power, and a check fails with it",
			kind:           alert.Failover,
			wantText:       "check",
			detectionEvent: leaseLostEvent,
			inject: failover(func(m *patroni.Member) {
				addSQLCheck()
				r.cutPower(t, m.Host)
			}),
		},
	}
}
