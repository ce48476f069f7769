// Package golden compares the output of a test with a file. It adds the test flag -update, which
// rewrites the file instead.
package golden

import (
	"flag"
	"os"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/must"
)

var update = flag.Bool("update", false, "rewrite the golden files; commit the change only if you can explain it")

// Equal fails the test unless the content of the file equals got.
func Equal(t testing.TB, file, got string) {
	t.Helper()
	EqualIgnoring(t, file, got, nil)
}

// EqualIgnoring is like [Equal], but does not compare the parts that match varying, such as
// measured times.
func EqualIgnoring(t testing.TB, file, got string, varying *regexp.Regexp) {
	t.Helper()
	if *update {
		must.NoError(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want := string(must.ReadFile(t, file))
	if varying != nil {
		got, want = varying.ReplaceAllString(got, "…"), varying.ReplaceAllString(want, "…")
	}
	if got != want {
		t.Errorf("%s differs; -update rewrites it.\ngot:\n%s\nwant:\n%s", file, got, want)
	}
}
