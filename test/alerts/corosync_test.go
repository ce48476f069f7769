//go:build integration

package alerts

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/witness/alert"
)

// openCorosync has a pair of Alertmanagers.
func openCorosync(t *testing.T) (*rig, []fault) {
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.QnetdConfig})
	r := &rig{w, newPager(t, w, 2)}
	c := pacemaker.NewCluster(t, l, pacemaker.Settings{Nodes: 2, QdeviceAddresses: lab.Map(w.Hosts(), (*lab.Host).IP), QdeviceTimeout: 4 * time.Second})
	c.ApplyConfig(t, w, "")
	c.Start(t, c.Nodes...)
	return r, []fault{
		{name: "a node loses its power", kind: alert.Failover, bring: func() func() {
			n := c.Nodes[1]
			r.powerLoss(t, n.Host)
			return func() {
				l.Heal(t, n.Host)
				n.Boot(t)
				c.Start(t, n)
			}
		}},
		{name: "the ring is split", kind: alert.Failover, bring: func() func() {
			c.Partition(t, c.Nodes[0])
			return func() { c.Heal(t) }
		}},
		{name: "the nodes lose the quorum device, and an Alertmanager dies before the end", kind: alert.Unprotected, known: "qnetd-disconnected", bring: func() func() {
			l.Partition(t, []*lab.Host{c.Nodes[0].Host, c.Nodes[1].Host}, w.Hosts())
			return func() {
				r.managers[0].Kill()
				c.Heal(t)
				r.wait(t, "resolved", "")
				r.managers[0].start(t)
			}
		}},
	}
}
