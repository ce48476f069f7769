// Package arch checks the architecture rules in docs/dev/architecture.md.
package arch

import (
	"errors"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/quorate/quorate"

// corePackages maps each deterministic package to the packages that it may import. It may also
// import whatever those may import.
var corePackages = map[string][]string{
	"internal/jsonstream":                 nil,
	"witness/kv":                          {"internal/jsonstream"},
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
	"witness/cluster/slots":               {"witness/cluster"},
	"witness/routing":                     {"witness/cluster"},
	"witness/pool":                        {"witness/host"},
	"witness/stretch":                     {"witness/host"},
	"witness/zone":                        {"witness/host"},
	"witness/access":                      {"witness/host"},
	"witness/change":                      {"witness/access"},
	"witness/membership":                  {"witness/host"},
	"witness/secret":                      {"witness/host"},
	"witness/audit":                       {"witness/host"},
	"witness/recovery":                    {"witness/cluster", "witness/recovery/calendar"},
	"witness/recovery/drill":              {"witness/recovery", "witness/service"},
	"witness/recovery/calendar":           nil,
	"witness/hardware":                    {"witness/service"},
	"witness/service":                     {"witness/cluster"},
	"witness/service/risklog":             {"witness/entry"},
	"witness/service/availability":        {"witness/recovery"},
	"witness/service/signoff":             {"witness/entry"},
	"witness/alert/baseline":              nil,
	"witness/alert":                       {"witness/host", "witness/recovery/calendar"},
	"witness": {
		"witness/cluster/patroni", "witness/cluster/corosync", "witness/cluster/lease",
		"witness/service/availability",
		"witness/change", "witness/routing",
		"witness/pool", "witness/zone", "witness/access", "witness/membership", "witness/secret", "witness/audit",
		"witness/hardware",
		"witness/recovery/drill", "witness/alert", "witness/service", "witness/service/risklog",
		"witness/service/signoff",
	},
}

// utilityPackages use only the standard library, and every adapter may import them.
var utilityPackages = []string{
	"internal/timerqueue", "internal/connlimit", "witness/epoch", "internal/escape", "internal/pki",
	"internal/qnetd/wire",
	"test/ports",
}

// allowedImports lists further imports for the packages in and below a directory. The longest match
// applies. An adapter (any package that is not a core package) below witness/ may always import
// core packages, utility packages and the adapters of its own feature.
var allowedImports = map[string][]string{
	"witness":            nil,
	"witness/host/fence": {"fencing"},
	"witness/hardware":   {"fencing"},
	"witness/sim": {
		"witness/leader", "witness/consensus/lessor", "witness/cluster/corosync/expiry", "witness/agent/core",
		"witness/agent/driver",
	},
	"witness/zone":            {"dnsfailover"},
	"witness/alert/condition": {"witness/drift"},
	"witness/drift":           {"image/update", "hw"},
	"witness/httpapi": {
		"witness/adminapi", "witness/webui", "witness/alert/condition", "witness/manifest", "witness/membership/enroll",
		"witness/cluster/forecast", "witness/cluster/timeline", "witness/recovery/report", "witness/topology",
		"witness/drift", "witness/service", "hw", "fencing",
	},
	"witness/doctor": {"witness/drift", "witness/adminapi", "hw"},
	"witness/adminapi": {
		"witness/manifest", "witness/cluster/forecast", "witness/cluster/timeline", "witness/topology", "witness/drift",
		"witness/service", "hw",
	},
	"witness/metrics": {
		"witness/backup", "witness/cluster/forecast", "witness/cluster/timeline", "witness/drift", "witness/service",
		"hw",
	},
	"witness/audit/trail":          {"hw"},
	"witness/access/rejected":      {"witness/drift"},
	"witness/membership/appliance": {"image/settings", "image/update", "hw"},
	"witness/host/drivers": {
		"fencing", "dnsfailover/provider", "witness/manifest", "witness/zone/view", "witness/recovery/runner",
		"witness/alert/notify", "witness/alert/check",
	},
	"internal":       nil,
	"fencing":        nil,
	"dnsfailover":    {"internal/connlimit", "dnsfailover"},
	"hw/supervise":   {"hw"},
	"hw":             nil,
	"image":          {"image"},
	"image/settings": {"internal/pki"},
	"image/setup":    {"image/settings", "internal/pki", "internal/escape"},
	"image/pid1":     {"image", "hw", "internal/pki", "internal/escape"},
	"cmd": {
		"witness", "fencing", "dnsfailover", "hw", "image", "cmd", "test/ports", "docs/reference/schema",
	},
	"test": {"witness", "fencing", "dnsfailover", "test", "cmd"},

	"witness/agent":         {"witness/client", "hw"},
	"witness/cluster/adopt": {"witness/agent/pairproto"},
	"witness/daemon":        {"witness", "fencing", "dnsfailover", "hw", "image"},
	"examples":              {"witness/api", "witness/client"},

	// This package has no protocol clients of its own.
	"witness/alert/check": {
		"dnsfailover/parent", "witness/pool/healthcheck", "witness/recovery/postgres", "witness/recovery/mariadb",
		"witness/recovery/redis", "witness/recovery/synthetic",
	},

	"witness/service": {"witness/cluster/forecast"},

	"witness/recovery/report": {"witness/topology"},
	"witness/service/runbook": {"witness/topology", "witness/manifest", "witness/cluster/forecast"},

	"docs/reference/schema": nil,

	// Receivers are called in the same way as webhooks.
	"witness/alert/notify": {"witness/recovery/webhook", "witness/recovery/drain"},
}

// httpapiImporters lists the only packages that may import the HTTP handlers outside test files.
var httpapiImporters = []string{"witness/daemon", "test/lab/memapi"}

// TestImports checks every import outside of test files against the architecture rules.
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
			if err := checkImport(dir, strings.Trim(imp.Path.Value, `"`)); err != nil {
				t.Errorf("%s imports %s: %s", file, imp.Path.Value, err)
			}
		}
	}
	if seen < 50 {
		t.Errorf("found only %d files, so the test searches the wrong directory", seen)
	}
}

// TestRules checks that checkImport rejects known violations of the rules.
func TestRules(t *testing.T) {
	for _, pair := range [][2]string{
		{"witness/host", "github.com/quorate/quorate/witness/cluster"},
		{"witness/pool", "github.com/quorate/quorate/witness/zone"},
		{"witness/cluster", "github.com/quorate/quorate/witness/cluster/patroni"},
		{"witness/cluster/patroni", "github.com/quorate/quorate/witness/cluster/corosync"},
		{"witness/service", "github.com/quorate/quorate/witness/service/status"},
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
		if checkImport(pair[0], pair[1]) == nil {
			t.Errorf("%s may import %s", pair[0], pair[1])
		}
	}
}

// isWithin reports whether a slash-separated path is dir itself or lies below dir.
func isWithin(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

// dependsOn reports whether corePackages lets a core package import other, directly or
// transitively.
func dependsOn(core, other string) bool {
	return slices.ContainsFunc(corePackages[core], func(below string) bool {
		return below == other || dependsOn(below, other)
	})
}

// checkImport returns an error if the package in dir may not import path. dir is relative to the
// root of the module, and path is a full import path.
func checkImport(dir, path string) error {
	rule := findImportRule(dir)
	if rule == "" {
		return errors.New("the top-level directories are fixed")
	}

	imported, isOurs := strings.CutPrefix(path, module+"/")
	isThirdParty := !isOurs && strings.Contains(strings.Split(path, "/")[0], ".")
	_, isCore := corePackages[dir]
	isCoreOrUtility := isCore || slices.Contains(utilityPackages, dir)
	isPure := isCoreOrUtility || isWithin(dir, "witness/sim") || dir == "witness/cluster/forecast"
	switch {
	case isThirdParty && isPure:
		return errors.New(dir + " is pure: the standard library only")
	case strings.HasPrefix(path, "github.com/hashicorp/raft") && !isWithin(dir, "witness/consensus") && rule != "test":
		return errors.New("only witness/consensus knows the Raft library")
	case isOurs && isWithin(imported, "witness/httpapi") && !slices.Contains(httpapiImporters, dir):
		return errors.New("only the daemon imports the HTTP handlers; use the types in witness/api or witness/adminapi")
	case !isOurs, dependsOn(dir, imported):
		return nil
	case isWithin(imported, "internal") && !isCore: // Every package but the deterministic ones may use these.
		return nil
	case isCoreOrUtility:
		return errors.New("a core package may import only the packages that corePackages lists for it")
	case isAlwaysAllowedForAdapter(dir, imported), isWithinAny(imported, allowedImports[rule]):
		return nil
	}
	return errors.New("an adapter may not import an adapter of another feature; pass an interface instead")
}

// findImportRule returns the longest key of allowedImports that contains dir, or "" if there is
// none.
func findImportRule(dir string) string {
	rule := ""
	for candidate := range allowedImports {
		if isWithin(dir, candidate) && len(candidate) > len(rule) {
			rule = candidate
		}
	}
	return rule
}

// isAlwaysAllowedForAdapter reports whether the adapter in dir may import a package of this module
// without an entry in allowedImports. Below witness/, that holds for core packages, utility
// packages and the adapter's own feature. Below fencing/, it holds for the root package and the
// driver's own directory.
func isAlwaysAllowedForAdapter(dir, imported string) bool {
	parts := strings.Split(dir, "/")
	switch parts[0] {
	case "witness":
		_, importsCore := corePackages[imported]
		return importsCore || slices.Contains(utilityPackages, imported) || isWithin(imported, "witness/"+parts[1])
	case "fencing":
		return imported == "fencing" || len(parts) > 1 && isWithin(imported, "fencing/"+parts[1])
	}
	return false
}

// goFiles returns the paths of all Go files in the repository, relative to its root. It skips
// hidden directories, build output and vendored code.
func goFiles(t *testing.T) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel("../..", path)
		isHidden := strings.HasPrefix(d.Name(), ".") && rel != "."
		isOutputOrVendor := rel == "out" || rel == "bin" || rel == "vendor"
		if d.IsDir() && (isHidden || isOutputOrVendor) {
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
