package witness_test

import (
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// The scenarios in testdata/*.txt are the readable specification of Apply and Decide. A line
// without indentation is an input, and the indented lines are the state machine's output.
//
// `go test ./witness -run TestScenarios -update` rewrites the output. Use it only if your intended
// change explains every changed line. A changed line that you cannot explain is a bug.
var update = flag.Bool("update", false, "rewrite the answers in testdata/*.txt; see scenario_test.go for when you may")

// init makes garbage collection less frequent. These tests create millions of short-lived states,
// and with the default setting, collecting them takes a quarter of the run time.
func init() { debug.SetGCPercent(400) }

func TestScenarios(t *testing.T) {
	for file, want := range readTranscripts(t) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			sc := scenario.New(t)
			got := sc.Run(want)
			checkRestarts(t, sc.Entries(), sc.State())
			memlog.CheckNoWording(t, sc.Entries(), sc.State())
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("%s: the answers changed; if you can explain each line, run with -update\n%s",
					file, firstDifference(want, got))
			}
		})
	}
}

func firstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range min(len(w), len(g)) {
		if w[i] != g[i] {
			return fmt.Sprintf("line %d\n want %s\n got  %s", i+1, w[i], g[i])
		}
	}
	return fmt.Sprintf("want %d lines, got %d", len(w), len(g))
}

// checkRestarts restarts a witness from a snapshot before each entry of the log in turn, and checks
// that it always reaches the state end.
func checkRestarts(t *testing.T, log []entry.Entry, end *witness.State) {
	s, want := witness.New(), end.Hash()
	if whole, _ := end.MarshalInOnePiece(); witness.HashSnapshot(whole) != want {
		t.Fatalf("the streamed state differs from the output of encoding/json")
	}
	for cut, e := range log {
		if got := replayLog(memlog.RoundTripState(t, s), log[cut:]); got.Digest() != end.Digest() ||
			got.Hash() != want {
			t.Fatalf("a witness restored from a snapshot before entry %d ends in another state", cut+1)
		}
		s, _, _ = s.Apply(e)
	}
}

func replayLog(s *witness.State, log []entry.Entry) *witness.State {
	for _, e := range log {
		s, _, _ = s.Apply(e)
	}
	return s
}

// readTranscripts iterates over the path and the text of each scenario file.
func readTranscripts(t testing.TB) iter.Seq2[string, string] {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios in testdata: %v", err)
	}
	return func(yield func(string, string) bool) {
		for _, file := range files {
			script, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !yield(file, string(script)) {
				return
			}
		}
	}
}

// cachedScenarioLogs is filled by the first call of scenarioLogs.
var cachedScenarioLogs [][]entry.Entry

// scenarioLogs returns the Raft log of each scenario that has entries. Other tests use these logs
// as seeds.
func scenarioLogs(t testing.TB) [][]entry.Entry {
	if cachedScenarioLogs == nil {
		for _, script := range readTranscripts(t) {
			if log := scenario.Play(t, script).Entries(); len(log) > 0 {
				cachedScenarioLogs = append(cachedScenarioLogs, log)
			}
		}
	}
	return slices.Clip(cachedScenarioLogs)
}
