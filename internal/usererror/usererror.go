// Package usererror prints the error with which a program exits. The first line is a short summary,
// and the details follow on indented lines. A line is broken after a sentence or a colon where
// possible, so that its phrases can still be found with a search. [Fold] shortens the result lines
// of a command in a similar way, and [Wrap] breaks a summary that is still too long between words.
package usererror

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape"
)

// Width is the number of characters that a summary line does not exceed. A summary is longer only if
// it is a single word or a single `command`.
const Width = 100

const indent = "  "

// fileErrorPattern matches an entry in a list of configuration errors, which starts with a file and
// a line number. Each entry is a summary of its own.
var fileErrorPattern = regexp.MustCompile(`^ +\S+:\d+: `)

// promptPattern matches text that starts with a shell prompt, as a suggested command does.
var promptPattern = regexp.MustCompile(`^ *[a-zA-Z0-9._-]*\$ `)

// Print writes the name of a program and an error, with terminal control characters replaced.
func Print(w io.Writer, program string, err error) {
	prefix := program + ": "
	lines := errorLines(err, utf8.RuneCountInString(prefix))
	text := Wrap(prefix+lines[0]) + "\n"
	for _, line := range lines[1:] {
		if line != "" && !strings.HasPrefix(line, indent) {
			line = indent + line
		}
		if fileErrorPattern.MatchString(line) {
			line = Wrap(line)
		}
		text += line + "\n"
	}
	fmt.Fprint(w, escape.Lines(text))
}

// errorLines splits the text of err into the lines to print. A text with several lines keeps them,
// and only its first line may be split further. Otherwise each sentence gets its own line, and so
// does a wrapped error from the operating system or a library. used is the number of characters
// that precede the first line.
func errorLines(err error, used int) []string {
	text := strings.TrimRight(err.Error(), "\n")
	if first, rest, isList := strings.Cut(text, "\n"); isList {
		lines := []string{first}
		if !fitsWidth(first, used) {
			lines = Split(first, used)
		}
		return append(lines, strings.Split(rest, "\n")...)
	}
	if raw := rawError(err); raw != nil {
		// A single word, such as a file name, is too little for a summary.
		if own, ok := strings.CutSuffix(text, ": "+raw.Error()); ok && strings.Contains(own, " ") {
			return appendRawError(Split(own+":", used), raw)
		}
	}
	return Split(text, used)
}

// appendRawError adds a line for a raw error. If the last line is only a label, such as "Cause:",
// the error follows that label instead.
func appendRawError(lines []string, raw error) []string {
	last := len(lines) - 1
	if strings.Contains(lines[last], " ") {
		return append(lines, raw.Error())
	}
	lines[last] += " " + raw.Error()
	return lines
}

// rawError returns the outermost error in a chain that comes from the operating system or from a
// library, or nil if there is none.
func rawError(err error) error {
	for ; err != nil; err = errors.Unwrap(err) {
		t := reflect.TypeOf(err)
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		isPlain := t.PkgPath() == "fmt" || t.PkgPath() == "errors"
		if !isPlain && !strings.HasPrefix(t.PkgPath(), "github.com/quorate/quorate/") && t.PkgPath() != "main" {
			return err
		}
	}
	return nil
}

// Split puts each sentence of a one-line message on its own line. It breaks a sentence that is
// longer than [Width] once more, after a colon. The caller prints used characters before the first
// line. The result has at least one line, and joining the lines with spaces restores the message.
func Split(text string, used int) []string {
	var lines []string
	for more := true; more; used = len(indent) {
		var sentence string
		sentence, text, more = cutAfter(text, ". ", exceptBeforePrompt(endsSentence))
		summary, detail, hasColon := cutAfter(sentence, ": ", exceptBeforePrompt(isPhrase))
		if hasColon && !fitsWidth(sentence, used) {
			lines = append(lines, summary, detail)
		} else {
			lines = append(lines, sentence)
		}
	}
	return lines
}

// exceptBeforePrompt restricts accept so that no line starts with a shell prompt. Text from a
// database host could otherwise look like a command to run.
func exceptBeforePrompt(accept func(before, after string) bool) func(before, after string) bool {
	return func(before, after string) bool { return accept(before, after) && !promptPattern.MatchString(after) }
}

// Unfold joins the indented lines that [Print] wrote, for places that show an error as one
// paragraph.
func Unfold(printed string) string { return strings.ReplaceAll(Unwrap(printed), "\n"+indent, " ") }

// fitsWidth reports whether line stays within Width if used characters precede it.
func fitsWidth(line string, used int) bool { return used+utf8.RuneCountInString(line) <= Width }

// cutAfter cuts text at the first separator that is outside of quotes and parentheses and for which
// accept returns true. The separator is a punctuation mark, which is kept, and a space, which is
// dropped.
func cutAfter(text, separator string, accept func(before, after string) bool) (before, after string, found bool) {
	var quote byte
	depth := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote == '"' && c == '\\':
			i++
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '`':
			quote = c
		case c == '(':
			depth++
		case c == ')':
			depth = max(depth-1, 0)
		case depth == 0 && strings.HasPrefix(text[i:], separator):
			before, after = text[:i+1], text[i+len(separator):]
			if after != "" && accept(before, after) {
				return before, after, true
			}
		}
	}
	return text, "", false
}

// endsSentence reports whether the period at the end of before ends a sentence. If the last word
// has other periods, as a DNS name or an abbreviation does, the text after it must start with a
// capital letter.
func endsSentence(before, after string) bool {
	word := before[strings.LastIndexByte(before, ' ')+1:]
	next, _ := utf8.DecodeRuneInString(after)
	return strings.Count(word, ".") == 1 || unicode.IsUpper(next)
}

// isPhrase reports whether before has more than one word, which makes it long enough for a summary
// line.
func isPhrase(before, _ string) bool { return strings.Contains(before, " ") }
