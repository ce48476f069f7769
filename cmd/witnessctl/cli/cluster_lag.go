package cli

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// lagColumns is the maximum number of bars in a lag chart.
const lagColumns = 60

// writeLag draws the replication lag of each replica over time as a bar chart. All charts use the
// same scale. Each bar shows the highest lag in its period, and a dot means no data.
func writeLag(w io.Writer, body *api.LagBody) {
	writeReadOnlyNote(w, &body.Meta)
	// from and to are the times of the first and the last point, in Unix milliseconds.
	from, to := int64(math.MaxInt64), int64(0)
	maxLag := int64(1)
	for _, s := range body.Series {
		for _, p := range s.Points {
			from = min(from, p.Time.UnixMilli())
			to = max(to, p.Time.UnixMilli())
			maxLag = max(maxLag, p.Lag)
		}
	}
	if to == 0 {
		writeLinesf(w, "no lag data is available. No replica has reported its replication progress since witness %s "+
			"was started\n",
			body.Node)
		return
	}
	formatAmount := func(n int64) string {
		if body.Unit == "bytes" {
			return formatBytes(n)
		}
		return fmt.Sprint(n)
	}
	// width is the period of one bar in milliseconds. It is a multiple of the sampling step.
	width := max(body.Step, 1) * 1000
	width *= (to-from)/width/lagColumns + 1
	t := &table{head: []string{"Member", "Lag over time", "Latest", "Highest"}}
	for _, s := range body.Series {
		chart := make([]rune, (to-from)/width+1)
		for i := range chart {
			chart[i] = '·' // The dot sorts before all bars, so max replaces it below.
		}
		var last, highest int64
		for _, p := range s.Points {
			column := (p.Time.UnixMilli() - from) / width
			bar := '▁' + rune(math.Ceil(7*float64(p.Lag)/float64(maxLag)))
			chart[column] = max(chart[column], bar)
			last = p.Lag
			highest = max(highest, p.Lag)
		}
		t.add(s.Member, string(chart), formatAmount(last), formatAmount(highest))
	}
	t.write(w)
	barPeriod := time.Duration(width) * time.Millisecond
	writeLinesf(w, "The chart shows the lag from %s to %s. Each bar covers %s. Witness %s took the measurements.\n",
		formatTime(time.UnixMilli(from)), formatTime(time.UnixMilli(to)), barPeriod, body.Node)
}
