//go:build integration

package company

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service/risk"
)

// plantedRisk is a risk of the example company.
type plantedRisk struct {
	id       string
	services int    // services is the number of affected services.
	text     string // text is a part of the explanation.
	// isConfigured is true if repairs.yaml removes the risk.
	isConfigured bool
}

// plantedRisks is in the order of the expected ranking.
var plantedRisks = []plantedRisk{
	{"witness-quorum/uplink:carrier-one", 40, "would break the witness quorum", true},
	{"slow-dependency/third-party:cloud-sso", 3, "may take 4 hours to recover", true},
	{"logical-slot/cluster:orders", 7, "logical slot debezium", false},
	{"single-point/feed:ams-a", 3, "power feed ams-a would stop inventory", true},
	{"data-loss/cluster:payments", 2, "payments replicates asynchronously", false},
	{"old-backup/cluster:catalog", 2, "catalog is 3 days old", false},
	{"slow-link/amsterdam+toronto", 1, "commits on cluster ledger wait", true},
	{"overdue-drill/cluster:accounts", 1, "switchover drill required for statements", false},
	{"single-point/site:utrecht", 7, "would stop billing, shipping and wiki", true},
	{"single-point/uplink:utr-sw7", 3, "would stop shipping", true},
	{"slow-dependency/service:tax-rates", 1, "exceeds the RTO of invoicing", true},
	{"single-point/third-party:office-dns", 1, "site-search will be down", true},
	{"single-point/hypervisor:kvm4", 3, "would stop crm", true},
	{"untested-backup/cluster:hr", 3, "No backup of hr has been tested", false},
	{"single-point/host:wiki-1", 2, "therefore handbook and intranet", true},
}

// oneSentence matches a text with a capital letter at the start, and its only period at the end.
var oneSentence = regexp.MustCompile(`^[A-Z][^.\n{}]+\.$`)

// TestCompany checks that the analysis finds exactly the planted risks of the example company, and
// none after they have been repaired.
func TestCompany(t *testing.T) {
	c := startCompany(t)
	must.Equal(t, fmt.Sprint(len(c.config.Services), len(c.config.Sites), len(plantedRisks)), "40 3 15")
	c.plantRisks()

	report := c.waitForRisks(lab.Map(plantedRisks, func(r plantedRisk) string { return r.id }))
	for i, want := range plantedRisks {
		got := report.Risks[i]
		if !oneSentence.MatchString(got.Text) || !strings.Contains(got.Text, want.text) || got.Remedy == "" {
			t.Errorf("want one sentence with %q and a remedy, got %+v", want.text, got)
		}
		if len(got.Services) != want.services {
			t.Errorf("%s: want %d services, got %v", got.ID, want.services, got.Services)
		}
		if command := strings.Fields(got.Command); len(command) > 0 {
			if out, err := c.TryCtl(t.Context(), command[1:]...); err != nil {
				t.Errorf("%s: %v\n%s", got.ID, err, out)
			}
		}
	}
	out := c.Ctl(t, "risk")
	t.Log(out)
	must.Contain(t, out, "Found 15 risks in 40 services.", "the loss of site amsterdam has the same effect")
	c.checkMetrics()
	c.checkDryRun()
	if lab.IsFullRun() {
		c.waitForHistory(len(plantedRisks))
	}

	c.repairRisks()
	c.waitForRisks(nil)
	if lab.IsFullRun() {
		c.waitForHistory(0)
	}
}

// plantRisks starts all clusters, and causes the five risks that are not in the configuration.
func (c *company) plantRisks() {
	c.changeReports(func() {
		c.backupAges["catalog"] = 72 * time.Hour
		c.slots["orders-1"] = []api.ReportedSlot{{Name: "debezium", Database: "shop", Plugin: "pgoutput"}}
	})
	// A drill requires all clusters to be healthy. The cluster wiki has no replica and is therefore
	// unhealthy, so it has one while the drills run.
	repairs := readExample(c.t, "repairs.yaml")
	cfg := c.config
	cfg.Hosts = append(slices.Clone(cfg.Hosts), *repairs.Host("wiki-2"))
	cfg.Clusters = slices.Clone(cfg.Clusters)
	*cfg.Cluster("wiki") = *repairs.Cluster("wiki")
	c.Apply(c.t, string(must.Get(json.Marshal(cfg))(c.t)))
	for i := range cfg.Clusters {
		c.startCluster(&cfg, &cfg.Clusters[i])
	}
	c.runDrill(drill.KindSwitchover, "audit")
	for _, spec := range cfg.Clusters {
		if spec.Name != "hr" {
			c.runDrill(drill.KindRestore, spec.Name)
		}
	}
	c.stopReplica("wiki")
	lab.Wait(c.t, patience, "the expiry of the replica of wiki", func(ctx context.Context) error {
		var body struct{ Cluster adminapi.ClusterView }
		err := c.Get(ctx, "/v1/clusters/wiki", &body)
		isAbsent := func(m api.MemberView) bool { return m.Role == api.RoleAbsent }
		hasExpired := slices.ContainsFunc(body.Cluster.Members, isAbsent)
		hasNoCandidate := body.Cluster.Health.Cause == health.CauseNoCandidate
		return errors.Join(err, lab.ErrorUnless(hasExpired && hasNoCandidate, body))
	})
	c.Ctl(c.t, "apply", "-f", examplePath(c.t, "quorate.yaml"), "--prune", "--yes", "wiki")
}

// repairRisks applies the remedies.
func (c *company) repairRisks() {
	c.Ctl(c.t, "apply", "-f", examplePath(c.t, "repairs.yaml"))
	repairs := readExample(c.t, "repairs.yaml")
	c.startMember(&repairs, "wiki", repairs.Cluster("wiki").Members[1])
	for _, m := range slices.Concat(c.members["payments"], c.members["wiki"]) {
		m.Synchronous.Store(true)
	}
	c.changeReports(func() {
		delete(c.backupAges, "catalog")
		failoverSlot := api.ReportedSlot{Name: "debezium", Database: "shop", Plugin: "pgoutput", Failover: true}
		c.slots["orders-1"] = []api.ReportedSlot{failoverSlot}
		failoverSlot.Synced = true
		c.slots["orders-2"] = []api.ReportedSlot{failoverSlot}
	})
	c.runDrill(drill.KindRestore, "hr")
	c.runDrill(drill.KindSwitchover, "accounts")
}

// waitForRisks waits until each witness finds exactly the given risks in that order. Nothing may be
// unknown except for drift and hardware, which the example does not monitor.
func (c *company) waitForRisks(want []string) (report risk.Report) {
	want = append(want, "drift/not-compared", "power-supply/not-read", "storage/not-read")
	for _, n := range c.Nodes {
		err := lab.PollEvery(c.ctx, patience, time.Second, "the risks on "+n.Name, func(ctx context.Context) error {
			report = risk.Report{}
			if err := n.Get(ctx, "/v1/risks?refresh=true", &report); err != nil {
				return err
			}
			got := append(listIDs(report.Risks), slices.Sorted(slices.Values(listIDs(report.Unknown)))...)
			return lab.ErrorUnless(slices.Equal(got, want) && len(report.Unknown) == 3, got)
		})
		if err != nil {
			c.t.Fatalf("%v\n%s", err, c.Ctl(c.t, "risk", "--server", n.URL()))
		}
	}
	return report
}

func listIDs(items []risk.Item) []string {
	return lab.Map(items, func(item risk.Item) string { return item.ID })
}

// checkMetrics checks the metrics of the Raft leader, whose latest analysis found all risks.
func (c *company) checkMetrics() {
	leader := c.WaitLeader(c.t)
	_, text, err := leader.Host.APIClient(patience, nil).Call(c.ctx, "GET", leader.URL()+"/metrics", "", nil)
	must.NoError(c.t, err)
	must.Contain(c.t, text, `quorate_risks{kind="single-point"} 6`, `quorate_risks{kind="no-fencing"} 0`,
		`quorate_risk_unknowns{kind="drift"} 1`, `quorate_service_risks{service="intranet"} 3`)
}

// checkDryRun checks that a dry run of the repairs predicts the removal of the configured risks. The
// new replica of wiki is not running yet, which is a new risk.
func (c *company) checkDryRun() {
	args := []string{"apply", "-f", examplePath(c.t, "repairs.yaml"), "--dry-run"}
	var result adminapi.ConfigApplyResponse
	must.NoError(c.t, json.Unmarshal([]byte(c.Ctl(c.t, append(args, "-o", "json")...)), &result))
	var want []string
	for _, r := range plantedRisks {
		if r.isConfigured {
			want = append(want, r.id)
		}
	}
	if got := listIDs(result.Risks.Removed); !slices.Equal(got, want) {
		c.t.Errorf("the dry run removes %v, want %v", got, want)
	}
	if got := fmt.Sprint(listIDs(result.Risks.Added)); got != "[no-failover/cluster:wiki]" {
		c.t.Errorf("the dry run adds %s", got)
	}
	out := c.Ctl(c.t, args...)
	c.t.Log(out)
	must.Contain(c.t, out, "risks: 1 added, 10 removed")
}

// waitForHistory waits until every planted risk has a record, and the given number of records is
// open.
func (c *company) waitForHistory(open int) {
	lab.Wait(c.t, 2*patience, "the record of the risks", func(ctx context.Context) error {
		var history adminapi.RiskHistoryBody
		if err := c.Get(ctx, "/v1/risks/history", &history); err != nil {
			return err
		}
		isMissing := func(r plantedRisk) bool {
			return !slices.ContainsFunc(history.Periods, func(p adminapi.RiskPeriod) bool { return p.ID == r.id })
		}
		hasAll := !slices.ContainsFunc(plantedRisks, isMissing)
		isClosed := func(p adminapi.RiskPeriod) bool { return !p.ClosedAt.IsZero() }
		stillOpen := slices.DeleteFunc(history.Periods, isClosed)
		return lab.ErrorUnless(hasAll && len(stillOpen) == open, stillOpen)
	})
	must.Contain(c.t, c.Ctl(c.t, "risk", "history"), "Opened", "power feed ams-a")
}
