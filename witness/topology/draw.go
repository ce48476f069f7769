package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// Measures, in pixels.
const (
	gap        = 10
	labelWidth = 160
	cardWidth  = 220
	lineHeight = 16
	cardHead   = 28 // of a card, but for its lines
	siteHead   = 46
	railStep   = 12
	markWidth  = 86
	minWidth   = 620 // of the legend
)

const markWord = "single point"

// draw lays the grid out. Each thing has its own column or line, so nothing has to be searched for and nothing overlaps.
func (g *grid) draw(text string) Shape {
	lanes, count := g.lanes()
	left := gap + count*railStep + textutil.Either(count > 0, gap, 0)
	tops := []int{gap + siteHead}
	for _, c := range g.columns {
		tops[0] = max(tops[0], gap+siteHead+len(c.rails)*lineHeight+gap/2)
	}
	for i, r := range g.rows {
		tops = append(tops, tops[i]+r.height()+2*gap)
	}
	var p pen
	x, bottom := left+labelWidth+gap, tops[len(g.rows)]
	for _, c := range g.columns {
		x += g.drawSite(&p, c, x, tops) + gap
	}
	for i, r := range g.rows {
		p.path("line", fmt.Sprintf("M%d %dH%d", left, tops[i], x-gap), "stroke-opacity", ".3")
		r.drawLabel(&p, left, tops[i]+gap)
	}
	g.drawNeeds(&p, lanes, left, tops)
	width := max(x, minWidth)
	height := legend(&p, text, bottom+3*gap, width)
	var paper pen // a file may be shown on black
	paper.rect("box", 0, 0, width, height, "stroke-width", 0)
	return shape("svg", "viewBox", fmt.Sprint("0 0 ", width, " ", height), "width", width, "height", height,
		"font-family", "system-ui, sans-serif", "font-size", small, "role", "group", "aria-label", "Topology: "+text).with(append(paper, p...)...)
}

func (k *card) height() int { return cardHead + len(k.lines)*lineHeight }

func (r *row) height() int {
	most := cardHead + (len(r.notes)+len(r.points)+min(len(r.points), 1))*lineHeight
	for _, cards := range r.cards {
		sum := -gap
		for _, k := range cards {
			sum += k.height() + gap
		}
		most = max(most, sum)
	}
	return most
}

func (r *row) drawLabel(p *pen, x, y int) {
	var own pen
	own.text("ink", x+gap, y+19, labelWidth-2*gap, large, r.name)
	at := y + 19
	for _, note := range r.notes {
		at += lineHeight
		own.text("faint", x+gap, at, labelWidth-2*gap, small, note)
	}
	if len(r.points) > 0 {
		at += lineHeight
		own.mark(x+gap, at, markWord+textutil.Either(len(r.points) > 1, "s", ""))
	}
	for _, t := range r.points {
		at += lineHeight
		own.text("bad", x+gap+15, at, labelWidth-2*gap-15, small, t.String())
	}
	if r.link == "" {
		*p = append(*p, own...)
		return
	}
	var box pen
	box.rect("box", x, y, labelWidth, at-y+9)
	*p = append(*p, shape("a", "href", r.link).with(append(box, own...)...))
}

// drawSite draws a column with its rails and cards, and returns its width.
func (g *grid) drawSite(p *pen, c *column, x int, tops []int) (width int) {
	width, bottom := cardWidth+2*gap+len(c.rails)*railStep, tops[len(g.rows)]
	p.rect("area", x, gap, width, bottom-gap)
	room := width - 2*gap
	if g.single(thing{"site", c.site}) {
		room -= markWidth
		p.mark(x+gap+room, gap+20, markWord)
	}
	p.text("ink", x+gap, gap+20, room-4, large, orNowhere(c.site))
	p.text("faint", x+gap, gap+20+lineHeight, width-2*gap, small, c.note)

	rail := func(i int) int { return x + gap + cardWidth + (i+1)*railStep }
	for i, t := range c.rails { // the last begins highest, so that no name crosses a rail
		y, bad := gap+siteHead+(len(c.rails)-i)*lineHeight-gap/2, g.single(t)
		p.rail(t.kind, bad, fmt.Sprintf("M%d %dH%dV%d", rail(i)-8, y-4, rail(i), bottom-gap))
		p.text(textutil.Either(bad, "bad", "faint"), rail(i)-12, y, cardWidth-markWidth-4, small, t.String(), "text-anchor", "end")
		if bad {
			p.mark(max(x+gap, rail(i)-20-measure(t.String(), small)-markWidth), y, markWord)
		}
	}
	for i, r := range g.rows {
		y := tops[i] + gap
		for _, k := range r.cards[c.site] {
			g.drawCard(p, k, x+gap, y)
			for j, l := range k.lines {
				at, wired := y+15+(j+1)*lineHeight, false
				for n, t := range slices.Backward(c.rails) {
					if !slices.Contains(l.hangs, t) {
						continue
					}
					if !wired {
						p.path("line", fmt.Sprintf("M%d %dH%d", x+gap+cardWidth, at, rail(n)))
					}
					wired = true
					p.dot(textutil.Either(g.single(t), "bad", "ink"), rail(n), at)
				}
			}
			y += k.height() + gap
		}
	}
	return width
}

func (g *grid) drawCard(p *pen, k *card, x, y int) {
	p.rect("box", x, y, cardWidth, k.height(), "stroke-width", textutil.Either(k.holds, 2, 1), "stroke-dasharray", textutil.Either(k.away, "4 3", ""))
	end, role := x+cardWidth-gap, measure(k.role, small)
	p.text("ink", x+gap, y+19, cardWidth-3*gap-role-gap, large, k.name)
	p.text(textutil.Either(k.holds, "ink", "faint"), end, y+19, cardWidth, small, k.role, "text-anchor", "end", "font-weight", textutil.Either(k.holds, "600", ""))
	for i, l := range k.lines {
		at, room := y+19+(i+1)*lineHeight, cardWidth-2*gap
		if g.single(l.is) {
			room -= 52 // the whole word would leave too little of a name
			p.mark(x+gap+room+4, at, "single")
		}
		p.text("faint", x+gap, at, room, small, l.text)
	}
}

// lanes gives each row that is needed a vertical line, down to the last row that needs it. Lines that do not meet share a lane.
func (g *grid) lanes() (of map[int]int, count int) {
	last := map[int]int{}
	for i, r := range g.rows {
		for _, needed := range r.needs {
			last[needed] = i
		}
	}
	var taken []int // down to which row
	of = map[int]int{}
	for i := range g.rows {
		if end, needed := last[i]; needed {
			if of[i] = slices.IndexFunc(taken, func(until int) bool { return until <= i }); of[i] < 0 {
				of[i], taken = len(taken), append(taken, 0)
			}
			taken[of[i]] = end
		}
	}
	return of, len(taken)
}

// drawNeeds draws an arrow from the top of each label to the bottom of those that it needs.
func (g *grid) drawNeeds(p *pen, lanes map[int]int, left int, tops []int) {
	for i, r := range g.rows {
		for _, needed := range r.needs {
			x, from, to := left-gap-(lanes[needed]+1)*railStep+4, tops[i]+gap+12, tops[needed]+gap+32
			p.path("line", fmt.Sprintf("M%d %dH%dq-6 0-6-6V%dq0-6 6-6H%d", left, from, x+6, to+6, left-6), "stroke-width", "1.5")
			p.path("ink", fmt.Sprintf("M%d %dl-8-4v8z", left, to))
		}
	}
}

// legend explains the signs and says what is left out. It returns where the drawing ends.
func legend(p *pen, text string, y, width int) int {
	p.mark(gap, y, markWord+" of failure")
	for i, sign := range []string{"feed", "uplink", "depends on"} {
		x := 180 + i*110
		p.rail(sign, false, fmt.Sprintf("M%d %dh28", x, y-4))
		if sign == "depends on" {
			p.path("ink", fmt.Sprintf("M%d %dl-8-4v8z", x+30, y-4))
		}
		p.text("faint", x+36, y, 70, small, sign)
	}
	for sentence := range strings.SplitAfterSeq(text, ". ") {
		y += lineHeight + 2
		p.text("faint", gap, y, width-2*gap, small, strings.TrimSpace(sentence))
	}
	return y + gap
}
