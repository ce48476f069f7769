//go:build integration

package scale

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
)

// benchCluster is the system under test: three witnesses or three etcd nodes on loopback addresses,
// with default settings.
type benchCluster struct {
	*lab.WitnessCluster
	t         *testing.T
	isQuorate bool
	servers   []string
}

// system names the software that a benchCluster runs.
type system string

const (
	systemQuorate  system = "ours"
	systemBaseline system = "baseline" // The witnesses of baselineCommit.
	systemEtcd     system = "etcd"
)

// requireOwnNetwork skips a test that was not started by test/scale/run.sh. The simulated members
// listen on fixed ports.
func requireOwnNetwork(t *testing.T) {
	if !*growthEnabled {
		t.Skip("this test needs its own network namespace. Run it with test/scale/run.sh")
	}
}

func newestEtcd(t *testing.T, peerTLS bool) lab.EtcdOptions {
	return lab.EtcdOptions{Program: lab.BuildNewestEtcd(t), NamePrefix: "e", AddressOffset: 20, PeerTLS: peerTLS}
}

// newBenchCluster starts three nodes of a system. On witnesses, it configures the given number of
// two-member clusters.
func newBenchCluster(t *testing.T, software system, clusters int) *benchCluster {
	c := &benchCluster{t: t, isQuorate: software != systemEtcd}
	l := lab.OpenLoopback(t)
	if c.isQuorate {
		opts := lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`}
		if software == systemBaseline {
			opts.Prepare = lab.WithCommit(t, baselineCommit)
		}
		c.WitnessCluster = l.StartWitnesses(t, opts)
		c.WaitEtcd(t)
		c.configureClusters(clusters)
	} else {
		c.WitnessCluster = l.StartEtcdWith(t, newestEtcd(t, false))
	}
	c.servers = c.Addrs(lab.EtcdPort)
	return c
}

// configureClusters applies a configuration with the given number of Patroni clusters, and logs how
// long that took.
func (c *benchCluster) configureClusters(clusters int) {
	raw, _ := json.Marshal(fakepatroni.Config(clusters, c.Nodes[0].Host.IP()))
	began := time.Now()
	c.Apply(c.t, string(raw))
	c.t.Logf("apply of %d clusters: %.1f s", clusters, time.Since(began).Seconds())
}

// pollUntil waits until ok returns true. A timeout is only logged, because it is also a benchmark
// result.
func (c *benchCluster) pollUntil(what string, timeout time.Duration, ok func() bool) {
	check := func(context.Context) error { return lab.ErrorUnless(ok(), "in vain") }
	if err := lab.PollEvery(c.t.Context(), timeout, 100*time.Millisecond, what, check); err != nil {
		c.t.Log(err)
	}
}

// measureCPU runs action, and returns the total CPU time that all nodes used meanwhile and the
// elapsed time, both in seconds.
func (c *benchCluster) measureCPU(action func()) (cpuSeconds, took float64) {
	add := func(sign float64) {
		for _, n := range c.Nodes {
			cpuSeconds += sign * n.CPUSeconds(c.t)
		}
	}
	began := time.Now()
	add(-1)
	action()
	add(1)
	return cpuSeconds, time.Since(began).Seconds()
}
