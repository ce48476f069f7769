// Package escapetest provides hostile texts, and checks output that contains them for injections.
// It shares no code with package escape.
package escapetest

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Corpus contains texts that try to inject a line, a field or a terminal command.
var Corpus = []string{
	"\n! b2 is off", "\r\n", "\\\n", "\t\v\f", "\u0085\u2028\u2029", // These inject lines.
	// These control terminals.
	"\x1b[2K\r", "\x1b]0;t\a", "\u009b2K", "\x00\b\x7f", "\u202e\u2066\uffff", "\xff\x9b\xc2",
	" | yes | ", `\| forged=1 \`, `" forged="1"] [`, `","`, // These inject fields.
	"=1+1", " @A1", "<b>[a](b)&lt;", "%s%n", // These are formulas and markup.
}

// WithMarkers puts the name of an input and a hostile text between two markers, by which [Check]
// detects whether the text was split. The end marker cannot occur in a random key.
func WithMarkers(input, text string) string { return "Qa" + input + text + "Q!z" }

var (
	terminalControl = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f-\x9f\x{2028}-\x{202e}\x{2066}-\x{2069}]`)
	markedText      = regexp.MustCompile(`Qa[^\t]*?Q!z`)
)

// Check returns an error for the first line of output that contains a terminal control character,
// that continues a text from [WithMarkers] on a new line, or that has a different number of columns
// than its table.
func Check(output string) error {
	bars := 0
	for line := range strings.Lines(output) {
		switch {
		case !utf8.ValidString(line) || terminalControl.MatchString(line):
			return fmt.Errorf("a terminal would obey %q", line)
		case strings.Contains(markedText.ReplaceAllString(line, ""), "Q!z"):
			return fmt.Errorf("a line of its own: %q", line)
		case strings.HasPrefix(line, "+-"), strings.HasPrefix(line, "|-"):
			bars = strings.Count(line, line[:1])
		case bars > 0 && line[0] == '|' && strings.Count(line, "|") != bars:
			return fmt.Errorf("a column of its own: %q", line)
		}
	}
	return nil
}
