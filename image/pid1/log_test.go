//go:build linux

package pid1

import (
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/escape/escapetest"
)

func TestHostileTextOnTheConsole(t *testing.T) {
	defer func(old io.Writer) { kernelLog = old }(kernelLog)
	var out strings.Builder
	kernelLog = &out
	for _, text := range escapetest.Corpus {
		say("dhcp: %s", escapetest.WithMarkers("", text))
	}
	writeLine(strings.Repeat("x", longest-1) + "ä is off")
	got := out.String()
	if err := escapetest.Check(got); err != nil || strings.Count(got, "\n") != len(escapetest.Corpus)+2 || !strings.HasSuffix(got, "quorate: ... ä is off\n") {
		t.Errorf("%q: %v", got, err)
	}
}
