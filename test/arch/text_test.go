package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestOutputUsesEscapePackage checks that logs, CSV files and markup are produced only through the
// package escape. Any other way would let untrusted text into the output without escaping.
func TestOutputUsesEscapePackage(t *testing.T) {
	bypass := regexp.MustCompile(
		`slog\.New(Text|JSON)Handler|"encoding/csv"|(inner|outer|Adjacent)HTML|document\.write`,
	)
	for _, file := range append(goFiles(t), "image/setup/page.html") {
		if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "test/") ||
			strings.HasPrefix(file, "internal/escape/") {
			continue
		}
		if raw, err := os.ReadFile(filepath.Join("../..", file)); err != nil || bypass.Match(raw) {
			t.Errorf("%s has %s: use internal/escape, or textContent (%v)", file, bypass.Find(raw), err)
		}
	}
}
