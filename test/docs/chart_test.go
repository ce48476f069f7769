package docs

import (
	"fmt"
	"html"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
)

// outageRow matches a table row for Patroni 3.0. Its groups are the failure and the two median
// outages.
var outageRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| 3\.0 \| ([\d.]+) s \([^|]+\) \| ([\d.]+) s \|`)

// chartHeader starts the SVG chart. The background is opaque, so that the chart is legible on light
// and dark pages.
const chartHeader = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 860 %[1]d" width="860" height="%[1]d" role="img"
 font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">
<title>Write outage of Patroni 3.0 with Quorate and with etcd</title>
<!-- Generated from docs/dev/benchmarks.md by "go test ./test/docs -update". -->
<rect x="0.5" y="0.5" width="859" height="%[2]d" rx="8" fill="#fff" stroke="#d0d7de"/>
<text x="24" y="36" font-size="18" font-weight="bold">Write outage after a silent failure</text>
<text x="24" y="58" fill="#57606a">Patroni 3.0 with ttl 20. Medians of five runs. Shorter is better.</text>
<rect x="660" y="24" width="14" height="14" fill="%[3]s"/><text x="680" y="36">Quorate</text>
<rect x="760" y="24" width="14" height="14" fill="%[4]s"/><text x="780" y="36">etcd</text>
`

// drawOutageChart returns an SVG bar chart with one pair of bars for each match of outageRow.
func drawOutageChart(t *testing.T, rows [][]string) string {
	const (
		top        = 80
		rowHeight  = 44
		barHeight  = 16
		barLeft    = 400
		longestBar = 390
	)
	colors := []string{"#0969da", "#afb8c1"}
	parse := func(seconds string) float64 { return must.Get(strconv.ParseFloat(seconds, 64))(t) }
	longest := 0.0
	for _, row := range rows {
		longest = max(longest, parse(row[2]), parse(row[3]))
	}
	var svg strings.Builder
	height := top + len(rows)*rowHeight + 10
	fmt.Fprintf(&svg, chartHeader, height, height-1, colors[0], colors[1])
	for i, row := range rows {
		y := top + i*rowHeight
		fmt.Fprintf(&svg, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n",
			barLeft-10, y+21, html.EscapeString(row[1]))
		for side, seconds := range row[2:] {
			width, barTop := int(parse(seconds)/longest*longestBar), y+side*(barHeight+1)
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`,
				barLeft, barTop, width, barHeight, colors[side])
			fmt.Fprintf(&svg, `<text x="%d" y="%d">%s s</text>`+"\n", barLeft+width+6, barTop+13, seconds)
		}
	}
	return svg.String() + "</svg>\n"
}

func TestOutageChartMatchesTheTable(t *testing.T) {
	page := string(must.ReadFile(t, "../../docs/dev/benchmarks.md"))
	rows := outageRow.FindAllStringSubmatch(page, -1)
	if want := strings.Count(page, "| 3.0 |"); len(rows) == 0 || len(rows) != want {
		t.Fatalf("%d of the %d rows for Patroni 3.0 have the expected format", len(rows), want)
	}
	golden.Equal(t, "../../docs/images/failover-outage.svg", drawOutageChart(t, rows))
}
