package daemon

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/alert"
)

// documentMetrics starts a witness with its optional ports enabled, and returns a Markdown table
// row for each Quorate metric, by name.
func documentMetrics(t *testing.T) map[string]string {
	cfg := plaintextConfig(t, "w1", nil)
	cfg.DNS.Listen = ports.Addr(t)
	cfg.Qnetd.Listen = ports.Addr(t)
	cfg.Qnetd.TLS = "off"
	cfg.Sentinel.Listen = ports.Addr(t)
	cfg.PlaintextPorts = append(cfg.PlaintextPorts, portSentinel)
	p, _ := startWitness(t, cfg, discardLog)
	descs := make(chan *prometheus.Desc, 1000)
	p.registry.Describe(descs)
	close(descs)
	rows, descPattern := map[string]string{}, regexp.MustCompile(
		`fqName: "(quorate_\w+)", help: "(.*)", unit: .* variableLabels: \{(.*)\}\}`,
	)
	for d := range descs {
		if m := descPattern.FindStringSubmatch(d.String()); m != nil {
			rows[m[1]] = fmt.Sprintf("| `%s` | %s | %s |\n", m[1], strings.ReplaceAll(m[3], ",", ", "), m[2])
		}
	}
	return rows
}

// The metrics reference lists exactly the exported metrics, and the monitoring mixin uses only
// metrics and alert kinds that exist.
func TestMetricsPageAndMixin(t *testing.T) {
	t.Parallel()
	rows := documentMetrics(t)
	const page, head = "../../docs/reference/metrics.md", "| Metric | Labels | Meaning |\n|---|---|---|\n"
	before, _, _ := strings.Cut(string(must.ReadFile(t, page)), head)
	golden.Equal(t, page, before+head+strings.Join(slices.Sorted(maps.Values(rows)), ""))

	topLevelFiles := must.Get(filepath.Glob("../../witness/alert/mixin/*.yaml"))(t)
	nestedFiles := must.Get(filepath.Glob("../../witness/alert/mixin/*/*.*"))(t)
	files := slices.Concat(topLevelFiles, nestedFiles)
	must.Equal(t, len(files) > 5, true, "this test looks in the wrong place")
	for _, file := range files {
		text := string(must.ReadFile(t, file))
		for _, name := range regexp.MustCompile(`quorate_\w+`).FindAllString(text, -1) {
			if rows[strings.TrimSuffix(name, "_bucket")] == "" {
				t.Errorf("%s queries %s, which no witness exports", file, name)
			}
		}
		for _, m := range regexp.MustCompile(`(?:runbooks/|kind=")([a-z-]+)`).FindAllStringSubmatch(text, -1) {
			if !slices.ContainsFunc(alert.Kinds, func(k alert.Kind) bool { return k.ID == m[1] }) {
				t.Errorf("%s names %s, which is no kind of condition", file, m[1])
			}
		}
	}
}
