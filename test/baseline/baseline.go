// Package baseline holds the stored data and the interfaces that later versions must stay
// compatible with. The tests named TestBaseline… compare the current code with these recordings,
// and `make baseline` makes them record again. See docs/dev/releases.md.
package baseline

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// This is not -update, so that accepting new wording cannot hide an incompatible change.
var record = flag.Bool("record-baseline", false, "replace the upgrade baseline with the current version")

// Advice tells the developer what to do about a difference from the baseline.
const Advice = `See "The upgrade baseline" in docs/dev/releases.md before you run "make baseline".`

// IsRecording reports whether the tests must replace the baseline.
func IsRecording() bool { return *record }

// Path returns the absolute path of a file of the baseline.
func Path(t testing.TB, name string) string {
	t.Helper()
	for dir := must.Get(os.Getwd())(t); dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "test/baseline/testdata", name)
		}
	}
	t.Fatal("the test does not run inside the module")
	return ""
}

// FeatureLevel returns the highest feature level that the recorded version supports.
func FeatureLevel(t testing.TB) int {
	t.Helper()
	return must.Get(strconv.Atoi(strings.TrimSpace(string(must.ReadFile(t, Path(t, "feature-level.txt"))))))(t)
}

// CheckLines fails the test if a line of the named file is missing from current. It returns the
// lines that only current has.
func CheckLines(t testing.TB, name string, current []string) (added []string) {
	t.Helper()
	if IsRecording() {
		sorted := slices.Compact(slices.Sorted(slices.Values(current)))
		must.WriteFile(t, Path(t, name), strings.Join(sorted, "\n")+"\n")
	}
	recorded := strings.Split(strings.TrimSpace(string(must.ReadFile(t, Path(t, name)))), "\n")
	if missing := subtractLines(recorded, current); len(missing) > 0 {
		t.Errorf("These entries of %s were removed or changed. %s\n%s", name, Advice, strings.Join(missing, "\n"))
	}
	return subtractLines(current, recorded)
}

func subtractLines(lines, others []string) []string {
	sorted := slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
		_, found := slices.BinarySearch(sorted, line)
		return found
	})
}
