package usererror

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// WrapMark starts the rest of a line that was too long. The mark distinguishes that text from a new
// message or a command to run, and lets [Unwrap] restore the line.
const WrapMark = "... "

const (
	// maxLabelWidth is the last column with which continuation lines are aligned.
	maxLabelWidth = 36
	// A line is broken after a sentence or a clause only if it has at least this many characters.
	// A shorter line would often hold nothing but a time, a file name or a label.
	minSentenceWidth = 40
	minClauseWidth   = 64
)

// WrapSummaries applies [Wrap] to each summary line of text. It keeps indented lines, which are
// details or commands to copy, and the rows and borders of tables.
func WrapSummaries(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		isIndented := strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
		if !isIndented && !strings.HasPrefix(line, "| ") {
			lines[i] = Wrap(line)
		}
	}
	return strings.Join(lines, "\n")
}

// Wrap breaks a line that is longer than [Width] into several lines. The continuation lines are
// indented and start with [WrapMark]. A word or a `command` is never broken, so a resulting line
// exceeds Width only if it consists of one such item.
func Wrap(line string) string {
	if fitsWidth(line, 0) {
		return line
	}
	margin := strings.Repeat(" ", continuationIndent(line))
	return strings.Join(Break(line, Width, len(margin)), "\n"+margin)
}

// Break splits text at spaces into parts of at most width characters. It prefers the end of a
// sentence, and then the end of a clause. Each part after the first starts with [WrapMark], and
// allows for a margin of the given number of characters.
func Break(text string, width, margin int) []string {
	var parts []string
	mark, limit := "", width
	for utf8.RuneCountInString(text) > limit {
		at := findBreak(text, limit)
		if at < 0 {
			break
		}
		parts = append(parts, mark+text[:at])
		text = text[at+1:]
		mark, limit = WrapMark, width-margin-len(WrapMark)
	}
	return append(parts, mark+text)
}

// continuationIndent returns the number of spaces before a continuation of line. If line starts
// with labels that two spaces separate from its text, the continuation is aligned with that text.
func continuationIndent(line string) int {
	head := string([]rune(line)[:maxLabelWidth])
	if gap := strings.LastIndex(head, indent); gap > 0 {
		return utf8.RuneCountInString(head[:gap]) + len(indent)
	}
	if strings.HasPrefix(line, indent) {
		return 2 * len(indent)
	}
	return len(indent)
}

// findBreak returns the index of the space at which text is best broken, so that the first part has
// at most limit characters. If the first word is longer than that, it returns the space after that
// word. It returns -1 if text cannot be broken.
func findBreak(text string, limit int) int {
	sentence, clause, word := -1, -1, -1
	column, inCommand := -1, false
	for i, r := range text {
		column++
		if r == '`' {
			// A backquote without a partner does not start a command.
			inCommand = !inCommand && strings.Contains(text[i+1:], "`")
		}
		if inCommand || !isBreakable(text, i) {
			continue
		}
		if column > limit {
			if word < 0 {
				return i
			}
			break
		}
		word = i
		switch last := text[i-1]; {
		case last == '.' && column >= limit*minSentenceWidth/Width && endsProse(text[:i], text[i+1:]):
			sentence = i
		case strings.IndexByte(":;,", last) >= 0 && column >= limit*minClauseWidth/Width:
			clause = i
		}
	}
	switch {
	case sentence >= 0:
		return sentence
	case clause >= 0:
		return clause
	}
	return word
}

// isBreakable reports whether text has a space at index i that follows a word and precedes more
// text.
func isBreakable(text string, i int) bool {
	followsWord := text[i] == ' ' && i > 0 && text[i-1] != ' '
	return followsWord && strings.TrimLeft(text[i:], " ") != ""
}

// wrapPattern matches the break before a continuation, in a line or in the last column of a table.
var wrapPattern = regexp.MustCompile(`(?:\r?\n {2,}| +\|\r?\n\|(?: +\|)+ )` + regexp.QuoteMeta(WrapMark))

// Unwrap joins the lines that [Wrap] has broken, and the parts that [Break] has made of the last
// cell of a table row. It is for code that searches the output of a program.
func Unwrap(text string) string { return wrapPattern.ReplaceAllString(text, " ") }
