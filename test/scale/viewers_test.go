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

// TestWebUIViewerCost measures the CPU time that ten viewers of the web UI's overview cost a
// witness. It alternates samples with and without viewers, while 1,000 unprotected clusters are
// active. Finally it stops some primaries, and measures the delay between each event and its
// appearance in the overview.
func TestWebUIViewerCost(t *testing.T) {
	if !*growthEnabled {
		t.Skip("make bench-growth runs it, in a network of its own")
	}
	const clusters, viewers, rounds = 1000, 10, 50
	// A sample is short because the load drifts. Its length is not a multiple of any other period.
	const sampleTime = 1700 * time.Millisecond
	// There is only one witness, because three would overload a small machine.
	c := &benchCluster{
		t:              t,
		WitnessCluster: lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig, Single: true}),
	}
	c.WaitEtcd(t)
	c.configureClusters(clusters)
	witness := c.Nodes[0]
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	must.NoError(t, fakepatroni.ServeProbes(ctx, "", 8008))
	var stopMember []context.CancelFunc
	for i := range 2 * clusters {
		memberCtx, end := context.WithCancel(ctx)
		stopMember = append(stopMember, end)
		m := &fakepatroni.Member{
			Cluster:  fakepatroni.ClusterName(i / 2),
			Name:     "ab"[i%2:][:1],
			Primary:  i%2 == 0,
			Address:  fakepatroni.MemberAddress(i/2, i%2),
			Port:     8008,
			Servers:  c.Addrs(lab.EtcdPort),
			TTL:      ttl,
			LoopWait: loopWait,
		}
		workers.Go(func() {
			time.Sleep(loopWait * time.Duration(i) / (2 * clusters))
			m.Run(memberCtx)
		})
	}
	time.Sleep(3 * loopWait)
	// stream calls line for each line of the response, until ctx is canceled.
	stream := func(ctx context.Context, path string, line func([]byte)) {
		req, _ := http.NewRequestWithContext(ctx, "GET", witness.URL()+path, nil) // The URL is always valid.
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
	// measureCPUPercent returns the witness's CPU usage during one sample, in percent of a core.
	measureCPUPercent := func(viewers int) float64 {
		streamCtx, end := context.WithTimeout(ctx, sampleTime)
		defer end()
		before := witness.CPUSeconds(t)
		for range viewers {
			workers.Go(func() { stream(streamCtx, live, func([]byte) {}) })
		}
		<-streamCtx.Done()
		return 100 * (witness.CPUSeconds(t) - before) / sampleTime.Seconds()
	}
	var idle, sum, squares float64
	var firstResponseMillis []float64
	for range rounds {
		without := measureCPUPercent(0)
		began := time.Now()
		res := must.Get(http.Get(witness.URL() + "/v1/overview"))(t)
		body := must.Get(io.ReadAll(res.Body))(t)
		firstResponseMillis = append(firstResponseMillis, 1000*time.Since(began).Seconds())
		must.NoError(t, res.Body.Close())
		must.Contain(t, string(body), `"status_counts":{"unprotected":1000}`)
		extra := measureCPUPercent(viewers) - without
		idle += without
		sum += extra
		squares += extra * extra
	}
	mean := sum / rounds
	remark := fmt.Sprintf("of a core, beyond %.1f; standard error %.1f",
		idle/rounds, math.Sqrt((squares/rounds-mean*mean)/(rounds-1)))
	lab.BenchResult{Name: "viewers-cost", Unit: "%", Ours: mean, Note: remark}.Publish(t)
	lab.MedianResult("viewers-first-answer", "ms", "", firstResponseMillis, nil).Publish(t)

	// Every hundredth cluster loses its primary. The main loops of these clusters are one second
	// apart.
	var mu sync.Mutex
	// The key is the index of the cluster and the index of the viewer, or -1 for the event stream.
	seen := map[[2]int]time.Time{}
	recordFirstMatch := func(viewer int, format string) func([]byte) {
		return func(line []byte) {
			mu.Lock()
			defer mu.Unlock()
			for i := 0; i < clusters; i += 100 {
				if key := [2]int{i, viewer}; seen[key].IsZero() &&
					bytes.Contains(line, fmt.Appendf(nil, format, fakepatroni.ClusterName(i))) {
					seen[key] = time.Now()
				}
			}
		}
	}
	streamCtx, end := context.WithTimeout(ctx, ttl+loopWait)
	defer end()
	var streams sync.WaitGroup
	streams.Go(func() { stream(streamCtx, "/v1/events/stream?kind=lease-lost", recordFirstMatch(-1, `"cluster":%q`)) })
	for v := range viewers {
		// This matches the entry in the list "running", whose text changes once the failover is blocked.
		streams.Go(func() { stream(streamCtx, live, recordFirstMatch(v, `"cluster":%q,"run":`)) })
	}
	for i := 0; i < clusters; i += 100 {
		stopMember[2*i]()
	}
	streams.Wait()
	must.Equal(t, len(seen), clusters/100*(viewers+1))
	var delays lab.BenchSamples
	for key, at := range seen {
		if key[1] >= 0 {
			delays[0] = append(delays[0], at.Sub(seen[[2]int{key[0], -1}]))
		}
	}
	delays.Publish(t, "viewers-failover-shown", "after its event", 50, 100)
}
