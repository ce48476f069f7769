//go:build integration

package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// globMixin returns the files of the monitoring mixin that match a pattern.
func globMixin(t *testing.T, pattern string) []string {
	return must.Get(filepath.Glob(filepath.Join(lab.ModuleRoot(t), "witness/alert/mixin", pattern)))(t)
}

// TestRules lints and tests the Prometheus rules with promtool, also as rendered from Jsonnet, and
// checks that every rule has a test.
func TestRules(t *testing.T) {
	here, tests := lab.LocalHost(t), globMixin(t, "testdata/tests.yaml")[0]
	here.Run(t,
		append([]string{"promtool", "check", "rules", "--lint=all", "--lint-fatal"}, globMixin(t, "*.yaml")...)...)
	here.Run(t, "promtool", "test", "rules", tests)
	vendored := here.Run(t, "jsonnet", "-e",
		fmt.Sprintf(`local m = (import %q) + {_config+: {quorate+: {job: "wit", runbooks: "https://wiki/"}}};
		{groups: m.prometheusRules.groups + m.prometheusAlerts.groups}`, globMixin(t, "mixin.libsonnet")[0]))
	here.Run(t, "promtool", "check", "rules", lab.WriteFile(t, t.TempDir(), "rules.json", vendored))
	must.Contain(t, vendored, `up{job=\"wit\"}`, "https://wiki/no-quorum")
	for _, file := range globMixin(t, "*.yaml") {
		for _, m := range regexp.MustCompile(`- (alert|record): (\S+)`).FindAllStringSubmatch(lab.ReadFile(t, file),
			-1) {
			must.Contain(t, vendored, m[2])
			wantInTests := "expr: " + m[2]
			if m[1] == "alert" {
				wantInTests = m[2] + "\n        exp_alerts:"
			}
			must.Contain(t, lab.ReadFile(t, tests), wantInTests)
		}
	}
}

// TestPrometheus checks the metrics, an alert rule and the dashboard queries in a real Prometheus,
// which is configured as docs/guides/monitoring.md describes. The rules fire after only two
// seconds.
func TestPrometheus(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	w := l.InitWitnesses(t, lab.WitnessOptions{})
	r := &testEnv{w, newPager(t, w, 1)}
	host := addClientHost(t, w, "prometheus", 80)
	dir := l.DataDir()
	r.Ctl(t, "access", "grant", "prometheus", "viewer", "--reason", "metrics")
	r.WaitCtlOutput(t, lab.DefaultTimeout, "", "cert", "issue", "prometheus", "--out", filepath.Join(dir, "quorate"))
	r.Apply(t, `hosts: [{name: h1, addresses: [10.0.9.21]}]
clusters: [{name: shop, kind: lease, fencing: self, members: [{name: a, host: h1}]}]
checks: [{name: pager, driver: tcp, interval: 1s, settings: {address: "10.0.9.70:9000"}}]`)
	for _, file := range globMixin(t, "*.yaml") {
		lab.WriteFile(t, dir, "quorate/"+filepath.Base(file),
			regexp.MustCompile(`for: \w+`).ReplaceAllString(lab.ReadFile(t, file), "for: 2s"))
	}
	host.MustStart(t, lab.Command{
		Argv: []string{
			"prometheus", "--storage.tsdb.path", filepath.Join(dir, "tsdb"), "--config.file",
			lab.WriteFile(t, dir, "prometheus.yml",
				lab.DocCodeBlock(t, "guides/monitoring.md", "### 3. Add the scrape job", "yaml")+`
global: {scrape_interval: 1s, evaluation_interval: 1s}
alerting: {alertmanagers: [{static_configs: [{targets: ["10.0.9.71:9093"]}]}]}`),
		},
	})
	countSeries := func(ctx context.Context, query string) (series int, err error) {
		var body struct{ Data struct{ Result []any } }
		err = host.APIClient(lab.DefaultTimeout, nil).CallOK(ctx, "GET",
			"http://127.0.0.1:9090/api/v1/query?query="+url.QueryEscape(query), "", &body)
		return len(body.Data.Result), err
	}
	waitSeries := func(query string) {
		lab.Wait(t, lab.DefaultTimeout, query, func(ctx context.Context) error {
			n, err := countSeries(ctx, query)
			return lab.ErrorUnless(n > 0, err)
		})
	}
	waitSeries("count(check:quorate_check_success:avg == 1) and sum(up) == 3")

	n := r.pickFollower(t)
	_, metrics, err := host.APIClient(lab.DefaultTimeout, r.Admin.TLS()).Call(t.Context(), "GET", n.URL()+"/metrics",
		"", nil)
	must.NoError(t, err)
	must.Contain(t, metrics, "quorate_cluster_health", "quorate_dns_", "quorate_qnetd_")
	must.Get(host.Exec(t.Context(), lab.Command{Argv: []string{"promtool", "check", "metrics"}, Stdin: metrics}))(t)

	r.takeMessages()
	n.Kill()
	m := r.waitMessage(t, "firing", "")
	must.Equal(t, m.Labels["alertname"]+" "+m.Labels["kind"], "QuorateWarning witness-down")
	must.NoError(t, r.Get(t.Context(), must.Get(url.Parse(m.Annotations["runbook_url"]))(t).Path, nil))

	variables := strings.NewReplacer("$job", "quorate", "$cluster", ".*", "$__rate_interval", "1m")
	for _, file := range globMixin(t, "dashboards/*.json") {
		var dashboard struct {
			Panels []struct {
				Title   string
				Targets []struct{ Expr string }
			}
		}
		must.NoError(t, json.Unmarshal(must.ReadFile(t, file), &dashboard))
		for _, p := range dashboard.Panels {
			query := variables.Replace(p.Targets[0].Expr)
			t.Logf("%s: %d series", p.Title, must.Get(countSeries(t.Context(), query))(t))
		}
	}
}
