//go:build integration

package patroni

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
)

const (
	// waitTimeout limits every wait in these tests. No wait comes close to it on an idle machine.
	waitTimeout = lab.DefaultTimeout
	// probeInterval is the time between two attempts of a probe.
	probeInterval = 20 * time.Millisecond
)

// stack is a Patroni cluster in a test environment, together with its store (etcd or the
// witnesses).
type stack struct {
	lab       *lab.Lab
	client    *lab.Host
	cluster   *Cluster
	endpoints []string
	finder    probe.Finder
	witnesses *Witnesses // This is nil if the store is etcd.
	bmcs      map[string]*lab.BMC
}

// newEtcdStack returns a healthy cluster whose store is a real etcd.
func newEtcdStack(t *testing.T) *stack {
	t.Helper()
	etcd := lab.Open(t, "etcd").StartEtcd(t, "e", 60)
	s := &stack{lab: etcd.Lab, client: etcd.Client, endpoints: etcd.Addrs(lab.EtcdPort)}
	s.cluster = NewCluster(t, s.lab, s.client, Settings{Endpoints: s.endpoints})
	s.cluster.Bootstrap(t)
	s.finder = probe.StaticFinder(s.cluster.IPs())
	return s
}

// currentLeader returns the current Patroni leader, and fails the test unless there is exactly one.
func (s *stack) currentLeader(t *testing.T) *Member {
	t.Helper()
	m := must.Get(s.cluster.Leader(t.Context()))(t)
	return m
}

// probeSet holds the probes that run alongside a test.
type probeSet struct {
	writes     *probe.WriteProbe
	splitBrain *probe.SplitBrainProbe
	keys       *KeyWatch
	dns        *probe.DNSProbe // This is nil if the store is etcd.

	cancel context.CancelFunc
	group  *sync.WaitGroup
}

// startProbes starts the probes, and waits until they have seen acknowledged writes and the leader
// key. They run until stop is called or the test ends.
func (s *stack) startProbes(t *testing.T) *probeSet {
	t.Helper()
	log := must.Get(os.OpenFile(filepath.Join(s.lab.LogDir(), "probe.jsonl"), os.O_CREATE|os.O_APPEND|os.O_WRONLY,
		0o644))(t)
	o := &probeSet{
		writes: &probe.WriteProbe{
			Finder: s.finder, Dial: s.client.DialContext, Port: postgresPort, Interval: probeInterval, Log: log,
		},
		splitBrain: &probe.SplitBrainProbe{Targets: s.cluster.ProbeTargets(), Interval: probeInterval},
		keys: &KeyWatch{
			Nodes: lab.Map(s.endpoints, func(node string) *clientv3.Client {
				return etcdclient.New(t, s.client, node)
			}),
		},
		group: &sync.WaitGroup{},
	}
	var ctx context.Context
	ctx, o.cancel = context.WithCancel(context.Background())
	o.startProbe(ctx, o.writes.Run)
	o.startProbe(ctx, o.splitBrain.Run)
	o.startProbe(ctx, o.keys.Run)
	if s.witnesses != nil {
		o.dns = &probe.DNSProbe{
			Name: primaryName, Servers: s.witnesses.Addrs(53), Dial: s.client.DialContext, Interval: probeInterval,
		}
		o.startProbe(ctx, o.dns.Run)
	}
	t.Cleanup(func() {
		o.stop()
		_ = log.Close()
	})
	start := time.Now()
	o.waitWrite(t, start, "the first acknowledged writes", func(probe.Ack) bool { return true })
	lab.WaitFor(t, waitTimeout, "the leader key", func() bool { return len(o.keys.Events()) > 0 })
	lab.WaitFor(t, waitTimeout, "the first accepted local write", func() bool {
		return len(o.splitBrain.Accepted()) > 0
	})
	return o
}

func (o *probeSet) startProbe(ctx context.Context, run func(context.Context) error) {
	o.group.Go(func() { _ = run(ctx) }) // A probe returns only when its context is canceled.
}

// stop ends the probes and waits for them.
func (o *probeSet) stop() {
	o.cancel()
	o.group.Wait()
}

// waitWrite waits for a write that was acknowledged after since and satisfies want, and returns the
// first such write.
func (o *probeSet) waitWrite(t *testing.T, since time.Time, what string, want func(probe.Ack) bool) probe.Ack {
	t.Helper()
	var i int
	lab.WaitFor(t, waitTimeout, what, func() bool {
		i = slices.IndexFunc(o.writes.Acked(), func(a probe.Ack) bool { return a.At.After(since) && want(a) })
		return i >= 0
	})
	return o.writes.Acked()[i]
}

func ackedBy(m *Member) func(probe.Ack) bool {
	return func(a probe.Ack) bool { return a.Node == m.Host.IP() }
}

func ackedByOtherThan(m *Member) func(probe.Ack) bool {
	return func(a probe.Ack) bool { return a.Node != m.Host.IP() }
}

// outageAt returns the longest write outage that contains the given time or starts after it.
func (o *probeSet) outageAt(at time.Time) probe.Outage {
	var after []probe.Ack
	acked := o.writes.Acked()
	for i, a := range acked {
		if a.At.After(at) {
			after = acked[max(0, i-1):]
			break
		}
	}
	return probe.LongestOutage(probe.Outages(after, 0))
}

// assertOneWriter reports a test error for each piece of evidence that two hosts accepted writes at
// the same time (split-brain).
func (o *probeSet) assertOneWriter(t *testing.T) {
	t.Helper()
	accepted := o.splitBrain.Accepted()
	t.Logf("%d local writes were accepted", len(accepted))
	for _, conflict := range probe.Conflicts(accepted) {
		t.Error(conflict)
	}
}

// countLostRows returns the number of acknowledged rows that the current primary does not have.
func (o *probeSet) countLostRows(t *testing.T) int {
	t.Helper()
	lost := must.Get(o.writes.LostRows(t.Context()))(t)
	return len(lost)
}

// assertNoneLost fails the test if an acknowledged row is gone.
func (o *probeSet) assertNoneLost(t *testing.T) {
	t.Helper()
	if n := o.countLostRows(t); n > 0 {
		t.Errorf("%d of %d acknowledged rows are lost", n, len(o.writes.Acked()))
	}
}
