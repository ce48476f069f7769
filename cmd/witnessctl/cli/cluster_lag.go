package cli

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

const lagColumns = 60

// writeLag draws all standbys on one scale. A column has the highest of its points, a dot none.
func writeLag(w io.Writer, body *api.LagBody) {
	readOnlyNote(w, &body.Meta)
	from, to, top := int64(math.MaxInt64), int64(0), int64(1)
	for _, s := range body.Series {
		for _, p := range s.Points {
			from, to, top = min(from, p.Time.UnixMilli()), max(to, p.Time.UnixMilli()), max(top, p.Lag)
		}
	}
	if to == 0 {
		fmt.Fprintf(w, "no lag data is available. No replica has reported its position since witness %s was started\n", body.Node)
		return
	}
	amount := func(n int64) string { return textutil.Either(body.Unit == "bytes", size(n), fmt.Sprint(n)) }
	width := max(body.Step, 1) * 1000
	width *= (to-from)/width/lagColumns + 1
	t := &table{head: []string{"Member", "Lag", "Last", "Highest"}}
	for _, s := range body.Series {
		line, last, highest := make([]rune, (to-from)/width+1), int64(0), int64(0)
		for i := range line {
			line[i] = '·' // which sorts before the bars
		}
		for _, p := range s.Points {
			at := (p.Time.UnixMilli() - from) / width
			line[at], last, highest = max(line[at], '▁'+rune(math.Ceil(7*float64(p.Lag)/float64(top)))), p.Lag, max(highest, p.Lag)
		}
		t.add(s.Member, string(line), amount(last), amount(highest))
	}
	t.write(w)
	fmt.Fprintf(w, "from %s to %s, %s per bar, as measured by witness %s\n",
		when(time.UnixMilli(from)), when(time.UnixMilli(to)), time.Duration(width)*time.Millisecond, body.Node)
}
