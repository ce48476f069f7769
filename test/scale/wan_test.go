//go:build integration

package scale

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// measureDistantWrite measures the writes of a client at the most distant of three sites.
//
// The witnesses choose the site of their leader. The leader of etcd can be at any site, so etcd is
// measured once for each, and its result is the mean of the three medians. Further lines of the
// output show the result for each site.
func (f footprint) measureDistantWrite(t *testing.T) {
	l := lab.Open(t)
	ours := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + lab.SeparateSitesConfig})
	etcd := l.StartEtcdWith(t, newestEtcd(t, false))
	wan := l.AddWAN(t, lab.Link{})
	sites := []string{"central", "near", "distant"}
	for i, site := range sites {
		wan.Place(t, site, ours.Nodes[i].Host, etcd.Nodes[i].Host)
	}
	wan.SetLinkBetween(t, "central", "near", lab.Link{RoundTrip: 10 * time.Millisecond})
	wan.SetLinkBetween(t, "central", "distant", lab.Link{RoundTrip: 60 * time.Millisecond})
	wan.SetLinkBetween(t, "near", "distant", lab.Link{RoundTrip: 80 * time.Millisecond})
	waitUntilDelaysAreMeasured(t, ours.Nodes[0])
	lab.WaitFor(t, 5*time.Minute, "the Raft leadership to move to the central site", func() bool {
		return ours.WaitLeader(t) == ours.Nodes[0]
	})
	clients := [2]*clientv3.Client{dialLocally(t, ours.Nodes[2]), dialLocally(t, etcd.Nodes[2])}
	means := [2][]float64{{0}, {0}}
	for i, site := range sites {
		moveEtcdLeader(t, etcd, etcd.Nodes[i])
		var samples [2][]float64
		for n := range 15 * lab.BenchRuns(t) {
			for side, client := range clients {
				lab.Sleep(t, rand.N(100*time.Millisecond)) // Writes must not be in step with heartbeats.
				began := time.Now()
				must.Get(client.Put(t.Context(), "/bench", fmt.Sprint(n)))(t)
				samples[side] = append(samples[side], 1000*time.Since(began).Seconds())
			}
		}
		f.publish(t, "distant-write-etcd-leader-"+site, "ms", samples)
		for side := range means {
			means[side][0] += lab.Percentile(samples[side], 50) / float64(len(sites))
		}
	}
	f.publish(t, "distant-write", "ms", means)
}

// waitUntilDelaysAreMeasured waits until the witness reports a WAN delay on all three links.
//
// The witnesses use the shortest round trip of the last 30 s, and they started before the delays
// were added. Until those samples expire, the leader treats the distant follower as a near one, and
// each write through it takes one more round trip.
func waitUntilDelaysAreMeasured(t *testing.T, n *lab.Node) {
	const shortestDelay = 0.010 // seconds
	lab.Wait(t, 2*time.Minute, "the witnesses to measure the WAN delays", func(ctx context.Context) error {
		var overview struct {
			RoundTrips []api.RoundTrip `json:"round_trips"`
		}
		if err := n.Get(ctx, "/v1/overview", &overview); err != nil {
			return err
		}
		isOutdated := func(link api.RoundTrip) bool { return link.RTT < shortestDelay }
		if len(overview.RoundTrips) != 3 || slices.ContainsFunc(overview.RoundTrips, isOutdated) {
			return fmt.Errorf("the round trips are %v", overview.RoundTrips)
		}
		return nil
	})
}

// dialLocally returns an etcd client that runs on the host of the node.
func dialLocally(t *testing.T, n *lab.Node) *clientv3.Client {
	client := must.Get(clientv3.New(clientv3.Config{
		Endpoints:   []string{n.Addr(lab.EtcdPort)},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(n.Host.DialTCP)},
	}))(t)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// moveEtcdLeader makes a member the leader. It asks every member, because only the current leader
// accepts the request.
func moveEtcdLeader(t *testing.T, etcd *lab.WitnessCluster, to *lab.Node) {
	id := must.Get(dialLocally(t, to).Get(t.Context(), "/bench"))(t).Header.MemberId
	clients := lab.Map(etcd.Nodes, func(n *lab.Node) *clientv3.Client { return dialLocally(t, n) })
	lab.Wait(t, lab.DefaultTimeout, to.Name+" to become the leader", func(ctx context.Context) (err error) {
		for _, client := range clients {
			if _, err = client.MoveLeader(ctx, id); err == nil {
				break
			}
		}
		return err
	})
}
