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

// cluster is three servers of etcd's API, seen by etcd's own client.
type cluster struct {
	*lab.WitnessCluster
	t *testing.T
}

// witnesses starts three witnessd with timeouts of 300 ms.
func witnesses(t *testing.T, l *lab.Lab, s lab.WitnessOptions) *cluster {
	t.Helper()
	s.Config = lab.EtcdConfig + "timing: {heartbeat: 300ms}"
	c := &cluster{l.StartWitnesses(t, s), t}
	c.waitLeader()
	return c
}

// pause stops a node with SIGSTOP for a time.
func (c *cluster) pause(n *lab.Node, d time.Duration) {
	n.Signal(syscall.SIGSTOP)
	c.sleep(d)
	n.Signal(syscall.SIGCONT)
}

// sleep lets the faults and the load go on for a time.
func (c *cluster) sleep(d time.Duration) { lab.Sleep(c.t, d) }

// dial makes a client of some nodes in the clients' host.
func (c *cluster) dial(nodes ...*lab.Node) *clientv3.Client {
	return etcdclient.New(c.t, c.Client, lab.Map(nodes, func(n *lab.Node) string { return n.Addr(lab.EtcdPort) })...)
}

// leader returns the node that a majority calls the leader, and writes nothing.
func (c *cluster) leader(ctx context.Context) (*lab.Node, error) {
	votes, self := map[uint64]int{}, map[uint64]*lab.Node{}
	for _, n := range c.Nodes {
		if st, err := c.status(ctx, n); err == nil {
			votes[st.Leader]++
			self[st.Header.MemberId] = n
		}
	}
	for id, count := range votes {
		if id != 0 && count > len(c.Nodes)/2 && self[id] != nil {
			return self[id], nil
		}
	}
	return nil, errors.New("no leader that a majority agrees on")
}

func (c *cluster) status(ctx context.Context, n *lab.Node) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cli := c.dial(n)
	defer cli.Close()
	return cli.Status(ctx, n.Addr(lab.EtcdPort))
}

// waitLeader waits until a majority agrees on a leader that takes writes.
func (c *cluster) waitLeader() (leader *lab.Node) {
	c.t.Helper()
	cli := c.dial(c.Nodes...)
	defer cli.Close()
	// At a steady pace: leases run while it looks.
	must.NoError(c.t, lab.Poll(c.t.Context(), lab.DefaultTimeout, "a leader", func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if leader, err = c.leader(ctx); err == nil {
			_, err = cli.Put(ctx, "/ready", "")
		}
		return err
	}))
	return leader
}

// killLeader kills the leader, and starts it again after a time.
func (c *cluster) killLeader(d time.Duration) {
	n := c.waitLeader()
	n.Kill()
	c.sleep(d)
	c.Start(c.t, n)
}

// cutOff isolates a node for a time.
func (c *cluster) cutOff(n *lab.Node, d time.Duration) {
	c.Lab.Isolate(c.t, n.Host)
	c.sleep(d)
	c.Lab.Heal(c.t, n.Host)
}
