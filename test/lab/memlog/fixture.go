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

// Go runs a component of a witness on another goroutine, until stop is called or the test ends. The
// test fails if run returns an error.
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

// RunInVirtualTime runs a test in a synctest bubble, on a log with three witnesses and the cluster
// of [Node.SetUpPatroni]. The witness w1 is the leader, and considers the others unreachable until
// the test calls [Node.SetAlive].
func RunInVirtualTime(t *testing.T, test func(*testing.T, *Node)) {
	synctest.Test(t, func(t *testing.T) {
		n := New("w1", "w2", "w3")
		n.SetAlive()
		n.SetUpPatroni(t, cluster.FastFailoverOff)
		test(t, n)
	})
}

// SetUpPatroni configures the cluster "demo" with the members pg1 to pg3 on the hosts h1 to h3. All
// hosts share the fence device "bmc" with the driver "fake". The member pg1 is primary with lease
// 1, and the others are healthy replicas. The argument fast is the cluster's fast failover setting.
func (s *shared) SetUpPatroni(t testing.TB, fast string) {
	t.Helper()
	cfg := witness.Config{Devices: []host.Device{{Name: "bmc", Driver: "fake"}}}
	spec := cluster.ClusterSpec{Name: "demo", Kind: patroni.Name, FastFailover: fast}
	for _, n := range []string{"1", "2", "3"} {
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      "h" + n,
			Addresses: []string{"10.0.0." + n},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
		})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: "pg" + n, Host: "h" + n})
	}
	cfg.Clusters = []cluster.ClusterSpec{spec}
	s.Must(t, witness.Configure{Config: cfg})
	for i, n := range []string{"1", "2", "3"} {
		lease := int64(i + 1)
		putMember := PutDemoKey("members/pg"+n, `{"role":"replica","state":"running"}`, lease)
		s.Must(t, cluster.LeaseGrant{ID: lease, TTL: 30}, putMember)
	}
	s.Must(t, PutDemoKey("leader", "pg1", 1))
}

// PutDemoKey returns the command that writes a key of the cluster "demo", as Patroni does.
func PutDemoKey(key, value string, lease int64) entry.Command {
	return PutTxn("/service/demo/"+key, value, lease)
}

// ReleaseLeaderKeyTxn returns the request by which Patroni 4 gives up the leader key of the cluster
// "demo".
func ReleaseLeaderKeyTxn(member string) kv.TxnRequest {
	key := []byte("/service/demo/leader")
	req := kv.DeleteTxn(kv.DeleteRequest{Key: key})
	req.Compare = []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(member)}}
	return req
}

// DemoCluster returns the current state of the cluster that [Node.SetUpPatroni] has configured.
func (s *shared) DemoCluster() *cluster.Cluster { return s.State().Cluster("demo") }

// ExpireLease expires a lease, as the leader of the current term would.
func (s *shared) ExpireLease(t testing.TB, lease int64) {
	t.Helper()
	s.Must(t, cluster.LeaseExpire{IDs: []int64{lease}, Term: readLocked(s, &s.term)})
}
