// Package arch checks the architecture rules in docs/dev/architecture.md.
package arch

import (
	"bufio"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/quorate/quorate"

// corePackages maps each deterministic package to the packages that it may import. It may also import
// whatever those may import.
var corePackages = map[string][]string{
	"witness/kv":                          nil,
	"witness/health":                      {"witness/entry"},
	"internal/textutil":                   nil,
	"witness/api":                         {"internal/escape", "internal/textutil"},
	"witness/message":                     {"internal/textutil"},
	"witness/apiconv":                     {"witness"},
	"witness/entry":                       {"witness/message", "witness/api", "witness/kv", "internal/textutil"},
	"witness/host":                        {"witness/health"},
	"witness/cluster":                     {"witness/host"},
	"witness/cluster/patroni":             {"witness/cluster", "witness/cluster/patroni/eligibility"},
	"witness/cluster/patroni/eligibility": nil,
	"witness/cluster/corosync":            {"witness/cluster", "witness/cluster/corosync/vote"},
	"witness/cluster/corosync/vote":       nil,
	"witness/cluster/example":             {"witness/cluster"},
	"witness/cluster/lease":               {"witness/cluster"},
	"witness/pool":                        {"witness/host"},
	"witness/zone":                        {"witness/host"},
	"witness/access":                      {"witness/host"},
	"witness/membership":                  {"witness/host"},
	"witness/secret":                      {"witness/host"},
	"witness/audit":                       {"witness/host"},
	"witness/recovery":                    {"witness/cluster", "witness/recovery/calendar"},
	"witness/recovery/drill":              {"witness/recovery"},
	"witness/recovery/calendar":           nil,
	"witness/alert/baseline":              nil,
	"witness/alert":                       {"witness/host", "witness/recovery/calendar"},
	"witness": {
		"witness/cluster/patroni", "witness/cluster/corosync", "witness/cluster/lease",
		"witness/pool", "witness/zone", "witness/access", "witness/membership", "witness/secret", "witness/audit", "witness/recovery/drill", "witness/alert",
	},
}

// tools use only the standard library, and every adapter may import them.
var tools = []string{
	"internal/timerqueue", "internal/connlimit", "witness/epoch", "internal/escape", "internal/pki", "internal/qnetd/wire",
	"test/ports",
}

// uses lists further imports for the packages in and below a directory. The longest match applies. An
// adapter below witness/ may always import core packages, tools and the adapters of its own feature.
var uses = map[string][]string{
	"witness":                      nil,
	"witness/host/fence":           {"fencing"},
	"witness/sim":                  {"witness/leader", "witness/consensus/lessor", "witness/cluster/corosync/expiry", "witness/agent/core", "witness/agent/driver"},
	"witness/zone":                 {"dnsfailover"},
	"witness/alert/condition":      {"witness/drift"},
	"witness/drift":                {"image/update", "hw"},
	"witness/httpapi":              {"witness/adminapi", "witness/webui", "witness/alert/condition", "witness/manifest", "witness/membership/enroll", "witness/cluster/forecast", "witness/cluster/timeline", "witness/recovery/report", "witness/topology", "witness/drift", "hw", "fencing"},
	"witness/doctor":               {"witness/drift", "witness/adminapi", "hw"},
	"witness/adminapi":             {"witness/manifest", "witness/cluster/forecast", "witness/cluster/timeline", "witness/topology", "witness/drift", "hw"},
	"witness/metrics":              {"witness/backup", "witness/cluster/forecast", "witness/cluster/timeline", "witness/drift", "hw"},
	"witness/audit/trail":          {"hw"},
	"witness/access/rejected":      {"witness/drift"},
	"witness/membership/appliance": {"image/settings", "image/update", "hw"},
	"witness/host/drivers":         {"fencing", "dnsfailover/provider", "witness/manifest", "witness/zone/view", "witness/recovery/runner", "witness/alert/notify", "witness/alert/check"},
	"internal":                     nil,
	"fencing":                      nil,
	"dnsfailover":                  {"internal/connlimit", "dnsfailover"},
	"hw/supervise":                 {"hw"},
	"hw":                           nil,
	"image":                        {"image"},
	"image/settings":               {"internal/pki"},
	"image/setup":                  {"image/settings", "internal/pki", "internal/escape"},
	"image/pid1":                   {"image", "hw", "internal/pki", "internal/escape"},
	"cmd":                          {"witness", "fencing", "dnsfailover", "hw", "image", "cmd", "test/ports", "docs/reference/schema"},
	"test":                         {"witness", "fencing", "dnsfailover", "test", "cmd"},

	"witness/agent":         {"witness/client", "hw"},
	"witness/cluster/adopt": {"witness/agent/pairproto"},
	"witness/daemon":        {"witness", "fencing", "dnsfailover", "hw", "image"},
	"examples":              {"witness/api", "witness/client"},

	"witness/alert/check": {"dnsfailover/parent", "witness/pool/healthcheck", "witness/recovery/postgres", "witness/recovery/mariadb", "witness/recovery/redis", "witness/recovery/synthetic"}, // it has no clients of its own

	"witness/recovery/report": {"witness/topology"},

	"docs/reference/schema": nil,

	"witness/alert/notify": {"witness/recovery/webhook", "witness/recovery/drain"}, // and receivers are called as webhooks are
}

// httpapiImporters lists the only packages that may import the HTTP handlers outside test files.
var httpapiImporters = []string{"witness/daemon", "test/lab/memapi"}

func TestImports(t *testing.T) {
	files := goFiles(t)
	seen := 0
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		dir := filepath.ToSlash(filepath.Dir(file))
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join("../..", file), nil, parser.ImportsOnly)
		if err != nil {
			t.Errorf("%s: %v", file, err)
			continue
		}
		seen++
		for _, imp := range parsed.Imports {
			if why := refuses(dir, strings.Trim(imp.Path.Value, `"`)); why != "" {
				t.Errorf("%s imports %s: %s", file, imp.Path.Value, why)
			}
		}
	}
	if seen < 50 {
		t.Errorf("only %d files seen: this test looks in the wrong place", seen)
	}
}

// TestRules shows that the rules refuse something.
func TestRules(t *testing.T) {
	for _, pair := range [][2]string{
		{"witness/host", "github.com/quorate/quorate/witness/cluster"},
		{"witness/pool", "github.com/quorate/quorate/witness/zone"},
		{"witness/cluster", "github.com/quorate/quorate/witness/cluster/patroni"},
		{"witness/cluster/patroni", "github.com/quorate/quorate/witness/cluster/corosync"},
		{"witness/access", "github.com/quorate/quorate/witness"},
		{"witness/access", "github.com/quorate/quorate/witness/access/authn"},
		{"witness/entry", "github.com/miekg/dns"},
		{"witness/access/authn", "github.com/quorate/quorate/witness/secret/seal"},
		{"witness/httpapi", "github.com/hashicorp/raft"},
		{"witness/leader", "github.com/quorate/quorate/cmd/witnessd"},
		{"fencing/pdu", "github.com/quorate/quorate/witness"},
		{"fencing/pdu", "github.com/quorate/quorate/fencing/redfish"},
		{"witness/cluster", "github.com/quorate/quorate/internal/atomicfile"},
		{"internal/atomicfile", "github.com/quorate/quorate/witness"},
		{"cmd/witnessctl/cli", "github.com/quorate/quorate/witness/httpapi"},
		{"witness/doctor", "github.com/quorate/quorate/witness/httpapi"},
		{"witness/adminapi", "github.com/quorate/quorate/witness/httpapi"},
		{"witness/api", "github.com/quorate/quorate/witness/adminapi"},
		{"witness/client", "github.com/quorate/quorate/witness/adminapi"},
		{"witness/agent/task", "github.com/quorate/quorate/witness/adminapi"},
		{"attic", "os"},
	} {
		if refuses(pair[0], pair[1]) == "" {
			t.Errorf("%s may import %s", pair[0], pair[1])
		}
	}
}

func within(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

func dependsOn(core, other string) bool {
	return slices.ContainsFunc(corePackages[core], func(below string) bool { return below == other || dependsOn(below, other) })
}

// refuses says why the package in a dir may not import a path, or "".
func refuses(dir, path string) string {
	rule := ""
	for f := range uses {
		if within(dir, f) && len(f) > len(rule) {
			rule = f
		}
	}
	_, core := corePackages[dir]
	pure := core || slices.Contains(tools, dir) || within(dir, "witness/sim") || dir == "witness/cluster/forecast"
	own, ours := strings.CutPrefix(path, module+"/")
	_, toCore := corePackages[own]
	parts := strings.Split(dir, "/")
	switch {
	case rule == "":
		return "the top-level folders are fixed"
	case !ours && pure && strings.Contains(strings.Split(path, "/")[0], "."):
		return dir + " is pure: the standard library only"
	case strings.HasPrefix(path, "github.com/hashicorp/raft") && !within(dir, "witness/consensus") && rule != "test":
		return "only witness/consensus knows the Raft library"
	case ours && within(own, "witness/httpapi") && !slices.Contains(httpapiImporters, dir):
		return "only the daemon imports the HTTP handlers; use the types in witness/api or witness/adminapi"
	case !ours, dependsOn(dir, own):
		return ""
	case within(own, "internal") && !core: // Every package but the deterministic ones may use these.
		return ""
	case core || slices.Contains(tools, dir):
		return "a core package may import only the packages that corePackages lists for it"
	case parts[0] == "witness" && (toCore || slices.Contains(tools, own) || within(own, "witness/"+parts[1])),
		parts[0] == "fencing" && (own == "fencing" || len(parts) > 1 && within(own, "fencing/"+parts[1])),
		slices.ContainsFunc(uses[rule], func(f string) bool { return within(own, f) }):
		return ""
	}
	return "an adapter may not import an adapter of another feature; pass an interface instead"
}

// TestFileLength keeps files short enough to be read in one go.
func TestFileLength(t *testing.T) {
	for _, file := range goFiles(t) {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		f, err := os.Open(filepath.Join("../..", file))
		if err != nil {
			t.Fatal(err)
		}
		lines := 0
		for sc := bufio.NewScanner(f); sc.Scan(); {
			lines++
		}
		_ = f.Close()
		if lines > 500 {
			t.Errorf("%s has %d lines; the limit is 500: there is a second thing in it", file, lines)
		}
	}
}

func goFiles(t *testing.T) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel("../..", path)
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && rel != "." || rel == "out" || rel == "bin" || rel == "vendor") {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".go") {
			out = append(out, filepath.ToSlash(rel))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
