//go:build integration

package scale

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestViewers measures what it costs a witness that ten people look at the first screen, beyond what it takes when nobody does, in
// turns. 1,000 clusters are at work, and none is protected. At the end some lose their holder: how much later than the event is that shown?
func TestViewers(t *testing.T) {
	if !*enabled {
		t.Skip("make bench-growth runs it, in a network of its own")
	}
	const clusters, viewers, rounds = 1000, 10, 50
	const turnTime = 1700 * time.Millisecond                                                                                          // short, since the load drifts, and in step with nothing
	c := &trio{t: t, WitnessCluster: lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig, Single: true})} // three would leave a small machine no room
	c.WaitEtcd(t)
	c.declare(clusters)
	witness := c.Nodes[0]
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	must.NoError(t, fakepatroni.ServeProbes(ctx, "", 8008))
	var ends []context.CancelFunc
	for i := range 2 * clusters {
		life, end := context.WithCancel(ctx)
		ends = append(ends, end)
		m := &fakepatroni.Member{
			Cluster: fakepatroni.ClusterName(i / 2), Name: "ab"[i%2:][:1], Primary: i%2 == 0, Address: fakepatroni.MemberAddress(i/2, i%2), Port: 8008,
			Servers: c.Addrs(lab.EtcdPort), TTL: ttl, LoopWait: loopWait,
		}
		all.Go(func() {
			time.Sleep(loopWait * time.Duration(i) / (2 * clusters))
			m.Run(life)
		})
	}
	time.Sleep(3 * loopWait)
	// stream tells of each line of an answer until ctx ends.
	stream := func(ctx context.Context, path string, line func([]byte)) {
		req, _ := http.NewRequestWithContext(ctx, "GET", witness.URL()+path, nil) // the URL is ours
		res, err := http.DefaultClient.Do(req)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Error(path, res, err)
			return
		}
		defer res.Body.Close()
		for r := bufio.NewReader(res.Body); err == nil; {
			var text []byte
			text, err = r.ReadBytes('\n')
			line(text)
		}
	}
	const live = "/v1/live?read=/v1/overview"
	measure := func(viewers int) float64 {
		turn, end := context.WithTimeout(ctx, turnTime)
		defer end()
		before := witness.CPUSeconds(t)
		for range viewers {
			all.Go(func() { stream(turn, live, func([]byte) {}) })
		}
		<-turn.Done()
		return 100 * (witness.CPUSeconds(t) - before) / turnTime.Seconds()
	}
	var idle, sum, squares float64
	var first []float64
	for range rounds {
		without := measure(0)
		began := time.Now()
		res := must.Get(http.Get(witness.URL() + "/v1/overview"))(t)
		body := must.Get(io.ReadAll(res.Body))(t)
		first = append(first, 1000*time.Since(began).Seconds())
		must.NoError(t, res.Body.Close())
		must.Contain(t, string(body), `"status_counts":{"unprotected":1000}`)
		more := measure(viewers) - without
		idle, sum, squares = idle+without, sum+more, squares+more*more
	}
	mean := sum / rounds
	remark := fmt.Sprintf("of a core, beyond %.1f; standard error %.1f", idle/rounds, math.Sqrt((squares/rounds-mean*mean)/(rounds-1)))
	lab.BenchResult{Name: "viewers-cost", Unit: "%", Ours: mean, Note: remark}.Publish(t)
	lab.MedianResult("viewers-first-answer", "ms", "", first, nil).Publish(t)

	// Each hundredth cluster loses its holder: their turns are a second apart.
	var mu sync.Mutex
	seen := map[[2]int]time.Time{} // by cluster, and by viewer or -1 for the event
	note := func(who int, format string) func([]byte) {
		return func(line []byte) {
			mu.Lock()
			defer mu.Unlock()
			for i := 0; i < clusters; i += 100 {
				if key := [2]int{i, who}; seen[key].IsZero() && bytes.Contains(line, fmt.Appendf(nil, format, fakepatroni.ClusterName(i))) {
					seen[key] = time.Now()
				}
			}
		}
	}
	turn, end := context.WithTimeout(ctx, ttl+loopWait)
	defer end()
	var streams sync.WaitGroup
	streams.Go(func() { stream(turn, "/v1/events/stream?kind=lease-lost", note(-1, `"cluster":%q`)) })
	for v := range viewers {
		streams.Go(func() { stream(turn, live, note(v, "failover of %s ")) })
	}
	for i := 0; i < clusters; i += 100 {
		ends[2*i]()
	}
	streams.Wait()
	must.Equal(t, len(seen), clusters/100*(viewers+1))
	var late lab.BenchSamples
	for key, at := range seen {
		if key[1] >= 0 {
			late[0] = append(late[0], at.Sub(seen[[2]int{key[0], -1}]))
		}
	}
	late.Publish(t, "viewers-failover-shown", "after its event", 50, 100)
}
