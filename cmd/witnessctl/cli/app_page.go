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
)

// page is what a command says to people. On a terminal it fits the width and has
// colours; anywhere else each thing stands on one line, for grep.
type page struct {
	bytes.Buffer
	cols   int // 0: as wide as it is
	colour bool
}

// newPage returns a page for whoever reads out.
func newPage(out any) *page {
	if !isTerminal(out) {
		return &page{}
	}
	cols, _ := screenSize(out)
	return &page{cols: cols, colour: coloured()}
}

// coloured follows https://no-color.org and the TERM of those who see no colours.
func coloured() bool {
	kind := os.Getenv("TERM")
	return os.Getenv("NO_COLOR") == "" && kind != "" && kind != "dumb"
}

// lines returns the page as it is shown.
func (p *page) lines() []string {
	var out []string
	for _, line := range strings.Split(strings.TrimSuffix(escape.Lines(p.String()), "\n"), "\n") {
		out = append(out, fold(line, p.cols)...)
	}
	if p.colour {
		for i := range out {
			out[i] = paint(out[i])
		}
	}
	return out
}

// prompted is a command behind its prompt. It stays on one line, or it could not be
// copied.
var prompted = regexp.MustCompile(`^ +[a-zA-Z0-9._-]*\$ `)

// fold breaks a line at blanks. What follows is indented as far as its text.
func fold(line string, cols int) []string {
	if cols <= 0 || utf8.RuneCountInString(line) <= cols || strings.HasPrefix(line, "|") || strings.HasPrefix(line, "+") || prompted.MatchString(line) {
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
	rest := wrap(string([]rune(line)[indent:]), max(cols-indent, 10))
	out := each(rest, func(part string) string { return margin + part })
	out[0] = first + rest[0]
	return out
}

// wrap breaks text into pieces of at most width runes, in the middle of a word only
// if it is longer than that.
func wrap(text string, width int) []string {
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
	red    = "\x1b[1;31m"
	yellow = "\x1b[33m"
	green  = "\x1b[32m"
	bold   = "\x1b[1m"
	plainT = "\x1b[0m"
)

// paints are the colours of what matters. Each stands beside a word or a sign that
// says the same.
var paints = []struct {
	what   *regexp.Regexp // its first group is painted
	colour string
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

func paint(line string) string {
	for _, p := range paints {
		if at := p.what.FindStringSubmatchIndex(line); at != nil {
			return line[:at[2]] + p.colour + line[at[2]:at[3]] + plainT + line[at[3]:]
		}
	}
	return line
}

// fit returns the width of each column with which a table is at most cols wide, or nil
// if that makes no sense: then each row is a list.
func fit(width, least []int, cols int) []int {
	total := 1
	for _, n := range width {
		total += n + 3
	}
	for total > cols {
		widest := -1
		for i := range width {
			if width[i] > least[i] && (widest < 0 || width[i] > width[widest]) {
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

// NewWrappingWriter returns a writer that shows each line as the commands of witnessctl show theirs:
// on a terminal it fits the width.
func NewWrappingWriter(out io.Writer) io.Writer {
	if !isTerminal(out) {
		return out
	}
	return &foldedWriter{out: out}
}

type foldedWriter struct {
	out  io.Writer
	rest bytes.Buffer // of a line that has no end yet
}

// Write implements io.Writer.
func (f *foldedWriter) Write(p []byte) (int, error) {
	f.rest.Write(p)
	end := bytes.LastIndexByte(f.rest.Bytes(), '\n') + 1
	if end == 0 {
		return len(p), nil
	}
	show := newPage(f.out)
	show.Write(f.rest.Next(end))
	_, err := io.WriteString(f.out, strings.Join(show.lines(), "\n")+"\n")
	return len(p), err
}

// isTerminal says whether somebody sits at the other end of f.
func isTerminal(f any) bool {
	file, ok := f.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// screenSize returns the columns and rows of a terminal, or 80 and 24.
func screenSize(f any) (cols, rows int) {
	if file, ok := f.(*os.File); ok {
		if cols, rows, err := term.GetSize(int(file.Fd())); err == nil && cols > 0 {
			return cols, rows
		}
	}
	return 80, 24
}
