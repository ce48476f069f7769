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
	valueSize = 256
	benchKeys = 1000
	cell      = 2 * time.Second // of one kind of load on one side
)

// TestBench measures three witnesses beside three real etcd servers: one
// machine, one disk, the same client code, in turns. Against another commit, its witnesses are the peer.
func TestBench(t *testing.T) {
	runs, l := lab.BenchRuns(t), lab.Open(t)
	sides := [2]*cluster{witnesses(t, l, lab.WitnessOptions{})}
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = witnesses(t, l, lab.WitnessOptions{NamePrefix: "v", AddressOffset: 30, Prepare: lab.WithCommit(t, commit)})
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

// inTurn runs f for both sides, the first one first every other time.
func inTurn(sides [2]*cluster, round int, f func(i int, c *cluster)) {
	for k := range 2 {
		i := (k + round) % 2
		f(i, sides[i])
	}
}

// loaders are clients of one side, each with a connection of its own to the leader.
func (c *cluster) loaders(count int) []*clientv3.Client {
	c.t.Helper()
	leader := c.waitLeader()
	var all []*clientv3.Client
	for range count {
		all = append(all, c.dial(leader))
	}
	return all
}

// closedLoop lets every client do one operation after the other for a while and
// returns how long each took. An operation that fails ends the benchmark.
func closedLoop(c *cluster, clients []*clientv3.Client, d time.Duration, op func(ctx context.Context, cli *clientv3.Client, client, n int) error) []time.Duration {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	took := make([][]time.Duration, len(clients))
	var work sync.WaitGroup
	end := time.Now().Add(d)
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

func benchKey(client, n int) string { return fmt.Sprintf("/bench/%04d", (client*131+n*7)%benchKeys) }

func putOne(ctx context.Context, cli *clientv3.Client, client, n int) error {
	_, err := cli.Put(ctx, benchKey(client, n), value)
	return err
}

func getOne(ctx context.Context, cli *clientv3.Client, client, n int) error {
	_, err := cli.Get(ctx, benchKey(client, n))
	return err
}

// value is what is put.
var value = strings.Repeat("v", valueSize)

// benchLoad measures puts and linearizable gets of 1, 16 and 64 clients at the
// leader, and of 16 clients at the followers.
func benchLoad(t *testing.T, sides [2]*cluster, runs int) {
	t.Helper()
	var clients, far [2][]*clientv3.Client
	for i, c := range sides {
		clients[i] = c.loaders(64)
		for _, n := range c.Others(c.waitLeader()) {
			for range 8 {
				far[i] = append(far[i], c.dial(n))
			}
		}
		closedLoop(c, clients[i], time.Second, putOne) // warm connections, all keys exist
	}
	counts := []int{1, 16, 64}
	puts, gets := map[int]*lab.BenchSamples{1: {}, 16: {}, 64: {}}, map[int]*lab.BenchSamples{1: {}, 16: {}, 64: {}}
	var farPuts, farGets lab.BenchSamples
	var spent [2]float64 // processor seconds of the leader for gets of 64 clients
	for round := range runs {
		for _, n := range counts {
			inTurn(sides, round, func(i int, c *cluster) {
				puts[n][i] = append(puts[n][i], closedLoop(c, clients[i][:n], cell, putOne)...)
			})
			inTurn(sides, round, func(i int, c *cluster) {
				leader := lab.WaitValue(t, lab.DefaultTimeout, "a leader", c.leader)
				before := leader.CPUSeconds(t)
				gets[n][i] = append(gets[n][i], closedLoop(c, clients[i][:n], cell, getOne)...)
				if n == 64 {
					spent[i] += leader.CPUSeconds(t) - before
				}
			})
		}
		inTurn(sides, round, func(i int, c *cluster) { farPuts[i] = append(farPuts[i], closedLoop(c, far[i], cell, putOne)...) })
		inTurn(sides, round, func(i int, c *cluster) { farGets[i] = append(farGets[i], closedLoop(c, far[i], cell, getOne)...) })
		for i, c := range sides {
			compact(c, clients[i][0])
		}
	}
	note := fmt.Sprintf("closed loop, %d B, %d keys, at the leader, %d rounds of %s", valueSize, benchKeys, runs, cell)
	for _, n := range counts {
		puts[n].Publish(t, fmt.Sprintf("etcd-put-%d", n), note, 50, 99)
	}
	farPuts.Publish(t, "etcd-put-16-followers", note, 50, 99)
	for _, n := range counts {
		gets[n].Publish(t, fmt.Sprintf("etcd-get-%d", n), note+", linearizable", 50, 99)
	}
	farGets.Publish(t, "etcd-get-16-followers", note+", linearizable", 50, 99)
	perGet := func(i int) float64 { return spent[i] * 1e6 / float64(len(gets[64][i])) }
	lab.BenchResult{Name: "etcd-get-64-processor", Unit: "us", Ours: perGet(0), Peer: perGet(1), Note: note + ", linearizable: processor time of the leader's process for each get"}.Publish(t)
}

// compact forgets the history, which would otherwise meet a witness's quota.
func compact(c *cluster, cli *clientv3.Client) {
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

// benchWatch measures how long an event takes from the call of its put to a
// watcher, on all three nodes, while four clients put.
func benchWatch(t *testing.T, sides [2]*cluster, runs int) {
	t.Helper()
	var m lab.BenchSamples
	base := time.Now()
	for round := range runs {
		inTurn(sides, round, func(i int, c *cluster) {
			ctx, cancel := context.WithCancel(t.Context())
			var work sync.WaitGroup
			var each [3][]time.Duration
			for k, n := range c.Nodes {
				events := c.dial(n).Watch(clientv3.WithRequireLeader(ctx), "/watch/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
				<-events
				work.Go(func() {
					for resp := range events {
						now := time.Since(base)
						for _, e := range resp.Events {
							at, _ := strconv.ParseInt(string(e.Kv.Value), 10, 64) // the puts below
							each[k] = append(each[k], now-time.Duration(at))
						}
					}
				})
			}
			put := len(closedLoop(c, c.loaders(4), cell, func(ctx context.Context, cli *clientv3.Client, client, n int) error {
				_, err := cli.Put(ctx, fmt.Sprintf("/watch/%d", client), strconv.FormatInt(int64(time.Since(base)), 10))
				return err
			}))
			c.sleep(time.Second) // for what is under way
			cancel()
			work.Wait()
			for k := range each {
				if len(each[k]) != put {
					t.Errorf("%s: a watcher got %d events of %d", c.Nodes[k].Name, len(each[k]), put)
				}
				m[i] = append(m[i], each[k]...)
			}
		})
	}
	m.Publish(t, "etcd-watch-delivery", "from the call of the put to the event, 4 clients putting in a closed loop, a watcher on each node", 50, 99)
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
			inTurn(sides, round, func(i int, _ *cluster) { times[i] = append(times[i], post(i, call.path, call.body)) })
		}
		times.Publish(t, "etcd-json-"+call.name, "one client at the leader", 50, 99)
	}
}
