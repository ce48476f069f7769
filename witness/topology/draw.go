package topology

import (
	"fmt"
	"slices"
	"strings"
)

// These are the dimensions of the drawing, in pixels.
const (
	gap          = 10
	labelWidth   = 160
	cardWidth    = 220
	lineHeight   = 16
	cardHead     = 28 // The height of a card without its lines.
	siteHead     = 46
	railStep     = 12
	warningWidth = 86
	minWidth     = 620 // The legend needs this width.
)

const warningLabel = "single point"

// draw lays the grid out, and returns the SVG element with the summary below the legend. Each item
// has its own column or line, so the layout needs no search and nothing overlaps.
func (g *grid) draw(summary string) Shape {
	lanes, count := g.assignLanes()
	left := gap + count*railStep
	if count > 0 {
		left += gap
	}
	// tops has the y coordinate of each row, followed by that of the bottom edge.
	tops := []int{gap + siteHead}
	for _, c := range g.columns {
		tops[0] = max(tops[0], gap+siteHead+len(c.rails)*lineHeight+gap/2)
	}
	for i, r := range g.rows {
		tops = append(tops, tops[i]+r.height()+2*gap)
	}
	var p canvas
	x := left + labelWidth + gap
	bottom := tops[len(g.rows)]
	for _, c := range g.columns {
		x += g.drawSite(&p, c, x, tops) + gap
	}
	for i, r := range g.rows {
		p.drawPath("line", fmt.Sprintf("M%d %dH%d", left, tops[i], x-gap), "stroke-opacity", ".3")
		r.drawLabel(&p, left, tops[i]+gap)
	}
	g.drawDependencies(&p, lanes, left, tops)
	width := max(x, minWidth)
	height := drawLegend(&p, summary, bottom+3*gap, width)
	var background canvas // A file may be displayed on a black background.
	background.drawRect("box", 0, 0, width, height, "stroke-width", 0)
	return newShape("svg", "viewBox", fmt.Sprint("0 0 ", width, " ", height), "width", width, "height", height,
		"font-family", "system-ui, sans-serif", "font-size", smallFont, "role", "group", "aria-label",
		"Topology: "+summary).withChildren(append(background, p...)...)
}

func (k *card) height() int { return cardHead + len(k.lines)*lineHeight }

// height returns the height of the row's label or of its tallest stack of cards, whichever is
// greater. The label has a line for each note and each single point of failure, and one more for
// the warning above those points.
func (r *row) height() int {
	most := cardHead + (len(r.notes)+len(r.singlePoints)+min(len(r.singlePoints), 1))*lineHeight
	for _, cards := range r.cards {
		sum := -gap
		for _, k := range cards {
			sum += k.height() + gap
		}
		most = max(most, sum)
	}
	return most
}

// drawLabel draws the row's name, notes and single points of failure. If the row has a link, the
// label is a clickable box.
func (r *row) drawLabel(p *canvas, x, y int) {
	var own canvas
	own.drawText("ink", x+gap, y+19, labelWidth-2*gap, largeFont, r.name)
	at := y + 19
	for _, note := range r.notes {
		at += lineHeight
		own.drawText("faint", x+gap, at, labelWidth-2*gap, smallFont, note)
	}
	if len(r.singlePoints) > 0 {
		at += lineHeight
		label := warningLabel
		if len(r.singlePoints) > 1 {
			label += "s"
		}
		own.drawWarning(x+gap, at, label)
	}
	for _, t := range r.singlePoints {
		at += lineHeight
		own.drawText("bad", x+gap+15, at, labelWidth-2*gap-15, smallFont, t.String())
	}
	if r.link == "" {
		*p = append(*p, own...)
		return
	}
	var box canvas
	box.drawRect("box", x, y, labelWidth, at-y+9)
	*p = append(*p, newShape("a", "href", r.link).withChildren(append(box, own...)...))
}

// drawSite draws the column of a site, and returns its width. The column has the site's cards, and
// a vertical line (a rail) for each power feed and uplink. tops has the y coordinate of each row
// and of the bottom edge.
func (g *grid) drawSite(p *canvas, c *column, x int, tops []int) (width int) {
	width = cardWidth + 2*gap + len(c.rails)*railStep
	bottom := tops[len(g.rows)]
	p.drawRect("area", x, gap, width, bottom-gap)
	nameWidth := width - 2*gap
	if g.isSinglePoint(component{"site", c.site}) {
		nameWidth -= warningWidth
		p.drawWarning(x+gap+nameWidth, gap+20, warningLabel)
	}
	p.drawText("ink", x+gap, gap+20, nameWidth-4, largeFont, siteLabel(c.site))
	p.drawText("faint", x+gap, gap+20+lineHeight, width-2*gap, smallFont, c.note)

	rail := func(i int) int { return x + gap + cardWidth + (i+1)*railStep }
	// The last rail starts highest, so that no name crosses a rail.
	for i, t := range c.rails {
		y := gap + siteHead + (len(c.rails)-i)*lineHeight - gap/2
		isSinglePoint := g.isSinglePoint(t)
		p.drawRail(t.kind, isSinglePoint, fmt.Sprintf("M%d %dH%dV%d", rail(i)-8, y-4, rail(i), bottom-gap))
		class := "faint"
		if isSinglePoint {
			class = "bad"
		}
		p.drawText(class, rail(i)-12, y, cardWidth-warningWidth-4, smallFont, t.String(), "text-anchor", "end")
		if isSinglePoint {
			p.drawWarning(max(x+gap, rail(i)-20-estimateWidth(t.String(), smallFont)-warningWidth), y, warningLabel)
		}
	}
	for i, r := range g.rows {
		y := tops[i] + gap
		for _, k := range r.cards[c.site] {
			g.drawCard(p, k, x+gap, y)
			for j, l := range k.lines {
				g.drawConnections(p, c.rails, l, x+gap+cardWidth, y+15+(j+1)*lineHeight)
			}
			y += k.height() + gap
		}
	}
	return width
}

// drawConnections connects a line of a card to the rails that it depends on. It draws a horizontal
// line from the card's right edge to the farthest such rail, and a dot on each of them.
func (g *grid) drawConnections(p *canvas, rails []component, cardLine line, cardRight, y int) {
	hasLine := false
	for i, rail := range slices.Backward(rails) {
		if !slices.Contains(cardLine.rails, rail) {
			continue
		}
		railX := cardRight + (i+1)*railStep
		if !hasLine {
			p.drawPath("line", fmt.Sprintf("M%d %dH%d", cardRight, y, railX))
		}
		hasLine = true
		class := "ink"
		if g.isSinglePoint(rail) {
			class = "bad"
		}
		p.drawDot(class, railX, y)
	}
}

// drawCard draws a card with its top left corner at x, y. A primary has a thick border and a bold
// role, and a card that is down has a dashed border.
func (g *grid) drawCard(p *canvas, k *card, x, y int) {
	strokeWidth := 1
	roleClass := "faint"
	roleWeight := ""
	if k.isPrimary {
		strokeWidth = 2
		roleClass = "ink"
		roleWeight = "600"
	}
	dashes := ""
	if k.isDown {
		dashes = "4 3"
	}
	p.drawRect("box", x, y, cardWidth, k.height(), "stroke-width", strokeWidth, "stroke-dasharray", dashes)
	end := x + cardWidth - gap
	roleWidth := estimateWidth(k.role, smallFont)
	p.drawText("ink", x+gap, y+19, cardWidth-3*gap-roleWidth-gap, largeFont, k.name)
	p.drawText(roleClass, end, y+19, cardWidth, smallFont, k.role, "text-anchor", "end", "font-weight", roleWeight)
	for i, l := range k.lines {
		at := y + 19 + (i+1)*lineHeight
		maxWidth := cardWidth - 2*gap
		if g.isSinglePoint(l.component) {
			maxWidth -= 52 // The full warning label would leave too little space for the name.
			p.drawWarning(x+gap+maxWidth+4, at, "single")
		}
		p.drawText("faint", x+gap, at, maxWidth, smallFont, l.text)
	}
}

// assignLanes assigns a lane, which is a vertical track for dependency arrows, to each row that
// other rows depend on. The row occupies its lane down to its last dependent row. Rows whose ranges
// do not overlap share a lane. It returns the lane of each row index, and the number of lanes.
func (g *grid) assignLanes() (laneOfRow map[int]int, count int) {
	last := map[int]int{}
	for i, r := range g.rows {
		for _, needed := range r.dependencies {
			last[needed] = i
		}
	}
	var taken []int // For each lane, the last row that occupies it.
	laneOfRow = map[int]int{}
	for i := range g.rows {
		if end, needed := last[i]; needed {
			laneOfRow[i] = slices.IndexFunc(taken, func(until int) bool { return until <= i })
			if laneOfRow[i] < 0 {
				laneOfRow[i] = len(taken)
				taken = append(taken, 0)
			}
			taken[laneOfRow[i]] = end
		}
	}
	return laneOfRow, len(taken)
}

// drawDependencies draws an arrow from the top of each row's label to the bottom of the label of
// each row that it depends on.
func (g *grid) drawDependencies(p *canvas, lanes map[int]int, left int, tops []int) {
	for i, r := range g.rows {
		for _, needed := range r.dependencies {
			x := left - gap - (lanes[needed]+1)*railStep + 4
			from := tops[i] + gap + 12
			to := tops[needed] + gap + 32
			p.drawPath("line", fmt.Sprintf("M%d %dH%dq-6 0-6-6V%dq0-6 6-6H%d", left, from, x+6, to+6, left-6),
				"stroke-width", "1.5")
			p.drawPath("ink", fmt.Sprintf("M%d %dl-8-4v8z", left, to))
		}
	}
}

// drawLegend explains the symbols, and writes the summary text with one sentence on each line. It
// returns the y coordinate of the end of the drawing.
func drawLegend(p *canvas, text string, y, width int) int {
	p.drawWarning(gap, y, warningLabel+" of failure")
	for i, sign := range []string{"feed", "uplink", "depends on"} {
		x := 180 + i*110
		p.drawRail(sign, false, fmt.Sprintf("M%d %dh28", x, y-4))
		if sign == "depends on" {
			p.drawPath("ink", fmt.Sprintf("M%d %dl-8-4v8z", x+30, y-4))
		}
		p.drawText("faint", x+36, y, 70, smallFont, sign)
	}
	for sentence := range strings.SplitAfterSeq(text, ". ") {
		y += lineHeight + 2
		p.drawText("faint", gap, y, width-2*gap, smallFont, strings.TrimSpace(sentence))
	}
	return y + gap
}
