package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A log, a CSV file or markup that is made in another way would let foreign text past package escape.
func TestTextHasOneWayOut(t *testing.T) {
	past := regexp.MustCompile(`slog\.New(Text|JSON)Handler|"encoding/csv"|(inner|outer|Adjacent)HTML|document\.write`)
	for _, file := range append(goFiles(t), "image/setup/page.html") {
		if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "test/") || strings.HasPrefix(file, "internal/escape/") {
			continue
		}
		if raw, err := os.ReadFile(filepath.Join("../..", file)); err != nil || past.Match(raw) {
			t.Errorf("%s has %s: use internal/escape, or textContent (%v)", file, past.Find(raw), err)
		}
	}
}
