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

// polled is a follower with a thousand held clusters, and the programs that ask it, each over a connection that stays.
type polled struct {
	*rig
	witness *lab.Node
	clients []lab.APIClient
	tags    [pollers]string // of the list that each has
}

func newPolled(t *testing.T, l *lab.Lab, s lab.WitnessOptions) *polled {
	p := &polled{rig: &rig{WitnessCluster: l.InitWitnesses(t, s), t: t}}
	// One host answers the probes for all: so many neighbours would not fit into the kernel's table.
	farm := l.AddRoutedHost(t, "farm", "10.0.9.40")
	farm.Run(t, "ip", "route", "add", "local", "10.1.0.0/16", "dev", "lo")
	for _, h := range p.Hosts() {
		h.Run(t, "ip", "route", "add", "10.1.0.0/16", "via", farm.IP(), "dev", "eth0", "onlink")
	}
	patroni := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"state":"running","role":"primary","xlog":{"location":1}}`)
	})}
	listener := must.Get(farm.Listen(t.Context(), "0.0.0.0:8008"))(t)
	go func() { _ = patroni.Serve(listener) }()
	t.Cleanup(func() { _ = patroni.Close() })

	var all []*held
	keys := p.keys(p.Nodes[0])
	for i, name := range names("c", polledClusters) {
		all = append(all, &held{keys: keys, name: name, addresses: [2]string{fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250), fmt.Sprintf("10.1.%d.%d", 100+i/250, 1+i%250)}})
	}
	p.declareHeld(all...)
	var fill errgroup.Group
	fill.SetLimit(16)
	for _, h := range all {
		fill.Go(func() error { return lab.Poll(t.Context(), lab.DefaultTimeout, h.name, h.begin) })
	}
	must.NoError(t, fill.Wait())

	for _, name := range names("program", pollers) {
		transport := &http.Transport{DialContext: p.Client.DialContext, TLSClientConfig: p.trust(), DisableCompression: true}
		t.Cleanup(transport.CloseIdleConnections)
		p.clients = append(p.clients, lab.APIClient{Client: &http.Client{Transport: transport}, Token: p.principal(name, access.KindServiceAccount, api.Grant{Role: "viewer"})})
	}
	p.witness = p.Others(p.WaitLeader(t))[0]
	// The first check of all fence devices takes four minutes, and is written to the log.
	var index uint64
	must.NoError(t, lab.PollEvery(t.Context(), 5*lab.DefaultTimeout, 5*time.Second, "a log that rests", func(ctx context.Context) error {
		s, err := p.witness.Status(ctx)
		rests := s.Index == index
		index = s.Index
		return errors.Join(err, lab.ErrorUnless(rests, index))
	}))
	var list struct {
		Clusters []struct {
			Holder string `json:"primary"`
		}
	}
	must.NoError(t, p.clients[0].CallOK(t.Context(), "GET", p.witness.URL()+"/v1/clusters", "", &list))
	if len(list.Clusters) != polledClusters || list.Clusters[polledClusters-1].Holder != "pg1" {
		t.Fatalf("%d clusters, not all held", len(list.Clusters))
	}
	return p
}

// ask returns the ETag of the list and the bytes of its body.
func (p *polled) ask(ctx context.Context, c lab.APIClient, header, value string) (string, int64) {
	req, _ := http.NewRequestWithContext(ctx, "GET", p.witness.URL()+"/v1/clusters", nil) // the URL is ours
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

// measure returns the percent of a core that the witness takes while programs of a kind ask, and the mean size of an answer.
func (p *polled) measure(kind string) (percent float64, size int64) {
	var programs sync.WaitGroup
	var bytes atomic.Int64
	began, before := time.Now(), p.witness.CPUSeconds(p.t)
	for i, c := range p.clients {
		programs.Go(func() {
			for at := time.Duration(i) * time.Second / pollers; at < pollTime && kind != "idle"; at += time.Second {
				lab.Sleep(p.t, time.Until(began.Add(at)))
				header := map[string][2]string{"gzip": {"Accept-Encoding", "gzip"}, "etag": {"If-None-Match", p.tags[i]}}[kind]
				tag, n := p.ask(p.t.Context(), c, header[0], header[1])
				if bytes.Add(n); kind != "gzip" {
					p.tags[i] = tag
				}
			}
		})
	}
	programs.Wait()
	lab.Sleep(p.t, time.Until(began.Add(pollTime)))
	// By the time that was meant: one that cannot keep up would else look better.
	return 100 * (p.witness.CPUSeconds(p.t) - before) / pollTime.Seconds(), bytes.Load() / int64(pollers*pollTime/time.Second)
}

// What it costs a witness that ten programs ask for all clusters every second, beyond what it takes when nobody asks.
// With QUORATE_BENCH_AGAINST the witnesses of that commit are measured in turns.
func TestBenchPolling(t *testing.T) {
	if !full() {
		t.Skip("a benchmark: make integration RUN=api")
	}
	sides := []*polled{newPolled(t, lab.Open(t), lab.WitnessOptions{})}
	if commit := lab.BenchBaseline(); commit != "" {
		sides = append(sides, newPolled(t, lab.Open(t, "against"), lab.WitnessOptions{Prepare: lab.WithCommit(t, commit)}))
	}
	kinds := []string{"idle", "plain", "gzip", "etag"}
	percents, sizes := [2]map[string][]float64{{}, {}}, [2]map[string]int64{{}, {}}
	for round := range 1 + pollRounds {
		for side, p := range sides {
			idle := 0.0
			for _, kind := range kinds {
				percent, size := p.measure(kind)
				if round > 0 { // the first one warms up
					percents[side][kind], sizes[side][kind] = append(percents[side][kind], percent-idle), size
				}
				if kind == "idle" {
					idle = percent
				}
			}
		}
	}
	for _, kind := range kinds {
		note := fmt.Sprintf("of a core; %d clusters, %d programs, answers of %d and %d bytes", polledClusters, pollers, sizes[0][kind], sizes[1][kind])
		lab.MedianResult("api-clusters-"+kind, "%", note, percents[0][kind], percents[1][kind]).Publish(t)
	}
}
