// Package escapetest has hostile texts, and judges what shows them. It shares no code with
// package escape.
package escapetest

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Corpus has texts that want a line, a field, or the say over a terminal.
var Corpus = []string{
	"\n! b2 is off", "\r\n", "\\\n", "\t\v\f", "\u0085\u2028\u2029", // lines
	"\x1b[2K\r", "\x1b]0;t\a", "\u009b2K", "\x00\b\x7f", "\u202e\u2066\uffff", "\xff\x9b\xc2", // terminals
	" | yes | ", `\| forged=1 \`, `" forged="1"] [`, `","`, // fields
	"=1+1", " @A1", "<b>[a](b)&lt;", "%s%n", // formulas and markup
}

// WithMarkers puts a text between two marks, by which [Check] sees whether it was torn apart.
// The second occurs in no random key.
func WithMarkers(input, text string) string { return "Qa" + input + text + "Q!z" }

var (
	obeyed = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f-\x9f\x{2028}-\x{202e}\x{2066}-\x{2069}]`)
	whole  = regexp.MustCompile(`Qa[^\t]*?Q!z`)
)

// Check returns the first line of an output that commands a terminal, that a marked text has
// begun, or that has other columns than its table.
func Check(output string) error {
	bars := 0
	for line := range strings.Lines(output) {
		switch {
		case !utf8.ValidString(line) || obeyed.MatchString(line):
			return fmt.Errorf("a terminal would obey %q", line)
		case strings.Contains(whole.ReplaceAllString(line, ""), "Q!z"):
			return fmt.Errorf("a line of its own: %q", line)
		case strings.HasPrefix(line, "+-"), strings.HasPrefix(line, "|-"):
			bars = strings.Count(line, line[:1])
		case bars > 0 && line[0] == '|' && strings.Count(line, "|") != bars:
			return fmt.Errorf("a column of its own: %q", line)
		}
	}
	return nil
}
