package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/witness/api"
)

// simulatedCluster is a database cluster with its hosts, in the order of the layout's sites.
type simulatedCluster struct {
	clusterLayout
	hosts []*simulatedHost
}

// newCluster creates the hosts of a cluster, with addresses in 127.77.subnet.0/24. No member runs
// yet.
func newCluster(ctx context.Context, l clusterLayout, subnet int, nodes []WitnessConfig) (*simulatedCluster, error) {
	c := &simulatedCluster{clusterLayout: l}
	for i, site := range l.sites {
		m := &member{
			name:          fmt.Sprintf("%s%d", l.memberPrefix, i+1),
			scope:         "/service/" + l.name + "/",
			addr:          fmt.Sprintf("127.77.%d.2%d", subnet, i+1),
			isReadReplica: i >= 2,
			wakeUp:        make(chan struct{}, 1),
		}
		local := slices.IndexFunc(nodes, func(n WitnessConfig) bool { return n.Site == site })
		for j := range nodes { // The witness at the member's own site comes first.
			m.endpoints = append(m.endpoints, "http://"+nodes[(local+j)%len(nodes)].EtcdAddr)
		}
		bmcAddr := fmt.Sprintf("127.77.%d.3%d", subnet, i+1)
		h, err := newHost(ctx, fmt.Sprintf("%s%d", l.hostPrefix, i+1), site, bmcAddr, m)
		if err != nil {
			return nil, err
		}
		c.hosts = append(c.hosts, h)
	}
	for _, h := range c.hosts {
		for _, other := range c.hosts {
			if other != h && !other.member.isReadReplica {
				h.member.peers = append(h.member.peers, other.member)
			}
		}
	}
	return c, nil
}

// startClusters configures and boots all clusters, starts the client, and tests fencing.
func (d *demo) startClusters(ctx context.Context, g *errgroup.Group) error {
	var clusters []*simulatedCluster
	for i, layout := range layouts {
		c, err := newCluster(ctx, layout, i, d.nodes)
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
		d.hosts = append(d.hosts, c.hosts...)
		for _, h := range c.hosts {
			g.Go(func() error { return h.bmc.Run(ctx) })
		}
	}
	err := d.waitUntil(ctx, 15*time.Second, "the configuration is applied", func(ctx context.Context) error {
		return d.api.do(ctx, "PUT", "/v1/config?by=demo", buildConfig(clusters, d.nodes), nil)
	})
	if err != nil {
		return err
	}
	g.Go(func() error {
		d.clients.runRemote(ctx)
		return nil
	})
	setup, setupCtx := errgroup.WithContext(ctx)
	for _, c := range clusters {
		setup.Go(func() error {
			if err := d.bootCluster(setupCtx, c); err != nil {
				return err
			}
			return d.testFencing(setupCtx, c)
		})
	}
	return setup.Wait()
}

// bootCluster powers the hosts of a cluster on. The member on the first host becomes primary.
func (d *demo) bootCluster(ctx context.Context, c *simulatedCluster) error {
	first := c.hosts[0]
	first.powerOn()
	err := d.waitUntil(ctx, 30*time.Second, first.member.name+" is the primary", func(context.Context) error {
		return errors.Join(first.lastError(), d.checkIsPrimary(c, first.member))
	})
	if err != nil {
		return err
	}
	for _, h := range c.hosts[1:] {
		h.powerOn()
	}
	return d.awaitStandby(ctx, c, first)
}

// checkIsPrimary returns an error unless a member's database is the primary. In demoCluster, the
// client must also write to that member.
func (d *demo) checkIsPrimary(c *simulatedCluster, m *member) error {
	if c.name == demoCluster {
		return d.clients.checkWritesTo(m.name)
	}
	if _, isPrimary, _ := m.storage.state(); !isPrimary {
		return fmt.Errorf("%s is read-only", m.name)
	}
	return nil
}

// awaitStandby waits until the member on a host is the primary, and the witnesses know that it has
// a synchronous standby and that no host of the cluster is fenced.
func (d *demo) awaitStandby(ctx context.Context, c *simulatedCluster, primary *simulatedHost) error {
	name := primary.member.name
	return d.waitUntil(ctx, 30*time.Second, name+" has a synchronous standby", func(ctx context.Context) error {
		view, err := d.getCluster(ctx, c.name)
		if err != nil {
			return err
		}
		errs := []error{d.checkIsPrimary(c, primary.member)}
		if view.Primary != name {
			errs = append(errs, fmt.Errorf("%s is not the primary", name))
		}
		for _, h := range c.hosts {
			errs = append(errs, h.lastError(), checkMemberReady(view.Members, h.member))
		}
		return errors.Join(errs...)
	})
}

// checkMemberReady returns an error unless the witnesses report that a member has joined and that
// its host is not fenced. Except for a read replica, the member must also be able to be the
// primary.
func checkMemberReady(views []api.MemberView, m *member) error {
	for _, v := range views {
		hasJoined := v.Ready || m.isReadReplica && v.Role == "replica"
		if v.Name == m.name && hasJoined && !v.Fenced {
			return nil
		}
	}
	return fmt.Errorf("%s is not ready, or its host is still fenced", m.name)
}

// testFencing takes the steps of `witnessctl cluster test-fencing`. Each host is power-cycled while
// it is a replica, and then takes over unless it runs a read replica. At the end the first host
// runs the primary again.
func (d *demo) testFencing(ctx context.Context, c *simulatedCluster) error {
	primary := c.hosts[0]
	for _, h := range slices.Backward(c.hosts) {
		reboot := api.FenceRequest{Op: "reboot", Host: h.name, By: "demo", Reason: "fencing test"}
		// The witnesses refuse to reboot a third host until the fence window has passed.
		err := d.waitUntil(ctx, 30*time.Second, h.name+" is rebooted", func(ctx context.Context) error {
			return d.submitRequest(ctx, "/v1/fences", reboot)
		})
		if err != nil {
			return err
		}
		if err := d.awaitStandby(ctx, c, primary); err != nil {
			return err
		}
		if h.member.isReadReplica {
			continue
		}
		move := api.SwitchoverRequest{To: h.member.name, By: "demo", Reason: "fencing test"}
		// The standby may be out of /sync for a moment after its reboot.
		err = d.waitUntil(ctx, 30*time.Second, "the switchover is done", func(ctx context.Context) error {
			return d.submitRequest(ctx, "/v1/clusters/"+c.name+"/switchover", move)
		})
		if err != nil {
			return err
		}
		primary = h
		if err := d.awaitStandby(ctx, c, primary); err != nil {
			return err
		}
	}
	return nil
}
