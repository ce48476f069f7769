//go:build integration

package pacemaker

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

const (
	clusterName = "labcluster"
	// failoverTimeout only ends a test that hangs.
	failoverTimeout = 5 * time.Minute
)

// serviceScript prints the time ten times a second while Pacemaker has the resource started on its
// node.
const serviceScript = `
import os, time
while True:
    if os.path.exists("/run/svc.state"):
        print(time.time_ns(), flush=True)
    time.sleep(0.1)
`

// configureService creates the service and starts it on n1. With no-quorum-policy=freeze, only the
// watchdog stops the service on a node that is cut off.
const configureService = `
crm_attribute --name no-quorum-policy --update freeze
cibadmin -C -o resources -X '<primitive id="svc" class="ocf" provider="pacemaker" type="Dummy">
  <instance_attributes id="svc-options"><nvpair id="svc-state" name="state" value="/run/svc.state"/></instance_attributes>
  <meta_attributes id="svc-meta"><nvpair id="svc-role" name="target-role" value="Stopped"/></meta_attributes></primitive>'
cibadmin -C -o constraints -X '<rsc_location id="svc-n1" rsc="svc" node="n1" score="100"/>'
crm_resource --resource svc --meta --set-parameter target-role --parameter-value Started
`

// deployment has n1 with the service at site1, n2 at site2, and a witness at each of three sites.
type deployment struct {
	wan       *lab.WAN
	witnesses *lab.WitnessCluster
	watchdogs []*lab.Watchdog
	services  []*lab.Process
}

// deployCluster starts the witnesses and the Pacemaker cluster, and waits until the service runs on
// n1. withSBD selects whether the nodes fence themselves with SBD.
func deployCluster(t *testing.T, withSBD bool) *deployment {
	testLab := lab.Open(t)
	witnesses := testLab.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.QnetdConfig})
	d := &deployment{wan: testLab.AddWAN(t, lab.GoodLink), witnesses: witnesses}
	agents := filepath.Join(testLab.DataDir(), "agents")
	witnesses.Client.Run(t, "install", "-D", "-t", agents, lab.Build(t, "cmd/fence_witness"))
	cluster := pacemaker.NewCluster(t, testLab, pacemaker.Settings{
		Nodes:            2,
		QdeviceAddresses: lab.Map(witnesses.Hosts(), (*lab.Host).IP),
		FenceAgentDir:    agents,
		Adopted:          true,
	})
	for i, witness := range witnesses.Hosts() {
		d.wan.Place(t, fmt.Sprint("site", i+1), witness)
	}
	for _, node := range cluster.Nodes {
		node.Site = fmt.Sprint("site", node.ID)
		node.BMC = testLab.AddBMC(t, node.ID, node.Host)
		d.wan.Place(t, node.Site, node.Host, node.BMC.Host)
		d.watchdogs = append(d.watchdogs, node.AddWatchdog(t))
		if withSBD {
			must.Contain(t, node.SetUpSBD(t), "SBD is configured")
		}
		argv := []string{"/usr/bin/python3", "-c", serviceScript}
		d.services = append(d.services, node.Host.MustStart(t, lab.Command{Name: "service", Argv: argv}))
	}
	cluster.ApplyConfig(t, witnesses, "")
	cluster.Start(t, cluster.Nodes...)
	cluster.StartFromGuide(t, witnesses.URLs(), withSBD)
	cluster.Nodes[0].Run(t, configureService)
	lab.WaitFor(t, lab.DefaultTimeout, "the service on n1", func() bool { return len(d.runningTimes(t, 0)) > 0 })
	return d
}

// runningTimes returns the times at which the service was seen running on a node.
func (d *deployment) runningTimes(t *testing.T, node int) (times []time.Time) {
	for line := range strings.Lines(d.services[node].Output()) {
		if text, complete := strings.CutSuffix(line, "\n"); complete {
			if nanoseconds, err := strconv.ParseInt(text, 10, 64); err == nil {
				times = append(times, time.Unix(0, nanoseconds))
			} else {
				t.Logf("service on node %d: %s", node+1, text)
			}
		}
	}
	return times
}

// awaitSiteForecast waits until the forecast for a site failure has the given outcome.
func (d *deployment) awaitSiteForecast(t *testing.T, outcome string) forecast.Scenario {
	return lab.WaitValue(t, 2*lab.DefaultTimeout, "the forecast", func(ctx context.Context) (forecast.Scenario, error) {
		var overview struct{ Forecast forecast.Forecast }
		if err := d.witnesses.Get(ctx, "/v1/clusters/"+clusterName+"/overview", &overview); err != nil {
			return forecast.Scenario{}, err
		}
		site := overview.Forecast.Scenarios[2]
		return site, lab.ErrorUnless(site.Outcome == outcome, site)
	})
}

// awaitStatus waits until `witnessctl status` contains a text. Its exit code does not matter.
func (d *deployment) awaitStatus(t *testing.T, text string) string {
	return lab.WaitText(t, failoverTimeout, func(ctx context.Context) (string, error) {
		out, _ := d.witnesses.TryCtl(ctx, "status")
		return out, nil
	}, text)
}

// awaitTakeover returns the time at which the service started on n2. It checks that the service had
// stopped on n1 before, and that n2 was not reset.
func (d *deployment) awaitTakeover(t *testing.T) time.Time {
	lab.WaitFor(t, failoverTimeout, "the service on n2", func() bool { return len(d.runningTimes(t, 1)) > 0 })
	lab.Sleep(t, time.Second) // If n1 still ran the service, it would print again in this time.
	started, stopped := d.runningTimes(t, 1)[0], slices.MaxFunc(d.runningTimes(t, 0), time.Time.Compare)
	if !stopped.Before(started) {
		t.Errorf("both nodes ran the service: n2 from %s, n1 until %s", started, stopped)
	}
	if len(d.watchdogs[1].Resets()) > 0 {
		t.Error("SBD reset the surviving node")
	}
	return started
}

// failOverWithSBD cuts off the site of n1 if siteSurvives is true, and otherwise makes the whole
// site fail. It checks the takeover by n2, and returns the measured and the forecast time in
// seconds.
func failOverWithSBD(t *testing.T, siteSurvives bool) (took, expected float64) {
	d := deployCluster(t, true)
	d.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "SBD is armed on n1", "events")
	site := d.awaitSiteForecast(t, forecast.Automatic)
	if site.Evidence != host.EvidenceSelfFenced {
		t.Errorf("the forecast rests on %q", site.Evidence)
	}
	failure := time.Now()
	if siteSurvives {
		d.wan.Cut(t, "site1")
	} else {
		d.wan.FailSite(t, "site1")
	}
	during := d.awaitStatus(t, "(SBD) will reset it within")
	started := d.awaitTakeover(t)
	after := d.awaitStatus(t, "systemctl start pacemaker")
	t.Logf("forecast: %s\nstatus during the wait:\n%s\nstatus afterwards:\n%s", site.Summary, during, after)
	if strings.Contains(during+after, "running outside the cluster") {
		t.Error("status advises to power off a node that is unreachable")
	}
	events := d.witnesses.Ctl(t, "events")
	must.Contain(t, events, "conclude that SBD has reset it")
	if strings.Contains(events, "power-off of n1 was confirmed") {
		t.Errorf("a power-off was recorded:\n%s", events)
	}
	if resets := d.watchdogs[0].Resets(); siteSurvives && len(resets) == 0 {
		t.Error("the watchdog did not reset n1")
	} else if siteSurvives {
		t.Logf("the watchdog reset n1 after %s", resets[0].Sub(failure))
	}
	took = started.Sub(failure).Seconds()
	t.Logf("the service ran on n2 after %.1f s; the forecast was %.1f s", took, site.Seconds)
	if ratio := took / site.Seconds; ratio < 1/1.5 || ratio > 1.5 {
		t.Errorf("the failover took %.2f times as long as forecast", ratio)
	}
	return took, site.Seconds
}

// TestBenchSiteFailureWithSBD measures the failover time after a site failure and after a WAN cut.
// There is no other product to compare with, so the note of the result has the forecast.
func TestBenchSiteFailureWithSBD(t *testing.T) {
	runs := lab.BenchRuns(t)
	for name, siteSurvives := range map[string]bool{"pacemaker-site-lost": false, "pacemaker-wan-cut": true} {
		var measured, expected []float64
		for run := 0; run < runs && lab.BenchPartEnabled(name); run++ {
			t.Run(fmt.Sprint(name, "-", run+1), func(t *testing.T) {
				took, forecast := failOverWithSBD(t, siteSurvives)
				measured = append(measured, took)
				expected = append(expected, forecast)
			})
		}
		if len(measured) > 0 {
			note := fmt.Sprintf("diskless SBD, 30 ms round trips; forecast %.1f s", lab.Percentile(expected, 50))
			lab.MedianResult(name, "s", note, measured, nil).Publish(t)
		}
	}
}

func TestSiteFailureWithoutSBDWaitsForOperator(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=disasters")
	}
	d := deployCluster(t, false)
	d.awaitSiteForecast(t, forecast.Manual)
	// The first report comes with the first monitor operation of fence_witness.
	d.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "(SBD) does not work on n1. Reason: sbd is not running",
		"fence", "status", "-o", "json")
	d.wan.FailSite(t, "site1")
	status := d.awaitStatus(t, "witnessctl fence confirm-off n1")
	t.Log(status)
	must.Contain(t, status, "is blocked", "sbd is not running")
	confirmed := time.Now()
	d.witnesses.Ctl(t, "fence", "confirm-off", "n1", "--by", "alice", "--reason", "the site has no power")
	started := d.awaitTakeover(t)
	if started.Before(confirmed) {
		t.Error("the service started before the confirmation")
	}
	t.Logf("the service ran on n2 %s after the confirmation", started.Sub(confirmed))
}
