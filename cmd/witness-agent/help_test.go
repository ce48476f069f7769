package main

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/usererror"
)

func TestHelpSummariesFit(t *testing.T) { checkHelpSummaries(t, newRoot()) }

// checkHelpSummaries fails if a summary in the help of c or of a command below it is too long.
func checkHelpSummaries(t *testing.T, c *cobra.Command) {
	firstLine, _, _ := strings.Cut(c.Long, "\n")
	listed := strings.Repeat(" ", c.NamePadding()+len("   ")) + c.Short
	for _, line := range []string{firstLine, listed} {
		if n := utf8.RuneCountInString(line); n > usererror.Width {
			t.Errorf("%s: a help summary has %d characters:\n%s", c.CommandPath(), n, line)
		}
	}
	for _, sub := range c.Commands() {
		checkHelpSummaries(t, sub)
	}
}
