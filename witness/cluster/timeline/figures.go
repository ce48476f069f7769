package timeline

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// outageSentence says how long clients could not write, or "" while that is not known.
func outageSentence(r *api.Transition) string {
	switch {
	case !r.OutageObserved():
		return ""
	case r.Blackout:
		return fmt.Sprintf("clients could not write for about %s (estimated from wall clocks, because all witnesses were down)",
			seconds(r.Outage))
	case r.OutageUncertainty.Seconds() < 0.1:
		return fmt.Sprintf("clients could not write for %s", seconds(r.Outage))
	}
	return fmt.Sprintf("clients could not write for %s (the outage may have been up to %s shorter)", seconds(r.Outage),
		seconds(r.OutageUncertainty))
}

// FormatOutage formats the outage for a table. It returns "-" if the outage was not observed.
func FormatOutage(r *api.Transition) string {
	if !r.OutageObserved() {
		return "-"
	}
	if r.Blackout {
		return "about " + seconds(r.Outage)
	}
	return seconds(r.Outage)
}

func seconds(d api.Duration) string {
	if d.Std() < 10*time.Minute {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Std().Round(time.Second).String()
}
