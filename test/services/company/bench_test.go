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
	"regexp"
	"slices"
	"strconv"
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

	loopWait     = 10 * time.Second
	phasePairs   = 42
	periodicRuns = 6
	// phaseLength is not a divisor of loopWait, so that both kinds of phase cover all members.
	phaseLength = 3700 * time.Millisecond
)

// renewals collects the lease renewals of the simulated members.
type renewals struct {
	mu        sync.Mutex
	endTimes  []time.Time
	durations []time.Duration
}

func (r *renewals) add(renewal, _ time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endTimes = append(r.endTimes, time.Now())
	r.durations = append(r.durations, renewal)
}

// p99 returns the 99th percentile of the renewals that ended in a period, in milliseconds.
func (r *renewals) p99(from, to time.Time) float64 {
	r.mu.Lock()
	first, _ := slices.BinarySearchFunc(r.endTimes, from, time.Time.Compare)
	end, _ := slices.BinarySearchFunc(r.endTimes, to, time.Time.Compare)
	durations := slices.Clone(r.durations[first:end])
	r.mu.Unlock()
	return 1000 * lab.Percentile(durations, 99).Seconds()
}

// p99OfPhases splits a period into phases, and returns the 99th percentile of each.
func (r *renewals) p99OfPhases(from, to time.Time) (out []float64) {
	for ; !from.Add(phaseLength).After(to); from = from.Add(phaseLength) {
		out = append(out, r.p99(from, from.Add(phaseLength)))
	}
	return out
}

// TestBenchRiskAnalysis measures the risk analysis of 1,000 running clusters on three witnesses, and
// its effect on the lease renewals.
func TestBenchRiskAnalysis(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a benchmark: set QUORATE_FULL=1")
	}
	var observed renewals
	leader := startFleet(t, &observed).WaitLeader(t).URL()
	t.Run("periodic", func(t *testing.T) { benchPeriodicAnalysis(t, leader, &observed) })
	t.Run("requested", func(t *testing.T) { benchRequestedAnalysis(t, leader, &observed) })
}

// benchPeriodicAnalysis compares the renewals during the Raft leader's own analyses with those just
// before them.
func benchPeriodicAnalysis(t *testing.T, leader string, observed *renewals) {
	var withAnalysis, without []float64
	// The preparation has requested analyses, so the first result is skipped.
	time.Sleep(risk.RecordInterval / 3)
	_, previousEnd := readLatestAnalysis(t, leader)
	wait := 2 * risk.RecordInterval
	for range periodicRuns {
		time.Sleep(wait)
		start, end := readLatestAnalysis(t, leader)
		must.Equal(t, start.After(previousEnd), true, "the leader has not finished another analysis")
		// The start is rounded down to a second.
		withAnalysis = append(withAnalysis, observed.p99OfPhases(start.Add(time.Second), end)...)
		without = append(without, observed.p99OfPhases(start.Add(-end.Sub(start)), start)...)
		// The metrics are read just after the next analysis, which is outside both periods.
		wait = time.Until(end.Add(risk.RecordInterval + end.Sub(start) + 4*time.Second))
		previousEnd = end
	}
	checkRenewalRatio(t, "risk-analysis-periodic-renewal-p99", withAnalysis, without)
}

// readLatestAnalysis returns when the latest complete analysis of a witness started and ended.
func readLatestAnalysis(t *testing.T, witness string) (start, end time.Time) {
	res := must.Get(http.Get(witness + "/metrics"))(t)
	defer res.Body.Close()
	text := must.Get(io.ReadAll(res.Body))(t)
	read := func(name string) time.Duration {
		match := regexp.MustCompile(`\nquorate_risk_analysis_` + name + `_seconds (\S+)`).FindSubmatch(text)
		must.Equal(t, len(match), 2, "the metrics lack the "+name)
		return time.Duration(must.Get(strconv.ParseFloat(string(match[1]), 64))(t) * float64(time.Second))
	}
	start = time.Unix(0, 0).Add(read("timestamp"))
	return start, start.Add(read("duration"))
}

// benchRequestedAnalysis requests one analysis after another in half of the phases.
func benchRequestedAnalysis(t *testing.T, leader string, observed *renewals) {
	var analysisSeconds, withAnalysis, without []float64
	for phase := range 2 * phasePairs {
		start := time.Now()
		// The order is ABBA, so that a drift of the machine's load affects both kinds of phase.
		if phase%4 == 0 || phase%4 == 3 {
			time.Sleep(phaseLength)
			without = append(without, observed.p99(start, time.Now()))
			continue
		}
		for time.Since(start) < phaseLength {
			analysisSeconds = append(analysisSeconds, timeRequest(t, leader+"/v1/risks?refresh=true").Seconds())
		}
		withAnalysis = append(withAnalysis, observed.p99(start, time.Now()))
	}

	note := fmt.Sprintf("uncached, through the API; the peer is the limit; the slowest took %.2f s",
		slices.Max(analysisSeconds))
	duration := lab.MedianResult("risk-analysis", "s", note, analysisSeconds, []float64{maxAnalysisTime.Seconds()})
	duration.Publish(t)
	if duration.Ours > duration.Peer {
		t.Errorf("the analysis takes %.2f s, and the limit is %s", duration.Ours, maxAnalysisTime)
	}
	checkRenewalRatio(t, "risk-analysis-requested-renewal-p99", withAnalysis, without)
}

func checkRenewalRatio(t *testing.T, name string, withAnalysis, without []float64) {
	renewal := lab.MedianResult(name, "ms", "the peer is the same load without the analysis", withAnalysis, without)
	renewal.Publish(t)
	// Two halves of the phases without an analysis show how much of the ratio can be chance.
	var halves [2][]float64
	for i, p99 := range without {
		halves[i%2] = append(halves[i%2], p99)
	}
	control := lab.MedianResult(name, "ms", "", halves[0], halves[1])
	t.Logf("without an analysis, the phases have a p99 of %.0f to %.0f ms, and their halves have a ratio of %.2f",
		slices.Min(without), slices.Max(without), control.Ours/control.Peer)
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
