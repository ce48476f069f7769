//go:build integration

package etcd

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	valueSize    = 256
	benchKeys    = 1000
	loadDuration = 2 * time.Second // loadDuration is how long one kind of load runs on one cluster.
)

// TestBench compares three witnesses with three real etcd servers. The two clusters (the sides) are
// measured in turns, on one machine and one disk, with the same client code. If another commit is
// the baseline, its witnesses take the place of etcd.
func TestBench(t *testing.T) {
	runs, l := lab.BenchRuns(t), lab.Open(t)
	sides := [2]*cluster{startWitnesses(t, l, lab.WitnessOptions{})}
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = startWitnesses(t, l, lab.WitnessOptions{
			NamePrefix:    "v",
			AddressOffset: 30,
			Prepare:       lab.WithCommit(t, commit),
		})
	} else {
		sides[1] = &cluster{l.StartEtcd(t, "e", 30), t}
	}
	lab.Sleep(t, 5*time.Second)
	for _, part := range []struct {
		name string
		run  func()
	}{
		{"idle", func() { benchIdle(t, sides) }},
		{"load", func() { benchLoad(t, sides, runs) }},
		{"json", func() { benchJSON(t, sides, runs) }},
		{"watch", func() { benchWatch(t, sides, runs) }},
		{"leases", func() { benchLeases(t, sides, runs); benchMemory(t, sides, "loaded") }},
		{"failover", func() { benchFailover(t, l, sides, 3*runs) }},
	} {
		if lab.BenchPartEnabled(part.name) {
			part.run()
		}
	}
}

// forBothSides calls f for both clusters. The order alternates from round to round.
func forBothSides(sides [2]*cluster, round int, f func(i int, c *cluster)) {
	for k := range 2 {
		i := (k + round) % 2
		f(i, sides[i])
	}
}

// dialLeaderClients returns count clients, each with its own connection to the leader.
func (c *cluster) dialLeaderClients(count int) []*clientv3.Client {
	c.t.Helper()
	leader := c.waitLeader()
	var all []*clientv3.Client
	for range count {
		all = append(all, c.dial(leader))
	}
	return all
}

// runClosedLoop lets every client run op repeatedly for the given duration, and returns the latency
// of each call. A failed call fails the test and stops that client.
func runClosedLoop(
	c *cluster,
	clients []*clientv3.Client,
	duration time.Duration,
	op func(ctx context.Context, cli *clientv3.Client, client, n int) error,
) []time.Duration {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	took := make([][]time.Duration, len(clients))
	var work sync.WaitGroup
	end := time.Now().Add(duration)
	for i, cli := range clients {
		work.Go(func() {
			for n := 0; time.Now().Before(end); n++ {
				start := time.Now()
				if err := op(ctx, cli, i, n); err != nil {
					c.t.Errorf("client %d: %v", i, err)
					return
				}
				took[i] = append(took[i], time.Since(start))
			}
		})
	}
	work.Wait()
	return slices.Concat(took...)
}

// benchKey returns the key for the n-th operation of a client. It spreads the operations over
// benchKeys keys.
func benchKey(client, n int) string { return fmt.Sprintf("/bench/%04d", (client*131+n*7)%benchKeys) }

func putOne(ctx context.Context, cli *clientv3.Client, client, n int) error {
	_, err := cli.Put(ctx, benchKey(client, n), benchValue)
	return err
}

func getOne(ctx context.Context, cli *clientv3.Client, client, n int) error {
	_, err := cli.Get(ctx, benchKey(client, n))
	return err
}

// benchValue is the value that the benchmarks write.
var benchValue = strings.Repeat("v", valueSize)

// benchLoad measures puts and linearizable gets of 1, 16 and 64 clients at the
// leader, and of 16 clients at the followers.
func benchLoad(t *testing.T, sides [2]*cluster, runs int) {
	t.Helper()
	var clients, followerClients [2][]*clientv3.Client
	for i, c := range sides {
		clients[i] = c.dialLeaderClients(64)
		for _, n := range c.Others(c.waitLeader()) {
			for range 8 {
				followerClients[i] = append(followerClients[i], c.dial(n))
			}
		}
		// This warms up the connections and creates all keys.
		runClosedLoop(c, clients[i], time.Second, putOne)
	}
	counts := []int{1, 16, 64}
	puts, gets := map[int]*lab.BenchSamples{1: {}, 16: {}, 64: {}}, map[int]*lab.BenchSamples{1: {}, 16: {}, 64: {}}
	var followerPuts, followerGets lab.BenchSamples
	var leaderCPUSeconds [2]float64 // Only the gets of 64 clients are counted.
	for round := range runs {
		for _, n := range counts {
			forBothSides(sides, round, func(i int, c *cluster) {
				puts[n][i] = append(puts[n][i], runClosedLoop(c, clients[i][:n], loadDuration, putOne)...)
			})
			forBothSides(sides, round, func(i int, c *cluster) {
				leader := lab.WaitValue(t, lab.DefaultTimeout, "a leader", c.findLeader)
				before := leader.CPUSeconds(t)
				gets[n][i] = append(gets[n][i], runClosedLoop(c, clients[i][:n], loadDuration, getOne)...)
				if n == 64 {
					leaderCPUSeconds[i] += leader.CPUSeconds(t) - before
				}
			})
		}
		forBothSides(sides, round, func(i int, c *cluster) {
			followerPuts[i] = append(followerPuts[i], runClosedLoop(c, followerClients[i], loadDuration, putOne)...)
		})
		forBothSides(sides, round, func(i int, c *cluster) {
			followerGets[i] = append(followerGets[i], runClosedLoop(c, followerClients[i], loadDuration, getOne)...)
		})
		for i, c := range sides {
			compactHistory(c, clients[i][0])
		}
	}
	note := fmt.Sprintf("closed loop, %d B, %d keys, at the leader, %d rounds of %s",
		valueSize, benchKeys, runs, loadDuration)
	for _, n := range counts {
		puts[n].Publish(t, fmt.Sprintf("etcd-put-%d", n), note, 50, 99)
	}
	followerPuts.Publish(t, "etcd-put-16-followers", note, 50, 99)
	for _, n := range counts {
		gets[n].Publish(t, fmt.Sprintf("etcd-get-%d", n), note+", linearizable", 50, 99)
	}
	followerGets.Publish(t, "etcd-get-16-followers", note+", linearizable", 50, 99)
	perGet := func(i int) float64 { return leaderCPUSeconds[i] * 1e6 / float64(len(gets[64][i])) }
	lab.BenchResult{
		Name: "etcd-get-64-processor",
		Unit: "us",
		Ours: perGet(0),
		Peer: perGet(1),
		Note: note + ", linearizable: processor time of the leader's process for each get",
	}.Publish(t)
}

// compactHistory discards all old revisions, which would otherwise exhaust the quota of a witness.
func compactHistory(c *cluster, cli *clientv3.Client) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	resp, err := cli.Get(ctx, "/bench/0000")
	if err == nil {
		_, err = cli.Compact(ctx, resp.Header.Revision)
	}
	if err != nil {
		c.t.Error(err)
	}
}

// benchWatch measures the time from the start of a put until a watcher receives its event. There is
// a watcher on each of the three nodes, and four clients write.
func benchWatch(t *testing.T, sides [2]*cluster, runs int) {
	t.Helper()
	var latencies lab.BenchSamples
	base := time.Now()
	for round := range runs {
		forBothSides(sides, round, func(i int, c *cluster) {
			ctx, cancel := context.WithCancel(t.Context())
			var work sync.WaitGroup
			var delaysByNode [3][]time.Duration
			for k, n := range c.Nodes {
				events := c.dial(n).Watch(clientv3.WithRequireLeader(ctx), "/watch/", clientv3.WithPrefix(),
					clientv3.WithCreatedNotify())
				<-events
				work.Go(func() {
					for resp := range events {
						now := time.Since(base)
						for _, e := range resp.Events {
							// The puts below write their start time.
							at, _ := strconv.ParseInt(string(e.Kv.Value), 10, 64)
							delaysByNode[k] = append(delaysByNode[k], now-time.Duration(at))
						}
					}
				})
			}
			putCount := len(runClosedLoop(c, c.dialLeaderClients(4), loadDuration,
				func(ctx context.Context, cli *clientv3.Client, client, n int) error {
					_, err := cli.Put(ctx, fmt.Sprintf("/watch/%d", client),
						strconv.FormatInt(int64(time.Since(base)), 10))
					return err
				}))
			c.sleep(time.Second) // Wait for the events that are still in flight.
			cancel()
			work.Wait()
			for k := range delaysByNode {
				if len(delaysByNode[k]) != putCount {
					t.Errorf("%s: a watcher got %d events of %d", c.Nodes[k].Name, len(delaysByNode[k]), putCount)
				}
				latencies[i] = append(latencies[i], delaysByNode[k]...)
			}
		})
	}
	latencies.Publish(t, "etcd-watch-delivery",
		"from the call of the put to the event, 4 clients putting in a closed loop, a watcher on each node", 50, 99)
}

// benchJSON measures requests as Patroni sends them: JSON over HTTP/1.1, one at a time.
func benchJSON(t *testing.T, sides [2]*cluster, runs int) {
	var clients [2]*http.Client
	var urls [2]string
	for i, c := range sides {
		dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Client.DialTCP(ctx, address) }
		clients[i] = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial}}
		urls[i] = "http://" + c.waitLeader().Addr(lab.EtcdPort) + "/v3/"
	}
	post := func(side int, path, body string) time.Duration {
		start := time.Now()
		response := must.Get(clients[side].Post(urls[side]+path, "application/json", strings.NewReader(body)))(t)
		defer response.Body.Close()
		must.Equal(t, response.StatusCode, http.StatusOK, string(must.Get(io.ReadAll(response.Body))(t)))
		return time.Since(start)
	}
	for side := range sides {
		post(side, "lease/grant", `{"ID":7,"TTL":600}`)
	}
	for _, call := range []struct{ name, path, body string }{
		{"put", "kv/put", `{"key":"YQ==","value":"YQ==","lease":7}`},
		{"get", "kv/range", `{"key":"YQ=="}`},
		{"keepalive", "lease/keepalive", `{"ID":7}`},
	} {
		var times lab.BenchSamples
		for round := range 500 * runs {
			forBothSides(sides, round, func(i int, _ *cluster) {
				times[i] = append(times[i], post(i, call.path, call.body))
			})
		}
		times.Publish(t, "etcd-json-"+call.name, "one client at the leader", 50, 99)
	}
}
