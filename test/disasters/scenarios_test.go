//go:build integration

package disasters

import (
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

const (
	// minRuns is the least number of runs whose median is compared with a target.
	minRuns = 5
	// forecastTolerance is the factor by which the median outage may differ from the forecast.
	forecastTolerance = 1.5
)

// failure is a silent failure of the primary, and its repair.
type failure struct {
	forecast string // forecast is the ID of the forecast scenario that describes the failure.
	inject   func(t *testing.T, d *deployment, h *lab.Host)
	repair   func(t *testing.T, d *deployment, h *lab.Host)
}

var (
	// kernelPanic needs no repair. Quorate powers the host on again, or its watchdog resets it.
	kernelPanic = failure{
		forecast: cluster.ScenarioHost,
		inject:   func(t *testing.T, _ *deployment, h *lab.Host) { h.Panic(t) },
		repair:   func(*testing.T, *deployment, *lab.Host) {},
	}
	powerLoss = failure{
		forecast: cluster.ScenarioHost,
		inject:   func(t *testing.T, d *deployment, h *lab.Host) { d.bmcs[h].CutPower(t) },
		repair:   func(t *testing.T, d *deployment, h *lab.Host) { d.bmcs[h].RestorePower(t) },
	}
	powerLossWithBMC = failure{
		forecast: cluster.ScenarioHostAndBMC,
		inject: func(t *testing.T, d *deployment, h *lab.Host) {
			d.lab.Isolate(t, d.bmcs[h].Host)
			h.PowerOff(t)
		},
		repair: func(t *testing.T, d *deployment, h *lab.Host) {
			h.PowerOn(t)
			d.lab.Heal(t, d.bmcs[h].Host)
		},
	}
	siteLoss = failure{
		forecast: cluster.ScenarioSite,
		inject:   func(t *testing.T, d *deployment, h *lab.Host) { d.wan.FailSite(t, d.siteOf[h]) },
		repair:   func(t *testing.T, d *deployment, h *lab.Host) { d.wan.RestoreSite(t, d.siteOf[h]) },
	}
	wanCut = failure{
		forecast: cluster.ScenarioSite,
		inject:   func(t *testing.T, d *deployment, h *lab.Host) { d.wan.Cut(t, d.siteOf[h]) },
		repair:   func(t *testing.T, d *deployment, h *lab.Host) { d.wan.Heal(t, d.siteOf[h]) },
	}
)

// scenario is one row of the acceptance table.
type scenario struct {
	name     string
	failure  failure
	config   configuration
	evidence host.Evidence // The witnesses must accept this evidence that the old primary has stopped.
	target   float64       // target is the highest acceptable ratio of the outage to that with etcd.
	options  option
}

// option selects a variant of a scenario.
type option int

const (
	plain option = iota
	// withStoreLeader has the store's leader at the primary's site. Otherwise it is at the third
	// site.
	withStoreLeader
	// afterReboot measures only failures that follow a failure from which the cluster has recovered
	// without an operator. The first two happen with the default rate limits.
	afterReboot
)

var (
	siteLostSync = scenario{"site-lost-sync", siteLoss, withSync, host.EvidenceSyncReplication, 0.33, plain}

	scenarios = []scenario{
		{"second-failure", kernelPanic, withWatchdog, host.EvidenceObservedOff, 0.3, afterReboot},
		{"kernel-panic", kernelPanic, withWatchdog, host.EvidenceObservedOff, 0.3, plain},
		{"power-loss-bmc-off", powerLoss, withWatchdog, host.EvidenceObservedOff, 0.3, plain},
		{"bmc-dead-watchdog", powerLossWithBMC, withWatchdog, host.EvidenceSelfFenced, 1.15, plain},
		{"site-lost-watchdog", siteLoss, withWatchdog, host.EvidenceSelfFenced, 1.15, plain},
		{"wan-cut-watchdog", wanCut, withWatchdog, host.EvidenceSelfFenced, 1.15, plain},
		{"leader-site-lost-watchdog", siteLoss, withWatchdog, host.EvidenceSelfFenced, 1.15, withStoreLeader},
		{"bmc-dead-sync", powerLossWithBMC, withSync, host.EvidenceSyncReplication, 0.33, plain},
		siteLostSync,
		{"wan-cut-sync", wanCut, withSync, host.EvidenceSyncReplication, 0.33, plain},
		{"leader-site-lost-sync", siteLoss, withSync, host.EvidenceSyncReplication, 0.4, withStoreLeader},
	}
)

// TestSiteLossWithSynchronousStandby is the sample of this suite that every integration run has.
// To stay short, it skips the fencing test and does not wait for the site to return.
func TestSiteLossWithSynchronousStandby(t *testing.T) {
	s := &series{scenario: siteLostSync, d: deployWithQuorate(t, siteLostSync.config)}
	old, clients := s.d.prepareFailure(t)
	expected := s.d.waitForecast(t, s.failure.forecast, forecast.Automatic)
	s.failure.inject(t, s.d, old.Host)
	s.d.waitSuccessor(t, old)
	s.verifyRelease(t, old, expected)
	clients.stopAndVerify(t)
}

// TestBenchDisasters measures each scenario with Quorate and with etcd in turns.
func TestBenchDisasters(t *testing.T) {
	runs := lab.BenchRuns(t)
	note := findVersion(t, "patroni") + ", ttl 20, loop_wait 5, retry_timeout 5, failsafe_mode, 30 ms round trips; " +
		findVersion(t, "etcd")
	tests := newParallelTests(t)
	for _, s := range scenarios {
		if lab.BenchPartEnabled(s.name) {
			tests.start(s.name, func(t *testing.T) { s.measureAndCompare(t, runs, note) })
		}
	}
	tests.wait()
}

// measureAndCompare runs the scenario with Quorate and with etcd in turns, and publishes the median
// outages. With enough runs, it checks the outage against the target and the forecast.
func (s scenario) measureAndCompare(t *testing.T, runs int, note string) {
	ours := &series{scenario: s, d: deployWithQuorate(t, s.config)}
	ours.d.testFenceDevices(t, clusterName)
	peer := &series{scenario: s, d: deployWithEtcd(t, s.config)}
	// One side recovers while the other side is measured.
	runRound := func() {
		ours.failPrimary(t)
		peer.failPrimary(t)
	}
	remaining := runs
	if s.options == afterReboot {
		runRound()
		ours.discardResults()
		peer.discardResults()
		runRound()
		remaining--
	}
	ours.d.liftRateLimits(t)
	for range remaining {
		runRound()
	}
	ours.awaitRecovery(t)
	peer.awaitRecovery(t)

	note = fmt.Sprintf("%s; evidence %v; forecasts %.1f s; lost rows %v, with etcd %v",
		note, ours.evidences, ours.forecasts, ours.lostRows, peer.lostRows)
	result := lab.MedianResult("disaster-"+s.name, "s", note, ours.outages, peer.outages)
	result.Publish(t)
	if runs < minRuns {
		t.Logf("The times were not compared with the target and the forecast, which needs %d runs.", minRuns)
		return
	}
	if ratio := result.Ours / result.Peer; ratio > s.target {
		t.Errorf("the outage is %.3f times that with etcd, and the target is %.2f", ratio, s.target)
	}
	expected := lab.Percentile(ours.forecasts, 50)
	if result.Ours > expected*forecastTolerance || result.Ours < expected/forecastTolerance {
		t.Errorf("the median outage is %.1f s, but the median forecast was %.1f s", result.Ours, expected)
	}
}

// series holds the runs of one scenario on one deployment.
type series struct {
	scenario
	d *deployment

	outages   []float64 // outages are the seconds from each failure to the first commit on the successor.
	forecasts []float64
	evidences []host.Evidence
	lostRows  []int

	clients *clients // These clients belong to the run that is still recovering.
}

func (s *series) discardResults() {
	s.outages = nil
	s.forecasts = nil
	s.evidences = nil
}

// failPrimary injects the failure half a loop after a renewal, measures the outage and starts the
// repair. It does not wait for the recovery.
func (s *series) failPrimary(t *testing.T) {
	t.Helper()
	d := s.d
	old := s.awaitRecovery(t)
	leaderSite := sites[2]
	if s.options == withStoreLeader {
		leaderSite = d.siteOf[old.Host]
	}
	d.moveStoreLeader(t, leaderSite)
	s.clients = d.startClients(t, lightWriteEvery)
	var expected forecast.Scenario
	if d.isEtcd {
		waitRenewal(t, old) // The primary adds a standby that has just returned to /failsafe.
	} else {
		d.waitForecast(t, cluster.ScenarioSite, forecast.Automatic)
	}
	waitRenewal(t, old)
	halfLoop := time.After(loopWait / 2)
	if !d.isEtcd {
		expected = d.waitForecast(t, s.failure.forecast, forecast.Automatic)
	}
	<-halfLoop

	failedAt := time.Now()
	s.failure.inject(t, d, old.Host)
	outage := d.waitSuccessor(t, old).At.Sub(failedAt).Seconds()
	s.outages = append(s.outages, outage)
	if d.isEtcd {
		t.Logf("etcd: %s failed, outage %.1f s", old.Name, outage)
	} else {
		s.verifyRelease(t, old, expected)
		t.Logf("Quorate: %s failed, outage %.1f s, forecast %.1f s", old.Name, outage, expected.Seconds)
	}
	// A primary that is only cut off gets the rest of its lease to acknowledge commits.
	lab.Sleep(t, time.Until(failedAt.Add(ttl)))
	s.failure.repair(t, d, old.Host)
}

// verifyRelease checks that the witnesses released the old primary's leader key on the evidence
// that the scenario and the forecast name. It also records the evidence and the forecast.
func (s *series) verifyRelease(t *testing.T, old *patroni.Member, expected forecast.Scenario) {
	t.Helper()
	release := s.d.waitClusterView(t).LastRelease
	if release == nil || release.Member != old.Name {
		t.Fatalf("%s has failed, but the last release is %+v", old.Name, release)
	}
	s.evidences = append(s.evidences, host.Evidence(release.Evidence))
	s.forecasts = append(s.forecasts, expected.Seconds)
	must.Equal(t, host.Evidence(release.Evidence), s.evidence, "as the evidence")
	must.Equal(t, expected.Evidence, host.Evidence(release.Evidence), "as the evidence in the forecast")
	// With a synchronous standby, stopAndVerify checks that no row is lost.
	if s.d.synchronous != "" && (expected.Loss == nil || *expected.Loss != 0) {
		t.Errorf("the forecast does not promise that no data is lost: %s", expected.Summary)
	}
}

// awaitRecovery waits until the cluster is redundant without any command of an operator, verifies
// what the clients of the last run saw, and returns the primary.
func (s *series) awaitRecovery(t *testing.T) *patroni.Member {
	t.Helper()
	primary := s.d.waitRedundant(t)
	if s.clients != nil {
		s.lostRows = append(s.lostRows, s.clients.stopAndVerify(t))
		s.clients = nil
	}
	return primary
}

// parallelTests runs subtests side by side. They mostly wait for timers, so their number does not
// depend on the number of CPU cores, as it would with t.Parallel.
type parallelTests struct {
	t       *testing.T
	slots   chan struct{}
	running sync.WaitGroup
}

func newParallelTests(t *testing.T) *parallelTests {
	return &parallelTests{t: t, slots: make(chan struct{}, readCount(t, "QUORATE_PARALLEL", 4))}
}

// start runs a subtest in the background. It blocks while the maximum number of subtests is
// running.
func (p *parallelTests) start(name string, test func(*testing.T)) {
	p.slots <- struct{}{}
	p.running.Go(func() {
		defer func() { <-p.slots }()
		p.t.Run(name, test)
	})
}

func (p *parallelTests) wait() { p.running.Wait() }

// readCount returns a positive number from the environment, or the default.
func readCount(t *testing.T, variable string, byDefault int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return byDefault
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s must be a positive number, but is %q", variable, text)
	}
	return n
}

// requireFull skips a test that takes too long for the default integration run.
func requireFull(t *testing.T) {
	t.Helper()
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=disasters")
	}
}
