//go:build integration

package growth

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/cluster/patroni"
	"quorate/witness/host"
	"quorate/witness/zone"
)

const zoneName = "db.test."

// trio is three witnesses or three etcd on loopback, with default settings.
type trio struct {
	*lab.Trio
	t       *testing.T
	ours    bool
	servers []string
}

func name(cluster int) string { return fmt.Sprint("c", cluster) }

func address(cluster, member int) string {
	return fmt.Sprintf("127.%d.%d.%d", 100+member, cluster/250, 1+cluster%250)
}

// newTrio starts one, and declares so many clusters of two members to witnesses.
func newTrio(t *testing.T, ours bool, clusters int) *trio {
	c := &trio{t: t, ours: ours}
	if l := lab.Loopback(t); ours {
		c.Trio = l.Witnesses(t, lab.Setup{Config: lab.ServeEtcd + `dns: {listen: "$IP:5353"}`})
		c.WaitEtcd(t)
		c.declare(clusters)
	} else {
		c.Trio = l.Etcd(t, "e", 10)
	}
	c.servers = c.Addrs(lab.EtcdPort)
	return c
}

// declare gives each host a person as its fence device: thousands of BMCs would need processors of their own.
func (c *trio) declare(clusters int) {
	cfg := witness.Config{Zones: []zone.ZoneSpec{{Name: zoneName, NS: []zone.NameServer{{Name: "ns." + zoneName, Address: c.Nodes[0].Host.IP()}}}}}
	for i := range clusters {
		spec := cluster.ClusterSpec{Name: name(i), Kind: patroni.Name, Zone: zoneName, Fencing: cluster.FencingRequired}
		for j, member := range []string{"a", "b"} {
			hostName := spec.Name + member
			cfg.Devices = append(cfg.Devices, host.Device{Name: hostName, Driver: "manual", Settings: map[string]string{"instructions": hostName}})
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: hostName, Addresses: []string{address(i, j)}, Fence: []host.FenceStep{{Level: 1, Device: hostName}}})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: hostName})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	raw, _ := json.Marshal(cfg)
	began := time.Now()
	c.Apply(c.t, string(raw))
	c.t.Logf("apply of %d clusters: %.1f s", clusters, time.Since(began).Seconds())
}

// until gives up after a minute, which is a result too.
func (c *trio) until(what string, ok func() bool) {
	if err := lab.UntilEvery(c.t.Context(), time.Minute, 100*time.Millisecond, what, func(context.Context) error { return lab.Unless(ok(), "in vain") }); err != nil {
		c.t.Log(err)
	}
}

// spent returns the processor time of all three while something is done, and how long that took, in seconds.
func (c *trio) spent(do func()) (processor, took float64) {
	add := func(sign float64) {
		for _, n := range c.Nodes {
			processor += sign * n.Processor(c.t)
		}
	}
	began := time.Now()
	add(-1)
	do()
	add(1)
	return processor, time.Since(began).Seconds()
}
