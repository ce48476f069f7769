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

// trio is three witnesses or three etcd on loopback, with default settings.
type trio struct {
	*lab.WitnessCluster
	t       *testing.T
	ours    bool
	servers []string
}

// newTrio starts one, and declares so many clusters of two members to witnesses.
func newTrio(t *testing.T, ours bool, clusters int) *trio {
	c := &trio{t: t, ours: ours}
	if l := lab.OpenLoopback(t); ours {
		c.WitnessCluster = l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`})
		c.WaitEtcd(t)
		c.declare(clusters)
	} else {
		c.WitnessCluster = l.StartEtcd(t, "e", 10)
	}
	c.servers = c.Addrs(lab.EtcdPort)
	return c
}

func (c *trio) declare(clusters int) {
	raw, _ := json.Marshal(fakepatroni.Config(clusters, c.Nodes[0].Host.IP()))
	began := time.Now()
	c.Apply(c.t, string(raw))
	c.t.Logf("apply of %d clusters: %.1f s", clusters, time.Since(began).Seconds())
}

// until gives up after a minute, which is a result too.
func (c *trio) until(what string, ok func() bool) {
	if err := lab.PollEvery(c.t.Context(), time.Minute, 100*time.Millisecond, what, func(context.Context) error { return lab.ErrorUnless(ok(), "in vain") }); err != nil {
		c.t.Log(err)
	}
}

// spent returns the processor time of all three while something is done, and how long that took, in seconds.
func (c *trio) spent(do func()) (processor, took float64) {
	add := func(sign float64) {
		for _, n := range c.Nodes {
			processor += sign * n.CPUSeconds(c.t)
		}
	}
	began := time.Now()
	add(-1)
	do()
	add(1)
	return processor, time.Since(began).Seconds()
}
