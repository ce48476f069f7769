//go:build linux

package pid1

import (
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/escape/escapetest"
)

// TestHostileTextOnTheConsole checks that log arguments are escaped, and that a long line is split
// between characters.
func TestHostileTextOnTheConsole(t *testing.T) {
	defer func(old io.Writer) { kernelLog = old }(kernelLog)
	var out strings.Builder
	kernelLog = &out
	for _, text := range escapetest.Corpus {
		logf("dhcp: %s", escapetest.WithMarkers("", text))
	}
	writeLine(strings.Repeat("x", maxRecordBytes-1) + "ä is off")
	got := out.String()
	err := escapetest.Check(got)
	hasExpectedLines := strings.Count(got, "\n") == len(escapetest.Corpus)+2
	endsWithContinuation := strings.HasSuffix(got, "quorate: ... ä is off\n")
	if err != nil || !hasExpectedLines || !endsWithContinuation {
		t.Errorf("%q: %v", got, err)
	}
}
