//go:build integration

package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

const (
	polledClusters = 1000
	pollers        = 10
	pollTime       = 10 * time.Second
	pollRounds     = 5
)

// pollingBench consists of a Raft follower that has a thousand clusters with a primary, and of the
// clients that poll it. Each client has one persistent connection.
type pollingBench struct {
	*testEnv
	witness *lab.Node
	clients []lab.APIClient
	etags   [pollers]string // etags has the ETag of the last list that each client received.
}

// newPollingBench starts the witnesses, creates the clusters and the clients, and waits until the
// Raft log has stopped growing.
func newPollingBench(t *testing.T, testLab *lab.Lab, options lab.WitnessOptions) *pollingBench {
	bench := &pollingBench{testEnv: &testEnv{WitnessCluster: testLab.InitWitnesses(t, options), t: t}}
	// One host responds to the probes for all database addresses, because so many hosts would not
	// fit into the kernel's neighbor table.
	sharedHost := testLab.AddRoutedHost(t, "farm", "10.0.9.40")
	sharedHost.Run(t, "ip", "route", "add", "local", "10.1.0.0/16", "dev", "lo")
	for _, h := range bench.Hosts() {
		h.Run(t, "ip", "route", "add", "10.1.0.0/16", "via", sharedHost.IP(), "dev", "eth0", "onlink")
	}
	patroni := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"state":"running","role":"primary","xlog":{"location":1}}`)
	})}
	listener := must.Get(sharedHost.Listen(t.Context(), "0.0.0.0:8008"))(t)
	go func() { _ = patroni.Serve(listener) }()
	t.Cleanup(func() { _ = patroni.Close() })

	var all []*staticCluster
	keys := bench.newEtcdClient(bench.Nodes[0])
	for i, name := range numberedNames("c", polledClusters) {
		all = append(all, &staticCluster{
			etcd: keys,
			name: name,
			addresses: [2]string{
				fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250),
				fmt.Sprintf("10.1.%d.%d", 100+i/250, 1+i%250),
			},
		})
	}
	bench.configureStaticClusters(all...)
	var fill errgroup.Group
	fill.SetLimit(16)
	for _, h := range all {
		fill.Go(func() error { return lab.Poll(t.Context(), lab.DefaultTimeout, h.name, h.bootstrap) })
	}
	must.NoError(t, fill.Wait())

	for _, name := range numberedNames("program", pollers) {
		transport := &http.Transport{
			DialContext:        bench.Client.DialContext,
			TLSClientConfig:    bench.anonymousTLSConfig(),
			DisableCompression: true,
		}
		t.Cleanup(transport.CloseIdleConnections)
		bench.clients = append(bench.clients, lab.APIClient{
			Client: &http.Client{Transport: transport},
			Token:  bench.createPrincipal(name, access.KindServiceAccount, api.Grant{Role: "viewer"}),
		})
	}
	bench.witness = bench.Others(bench.WaitLeader(t))[0]
	// The first check of all fence devices takes four minutes, and is written to the log.
	var index uint64
	must.NoError(t, lab.PollEvery(t.Context(), 5*lab.DefaultTimeout, 5*time.Second, "a log that rests",
		func(ctx context.Context) error {
			options, err := bench.witness.Status(ctx)
			isUnchanged := options.Index == index
			index = options.Index
			return errors.Join(err, lab.ErrorUnless(isUnchanged, index))
		}))
	var list struct {
		Clusters []struct {
			Holder string `json:"primary"`
		}
	}
	must.NoError(t, bench.clients[0].CallOK(t.Context(), "GET", bench.witness.URL()+"/v1/clusters", "", &list))
	if len(list.Clusters) != polledClusters || list.Clusters[polledClusters-1].Holder != "pg1" {
		t.Fatalf("got %d clusters, want all polled clusters with a primary", len(list.Clusters))
	}
	return bench
}

// listClusters requests the list of all clusters, with an additional header unless value is empty.
// It returns the ETag of the response and the size of its body in bytes.
func (p *pollingBench) listClusters(ctx context.Context, c lab.APIClient, header, value string) (string, int64) {
	// The URL is always valid.
	req, _ := http.NewRequestWithContext(ctx, "GET", p.witness.URL()+"/v1/clusters", nil)
	req.Header.Set("Authorization", "Bearer "+c.Token)
	if value != "" {
		req.Header.Set(header, value)
	}
	res, err := c.Client.Do(req)
	if err != nil {
		p.t.Error(err)
		return "", 0
	}
	defer res.Body.Close()
	n, err := io.Copy(io.Discard, res.Body)
	if err != nil || res.StatusCode != http.StatusOK && res.StatusCode != http.StatusNotModified {
		p.t.Error(res.Status, err)
	}
	return res.Header.Get("ETag"), n
}

// measureCPU lets each client poll once a second. It returns the CPU usage of the witness in
// percent of one core, and the mean size of a response in bytes. kind is "plain", "gzip" or "etag",
// or "idle" for no requests.
func (p *pollingBench) measureCPU(kind string) (percent float64, size int64) {
	var programs sync.WaitGroup
	var bytes atomic.Int64
	began, before := time.Now(), p.witness.CPUSeconds(p.t)
	for i, c := range p.clients {
		programs.Go(func() {
			for at := time.Duration(i) * time.Second / pollers; at < pollTime && kind != "idle"; at += time.Second {
				lab.Sleep(p.t, time.Until(began.Add(at)))
				header := map[string][2]string{
					"gzip": {"Accept-Encoding", "gzip"},
					"etag": {"If-None-Match", p.etags[i]},
				}[kind]
				tag, n := p.listClusters(p.t.Context(), c, header[0], header[1])
				bytes.Add(n)
				if kind != "gzip" {
					p.etags[i] = tag
				}
			}
		})
	}
	programs.Wait()
	lab.Sleep(p.t, time.Until(began.Add(pollTime)))
	// Divide by the planned duration. With the actual duration, a witness that cannot keep up would
	// look better.
	return 100 * (p.witness.CPUSeconds(p.t) - before) / pollTime.Seconds(), bytes.Load() / int64(
		pollers*pollTime/time.Second,
	)
}

// TestBenchPolling measures how much CPU a witness needs, above its idle usage, while ten clients
// list all clusters every second. If QUORATE_BENCH_AGAINST is set, the witnesses of that commit are
// measured in alternation with the current ones.
func TestBenchPolling(t *testing.T) {
	if !isFullRun() {
		t.Skip("a benchmark: make integration RUN=api")
	}
	sides := []*pollingBench{newPollingBench(t, lab.Open(t), lab.WitnessOptions{})}
	if commit := lab.BenchBaseline(); commit != "" {
		sides = append(sides, newPollingBench(t, lab.Open(t, "against"), lab.WitnessOptions{
			Prepare: lab.WithCommit(t, commit),
		}))
	}
	kinds := []string{"idle", "plain", "gzip", "etag"}
	percents, sizes := [2]map[string][]float64{{}, {}}, [2]map[string]int64{{}, {}}
	for round := range 1 + pollRounds {
		for side, p := range sides {
			idle := 0.0
			for _, kind := range kinds {
				percent, size := p.measureCPU(kind)
				if round > 0 { // The first round is a warm-up.
					percents[side][kind] = append(percents[side][kind], percent-idle)
					sizes[side][kind] = size
				}
				if kind == "idle" {
					idle = percent
				}
			}
		}
	}
	for _, kind := range kinds {
		note := fmt.Sprintf("of a core; %d clusters, %d programs, answers of %d and %d bytes",
			polledClusters, pollers, sizes[0][kind], sizes[1][kind])
		lab.MedianResult("api-clusters-"+kind, "%", note, percents[0][kind], percents[1][kind]).Publish(t)
	}
}
