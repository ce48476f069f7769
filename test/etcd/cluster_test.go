//go:build integration

package etcd

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
)

// cluster is three servers of the etcd API, either witnesses or real etcd servers. The tests access
// it with etcd's own client.
type cluster struct {
	*lab.WitnessCluster
	t *testing.T
}

// startWitnesses starts three witnesses with a heartbeat timeout of 300 ms, and waits for a leader.
func startWitnesses(t *testing.T, l *lab.Lab, options lab.WitnessOptions) *cluster {
	t.Helper()
	options.Config = lab.EtcdConfig + "timing: {heartbeat: 300ms}"
	c := &cluster{l.StartWitnesses(t, options), t}
	c.waitLeader()
	return c
}

// pauseNode stops a node with SIGSTOP for the duration d, and then resumes it.
func (c *cluster) pauseNode(n *lab.Node, d time.Duration) {
	n.Signal(syscall.SIGSTOP)
	c.sleep(d)
	n.Signal(syscall.SIGCONT)
}

// sleep waits while the faults and the load continue.
func (c *cluster) sleep(d time.Duration) { lab.Sleep(c.t, d) }

// dial returns an etcd client on the client host, with the given nodes as its endpoints.
func (c *cluster) dial(nodes ...*lab.Node) *clientv3.Client {
	return etcdclient.New(c.t, c.Client, lab.Map(nodes, func(n *lab.Node) string { return n.Addr(lab.EtcdPort) })...)
}

// findLeader returns the node that a majority reports as the leader. It writes nothing.
func (c *cluster) findLeader(ctx context.Context) (*lab.Node, error) {
	votes, nodesByID := map[uint64]int{}, map[uint64]*lab.Node{}
	for _, n := range c.Nodes {
		if st, err := c.queryStatus(ctx, n); err == nil {
			votes[st.Leader]++
			nodesByID[st.Header.MemberId] = n
		}
	}
	for id, count := range votes {
		if id != 0 && count > len(c.Nodes)/2 && nodesByID[id] != nil {
			return nodesByID[id], nil
		}
	}
	return nil, errors.New("no leader that a majority agrees on")
}

// queryStatus returns the etcd status of one node, over a new connection.
func (c *cluster) queryStatus(ctx context.Context, n *lab.Node) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cli := c.dial(n)
	defer cli.Close()
	return cli.Status(ctx, n.Addr(lab.EtcdPort))
}

// waitLeader waits until a majority agrees on a leader and a write succeeds. It returns the leader.
func (c *cluster) waitLeader() (leader *lab.Node) {
	c.t.Helper()
	cli := c.dial(c.Nodes...)
	defer cli.Close()
	// Poll at a steady rate, because leases keep running out during the wait.
	must.NoError(c.t, lab.Poll(c.t.Context(), lab.DefaultTimeout, "a leader", func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if leader, err = c.findLeader(ctx); err == nil {
			_, err = cli.Put(ctx, "/ready", "")
		}
		return err
	}))
	return leader
}

// killLeader kills the leader, and starts it again after the duration d.
func (c *cluster) killLeader(d time.Duration) {
	n := c.waitLeader()
	n.Kill()
	c.sleep(d)
	c.Start(c.t, n)
}

// cutOff isolates a node from the network for the duration d.
func (c *cluster) cutOff(n *lab.Node, d time.Duration) {
	c.Lab.Isolate(c.t, n.Host)
	c.sleep(d)
	c.Lab.Heal(c.t, n.Host)
}
