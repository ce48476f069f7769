package lab

import (
	"strings"
	"testing"
)

// PageCommands returns the commands that a page of docs has in its first block of
// shell below a heading, without comments: what a reader would type.
func PageCommands(t testing.TB, page, heading string) []string {
	t.Helper()
	_, rest, found := strings.Cut("\n"+Read(t, Top(t), "docs", page), "\n"+heading+"\n")
	_, rest, open := strings.Cut(rest, "```sh\n")
	text, _, closed := strings.Cut(rest, "```")
	if !found || !open || !closed {
		t.Fatalf("%s has no commands below %q", page, heading)
	}
	var out []string
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line != "" {
			out = append(out, line)
		}
	}
	return out
}
