//go:build integration

package scale

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// renderChart returns an SVG image that plots four measurements against the number of clusters, on
// a logarithmic axis. The argument curves holds the values for Quorate and etcd, by measurement
// name and number of clusters.
func renderChart(curves map[string]map[int][2]float64) []byte {
	svg := []byte(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 760 440" font-family="sans-serif" ` +
		`font-size="12" text-anchor="middle"><rect width="760" height="440" fill="white"/>` + "\n")
	add := func(format string, args ...any) { svg = fmt.Appendf(svg, format+"\n", args...) }
	x := func(n int) float64 { return 45 + 145*(math.Log10(float64(n))-2) }
	colors := [2]string{"#0b63b6", "#b4520a"}
	add(`<text x="380" y="430"><tspan fill=%q>Quorate</tspan> and <tspan fill=%q>etcd</tspan>, `+
		`by the number of clusters</text>`, colors[0], colors[1])
	for i, panel := range [][2]string{
		{"turn-p50", "turn of a primary, median (ms)"},
		{"processor", "processor, all three (cores)"},
		{"change-processor", "one change of holder, processor of each (ms)"},
		{"memory", "memory at rest (MiB)"},
	} {
		curve, top := curves[panel[0]], 0.0
		add(`<g transform="translate(%d %d)"><text x="190" y="18" font-weight="bold">%s</text><path d="M45 170H335" `+
			`stroke="#999"/>`, i%2*380, i/2*208, panel[1])
		sizes := slices.Sorted(maps.Keys(curve))
		for _, n := range sizes {
			top = max(top, curve[n][0], curve[n][1])
			add(`<text x="%.0f" y="200">%d</text>`, x(n), n)
		}
		for side, color := range colors {
			points := ""
			for _, n := range sizes {
				if curve[n][side] == 0 {
					continue // There is no result, because the clusters never settled.
				}
				y, labelOffset := 170-125*curve[n][side]/top, -7.0
				if curve[n][side] < curve[n][1-side] {
					// The label of the lower curve goes below its point.
					labelOffset = 15
				}
				points += fmt.Sprintf("%.0f,%.0f ", x(n), y)
				add(`<text x="%.0f" y="%.0f" fill=%q>%.3g</text>`, x(n), y+labelOffset, color, curve[n][side])
			}
			add(`<polyline points=%q fill="none" stroke=%q stroke-width="2"/>`, points, color)
		}
		add(`</g>`)
	}
	return append(svg, "</svg>\n"...)
}
