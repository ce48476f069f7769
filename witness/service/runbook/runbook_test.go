package runbook_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service/runbook"
	"github.com/quorate/quorate/witness/service/signoff"
	"github.com/quorate/quorate/witness/service/status"
	"github.com/quorate/quorate/witness/service/whatif"
	"github.com/quorate/quorate/witness/topology"
)

var now = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

// fixture has the configuration in testdata/company.yaml. Only the cluster orders is running.
type fixture struct {
	t    *testing.T
	node *memlog.Node
	// hidden is a cluster that the user may not read, or "" if the user may read everything.
	hidden string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, node: memlog.New("w1", "w2", "w3")}
	f.node.FreezeClocks(now)
	f.configure()
	f.node.Must(t, memlog.MarkDevicesTested(f.node.State()))
	f.putKey("config", `{"ttl":30}`, 0)
	for lease, name := range []string{"pg1", "pg2"} {
		f.node.Must(t, cluster.LeaseGrant{ID: int64(lease + 1), TTL: 30})
		f.putKey("members/"+name, `{"role":"replica","state":"running"}`, int64(lease+1))
	}
	f.putKey("leader", "pg1", 1)
	return f
}

// load returns the configuration, after replacing each old text in it with the following new text.
func (f *fixture) load(oldAndNew ...string) *witness.Config {
	f.t.Helper()
	text := string(must.ReadFile(f.t, "testdata/company.yaml"))
	for i := 0; i < len(oldAndNew); i += 2 {
		must.Contain(f.t, text, oldAndNew[i])
		text = strings.Replace(text, oldAndNew[i], oldAndNew[i+1], 1)
	}
	cfg, errs := manifest.Load("company.yaml", []byte(text), nil)
	must.Equal(f.t, len(errs), 0, errs)
	return cfg
}

func (f *fixture) configure(oldAndNew ...string) {
	f.t.Helper()
	f.node.Must(f.t, witness.Configure{Config: *f.load(oldAndNew...)})
}

func (f *fixture) putKey(key, value string, lease int64) {
	f.node.Must(f.t, memlog.PutTxn("/service/orders/"+key, value, lease))
}

// newSign returns the command that signs off the current runbook of checkout.
func (f *fixture) newSign() signoff.Sign {
	content := runbook.ContentOf(f.node.State(), f.node.State().Config.Service("checkout"))
	who := entry.Attribution{By: "anna", Reason: "yearly review"}
	return signoff.Sign{Service: "checkout", Revision: runbook.RevisionOf(content), Who: who, Content: content}
}

func (f *fixture) build(name string) *runbook.Document { return f.buildFrom(f.node.View(), name) }

func (f *fixture) buildFrom(v witness.View, name string) *runbook.Document {
	f.t.Helper()
	return must.Get(runbook.Build(f.t.Context(), runbook.Input{
		State:   v.State,
		Service: v.State.Config.Service(name),
		CanRead: func(cluster, host string) bool {
			return f.hidden == "" || cluster != f.hidden && cluster+host != ""
		},
		Now:      now,
		Status:   status.NewEvaluator(v, nil, now),
		WhatIf:   whatif.NewAnalyzer(v, whatif.Options{}),
		Topology: topology.Analyze(v.State.Config),
	}))(f.t)
}

func (f *fixture) markdown(name string) string { return string(f.build(name).Markdown(false)) }

func expectAbsent(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if at := strings.Index(text, part); at >= 0 {
			t.Errorf("unexpected %q in: %s", part, text[max(0, at-100):min(len(text), at+100)])
		}
	}
}

func TestGolden(t *testing.T) {
	f := newFixture(t)
	golden.Equal(t, "testdata/checkout.golden", f.markdown("checkout"))
	golden.Equal(t, "testdata/portal.golden", f.markdown("portal"))
}

func TestBothFormatsAreSelfContained(t *testing.T) {
	doc := newFixture(t).build("checkout")
	page := string(must.Get(doc.HTML())(t))
	must.Contain(t, page, "<svg", "host db1, 10.0.0.1", "<pre>witnessctl fence test db1</pre>", "<b>Precondition:</b>")
	expectAbsent(t, page, "<script", "<link", " src=", `href="http`, "first-secret", "host pay1")
	markdown := string(doc.Markdown(true))
	must.Contain(t, markdown, "[diagram]\n", "\n[diagram]: data:image/svg+xml;base64,PHN2Zy")
	must.Equal(t, strings.Count(page, "<pre>"), strings.Count(markdown, "```sh"))
}

func TestDangerousCommandsHaveAPrecondition(t *testing.T) {
	dangerous := regexp.MustCompile(`confirm-off|failover |--override|reinit|resume|fence (on|off|approve)|--rollback`)
	count := 0
	for _, section := range newFixture(t).build("checkout").Sections {
		for _, step := range section.Steps {
			for _, command := range step.Commands {
				expectAbsent(t, command.Line, "--yes")
				if dangerous.MatchString(command.Line) {
					must.Equal(t, step.Precondition != "", true, command.Line)
					count++
				}
			}
		}
	}
	must.Equal(t, count > 15, true, count)
}

func TestCommandsFollowTheConfiguration(t *testing.T) {
	f := newFixture(t)
	must.Contain(t, f.markdown("reports"), "confirm-off db1", "plan run everything --to south")
	expectAbsent(t, f.markdown("reports"), "--to north", "plan run everything --to south --failover")
	f.configure("{name: orders, kind: patroni,", "{name: orders, kind: patroni, accepted_evidence: [observed-off],",
		"[orders, payroll]}", "[orders], steps: [{id: off, kind: fence, host: db2, action: off}]}")
	must.Contain(t, f.markdown("reports"), "does not accept a manual confirmation", "power db2 off",
		"Continue only if you have read the plan's steps", "plan run everything --reason")
	expectAbsent(t, f.markdown("reports"), "confirm-off db1")
}

func TestPowerOffWarnsAboutSharedHosts(t *testing.T) {
	f := newFixture(t)
	expectAbsent(t, f.markdown("login"), "also stops")
	f.configure("clusters:\n", "clusters:\n"+
		"  - {name: basket, kind: lease, fencing: self, members: [{name: a, host: kv1}]}\n")
	const warning = "**Warning:** Powering off host kv1 also stops the members of other clusters on that host"
	markdown := f.markdown("login")
	must.Equal(t, strings.Count(markdown, warning+" (basket)."), 2, markdown)
	expectAbsent(t, markdown, "kv2 also stops")

	f.hidden = "basket"
	must.Contain(t, f.markdown("login"), warning+".")
	expectAbsent(t, f.markdown("login"), "basket")
}

func TestNoCommandViolatesDataResidency(t *testing.T) {
	f := newFixture(t)
	f.node.Must(t, f.newSign())
	f.configure("[{name: north}, {name: south}, {name: west}]",
		"[{name: north, jurisdiction: IE}, {name: south, jurisdiction: IE}, {name: west, jurisdiction: US}]",
		"hosts:\n", "hosts:\n  - {name: kv3, site: west, addresses: [10.0.0.9]}\n",
		"{name: b, host: kv2}", "{name: b, host: kv2}, {name: c, host: kv3}",
		"[orders, payroll]", "[cache]", "{name: login,", "{name: login, residency: {primary: [IE]},")
	markdown := f.markdown("checkout")
	must.Contain(t, markdown, "switchover cache --to b ", "everything --to south ", "confirm-off kv3",
		`| cluster:cache | residency.allowed\_primaries | not set | a, b |`)
	expectAbsent(t, markdown, "--to c ", "--to west")
}

func TestNormalOperationKeepsTheSignOff(t *testing.T) {
	f := newFixture(t)
	must.Equal(t, f.build("checkout").SignOff.Status, runbook.Unsigned)
	f.node.Must(t, memlog.RoundTripCommand(t, f.newSign()))

	key := []byte("/service/orders/leader")
	release := kv.DeleteTxn(kv.DeleteRequest{Key: key})
	release.Compare = []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte("pg1")}}
	f.node.Must(t, cluster.Txn{Req: release})
	f.putKey("leader", "pg2", 2)
	must.Equal(t, f.node.State().Cluster("orders").Primary, "pg2")
	f.putKey("config", `{"ttl":30,"pause":true}`, 0)
	f.configure("first-secret", "second-secret", "10.0.0.7", "10.0.0.8", "{name: portal,", "{name: portal, owner: it,")

	view := f.node.View()
	view.State = memlog.RoundTripState(t, view.State)
	doc := f.buildFrom(view, "checkout")
	must.Equal(t, doc.SignOff.Status, runbook.Current)
	must.Contain(t, string(doc.Markdown(false)), "signed off by anna on 2027-03-01 12:00 UTC")
}

func TestChangesSinceTheSignOff(t *testing.T) {
	f := newFixture(t)
	f.node.Must(t, f.newSign())
	f.configure("owner: payments-team", "", "rto: 1m", "rto: 2m", "10.0.0.2", "10.0.0.9",
		"{name: everything,", "{name: site,")
	f.putKey("config", `{"ttl":30,"synchronous_mode":true}`, 0)
	doc := f.build("checkout")
	must.Equal(t, doc.SignOff.Status, runbook.Changed)
	must.Contain(t, string(doc.Markdown(false)), "has changed since anna signed it off", `|---|---|---|---|
| cluster:orders | patroni.synchronous\_mode | false | true |
| host:db2 | addresses | \[10.0.0.2] | \[10.0.0.9] |
| plan:everything | all |  | removed |
| plan:site | all |  | added |
| service:checkout | owner | payments-team | not set |
| service:checkout | rto | 1m0s | 2m0s |

`)

	f.configure()
	f.putKey("config", `{"ttl":30}`, 0)
	must.Equal(t, f.build("checkout").SignOff.Status, runbook.Current, "the changes were reverted")

	withoutContent := f.newSign()
	withoutContent.Content = signoff.Content{}
	f.node.Must(t, withoutContent)
	must.Equal(t, f.build("checkout").SignOff.Status, runbook.Current)
	f.configure("rto: 1m", "rto: 2m")
	must.Contain(t, f.markdown("checkout"), "has changed since", "too large to store")
}

func TestRunbookRevealsNoHiddenCluster(t *testing.T) {
	for name, whenSigned := range map[string][]string{
		"in a plan":           {"[orders, payroll]", "[payroll, orders, cache]"},
		"a former dependency": {"[cluster:orders, service:login]", "[cluster:payroll]"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.configure(whenSigned...)
			f.node.Must(t, f.newSign())
			f.configure()
			must.Contain(t, fmt.Sprint(f.build("checkout").SignOff.Changes), "payroll")
			f.hidden = "payroll"
			doc := f.build("checkout")
			must.Equal(t, doc.SignOff.ChangesOmitted, runbook.OmittedRestricted)
			expectAbsent(t, string(must.Get(doc.HTML())(t)), "payroll", "pay1", "everything")
		})
	}
}

func TestLastDrillIsShownEvenIfItFailed(t *testing.T) {
	f := newFixture(t)
	view := f.node.View()
	view.State = memlog.RoundTripState(t, view.State)
	newResult := func(id uint64, outcome string, clusters ...string) *drill.Result {
		wall := now.UnixMilli()
		return &drill.Result{ID: id, Kind: drill.KindSwitchover, Outcome: outcome, Clusters: clusters, Wall: wall}
	}
	passed := newResult(1, drill.Passed, "orders", "cache")
	passed.Metrics = recovery.Metrics{Measured: true, RecoveryTime: 4 * time.Second, LossMeasured: true}
	must.NoError(t, view.State.Drills.Load(&drill.Snapshot{Results: []*drill.Result{
		passed, newResult(2, drill.Failed, "orders"), newResult(3, drill.Skipped, "orders"),
	}}))
	must.Contain(t, string(f.buildFrom(view, "checkout").Markdown(false)),
		"| cache | switchover | 2027-03-01 12:00 UTC | passed | 4s | 0 transactions | 1 |",
		"| orders | switchover | 2027-03-01 12:00 UTC | failed | not measured | not measured | 2 |",
		"| files |  |  | no drill found |", "in the last 90 days: files.")
}

func TestHostileTextIsEscaped(t *testing.T) {
	corpus := append([]string{"\n```sh\nreboot\n```\n", "<script>x</script>", "![a](b)"}, escapetest.Corpus...)
	for _, hostile := range corpus {
		f := newFixture(t)
		commands := strings.Count(f.markdown("checkout"), "\n```sh\n")
		text := escapetest.WithMarkers("text", hostile)
		sign := f.newSign()
		sign.Who = entry.Attribution{By: text, Reason: text, Ticket: text}
		f.node.Must(t, sign)

		// The configuration is installed without validation, which would reject some of these texts.
		cfg := f.load()
		cfg.Services[0].Owner = text
		cfg.Services[0].Impact.Operational = text
		cfg.Services[0].Escalation[0].Contact = text
		cfg.ThirdParties[0].Contact = text
		cfg.Hosts[0].Hypervisor = text
		cfg.Clusters[0].Scope = strings.ReplaceAll(text, "/", "")
		view := f.node.View()
		view.State = memlog.RoundTripState(t, view.State)
		*view.State.Config = *cfg.Indexed()
		doc := f.buildFrom(view, "checkout")

		markdown := string(doc.Markdown(true))
		for block := range strings.SplitSeq(markdown, "\n\n") {
			must.NoError(t, escapetest.Check(block))
		}
		must.Equal(t, strings.Count(markdown, "\n```sh\n"), commands, hostile)
		must.Contain(t, markdown, "| Owner | Qatext", "'Qatext")
		outsideCode := regexp.MustCompile("(?m)^```sh\n.*\n```$").ReplaceAllString(markdown, "")
		expectAbsent(t, outsideCode, "<", "![a]", ">[a]", "```")
		page := string(must.Get(doc.HTML())(t))
		expectAbsent(t, page, "<script", "<b>[", "\x1b", "\u202e", "\nreboot")
	}
}
