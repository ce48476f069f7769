//go:build integration

package report

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/recovery/report"
	"github.com/quorate/quorate/witness/service/availability"
)

// tolerance is how far the reported downtime may be from the measured downtime.
const tolerance = time.Second

type fixture struct {
	*patroni.Witnesses
	cluster *patroni.Cluster
	bmcs    map[string]*lab.BMC
	probes  []*probe.WriteProbe
	month   string
}

// TestReportedDowntimeMatchesAnIndependentClient causes a switchover, a power loss of the primary,
// and the loss of the site that has both the primary and the Raft leader.
func TestReportedDowntimeMatchesAnIndependentClient(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=services")
	}
	f := newFixture(t)
	f.startProbes(t)
	f.waitForWrites(t, f.waitProtected(t))

	target := f.cluster.Replica(f.waitProtected(t))
	f.Ctl(t, "switchover", "demo", "--to", target.Name, "--reason", "test")
	f.waitForWrites(t, target)

	lost := f.waitProtected(t)
	f.bmcs[lost.Name].CutPower(t)
	f.waitForWrites(t, f.waitForSuccessor(t, lost))
	f.Ctl(t, "fence", "on", lost.Host.Name(), "--reason", "repaired")
	lost.Host.PowerOn(t)
	f.cluster.Start(t, lost)

	lost = f.waitProtected(t)
	f.failSiteOfLeader(t, lost)
	f.waitForWrites(t, f.waitForSuccessor(t, lost))

	end := time.Now()
	month := lab.WaitValue(t, lab.DefaultTimeout, "the record of the last outage",
		func(ctx context.Context) (*report.Month, error) {
			m, err := f.fetchReport(ctx)
			if err != nil {
				return nil, err
			}
			return m, lab.ErrorUnless(m.Until.After(end), m.Until)
		})
	f.compareDowntime(t, month)
	checkContent(t, month)
	f.verifyFiles(t)
}

// newFixture returns three witnesses and a Patroni cluster with the configuration of the guide.
func newFixture(t *testing.T) *fixture {
	// All outages must be in the same month.
	_, monthEnd, _ := availability.ParseMonth(availability.MonthOf(time.Now().UnixMilli()))
	if left := time.Until(time.UnixMilli(monthEnd)); left < 6*time.Minute {
		lab.Sleep(t, left)
	}
	l := lab.Open(t)
	f := &fixture{Witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	f.month = availability.MonthOf(time.Now().UnixMilli())
	f.cluster = patroni.NewCluster(t, l, f.Client,
		patroni.Settings{Endpoints: f.Addrs(lab.EtcdPort), LoopWait: 2, SmallWAL: true})
	for i, m := range f.cluster.Members {
		f.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	config := lab.DocCodeBlock(t, "guides/service-reports.md", "## 1. Configure the measurement and the targets",
		"yaml")
	f.ApplyConfig(t, f.cluster, f.bmcs, patroni.Policy{
		FastFailover: "off",
		ClusterYAML:  "fence_limit: 50",
		ExtraYAML:    strings.Replace(config, ", password: change me", "", 1), // The servers require none.
	})
	f.cluster.Bootstrap(t)
	f.cluster.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	return f
}

// memberFinder finds the primary through DNS, but only if the primary has one particular address.
type memberFinder struct {
	probe.DNSFinder
	address string
}

func (m memberFinder) Find(ctx context.Context) ([]string, error) {
	addresses, err := m.DNSFinder.Find(ctx)
	if !slices.Contains(addresses, m.address) {
		return nil, errors.Join(errors.New("this member is not the primary"), err)
	}
	return []string{m.address}, nil
}

// startProbes starts one write probe for each member. A single probe would notice the new primary
// up to a second late, because it would still be waiting for a connection to the old one.
func (f *fixture) startProbes(t *testing.T) {
	finder := probe.DNSFinder{Name: "primary.demo.db.test.", Servers: f.Addrs(53), Dial: f.Client.DialContext}
	for _, address := range f.cluster.IPs() {
		writes := &probe.WriteProbe{
			Finder: memberFinder{finder, address}, Dial: f.Client.DialContext, Port: "5432",
			Interval: 50 * time.Millisecond,
		}
		must.Run(t, writes.Run)
		f.probes = append(f.probes, writes)
	}
}

// waitProtected waits until the cluster would survive the loss of a host, and returns its primary.
func (f *fixture) waitProtected(t *testing.T) *patroni.Member {
	f.cluster.WaitHealthy(t)
	view := f.WaitView(t, "full protection", func(v patroni.ClusterView) bool { return v.SurvivesHostFailure() })
	return f.cluster.Member(t, view.Primary)
}

func (f *fixture) waitForSuccessor(t *testing.T, old *patroni.Member) *patroni.Member {
	view := f.WaitView(t, "a new primary", func(v patroni.ClusterView) bool {
		return v.Primary != "" && v.Primary != old.Name
	})
	return f.cluster.Member(t, view.Primary)
}

// waitForWrites waits until a member has acknowledged writes for about four more seconds, so that
// the next outage is a separate incident.
func (f *fixture) waitForWrites(t *testing.T, primary *patroni.Member) {
	writes := f.probes[slices.Index(f.cluster.Members, primary)]
	want := len(writes.Acked()) + 80
	lab.WaitFor(t, lab.DefaultTimeout, "writes on "+primary.Name, func() bool { return len(writes.Acked()) >= want })
}

// failSiteOfLeader moves the Raft leadership to the site of the primary, and cuts the power of that
// site. The BMC fails too, so an operator must confirm that the primary is off.
func (f *fixture) failSiteOfLeader(t *testing.T, primary *patroni.Member) {
	node := f.Nodes[slices.Index(f.cluster.Members, primary)]
	if f.WaitLeader(t) != node {
		f.Ctl(t, "witness", "move-leader", node.Name)
	}
	f.waitForWrites(t, primary)
	must.Equal(t, f.WaitLeader(t).Name, node.Name, "the Raft leader")
	primary.Host.PowerOff(t)
	node.Host.PowerOff(t)
	f.bmcs[primary.Name].Host.PowerOff(t)
	f.Nodes = f.Others(node)
	f.WaitView(t, "a blocked failover", func(v patroni.ClusterView) bool { return v.IsBlocked() })
	lab.Wait(t, lab.DefaultTimeout, "the confirmation", func(ctx context.Context) error {
		_, err := f.TryCtl(ctx, "fence", "confirm-off", primary.Host.Name(), "--reason", "the site has no power")
		return err
	})
}

func (f *fixture) fetchReport(ctx context.Context) (*report.Month, error) {
	var file struct{ Report report.Report }
	out, err := f.TryCtl(ctx, "service", "report", "--month", f.month, "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &file)
	}
	return file.Report.ServiceLevels, err
}

// compareDowntime compares the reported downtime, and each incident, with the outages of the probes.
func (f *fixture) compareDowntime(t *testing.T, month *report.Month) {
	level := month.Services[0]
	var acked []probe.Ack
	for _, writes := range f.probes {
		acked = append(acked, writes.Acked()...)
	}
	acked = slices.DeleteFunc(acked, func(a probe.Ack) bool { return a.At.After(month.Until) })
	slices.SortFunc(acked, func(a, b probe.Ack) int { return a.At.Compare(b.At) })
	var measured time.Duration
	changes := 0
	for _, outage := range probe.Outages(acked, 500*time.Millisecond) {
		i := slices.IndexFunc(level.Incidents, func(incident report.Incident) bool {
			return incident.Start.Before(outage.To) && incident.End.After(outage.From)
		})
		// A busy machine can delay a write by about a second, which is the limit for an outage.
		// Such a delay counts only if the witnesses have reported it too.
		hasMoved := outage.FromNode != outage.ToNode
		if i < 0 && !hasMoved && outage.Duration() < 2*time.Second {
			continue
		}
		measured += outage.Duration()
		if i < 0 {
			t.Errorf("the report lacks the outage of %s at %s", outage, outage.From)
			continue
		}
		incident := level.Incidents[i]
		t.Logf("measured %s, reported %.3f s (the start differs by %s, the end by %s)",
			outage, incident.Duration, incident.Start.Sub(outage.From), incident.End.Sub(outage.To))
		if hasMoved {
			changes++
			must.Equal(t, incident.IsLowerBound, false, incident)
		}
	}
	must.Equal(t, changes, 3, "changes of primary that the probes saw")
	reported := time.Duration(level.Downtime * float64(time.Second))
	t.Logf("total downtime: measured %s, reported %s", measured, reported)
	if (reported - measured).Abs() > tolerance {
		t.Errorf("the reported downtime differs by more than %s: %+v", tolerance, level.Incidents)
	}
	// The witnesses can observe nothing before the setup SQL, which precedes the first probe.
	probed := month.Until.Sub(acked[0].At).Seconds()
	if observed := level.Available + level.Downtime; observed < probed-5 || observed > probed+5 {
		t.Errorf("%.1f s were observed, but the probes ran for %.1f s", observed, probed)
	}
}

// checkContent checks the changes of primary, and that the unobserved start of the month is not
// reported as a success.
func checkContent(t *testing.T, month *report.Month) {
	level := month.Services[0]
	if !month.Partial || level.Unobserved == 0 || level.AvailabilityResult == availability.Met {
		t.Errorf("partial is %t: %+v", month.Partial, level)
	}
	kinds := lab.Map(level.Changes, func(c report.PrimaryChange) string {
		return fmt.Sprint(c.Kind, " measured=", c.LossAtLeast != nil)
	})
	const want = "switchover measured=true, failover measured=true, failover measured=true"
	if got := strings.Join(kinds, ", "); got != want {
		t.Errorf("the changes of primary are: %s", got)
	}
}

// verifyFiles follows the guide to download and verify the report, with one witness down.
func (f *fixture) verifyFiles(t *testing.T) {
	raw := f.Ctl(t, "service", "report", "--month", f.month, "--format", "zip")
	archive := must.Get(zip.NewReader(strings.NewReader(raw), int64(len(raw))))(t)
	extract := func(extension string) string {
		name := "service-report-" + f.month + "." + extension
		return must.WriteFile(t, filepath.Join(f.Lab.LogDir(), name), must.Get(fs.ReadFile(archive, name))(t))
	}
	keys := must.WriteFile(t, filepath.Join(f.Lab.LogDir(), "keys.json"), f.Ctl(t, "audit", "keys", "-o", "json"))
	table := extract("csv")
	for _, file := range []string{extract("html"), extract("json")} {
		f.ExpectCtl(t, 0, "the CSV file matches", "", "audit", "verify", file, "--keys", keys, "--csv", table)
	}
	f.ExpectCtl(t, 2, "does not match", "", "audit", "verify", extract("json"), "--keys", keys, "--csv", keys)
	must.Contain(t, f.Ctl(t, "service", "report", "--month", f.month, "--format", "csv"), ",downtime_seconds,")
	must.Contain(t, f.Ctl(t, "service", "report", "--month", f.month), "(partial)</h1>")
	_, metrics, err := f.Client.APIClient(10*time.Second, nil).Call(t.Context(), "GET", f.Nodes[0].URL()+"/metrics", "",
		nil)
	must.NoError(t, err)
	must.Contain(t, metrics, `quorate_service_month_seconds{service="checkout",state="down"}`)
}
