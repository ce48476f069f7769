//go:build integration

package etcd

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	idleTime   = 30 * time.Second
	leaseCount = 10_000
	// Each of the renewalStreams sends one renewal per renewalInterval, which makes 1000 a second
	// in total.
	renewalStreams  = 20
	renewalInterval = 20 * time.Millisecond
)

// bytesWritten returns the total number of bytes that the nodes have written to disk.
func (c *cluster) bytesWritten() (sum float64) {
	for _, n := range c.Nodes {
		sum += n.ProcValue(c.t, "io", "write_bytes")
	}
	return sum
}

// benchIdle measures the disk writes and the memory of both clusters during the same half minute
// without clients.
func benchIdle(t *testing.T, sides [2]*cluster) {
	t.Helper()
	var before [2]float64
	for i, c := range sides {
		before[i] = c.bytesWritten()
	}
	sides[0].sleep(idleTime)
	r := lab.BenchResult{
		Name: "etcd-idle-log-writes",
		Unit: "B/s",
		Note: fmt.Sprintf("write_bytes of the three processes over %s without a client, per node", idleTime),
	}
	r.Ours = (sides[0].bytesWritten() - before[0]) / idleTime.Seconds() / 3
	r.Peer = (sides[1].bytesWritten() - before[1]) / idleTime.Seconds() / 3
	r.Publish(t)
	benchMemory(t, sides, "idle")
}

// benchMemory compares the mean resident memory of the three processes of each cluster. It
// publishes the total, and the anonymous part. The latter excludes the pages of the program file,
// which the nodes on one machine share, and which the kernel can drop and read again.
func benchMemory(t *testing.T, sides [2]*cluster, when string) {
	t.Helper()
	for _, m := range [][2]string{{"rss", "VmRSS"}, {"anonymous", "RssAnon"}} {
		var mean [2]float64
		for i, c := range sides {
			for _, n := range c.Nodes {
				mean[i] += n.MemoryMiB(t, m[1]) / 3
			}
		}
		lab.BenchResult{
			Name: "etcd-" + m[0] + "-" + when,
			Unit: "MiB",
			Ours: mean[0],
			Peer: mean[1],
			Note: m[1] + ", mean of the three processes",
		}.Publish(t)
	}
}

// benchLeases renews 10,000 leases through all nodes at a thousand renewals a second. It measures
// the latency, and whether renewals write anything to the Raft log.
func benchLeases(t *testing.T, sides [2]*cluster, runs int) {
	t.Helper()
	var latencies lab.BenchSamples
	var leases [2][]clientv3.LeaseID
	for i, c := range sides {
		leases[i] = grantLeases(c, leaseCount)
	}
	var entries, bytes [2]float64
	for round := range runs {
		forBothSides(sides, round, func(i int, c *cluster) {
			index, written := raftIndex(c), c.bytesWritten()
			latencies[i] = append(latencies[i], renewLeases(c, leases[i], round, loadDuration)...)
			entries[i] += float64(raftIndex(c) - index)
			bytes[i] += (c.bytesWritten() - written) / 3 / float64(runs)
		})
	}
	note := fmt.Sprintf("%d leases, %d streams over all nodes, 1000 renewals/s asked for, %d rounds of %s",
		leaseCount, renewalStreams, runs, loadDuration)
	rate := func(i int) float64 { return float64(len(latencies[i])) / (float64(runs) * loadDuration.Seconds()) }
	lab.BenchResult{Name: "etcd-keepalive-rate", Unit: "/s", Ours: rate(0), Peer: rate(1), Note: note}.Publish(t)
	latencies.Publish(t, "etcd-keepalive", note, 50, 99)
	lab.BenchResult{
		Name: "etcd-keepalive-log-entries",
		Unit: "",
		Ours: entries[0],
		Peer: entries[1],
		Note: note,
	}.Publish(t)
	lab.BenchResult{
		Name: "etcd-keepalive-written",
		Unit: "B",
		Ours: bytes[0],
		Peer: bytes[1],
		Note: note + "; bytes written to disk per node and round",
	}.Publish(t)
}

// grantLeases creates leases that outlive the benchmark, and returns their IDs.
func grantLeases(c *cluster, count int) []clientv3.LeaseID {
	c.t.Helper()
	ids := make([]clientv3.LeaseID, count)
	clients := c.dialLeaderClients(32)
	var work sync.WaitGroup
	for i, cli := range clients {
		work.Go(func() {
			for k := i; k < count; k += len(clients) {
				resp, err := cli.Grant(c.t.Context(), 3600)
				if err != nil {
					c.t.Error(err)
					return
				}
				ids[k] = resp.ID
			}
		})
	}
	work.Wait()
	return ids
}

// raftIndex returns the Raft index that the leader reports.
func raftIndex(c *cluster) uint64 {
	c.t.Helper()
	st := must.Get(c.queryStatus(c.t.Context(), lab.WaitValue(c.t, lab.DefaultTimeout, "a leader", c.findLeader)))(c.t)
	return st.RaftIndex
}

// renewLeases renews leases on keep-alive streams for the given duration, as clientv3 does, and
// returns the latency of each renewal. round selects the lease at which it starts.
func renewLeases(c *cluster, ids []clientv3.LeaseID, round int, duration time.Duration) []time.Duration {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	took := make([][]time.Duration, renewalStreams)
	var work sync.WaitGroup
	for i := range renewalStreams {
		cli := c.dial(c.Nodes[i%3])
		defer cli.Close()
		stream, err := pb.NewLeaseClient(cli.ActiveConnection()).LeaseKeepAlive(ctx)
		must.NoError(c.t, err)
		work.Go(func() {
			tick := time.NewTicker(renewalInterval)
			defer tick.Stop()
			end := time.Now().Add(duration)
			for k := round * 1000; time.Now().Before(end); k++ {
				<-tick.C
				start := time.Now()
				err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(ids[(k*renewalStreams+i)%len(ids)])})
				var resp *pb.LeaseKeepAliveResponse
				if err == nil {
					resp, err = stream.Recv()
				}
				if err != nil || resp.TTL <= 0 {
					c.t.Errorf("renewal: %v, TTL %d", err, resp.GetTTL())
					return
				}
				took[i] = append(took[i], time.Since(start))
			}
		})
	}
	work.Wait()
	return slices.Concat(took...)
}
