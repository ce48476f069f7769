package usererror

import (
	"slices"
	"strings"
)

// DetailMark starts the continuation lines of a message. A message can contain text from a database
// host, and the mark keeps such text from looking like a command to run.
const DetailMark = "  - "

// Fold turns each line of text that is longer than [Width] into a summary, followed by one list item
// for each further sentence. A summary that is still too long is wrapped with [WrapSummaries].
// Shorter lines are unchanged.
func Fold(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if !fitsWidth(line, 0) {
			lines[i] = foldLine(line)
		}
	}
	return WrapSummaries(strings.Join(lines, "\n"))
}

func foldLine(line string) string {
	margin := line[:len(line)-len(strings.TrimLeft(line, " "))]
	// A quoted error stays on one line, so that its sentences do not look like separate problems.
	line, cause, hasCause := strings.Cut(line, " Last error: ")
	sentence, rest, more := cutAfter(line, ". ", endsProse)
	parts := splitSummary(sentence)
	for more {
		sentence, rest, more = cutAfter(rest, ". ", endsProse)
		parts = append(parts, sentence)
	}
	if hasCause {
		parts = append(parts, "Last error: "+cause)
	}
	return strings.Join(parts, "\n"+margin+DetailMark)
}

// splitSummary breaks a sentence that is longer than [Width] in two, after a colon or else before a
// clause such as "because ...". A sentence that fits, or that has no such place, stays whole.
func splitSummary(sentence string) []string {
	if fitsWidth(sentence, 0) {
		return []string{sentence}
	}
	// Fewer words than this are only labels, such as "ERROR no-quorum: down:".
	const minWords = 5
	isSummary := func(before, _ string) bool {
		return len(strings.Fields(before)) >= minWords && fitsWidth(before, 0)
	}
	if summary, detail, ok := cutAfter(sentence, ": ", isSummary); ok {
		return []string{summary, detail}
	}
	endsClause := func(before, after string) bool { return isSummary(before, after) && startsClause(after) }
	if summary, detail, ok := cutAfter(sentence, ", ", endsClause); ok {
		return []string{summary, detail}
	}
	// As a last resort, the label gets a line of its own.
	if label, detail, ok := cutAfter(sentence, ": ", isPhrase); ok {
		return []string{label, detail}
	}
	return []string{sentence}
}

// endsProse is like endsSentence, but keeps a DNS name and its record type together.
func endsProse(before, after string) bool {
	isDNSName := strings.Count(before[strings.LastIndexByte(before, ' ')+1:], ".") > 1
	word, _, _ := strings.Cut(after, " ")
	isRecordType := slices.Contains([]string{"CNAME", "DNAME", "MX", "NS", "SRV"}, word)
	return endsSentence(before, after) && (!isDNSName || !isRecordType)
}

// startsClause reports whether text starts with a clause that a summary can do without. A clause
// with "but" is not among them, because it usually states the problem.
func startsClause(text string) bool {
	word, _, _ := strings.Cut(text, " ")
	return slices.Contains([]string{"because", "so", "although", "which"}, word)
}
