//go:build integration

package pairs

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

const (
	// minRuns is the least number of runs whose median is compared with a target.
	minRuns = 5
	// forecastTolerance is the factor by which the median outage may differ from the forecast.
	forecastTolerance = 1.5
)

// scenario is one row of the acceptance table.
type scenario struct {
	name     string
	note     string
	deploy   func(*testing.T) *deployment
	inject   func(t *testing.T, d *deployment, primary *pairs.Member)
	forecast string        // forecast is the ID of the forecast scenario that describes the failure.
	evidence host.Evidence // The witnesses must accept this evidence that the old primary has stopped.
	peer     func(*testing.T) (outage float64)
	target   float64 // target is the highest acceptable ratio of the outage to that with the peer.
}

func TestBenchRedisSiteLoss(t *testing.T) {
	scenario{
		name:     "redis-site-lost",
		note:     "default settings and a watchdog; three Sentinels with their defaults",
		deploy:   deployRedis,
		inject:   func(t *testing.T, d *deployment, m *pairs.Member) { d.wan.FailSite(t, d.siteOf(m)) },
		forecast: cluster.ScenarioSite,
		evidence: host.EvidenceSelfFenced,
		peer:     measureSentinel,
		target:   0.7,
	}.measureAndCompare(t)
}

func TestBenchMariaDBPowerLoss(t *testing.T) {
	program := os.Getenv("QUORATE_ORCHESTRATOR")
	s := scenario{
		name:     "mariadb-power-loss",
		note:     "default settings, semi-synchronous, the BMC reports Off; orchestrator as its documentation advises",
		deploy:   deployMariaDB,
		inject:   func(t *testing.T, _ *deployment, m *pairs.Member) { m.BMC.CutPower(t) },
		forecast: cluster.ScenarioHost,
		evidence: host.EvidenceObservedOff,
		target:   0.6,
	}
	if program != "" {
		s.peer = func(t *testing.T) float64 { return measureOrchestrator(t, program) }
	}
	s.measureAndCompare(t)
}

// measureAndCompare runs the scenario with Quorate and with the peer product in turns, each time on
// a new pair, and publishes the median outages. With enough runs, it checks the outage against the
// forecast and the target.
func (s scenario) measureAndCompare(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled(s.name) {
		t.Skip("other parts were chosen by QUORATE_BENCH_PARTS")
	}
	var ours, peer, forecasts []float64
	for run := range runs {
		t.Run(fmt.Sprint("quorate-", run), func(t *testing.T) {
			outage, expected := s.failPrimary(t)
			t.Logf("outage %.2f s, forecast %.1f s", outage, expected)
			ours = append(ours, outage)
			forecasts = append(forecasts, expected)
		})
		t.Run(fmt.Sprint("peer-", run), func(t *testing.T) {
			if s.peer == nil {
				t.Skip("Debian has no orchestrator: build github.com/openark/orchestrator and set QUORATE_ORCHESTRATOR")
			}
			peer = append(peer, s.peer(t))
			t.Logf("outage %.2f s", peer[len(peer)-1])
		})
	}
	note := fmt.Sprintf("%s; 30 ms round trips; forecasts %.1f s", s.note, forecasts)
	result := lab.MedianResult("disaster-"+s.name, "s", note, ours, peer)
	result.Publish(t)
	if len(ours) < minRuns {
		t.Logf("The times were not compared with the target and the forecast, which needs %d runs.", minRuns)
		return
	}
	expected := lab.Percentile(forecasts, 50)
	if result.Ours > expected*forecastTolerance || result.Ours < expected/forecastTolerance {
		t.Errorf("the median outage is %.1f s, but the median forecast was %.1f s", result.Ours, expected)
	}
	if len(peer) < minRuns {
		t.Skip("the target was not checked, because the peer was not measured")
	}
	if ratio := result.Ours / result.Peer; ratio > s.target {
		t.Errorf("the outage is %.3f times that with the peer, and the target is %.2f", ratio, s.target)
	}
}

// failPrimary deploys a pair, injects the failure and verifies the failover. It returns the outage
// and its forecast, in seconds.
func (s scenario) failPrimary(t *testing.T) (outage, expected float64) {
	d := s.deploy(t)
	d.waitForecast(t, cluster.ScenarioSite) // Both guides promise automatic site failover.
	d.waitForecast(t, s.forecast)
	old, since := d.waitReady(t), time.Now()
	d.waitRandomMoment(t, old)
	// The forecast changes while the witnesses measure a new link, so the latest one is compared.
	forecast := d.waitForecast(t, s.forecast)
	outage = d.measureOutage(t, old, func() { s.inject(t, d, old) })
	d.requireRelease(t, old, s.evidence)
	d.requireOnePrimary(t, old, since)
	must.Equal(t, forecast.Evidence, s.evidence, "as the evidence in the forecast")
	return outage, forecast.Seconds
}

// requireRelease fails the test unless the witnesses last released the lease of the old primary,
// and did so on the given evidence that it had stopped.
func (d *deployment) requireRelease(t *testing.T, old *pairs.Member, evidence host.Evidence) {
	t.Helper()
	release := lab.WaitValue(t, lab.DefaultTimeout, "the release", func(ctx context.Context) (*api.Release, error) {
		o, err := d.queryOverview(ctx)
		return o.Cluster.LastRelease, err
	})
	if release == nil || release.Member != old.Name || host.Evidence(release.Evidence) != evidence {
		t.Fatalf("want %s released as %s, but the last release is %+v", old.Name, evidence, release)
	}
}

// TestWatchdogStopsIsolatedPrimary cuts off the primary's site, and kills its agent and the agent's
// self-fencing process. Redis keeps accepting writes, and only the watchdog can stop it before the
// standby takes over.
func TestWatchdogStopsIsolatedPrimary(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=disasters")
	}
	d := deployRedis(t)
	old, since := d.waitReady(t), time.Now()
	var killedAt time.Time
	d.measureOutage(t, old, func() {
		d.wan.Cut(t, d.siteOf(old))
		killAgentProcesses(t, old)
		killedAt = time.Now()
	})
	must.NoError(t, d.client.CheckAckedSince(killedAt, old.Name))
	d.requireRelease(t, old, host.EvidenceSelfFenced)
	d.requireOnePrimary(t, old, since)
	if resets := d.watchdogs[old].Resets(); len(resets) == 0 || resets[0].After(d.waitWrite(t, old.Peer, since)) {
		t.Errorf("the watchdog did not reset the old primary before the failover; resets: %v", resets)
	}
}

// killAgentProcesses kills the agent and its self-fencing process. It stops both first, because
// either would react to the other's death.
func killAgentProcesses(t *testing.T, m *pairs.Member) {
	var victims []int
	for _, pid := range must.Get(m.Host.PIDs())(t) {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); strings.HasPrefix(string(name), "witness-") {
			victims = append(victims, pid)
		}
	}
	must.Equal(t, len(victims), 2, "processes of the agent")
	m.Signal(t, syscall.SIGSTOP, victims...)
	m.Signal(t, syscall.SIGKILL, victims...)
}
