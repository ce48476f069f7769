package lab

import (
	"strings"
	"testing"
)

// DocCodeBlock returns the first code block in the given language that follows a heading on a
// documentation page. The page is a path relative to docs/.
func DocCodeBlock(t testing.TB, page, heading, language string) string {
	t.Helper()
	_, rest, found := strings.Cut("\n"+ReadFile(t, ModuleRoot(t), "docs", page), "\n"+heading+"\n")
	_, rest, opened := strings.Cut(rest, "```"+language+"\n")
	text, _, closed := strings.Cut(rest, "```")
	if !found || !opened || !closed {
		t.Fatalf("%s has no %s below %q", page, language, heading)
	}
	return text
}

// ReadExample returns the content of a file in the examples directory, such as
// "patroni/quorate.yaml".
func ReadExample(t testing.TB, name string) string {
	t.Helper()
	return ReadFile(t, ModuleRoot(t), "examples", name)
}

// DocCommands returns the lines of the first sh block that follows a heading on a documentation
// page, without comments and blank lines. These are the commands that a reader would type.
func DocCommands(t testing.TB, page, heading string) []string {
	t.Helper()
	var out []string
	for line := range strings.Lines(DocCodeBlock(t, page, heading, "sh")) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line != "" {
			out = append(out, line)
		}
	}
	return out
}
