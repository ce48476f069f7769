//go:build integration

package alerts

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/witness/alert"
)

// setUpCorosync starts witnesses as the quorum device of a two-node corosync cluster, with a pair
// of Alertmanagers. It returns the faults to inject.
func setUpCorosync(t *testing.T) (*testEnv, []fault) {
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.QnetdConfig})
	r := &testEnv{w, newPager(t, w, 2)}
	c := pacemaker.NewCluster(t, l, pacemaker.Settings{
		Nodes:            2,
		QdeviceAddresses: lab.Map(w.Hosts(), (*lab.Host).IP),
		QdeviceTimeout:   4 * time.Second,
	})
	c.ApplyConfig(t, w, "")
	c.Start(t, c.Nodes...)
	return r, []fault{
		{name: "a node loses its power", kind: alert.Failover, inject: func() func() {
			n := c.Nodes[1]
			r.cutPower(t, n.Host)
			return func() {
				l.Heal(t, n.Host)
				n.Boot(t)
				c.Start(t, n)
			}
		}},
		{name: "the ring is split", kind: alert.Failover, inject: func() func() {
			c.Partition(t, c.Nodes[0])
			return func() { c.Heal(t) }
		}},
		{
			name:           "the nodes lose the quorum device, and an Alertmanager dies before the end",
			kind:           alert.Unprotected,
			detectionEvent: "qnetd-disconnected",
			inject: func() func() {
				l.Partition(t, []*lab.Host{c.Nodes[0].Host, c.Nodes[1].Host}, w.Hosts())
				return func() {
					r.managers[0].Kill()
					c.Heal(t)
					r.waitMessage(t, "resolved", "")
					r.managers[0].start(t)
				}
			},
		},
	}
}
