// Package escape is the one way out for text that others have written: names, tags,
// reasons, DNS data, the errors of devices. It is stored as it came; where it is shown it
// gets no line, no field and no escape sequence of its own.
package escape

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"unicode"
	"unicode/utf8"
)

// obeyed says whether a terminal would act on a character instead of showing it. Line
// feeds and tabs are left to the caller, who knows whose they are.
func obeyed(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Lines is for a text whose lines and tabs are ours. What else a terminal would obey, and
// what is no UTF-8, becomes U+FFFD.
func Lines(text string) string {
	return strings.Map(func(r rune) rune {
		if obeyed(r) {
			return utf8.RuneError
		}
		return r
	}, text)
}

var (
	breaks     = strings.NewReplacer("\n", `\n`, "\t", `\t`)
	jsonBreaks = strings.NewReplacer(`\\`, `\\`, `\n`, `\\n`, `\t`, `\\t`, `\u000a`, `\\n`, `\u000A`, `\\n`, `\u0009`, `\\t`)
)

// Line is [Lines] with line feeds and tabs spelled out. Doing it twice changes nothing.
func Line(text string) string { return breaks.Replace(Lines(text)) }

// JSONStrings spells out the line feeds and tabs in all strings of a JSON document,
// before it is decoded for people: once a name stands in a page, nobody can tell its line
// from one of ours. The page still goes through [Lines].
func JSONStrings(document []byte) []byte { return []byte(jsonBreaks.Replace(string(document))) }

// Quoted is for a document that has all foreign text in double quotes: JSON, YAML, logfmt.
// Their encoders let DEL, C1 or the controls of direction pass. As \uXXXX these are harmless
// to a terminal, and a program reads the same.
func Quoted(document string) string {
	unfit := func(r rune) bool { return obeyed(r) || r == 0xfffe || r == 0xffff } // YAML forbids these two
	if !strings.ContainsFunc(document, unfit) {
		return document
	}
	var b strings.Builder
	for _, r := range document {
		if unfit(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// NewWriter passes each write through a function of this package. A write must end with a
// whole character.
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

// NewLogger returns a log with one line for each record, as JSON or as text.
func NewLogger(to io.Writer, level slog.Level, json bool) *slog.Logger {
	to, opts := NewWriter(to, Quoted), &slog.HandlerOptions{Level: level}
	if json {
		return slog.New(slog.NewJSONHandler(to, opts))
	}
	return slog.New(slog.NewTextHandler(to, opts))
}
