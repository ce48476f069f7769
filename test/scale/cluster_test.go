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

// newBenchCluster starts three witnesses if isQuorate is set, and three etcd nodes otherwise. On
// the witnesses, it configures the given number of two-member clusters.
func newBenchCluster(t *testing.T, isQuorate bool, clusters int) *benchCluster {
	c := &benchCluster{t: t, isQuorate: isQuorate}
	l := lab.OpenLoopback(t)
	if isQuorate {
		c.WitnessCluster = l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`})
		c.WaitEtcd(t)
		c.configureClusters(clusters)
	} else {
		c.WitnessCluster = l.StartEtcd(t, "e", 10)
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

// pollUntil waits until ok returns true, for at most a minute. A timeout is only logged, because it
// is also a benchmark result.
func (c *benchCluster) pollUntil(what string, ok func() bool) {
	check := func(context.Context) error { return lab.ErrorUnless(ok(), "in vain") }
	if err := lab.PollEvery(c.t.Context(), time.Minute, 100*time.Millisecond, what, check); err != nil {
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
