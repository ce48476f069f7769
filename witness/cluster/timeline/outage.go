package timeline

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// describeOutage returns a sentence that states how long clients could not write, or "" if the
// outage was not observed.
func describeOutage(transition *api.Transition) string {
	switch {
	case !transition.OutageObserved():
		return ""
	case transition.Blackout:
		return fmt.Sprintf(
			"clients could not write for about %s. This is estimated from wall clocks, "+
				"because all witnesses were down and could not measure the outage",
			formatSeconds(transition.Outage),
		)
	case transition.OutageUncertainty.Seconds() < 0.1:
		return fmt.Sprintf("clients could not write for %s", formatSeconds(transition.Outage))
	}
	return fmt.Sprintf("clients could not write for %s (this measurement may be up to %s too high)",
		formatSeconds(transition.Outage),
		formatSeconds(transition.OutageUncertainty))
}

// FormatOutage formats the outage for a table. It returns "-" if the outage was not observed.
func FormatOutage(transition *api.Transition) string {
	if !transition.OutageObserved() {
		return "-"
	}
	if transition.Blackout {
		return "about " + formatSeconds(transition.Outage)
	}
	return formatSeconds(transition.Outage)
}

// formatSeconds formats a duration in tenths of a second or, from ten minutes on, in whole hours,
// minutes and seconds.
func formatSeconds(d api.Duration) string {
	if d.Std() < 10*time.Minute {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Std().Round(time.Second).String()
}
