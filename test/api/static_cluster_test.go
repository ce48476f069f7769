//go:build integration

package api

import (
	"context"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
)

// staticCluster imitates a Patroni cluster with the members pg1 and pg2 by writing its etcd keys.
// The leases last an hour, so no loop has to renew them.
type staticCluster struct {
	etcd      *clientv3.Client
	name      string
	addresses [2]string
	leases    [2]clientv3.LeaseID
}

var staticMembers = [2]string{"pg1", "pg2"}

// newEtcdClient returns a client for the etcd API of one witness, with the admin's certificate.
func (env *testEnv) newEtcdClient(n *lab.Node) *clientv3.Client {
	return etcdclient.NewTLS(env.t, env.Client, env.Admin.TLS(), n.Addr(lab.EtcdPort))
}

// bootstrap creates a lease for each member and the cluster's config key, and makes pg1 the
// primary.
func (c *staticCluster) bootstrap(ctx context.Context) error {
	for i := range c.leases {
		lease, err := c.etcd.Grant(ctx, 3600)
		if err != nil {
			return err
		}
		c.leases[i] = lease.ID
	}
	_, err := c.etcd.Put(ctx, c.keyPath("config"), `{"ttl":3600,"loop_wait":1200}`)
	return errors.Join(err, c.acquireLeaderKey(ctx, 0))
}

// switchOver promotes the member staticMembers[to], as Patroni does in a switchover. It
// deletes the leader key if the other member holds it, and then acquires the key.
func (c *staticCluster) switchOver(ctx context.Context, to int) error {
	isHeldByOther := clientv3.Compare(clientv3.Value(c.keyPath("leader")), "=", staticMembers[1-to])
	_, err := c.etcd.Txn(ctx).If(isHeldByOther).Then(clientv3.OpDelete(c.keyPath("leader"))).Commit()
	return errors.Join(err, c.acquireLeaderKey(ctx, to))
}

// acquireLeaderKey writes the member keys with the new roles. It then creates the leader key for
// the member staticMembers[primary], unless the key already exists.
func (c *staticCluster) acquireLeaderKey(ctx context.Context, primary int) error {
	for member, role := range map[int]string{primary: "primary", 1 - primary: "replica"} {
		key := c.keyPath("members/" + staticMembers[member])
		status := fakepatroni.MemberJSON(c.addresses[member], 8008, role, 1)
		if _, err := c.etcd.Put(ctx, key, status, clientv3.WithLease(c.leases[member])); err != nil {
			return err
		}
	}
	_, err := c.etcd.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(c.keyPath("leader")), "=", 0)).
		Then(clientv3.OpPut(c.keyPath("leader"), staticMembers[primary], clientv3.WithLease(c.leases[primary]))).
		Commit()
	return err
}

func (c *staticCluster) keyPath(rest string) string { return "/service/" + c.name + "/" + rest }

// manifestEntries returns the YAML list items that configure the two hosts and the cluster. The
// hosts use the fence device "hand".
func (c *staticCluster) manifestEntries() (hosts, cluster string) {
	fill := strings.NewReplacer("$C", c.name, "$1", c.addresses[0], "$2", c.addresses[1]).Replace
	return fill("- {name: $C-1, addresses: [$1], fence: [{level: 1, device: hand}]}\n" +
			"- {name: $C-2, addresses: [$2], fence: [{level: 1, device: hand}]}\n"),
		fill("- {name: $C, kind: patroni, members: [{name: pg1, host: $C-1}, {name: pg2, host: $C-2}]}\n")
}

// configureStaticClusters configures clusters at the witnesses. All their hosts share one manual
// fence device.
func (env *testEnv) configureStaticClusters(all ...*staticCluster) {
	env.t.Helper()
	var hosts, clusters strings.Builder
	for _, static := range all {
		hostEntries, cluster := static.manifestEntries()
		hosts.WriteString(hostEntries)
		clusters.WriteString(cluster)
	}
	env.applyManifest("devices: [{name: hand, driver: manual, settings: {instructions: pull it}}]\nhosts:\n" +
		hosts.String() + "clusters:\n" + clusters.String())
}

// startDemoCluster configures and bootstraps the cluster "demo" that the documentation uses. Its
// keys are written through the last witness.
func (env *testEnv) startDemoCluster() *staticCluster {
	env.t.Helper()
	static := &staticCluster{
		etcd:      env.newEtcdClient(env.Nodes[2]),
		name:      "demo",
		addresses: [2]string{"10.0.1.21", "10.0.2.21"},
	}
	env.configureStaticClusters(static)
	must.NoError(env.t, static.bootstrap(env.t.Context()))
	env.WaitUpToDate(env.t)
	return static
}
