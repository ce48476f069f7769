package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
)

// Shape is an SVG element. Its colors suit a white background. A web page can override them through
// the classes ink, faint, area, box, line, bad and bad-line.
type Shape struct {
	Tag      string            `json:"tag" doc:"the name of the SVG element: svg, g, a, rect, circle, path, text or title"`
	Attrs    map[string]string `json:"attrs"`
	Text     string            `json:"text,omitempty"`
	Children []Shape           `json:"children,omitempty"`
}

// These are the only elements and attributes that [Shape.SVG] writes, because a shape may come from
// a file or from another machine. None of them loads or runs anything, except through a url() as a
// color, which writeSVG omits.
var (
	allowedTags  = strings.Fields("svg g rect circle path text title")
	allowedAttrs = strings.Fields("aria-label class cx cy d fill font-family font-size font-weight height r role rx " +
		"stroke stroke-dasharray stroke-opacity stroke-width text-anchor viewBox width x y")
)

// SVG returns the markup of the drawing, for a file or an HTML page. It omits links, and all
// elements and attributes that a map does not use.
//
// The markup is part of the HTML of a signed report, so every witness must produce the same bytes
// for the same shape.
func (s *Shape) SVG() string {
	var b strings.Builder
	s.writeSVG(&b)
	return b.String()
}

// writeSVG writes the shape and its children. An element that is not allowed becomes a plain group.
// Attribute values that could contain a url() or an escape sequence are omitted, except in
// aria-label.
func (s *Shape) writeSVG(b *strings.Builder) {
	tag := s.Tag
	if !slices.Contains(allowedTags, tag) {
		tag = "g"
	}
	b.WriteString("<" + tag)
	if tag == "svg" {
		b.WriteString(` xmlns="http://www.w3.org/2000/svg"`)
	}
	for _, name := range allowedAttrs {
		if value, ok := s.Attrs[name]; ok && (name == "aria-label" || !strings.ContainsAny(value, `(\`)) {
			fmt.Fprintf(b, ` %s="%s"`, name, escapeXML(value))
		}
	}
	b.WriteString(">" + escapeXML(s.Text))
	for i := range s.Children {
		s.Children[i].writeSVG(b)
	}
	if tag == "title" {
		b.WriteString("</" + tag + ">")
	} else {
		b.WriteString("</" + tag + ">\n")
	}
}

// nonCharacterReplacer replaces the characters that XML 1.0 (section 2.2) forbids in addition to
// control characters.
var nonCharacterReplacer = strings.NewReplacer("\uFFFE", "\uFFFD", "\uFFFF", "\uFFFD")

func escapeXML(text string) string {
	return nonCharacterReplacer.Replace(escape.HTML(escape.Line(text)))
}

// newShape returns an element whose attributes are given as alternating names and values. It omits
// attributes whose value is empty.
func newShape(tag string, pairs ...any) Shape {
	s := Shape{Tag: tag, Attrs: make(map[string]string, len(pairs)/2)}
	for pair := range slices.Chunk(pairs, 2) {
		if value := fmt.Sprint(pair[1]); value != "" {
			s.Attrs[fmt.Sprint(pair[0])] = value
		}
	}
	return s
}

func (s Shape) withChildren(children ...Shape) Shape {
	s.Children = children
	return s
}

// colors holds the fill color and the stroke color of each class.
var colors = map[string][2]string{
	"ink":      {"#1b1f24"},
	"faint":    {"#57606a"},
	"bad":      {"#b42318"},
	"area":     {"#f3f5f8", "#d0d7de"},
	"box":      {"#fff", "#8c959f"},
	"line":     {"none", "#6e7781"},
	"bad-line": {"none", "#b42318"},
}

// These are the font sizes, in pixels. Text in largeFont is bold.
const (
	smallFont = 11
	largeFont = 13
)

// canvas collects shapes. Later shapes are drawn on top of earlier ones.
type canvas []Shape

// add appends an element with the colors of its class and the given attribute pairs. The returned
// pointer is valid until the next element is added.
func (p *canvas) add(tag, class string, pairs ...any) *Shape {
	*p = append(*p,
		newShape(tag, append(pairs, "class", class, "fill", colors[class][0], "stroke", colors[class][1])...))
	return &(*p)[len(*p)-1]
}

func (p *canvas) drawRect(class string, x, y, width, height int, more ...any) {
	p.add("rect", class, append(more, "x", x, "y", y, "width", width, "height", height, "rx", 6)...)
}

func (p *canvas) drawPath(class, d string, more ...any) {
	p.add("path", class, append(more, "d", d)...)
}

func (p *canvas) drawDot(class string, x, y int) { p.add("circle", class, "cx", x, "cy", y, "r", 3) }

// drawRail draws the SVG path d as a thick line for a power feed, or as a dashed line for an
// uplink. A single point of failure has the warning color.
func (p *canvas) drawRail(kind string, isSinglePoint bool, d string) {
	class := "line"
	if isSinglePoint {
		class = "bad-line"
	}
	width := "1.5"
	dashes := ""
	switch kind {
	case "feed":
		width = "2.5"
	case "uplink":
		dashes = "5 3"
	}
	p.drawPath(class, d, "stroke-width", width, "stroke-dasharray", dashes)
}

// drawWarning draws a triangle with an exclamation mark, followed by a label, on the baseline y.
func (p *canvas) drawWarning(x, y int, label string) {
	p.drawPath("bad", fmt.Sprintf("M%d %dl6-11 6 11zm5.3-1.2h1.4v-1.4h-1.4zm0-2.3h1.4v-4h-1.4z", x, y+1))
	p.drawText("bad", x+15, y, minWidth, smallFont, label)
}

// drawText draws one line of text. Text that is wider than maxWidth is shortened in the middle,
// because names often differ at their ends. The full text then appears as a tooltip.
func (p *canvas) drawText(class string, x, y, maxWidth, size int, text string, more ...any) {
	if text == "" {
		return
	}
	if size == largeFont {
		more = append(more, "font-size", size, "font-weight", 600)
	}
	s := p.add("text", class, append(more, "x", x, "y", y)...)
	text = escape.Line(textutil.TruncateName(text))
	s.Text = text
	for all, n := []rune(text), len([]rune(text))-1; n > 0 && estimateWidth(s.Text, size) > maxWidth; n-- {
		s.Text = string(all[:n-n/3]) + "…" + string(all[len(all)-n/3:])
	}
	if s.Text != text {
		s.Children = []Shape{{Tag: "title", Attrs: map[string]string{}, Text: text}}
	}
}

// estimateWidth returns a high estimate of the width of a text, in pixels. The viewer's font is
// unknown, so the estimate assumes DejaVu Sans, the widest of the common fonts.
func estimateWidth(text string, size int) int {
	sum := 0 // The unit is a hundredth of the font size.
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
	percent := 100
	if size == largeFont {
		percent = 113 // Bold text is wider.
	}
	return sum * size * percent / 10000
}
