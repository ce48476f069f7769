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
	// bound is for what must happen in a case; none is near it on an idle machine.
	bound = lab.DefaultTimeout
	// interval is how often the probes look.
	interval = 20 * time.Millisecond
)

// stack is a database cluster over a store in a lab.
type stack struct {
	lab       *lab.Lab
	client    *lab.Host
	cluster   *Cluster
	endpoints []string
	finder    probe.Finder
	witnesses *Witnesses // nil over etcd
	bmcs      map[string]*lab.BMC
}

// etcdStack is a healthy cluster over a real etcd.
func etcdStack(t *testing.T) *stack {
	t.Helper()
	etcd := lab.Open(t, "etcd").StartEtcd(t, "e", 60)
	s := &stack{lab: etcd.Lab, client: etcd.Client, endpoints: etcd.Addrs(lab.EtcdPort)}
	s.cluster = NewCluster(t, s.lab, s.client, Settings{Endpoints: s.endpoints})
	s.cluster.Bootstrap(t)
	s.finder = probe.StaticFinder(s.cluster.IPs())
	return s
}

// leader is the member that leads now.
func (s *stack) leader(t *testing.T) *Member {
	t.Helper()
	m := must.Get(s.cluster.Leader(t.Context()))(t)
	return m
}

// observers are the probes that run beside a case.
type observers struct {
	writes  *probe.WriteProbe
	writers *probe.SplitBrainProbe
	keys    *KeyWatch
	names   *probe.DNSProbe // nil over etcd

	cancel context.CancelFunc
	group  *sync.WaitGroup
}

// observe starts the probes and waits until rows are acknowledged. They end with
// stop, or with the test.
func (s *stack) observe(t *testing.T) *observers {
	t.Helper()
	log := must.Get(os.OpenFile(filepath.Join(s.lab.LogDir(), "probe.jsonl"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644))(t)
	o := &observers{
		writes: &probe.WriteProbe{
			Finder: s.finder, Dial: s.client.DialContext, Port: postgresPort, Interval: interval, Log: log,
		},
		writers: &probe.SplitBrainProbe{Targets: s.cluster.ProbeTargets(), Interval: interval},
		keys:    &KeyWatch{Nodes: lab.Map(s.endpoints, func(node string) *clientv3.Client { return etcdclient.New(t, s.client, node) })},
		group:   &sync.WaitGroup{},
	}
	var ctx context.Context
	ctx, o.cancel = context.WithCancel(context.Background())
	o.run(ctx, o.writes.Run)
	o.run(ctx, o.writers.Run)
	o.run(ctx, o.keys.Run)
	if s.witnesses != nil {
		o.names = &probe.DNSProbe{
			Name: primaryName, Servers: s.witnesses.Addrs(53), Dial: s.client.DialContext, Interval: interval,
		}
		o.run(ctx, o.names.Run)
	}
	t.Cleanup(func() {
		o.stop()
		_ = log.Close()
	})
	start := time.Now()
	o.waitWrite(t, start, "the first acknowledged writes", func(probe.Ack) bool { return true })
	lab.WaitFor(t, bound, "the leader key", func() bool { return len(o.keys.Events()) > 0 })
	lab.WaitFor(t, bound, "the first accepted local write", func() bool { return len(o.writers.Accepted()) > 0 })
	return o
}

func (o *observers) run(ctx context.Context, run func(context.Context) error) {
	o.group.Go(func() { _ = run(ctx) }) // a probe ends only by its context
}

// stop ends the probes and waits for them.
func (o *observers) stop() {
	o.cancel()
	o.group.Wait()
}

// waitWrite waits for an acknowledged write after the given instant.
func (o *observers) waitWrite(t *testing.T, since time.Time, what string, want func(probe.Ack) bool) probe.Ack {
	t.Helper()
	var i int
	lab.WaitFor(t, bound, what, func() bool {
		i = slices.IndexFunc(o.writes.Acked(), func(a probe.Ack) bool { return a.At.After(since) && want(a) })
		return i >= 0
	})
	return o.writes.Acked()[i]
}

func on(m *Member) func(probe.Ack) bool {
	return func(a probe.Ack) bool { return a.Node == m.Host.IP() }
}

func elsewhere(m *Member) func(probe.Ack) bool {
	return func(a probe.Ack) bool { return a.Node != m.Host.IP() }
}

// outageAt returns the outage that contains the instant, or began after it.
func (o *observers) outageAt(at time.Time) probe.Outage {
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

// assertOneWriter fails the test for every proof that two hosts accepted writes.
func (o *observers) assertOneWriter(t *testing.T) {
	t.Helper()
	accepted := o.writers.Accepted()
	t.Logf("%d local writes were accepted", len(accepted))
	for _, conflict := range probe.Conflicts(accepted) {
		t.Error(conflict)
	}
}

// lost counts the acknowledged rows that the present primary does not have.
func (o *observers) lost(t *testing.T) int {
	t.Helper()
	lost := must.Get(o.writes.LostRows(t.Context()))(t)
	return len(lost)
}

// assertNoneLost fails the test if an acknowledged row is gone.
func (o *observers) assertNoneLost(t *testing.T) {
	t.Helper()
	if n := o.lost(t); n > 0 {
		t.Errorf("%d of %d acknowledged rows are lost", n, len(o.writes.Acked()))
	}
}
