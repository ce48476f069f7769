package memlog

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Go runs a part of a witness until stop is called, or the test ends.
func Go(t testing.TB, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// RunInVirtualTime runs a test in virtual time, on the log of three witnesses with the cluster of [Node.SetUpPatroni].
// w1 leads, and hears none of the others until the test says so.
func RunInVirtualTime(t *testing.T, test func(*testing.T, *Node)) {
	synctest.Test(t, func(t *testing.T) {
		n := New("w1", "w2", "w3")
		n.SetAlive()
		n.SetUpPatroni(t, cluster.FastFailoverOff)
		test(t, n)
	})
}

// SetUpPatroni declares the cluster "demo" of pg1 to pg3 on h1 to h3, behind one device "bmc" of the driver
// "fake". pg1 holds it with lease 1, and the others are healthy replicas.
func (s *shared) SetUpPatroni(t testing.TB, fast string) {
	t.Helper()
	cfg := witness.Config{Devices: []host.Device{{Name: "bmc", Driver: "fake"}}}
	spec := cluster.ClusterSpec{Name: "demo", Kind: patroni.Name, FastFailover: fast}
	for _, n := range []string{"1", "2", "3"} {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: "h" + n, Addresses: []string{"10.0.0." + n}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: "pg" + n, Host: "h" + n})
	}
	cfg.Clusters = []cluster.ClusterSpec{spec}
	s.Must(t, witness.Configure{Config: cfg})
	for i, n := range []string{"1", "2", "3"} {
		s.Must(t, cluster.LeaseGrant{ID: int64(i + 1), TTL: 30}, PutDemoKey("members/pg"+n, `{"role":"replica","state":"running"}`, int64(i+1)))
	}
	s.Must(t, PutDemoKey("leader", "pg1", 1))
}

// PutDemoKey writes a key of the cluster "demo", as Patroni does.
func PutDemoKey(key, value string, lease int64) entry.Command {
	return PutTxn("/service/demo/"+key, value, lease)
}

// ReleaseLeaderKeyTxn returns the request by which Patroni 4 gives up the leader key of the cluster "demo".
func ReleaseLeaderKeyTxn(member string) kv.TxnRequest {
	key := []byte("/service/demo/leader")
	req := kv.DeleteTxn(kv.DeleteRequest{Key: key})
	req.Compare = []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(member)}}
	return req
}

// DemoCluster returns the cluster of [Node.SetUpPatroni] as it is now.
func (s *shared) DemoCluster() *cluster.Cluster { return s.State().Cluster("demo") }

// ExpireLease ends a lease as the present leader would.
func (s *shared) ExpireLease(t testing.TB, lease int64) {
	t.Helper()
	s.Must(t, cluster.LeaseExpire{IDs: []int64{lease}, Term: read(s, &s.term)})
}
