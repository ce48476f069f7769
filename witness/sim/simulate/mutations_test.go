//go:build integration

package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var runMutations = flag.Bool("mutations", false, "build and run a simulator in which safety fixes are reverted")

// edit makes a function of the product return early. The file is relative to the witness directory.
type edit struct {
	file      string
	function  string // a unique part of its declaration
	statement string
}

// mutation reverts one safety fix. The simulator must then report a violation that contains want.
type mutation struct {
	name     string
	scenario string
	want     string
	edits    []edit
}

var mutations = []mutation{
	{"identity-copied-member", "leases", "copy-of", []edit{
		{"cluster/lease/origin.go", ") CheckOrigin(", "return nil"},
	}},
	{"identity-misnamed-member", "leases", "(misnamed)", []edit{
		{"cluster/address.go", ") OtherHostAt(", `return ""`},
		{"cluster/address.go", ") CheckAddressUnchanged(", "return nil"},
	}},
	{"recheck-confirmation", "leases", "split-brain", []edit{
		{"cluster/request_recheck.go", ") confirmationChange(", "return message.None"},
		{"cluster/request_recheck.go", ") voidConfirmations(", "return"},
		{"cluster/request.go", ") refuseContradicted(", "if tx.Entry.Index == request.ID { return false }"},
	}},
	{"recheck-plan", "leases", "needless power-off", []edit{
		{"recovery/recheck.go", ") unexpectedPrimary(", "return message.None"},
	}},
	{"recheck-permission", "leases", "no permission", []edit{
		{"access/recheck.go", ") Reauthorize(", "return nil"},
	}},
	{"effect-shared-host", "leases", "is the primary of", []edit{
		{
			"cluster/affected.go",
			") AffectedClusterNames(",
			`if host != "" { name, host = s.Placements[host].Cluster, "" }`,
		},
	}},
	{"effect-concurrent-plans", "leases", "broken rule", []edit{
		{"recovery/projection.go", ") movingTo(", `return ""`},
	}},
	{"contradiction-running-host", "leases", "split-brain", []edit{
		{"cluster/running.go", ") CheckFencedHosts(", "return nil"},
	}},
	{"failsafe-promise-not-awaited", "failsafe", "split-brain", []edit{
		{"cluster/lease/failsafe.go", "func promisesEnd(", "return 0"},
	}},
	{"failsafe-promise-lost-at-restart", "failsafe", "split-brain", []edit{
		{"agent/core/promise.go", ") RestorePromises(", "saved.Until = 0"},
	}},
	{"failsafe-promise-lost-at-reboot", "failsafe", "split-brain", []edit{
		{"agent/core/promise.go", ") RestorePromises(", "rebooted = false"},
	}},
	{"failsafe-deadline-from-response", "failsafe", "split-brain", []edit{
		{"agent/core/failsafe.go", ") promisedDeadline(", "reply.Sent = now"},
	}},
	{"failsafe-one-promise-is-enough", "failsafe", "split-brain", []edit{
		{"agent/core/failsafe.go", ") commonDeadline(", "return c.failsafe.peers[0].promised"},
	}},
	{"failsafe-new-member-counts", "failsafe", "split-brain", []edit{
		{
			"cluster/lease/failsafe.go",
			") trackPromises(",
			"f.Required = nil; for _, s := range f.Standbys { f.Required = append(f.Required, s.Member) }",
		},
	}},
	{"failsafe-no-fencing", "failsafe", "split-brain", []edit{
		{"cluster/lease/failsafe.go", "func checkPromisesExpired(", "return nil"},
	}},
	{"late-release", "patroni", "split brain", []edit{
		{"cluster/release.go", ") releasedLeases(", "return nil"},
	}},
}

// mutationVariable selects the mutation at run time, so that one build serves all of them.
const mutationVariable = "QUORATE_MUTATION"

// mutatedSources returns the product's files, by path, with all mutations inserted.
func mutatedSources(t *testing.T) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, m := range mutations {
		for _, e := range m.edits {
			path, err := filepath.Abs(filepath.Join("../..", e.file))
			check(t, err)
			if sources[path] == "" {
				original, err := os.ReadFile(path)
				check(t, err)
				sources[path] = strings.Replace(string(original), "\nimport ", "\nimport mutated \"os\"\nimport ", 1)
			}
			source := sources[path]
			if strings.Count(source, e.function) != 1 {
				t.Fatalf("%s does not have exactly one %q; update the mutation %s", e.file, e.function, m.name)
			}
			start := strings.Index(source, e.function)
			body := start + strings.Index(source[start:], "{\n") + len("{\n")
			inserted := fmt.Sprintf("if mutated.Getenv(%q) == %q { %s }\n", mutationVariable, m.name, e.statement)
			sources[path] = source[:body] + inserted + source[body:]
		}
	}
	return sources
}

// buildMutated builds the simulator with "go build -overlay", which leaves the source tree
// unchanged.
func buildMutated(t *testing.T) (program string) {
	t.Helper()
	dir, replace := t.TempDir(), map[string]string{}
	for path, source := range mutatedSources(t) {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		check(t, os.WriteFile(replace[path], []byte(source), 0o600))
	}
	content, err := json.Marshal(map[string]any{"Replace": replace})
	check(t, err)
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "simulate")
	check(t, os.WriteFile(overlay, content, 0o600))
	build := exec.Command("go", "build", "-buildvcs=false", "-gcflags=all=-l -dwarf=false",
		"-overlay", overlay, "-o", program, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the mutated simulator does not build: %v\n%s", err, out)
	}
	return program
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestMutationsApply fails as soon as a function, field or parameter that a mutation needs is
// renamed.
func TestMutationsApply(t *testing.T) { buildMutated(t) }

func TestSimulatorFindsRevertedFixes(t *testing.T) {
	if !*runMutations {
		t.Skip("run `make sim-mutations`")
	}
	program := buildMutated(t)
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			run := exec.Command(program, "-scenario", m.scenario, "-steps", "2e7", "-stop", m.want)
			run.Env = append(os.Environ(), mutationVariable+"="+m.name)
			out, _ := run.CombinedOutput() // It exits with status 1 when it finds a violation.
			for line := range strings.Lines(string(out)) {
				if strings.Contains(line, m.want) {
					t.Log(strings.TrimSpace(line))
					return
				}
			}
			t.Errorf("the simulator does not report %q:\n%s", m.want, out)
		})
	}
}
