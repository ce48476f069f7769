// Package escape makes untrusted text safe for output. Such text includes names, tags, reasons, DNS
// data and the error messages of devices. It is stored unchanged and escaped wherever it is shown,
// so that it cannot inject a line, a field or a terminal escape sequence.
package escape

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"unicode"
	"unicode/utf8"
)

// isTerminalControl reports whether a terminal would act on r instead of displaying it. It returns
// false for line feeds and tabs, because only the caller knows whether they are trusted.
func isTerminalControl(r rune) bool {
	isControl := unicode.IsControl(r) && r != '\n' && r != '\t'
	if isControl {
		return true
	}
	// These characters change the text direction, or separate lines and paragraphs.
	return r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Lines escapes a text whose line feeds and tabs are trusted. It replaces all other terminal
// control characters, and invalid UTF-8, with U+FFFD.
func Lines(text string) string {
	return strings.Map(func(r rune) rune {
		if isTerminalControl(r) {
			return utf8.RuneError
		}
		return r
	}, text)
}

var (
	lineBreakEscaper     = strings.NewReplacer("\n", `\n`, "\t", `\t`)
	jsonLineBreakEscaper = strings.NewReplacer(`\\`, `\\`, `\n`, `\\n`, `\t`, `\\t`, `\u000a`, `\\n`, `\u000A`, `\\n`,
		`\u0009`, `\\t`)
)

// Line is like [Lines], and also replaces line feeds and tabs with \n and \t, so that the result is
// a single line. It is idempotent.
func Line(text string) string { return lineBreakEscaper.Replace(Lines(text)) }

// JSONStrings rewrites a JSON document so that the line feeds and tabs in its strings decode to a
// literal \n and \t. Call it before decoding a document for display, because an injected line
// cannot be told from a trusted one once the output has been assembled. That output must still pass
// through [Lines].
func JSONStrings(document []byte) []byte {
	return []byte(jsonLineBreakEscaper.Replace(string(document)))
}

// Quoted escapes a document in which all untrusted text is in double quotes, such as JSON, YAML or
// logfmt. The encoders of these formats do not escape DEL, C1 controls or bidirectional controls.
// Quoted writes them as \uXXXX, which is harmless on a terminal and decodes to the same value.
func Quoted(document string) string {
	// YAML forbids U+FFFE and U+FFFF.
	needsEscape := func(r rune) bool { return isTerminalControl(r) || r == 0xfffe || r == 0xffff }
	if !strings.ContainsFunc(document, needsEscape) {
		return document
	}
	var b strings.Builder
	for _, r := range document {
		if needsEscape(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// NewWriter returns a writer that applies escape, a function of this package, to each write. A
// write must not end in the middle of a UTF-8 character.
func NewWriter(to io.Writer, escape func(string) string) io.Writer { return &writer{to, escape} }

type writer struct {
	to     io.Writer
	escape func(string) string
}

func (w *writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.to, w.escape(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// NewLogger returns a logger that writes one escaped line for each record, as JSON or as text.
func NewLogger(to io.Writer, level slog.Level, json bool) *slog.Logger {
	to, opts := NewWriter(to, Quoted), &slog.HandlerOptions{Level: level}
	if json {
		return slog.New(slog.NewJSONHandler(to, opts))
	}
	return slog.New(slog.NewTextHandler(to, opts))
}
