package cli

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
)

// outputBuffer collects the human-readable output of a command. On a terminal, the lines are
// wrapped to its width and colored. Otherwise only the summary lines that are longer than
// [usererror.Width] are wrapped.
type outputBuffer struct {
	bytes.Buffer
	cols     int // cols is the width of the terminal, or 0 for no limit.
	useColor bool
	// If hasDocument is set, the text from the offset documentStart on is a document.
	hasDocument   bool
	documentStart int
}

// startDocument marks the rest of the output as a document, such as YAML or a zone file. Its lines
// are not summaries, and must stay whole when the output is redirected to a file.
func startDocument(w io.Writer) {
	if p, ok := w.(*outputBuffer); ok && !p.hasDocument {
		p.hasDocument, p.documentStart = true, p.Len()
	}
}

// limitSummaries returns the collected text, escaped, without any summary line that is longer than
// [usererror.Width].
func (p *outputBuffer) limitSummaries() string {
	text, document := p.String(), ""
	if p.hasDocument {
		text, document = text[:p.documentStart], escape.Lines(text[p.documentStart:])
	}
	if p.cols > 0 && p.cols <= usererror.Width {
		// The terminal sets a lower limit, and wrapping twice would leave ragged lines.
		return usererror.Unwrap(escape.Lines(text)) + document
	}
	return escapeAndWrap(text) + document
}

// newOutputBuffer returns a buffer for output that will be written to out. It wraps and colors
// lines only if out is a terminal.
func newOutputBuffer(out any) *outputBuffer {
	if !isTerminal(out) {
		return &outputBuffer{}
	}
	cols, _ := screenSize(out)
	return &outputBuffer{cols: cols, useColor: isColorEnabled()}
}

// isColorEnabled reports whether the environment allows colors. They are off if NO_COLOR is set
// (https://no-color.org), or if TERM is empty or "dumb".
func isColorEnabled() bool {
	kind := os.Getenv("TERM")
	return os.Getenv("NO_COLOR") == "" && kind != "" && kind != "dumb"
}

// renderLines returns the collected text as lines that are escaped, wrapped and colored.
func (p *outputBuffer) renderLines() []string {
	var out []string
	for _, line := range strings.Split(strings.TrimSuffix(p.limitSummaries(), "\n"), "\n") {
		out = append(out, wrapLine(line, p.cols)...)
	}
	if p.useColor {
		for i := range out {
			out[i] = colorizeLine(out[i])
		}
	}
	return out
}

// commandLinePattern matches a suggested command after its shell prompt. Such a line is never
// wrapped, so that it can be copied.
var commandLinePattern = regexp.MustCompile(`^ +[a-zA-Z0-9._-]*\$ `)

// wrapLine breaks a line at spaces so that it fits into cols columns. Table rows and commands are
// not wrapped.
//
// Continuation lines keep the indentation of the line, or get two spaces if it has none. If the
// line starts with a label that is followed by two spaces, they are aligned with the text after the
// label.
func wrapLine(line string, cols int) []string {
	fits := cols <= 0 || utf8.RuneCountInString(line) <= cols
	isTableRow := strings.HasPrefix(line, "|") || strings.HasPrefix(line, "+")
	if fits || isTableRow || commandLinePattern.MatchString(line) {
		return []string{line}
	}
	indent := len(line) - len(strings.TrimLeft(line, " "))
	if gap := strings.LastIndex(line[:min(len(line), cols/3)], "  "); gap >= indent {
		indent = utf8.RuneCountInString(line[:gap+2])
	} else if indent == 0 {
		indent = 2
	}
	margin := strings.Repeat(" ", indent)
	first := string([]rune(line)[:indent])
	rest := wrapText(string([]rune(line)[indent:]), max(cols-indent, 10))
	out := mapSlice(rest, func(part string) string {
		// Text from a database host must not look like a command because a break precedes it.
		if commandLinePattern.MatchString(margin + part) {
			return margin + usererror.WrapMark + part
		}
		return margin + part
	})
	out[0] = first + rest[0]
	return out
}

// wrapText breaks text at spaces into pieces of at most width runes. It splits a word only if the
// word is longer than width.
func wrapText(text string, width int) []string {
	var out []string
	r := []rune(text)
	for len(r) > width {
		cut, next := width, width
		for i := width; i > 0; i-- {
			if r[i] == ' ' {
				cut, next = i, i+1
				break
			}
		}
		out = append(out, string(r[:cut]))
		r = r[next:]
	}
	return append(out, string(r))
}

const (
	red        = "\x1b[1;31m"
	yellow     = "\x1b[33m"
	green      = "\x1b[32m"
	bold       = "\x1b[1m"
	resetStyle = "\x1b[0m"
)

// colorRules lists the parts of a line that are highlighted. Color never carries information alone:
// each colored part is a word or a symbol with the same meaning.
var colorRules = []struct {
	pattern *regexp.Regexp // The first group of the pattern is colored.
	color   string
}{
	{regexp.MustCompile(`^(! .*|ERROR|READ-ONLY)`), red},
	{regexp.MustCompile(`^(\?|…|warning)`), yellow},
	{regexp.MustCompile(`(?:^|\| |^[!?] [^ ]+ )(down)(?::| +\|)`), red},
	{regexp.MustCompile(`(?:^|\| )(partial|unprotected|suspect|failover|switchover)(?::| +\|)`), yellow},
	{regexp.MustCompile(`(?:^|\| )(protected|unfenced)(?::| +\|)`), green},
	{regexp.MustCompile(`^ +\d+  \S+ \S+  (ALERT)`), red},
	{regexp.MustCompile(`^ +\d+  \S+ \S+  (WARN)`), yellow},
	{regexp.MustCompile(`^ +[a-zA-Z0-9._-]*\$ (.*)`), bold},
}

// colorizeLine applies the first color rule that matches the line.
func colorizeLine(line string) string {
	for _, p := range colorRules {
		if at := p.pattern.FindStringSubmatchIndex(line); at != nil {
			return line[:at[2]] + p.color + line[at[2]:at[3]] + resetStyle + line[at[3]:]
		}
	}
	return line
}

// fitColumns narrows the widest columns of a table until the table is at most cols wide. It
// modifies and returns width. It returns nil if a column would have to become narrower than its
// entry in minWidth.
func fitColumns(width, minWidth []int, cols int) []int {
	total := 1
	for _, n := range width {
		total += n + 3
	}
	for total > cols {
		widest := -1
		for i := range width {
			if width[i] > minWidth[i] && (widest < 0 || width[i] > width[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return nil
		}
		width[widest]--
		total--
	}
	return width
}

// NewWrappingWriter returns a writer that formats lines as the commands of witnessctl do. If out is
// a terminal, each complete line is wrapped to its width and colored. Otherwise out is returned
// unchanged.
func NewWrappingWriter(out io.Writer) io.Writer {
	if !isTerminal(out) {
		return out
	}
	return &wrappingWriter{out: out}
}

// wrappingWriter buffers its input, and writes each complete line in the format for a terminal.
type wrappingWriter struct {
	out         io.Writer
	partialLine bytes.Buffer // partialLine holds the text after the last line break.
}

// Write implements io.Writer.
func (f *wrappingWriter) Write(p []byte) (int, error) {
	f.partialLine.Write(p)
	end := bytes.LastIndexByte(f.partialLine.Bytes(), '\n') + 1
	if end == 0 {
		return len(p), nil
	}
	buffer := newOutputBuffer(f.out)
	buffer.Write(f.partialLine.Next(end))
	_, err := io.WriteString(f.out, strings.Join(buffer.renderLines(), "\n")+"\n")
	return len(p), err
}

// isTerminal reports whether f is a file that is connected to a terminal.
func isTerminal(f any) bool {
	file, ok := f.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// screenSize returns the columns and rows of a terminal, or 80 and 24 if the size is unknown.
func screenSize(f any) (cols, rows int) {
	if file, ok := f.(*os.File); ok {
		if cols, rows, err := term.GetSize(int(file.Fd())); err == nil && cols > 0 {
			return cols, rows
		}
	}
	return 80, 24
}
