//go:build integration

package company

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/service/risk"
)

const (
	benchClusters = 1000
	// These are the limits that the risk analysis must meet.
	maxAnalysisTime = 2 * time.Second
	maxRenewalRatio = 1.1

	loopWait   = 10 * time.Second
	phasePairs = 14
	// phaseLength is not a divisor of loopWait, so that both kinds of phase cover all members.
	phaseLength = 3700 * time.Millisecond
)

// renewals collects the durations of lease renewals.
type renewals struct {
	mu        sync.Mutex
	durations []time.Duration
}

func (r *renewals) add(renewal, _ time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.durations = append(r.durations, renewal)
}

// takeP99 returns the 99th percentile of the renewals since the previous call, in milliseconds.
func (r *renewals) takeP99() float64 {
	r.mu.Lock()
	durations := r.durations
	r.durations = nil
	r.mu.Unlock()
	return 1000 * lab.Percentile(durations, 99).Seconds()
}

// TestBenchRiskAnalysis measures the risk analysis of 1,000 running clusters on three witnesses, and
// its effect on the lease renewals. In half of the phases, the Raft leader analyzes continuously.
func TestBenchRiskAnalysis(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a benchmark: set QUORATE_FULL=1")
	}
	var observed renewals
	wc := startFleet(t, &observed)
	url := wc.WaitLeader(t).URL() + "/v1/risks?refresh=true"

	var analysisSeconds, withAnalysis, without []float64
	for phase := range 2 * phasePairs {
		observed.takeP99()
		end := time.Now().Add(phaseLength)
		// The order is ABBA, so that a drift of the machine's load affects both kinds of phase.
		if phase%4 == 0 || phase%4 == 3 {
			time.Sleep(phaseLength)
			without = append(without, observed.takeP99())
			continue
		}
		for time.Now().Before(end) {
			analysisSeconds = append(analysisSeconds, timeRequest(t, url).Seconds())
		}
		withAnalysis = append(withAnalysis, observed.takeP99())
	}

	note := fmt.Sprintf("uncached, through the API; the peer is the limit; the slowest took %.2f s",
		slices.Max(analysisSeconds))
	duration := lab.MedianResult("risk-analysis", "s", note, analysisSeconds, []float64{maxAnalysisTime.Seconds()})
	duration.Publish(t)
	renewal := lab.MedianResult("risk-analysis-renewal-p99", "ms", "the peer is the same load without the analysis",
		withAnalysis, without)
	renewal.Publish(t)
	if duration.Ours > duration.Peer {
		t.Errorf("the analysis takes %.2f s, and the limit is %s", duration.Ours, maxAnalysisTime)
	}
	if ratio := renewal.Ours / renewal.Peer; ratio > maxRenewalRatio {
		t.Errorf("the p99 of renewals rises by a factor of %.2f, and the limit is %v", ratio, maxRenewalRatio)
	}
}

// timeRequest returns the time for a whole response. It does not decode the response, because that
// would delay the simulated members.
func timeRequest(t *testing.T, url string) time.Duration {
	began := time.Now()
	res := must.Get(http.Get(url))(t)
	defer res.Body.Close()
	must.Get(io.Copy(io.Discard, res.Body))(t)
	must.Equal(t, res.StatusCode, http.StatusOK)
	return time.Since(began)
}

// startFleet starts the witnesses and the simulated members. It waits until the analysis finds the
// shared hypervisors, and can predict a failover for every cluster.
func startFleet(t *testing.T, observed *renewals) *lab.WitnessCluster {
	wc := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig})
	wc.WaitEtcd(t)
	port := ports.Port(t)
	wc.Apply(t, string(must.Get(json.Marshal(fakepatroni.ServicesConfig(benchClusters, uint16(port))))(t)))
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	t.Cleanup(func() { cancel(); workers.Wait() })
	must.NoError(t, fakepatroni.ServeProbes(ctx, "", port))
	servers := wc.Addrs(lab.EtcdPort)
	for i := range 2 * benchClusters {
		index, member := i%benchClusters, i/benchClusters // The primaries start first.
		m := &fakepatroni.Member{
			Cluster:        fakepatroni.ClusterName(index),
			Name:           "ab"[member:][:1],
			Partner:        "ba"[member:][:1],
			Primary:        member == 0,
			Address:        fakepatroni.MemberAddress(index, member),
			Port:           port,
			Servers:        slices.Concat(servers[i%3:], servers[:i%3]),
			TTL:            3 * loopWait,
			LoopWait:       loopWait,
			ObserveLatency: observed.add,
		}
		m.Synchronous.Store(true)
		workers.Go(func() {
			time.Sleep(loopWait * time.Duration(i) / benchClusters)
			m.Run(ctx)
		})
	}
	time.Sleep(3 * loopWait)
	leader := wc.WaitLeader(t)
	must.NoError(t, lab.PollEvery(ctx, time.Minute, 3*time.Second, "all clusters", func(ctx context.Context) error {
		var report risk.Report
		err := leader.Host.APIClient(time.Minute, nil).CallOK(ctx, "GET", leader.URL()+"/v1/risks", "", &report)
		counts := map[string]int{}
		for _, item := range report.Risks {
			counts[item.Kind]++
		}
		for _, item := range report.Unknown {
			if item.Kind == risk.KindNoFailover {
				counts["clusters without a primary"] = len(item.Clusters)
			}
		}
		want := map[string]int{risk.KindSinglePoint: benchClusters / 10, risk.KindOverdueDrill: benchClusters}
		return errors.Join(err, lab.ErrorUnless(maps.Equal(counts, want), counts))
	}))
	return wc
}
