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

// The scenarios in testdata/*.txt are the readable specification of Apply and
// Decide. Text at the beginning of a line is an input, indented text is what
// the state machine answers.
//
// `go test ./witness -run TestScenarios -update` writes the answers anew.
// Do so only when you can explain every changed line from the change that you
// made on purpose; a changed line that you cannot explain is a bug.
var update = flag.Bool("update", false, "rewrite the answers in testdata/*.txt; see scenario_test.go for when you may")

// These tests make millions of small states and keep few: at the usual pace, collecting them takes a quarter of the time.
func init() { debug.SetGCPercent(400) }

func TestScenarios(t *testing.T) {
	for file, want := range transcripts(t) {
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
				t.Errorf("%s: the answers changed; if you can explain each line, run with -update\n%s", file, firstDifference(want, got))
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

// checkRestarts replays a log with a witness that comes back from a snapshot, at every place: all must end alike.
func checkRestarts(t *testing.T, log []entry.Entry, end *witness.State) {
	s, want := witness.New(), end.Hash()
	for cut, e := range log {
		if got := replay(memlog.RoundTripState(t, s), log[cut:]); got.Digest() != end.Digest() || got.Hash() != want {
			t.Fatalf("a witness restored from a snapshot before entry %d ends in another state", cut+1)
		}
		s, _, _ = s.Apply(e)
	}
}

func replay(s *witness.State, log []entry.Entry) *witness.State {
	for _, e := range log {
		s, _, _ = s.Apply(e)
	}
	return s
}

// transcripts returns the text of each, by its file.
func transcripts(t testing.TB) iter.Seq2[string, string] {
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

// played has the logs of the transcripts, once they were asked for.
var played [][]entry.Entry

// scenarioLogs returns the log of each scenario that has one; they seed the other tests.
func scenarioLogs(t testing.TB) [][]entry.Entry {
	if played == nil {
		for _, script := range transcripts(t) {
			if log := scenario.Play(t, script).Entries(); len(log) > 0 {
				played = append(played, log)
			}
		}
	}
	return slices.Clip(played)
}
