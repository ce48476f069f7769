//go:build integration

package vip

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/test/routing/routerlab"
)

func TestAddressesFollowCorosync(t *testing.T) {
	startLongTest(t)
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.QnetdConfig})
	cluster := pacemaker.NewCluster(t, l, pacemaker.Settings{
		Nodes: 2, QdeviceAddresses: lab.Map(w.Hosts(), (*lab.Host).IP), TokenTimeout: 3 * time.Second,
	})
	cluster.ApplyConfig(t, w, "")
	first, second := cluster.Nodes[0].Host, cluster.Nodes[1].Host
	routerlab.Attach(t, first, second)
	m := startMonitor(t, first, second)
	var agents []*agent
	for _, n := range cluster.Nodes {
		section := readExampleSection(t, "agent.yaml", "labcluster", n.Name, n.Host)
		agents = append(agents, startAgent(t, w, n.Host, section))
		n.Host.MustStart(t, lab.Command{Name: "redis", Argv: []string{
			"redis-server", "--protected-mode", "no", "--save", "", "--dir", fmt.Sprint(l.DataDir(), "/", n.Name),
		}})
	}
	cluster.Start(t, cluster.Nodes...)
	client := routerlab.StartClient(t, ipv4, 200*time.Millisecond, routerlab.WriteToRedis(w.Client, ipv4))
	client.WaitWrite(t, time.Now(), first.Name())

	m.expectToSurviveRestart(t, agents[0])
	m.expectToSurviveWitnessFaults(t, w, first, 6*time.Second)
	cluster.WaitHealthy(t)

	// The witnesses now choose the second node, but corosync still chooses the first.
	m.expectToStay(t, first, "the holder is cut off from the witnesses", 25*time.Second, func() {
		l.Partition(t, []*lab.Host{first}, w.Hosts())
	})
	l.Isolate(t, first)
	client.WaitWrite(t, time.Now(), second.Name())
	cluster.Heal(t)
	client.WaitWrite(t, time.Now(), first.Name())

	m.expectToStay(t, first, "the other node is cut off", time.Second, func() {
		l.Isolate(t, second)
		lab.Wait(t, lab.DefaultTimeout, "a membership of one node", func(ctx context.Context) error {
			status, err := cluster.Nodes[0].Quorum(ctx)
			return lab.ErrorUnless(err == nil && status.Quorate && len(status.Members) == 1, status)
		})
	})
}
