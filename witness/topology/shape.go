package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
)

// Shape is an element of SVG. Its colours are for paper; a page that wants others sets them by the classes ink, faint, area,
// box, line, bad and bad-line.
type Shape struct {
	Tag      string            `json:"tag" doc:"svg, g, a, rect, circle, path, text or title"`
	Attrs    map[string]string `json:"attrs"`
	Text     string            `json:"text,omitempty"`
	Children []Shape           `json:"children,omitempty"`
}

// What [Shape.SVG] writes. A shape may come from a file or from another machine, and none of these loads or runs anything, but
// for a url() as a colour.
var (
	tags  = strings.Fields("svg g rect circle path text title")
	attrs = strings.Fields("aria-label class cx cy d fill font-family font-size font-weight height r role rx stroke stroke-dasharray stroke-opacity stroke-width text-anchor viewBox width x y")
)

// SVG returns the text of a drawing, as a file or for a page of HTML. Links and all that a map does not have are left out.
// Reports of format 2 are verified by it, so it must go on writing the same bytes for what they have.
func (s *Shape) SVG() string {
	var b strings.Builder
	s.write(&b)
	return b.String()
}

func (s *Shape) write(b *strings.Builder) {
	tag := textutil.Either(slices.Contains(tags, s.Tag), s.Tag, "g")
	b.WriteString("<" + tag + textutil.Either(tag == "svg", ` xmlns="http://www.w3.org/2000/svg"`, ""))
	for _, name := range attrs {
		if value, ok := s.Attrs[name]; ok && (name == "aria-label" || !strings.ContainsAny(value, `(\`)) {
			fmt.Fprintf(b, ` %s="%s"`, name, markup(value))
		}
	}
	b.WriteString(">" + markup(s.Text))
	for i := range s.Children {
		s.Children[i].write(b)
	}
	b.WriteString("</" + tag + textutil.Either(tag == "title", ">", ">\n"))
}

// noCharacters are those that XML 1.0 (section 2.2) does not take, beside the controls.
var noCharacters = strings.NewReplacer("\uFFFE", "\uFFFD", "\uFFFF", "\uFFFD")

func markup(text string) string { return noCharacters.Replace(escape.HTML(escape.Line(text))) }

// shape takes pairs of a name and a value; one whose value is "" is left out.
func shape(tag string, pairs ...any) Shape {
	s := Shape{Tag: tag, Attrs: make(map[string]string, len(pairs)/2)}
	for pair := range slices.Chunk(pairs, 2) {
		if value := fmt.Sprint(pair[1]); value != "" {
			s.Attrs[fmt.Sprint(pair[0])] = value
		}
	}
	return s
}

func (s Shape) with(children ...Shape) Shape {
	s.Children = children
	return s
}

// colours has the fill and the stroke of each class.
var colours = map[string][2]string{
	"ink": {"#1b1f24"}, "faint": {"#57606a"}, "bad": {"#b42318"},
	"area": {"#f3f5f8", "#d0d7de"}, "box": {"#fff", "#8c959f"}, "line": {"none", "#6e7781"}, "bad-line": {"none", "#b42318"},
}

// Sizes of text, in pixels. The large one is bold.
const (
	small = 11
	large = 13
)

// pen collects shapes; later ones lie on top.
type pen []Shape

func (p *pen) add(tag, class string, pairs ...any) *Shape {
	*p = append(*p, shape(tag, append(pairs, "class", class, "fill", colours[class][0], "stroke", colours[class][1])...))
	return &(*p)[len(*p)-1]
}

func (p *pen) rect(class string, x, y, width, height int, more ...any) {
	p.add("rect", class, append(more, "x", x, "y", y, "width", width, "height", height, "rx", 6)...)
}

func (p *pen) path(class, d string, more ...any) { p.add("path", class, append(more, "d", d)...) }

func (p *pen) dot(class string, x, y int) { p.add("circle", class, "cx", x, "cy", y, "r", 3) }

// rail draws a feed as a thick line, and an uplink as a dashed one.
func (p *pen) rail(kind string, bad bool, d string) {
	p.path(textutil.Either(bad, "bad-line", "line"), d, "stroke-width", textutil.Either(kind == "feed", "2.5", "1.5"), "stroke-dasharray", textutil.Either(kind == "uplink", "5 3", ""))
}

// mark draws a triangle with a hole like an exclamation mark, and a word, on the baseline y.
func (p *pen) mark(x, y int, word string) {
	p.path("bad", fmt.Sprintf("M%d %dl6-11 6 11zm5.3-1.2h1.4v-1.4h-1.4zm0-2.3h1.4v-4h-1.4z", x, y+1))
	p.text("bad", x+15, y, minWidth, small, word)
}

// text writes a line. One that is wider than room loses its middle, since names often differ in their ends, and is whole in its title.
func (p *pen) text(class string, x, y, room, size int, text string, more ...any) {
	if text == "" {
		return
	}
	if size == large {
		more = append(more, "font-size", size, "font-weight", 600)
	}
	s := p.add("text", class, append(more, "x", x, "y", y)...)
	text = escape.Line(textutil.TruncateName(text))
	s.Text = text
	for all, n := []rune(text), len([]rune(text))-1; n > 0 && measure(s.Text, size) > room; n-- {
		s.Text = string(all[:n-n/3]) + "…" + string(all[len(all)-n/3:])
	}
	if s.Text != text {
		s.Children = []Shape{{Tag: "title", Attrs: map[string]string{}, Text: text}}
	}
}

// measure guesses the width of a text from above: the reader's font is not known, and DejaVu Sans is the widest of the common ones.
func measure(text string, size int) int {
	sum := 0 // hundredths of the size
	for _, r := range text {
		switch {
		case strings.ContainsRune(" .,:;-ijlftrI", r):
			sum += 35
		case r > 0x24f || strings.ContainsRune("mwMW@%", r):
			sum += 100
		case r >= 'A' && r <= 'Z':
			sum += 74
		default:
			sum += 62
		}
	}
	return sum * size * textutil.Either(size == large, 113, 100) / 10000
}
