package timeline

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// barWidth is the width, in columns, of a bar that spans the whole transition.
const barWidth = 24

// Write writes the timeline of one failover or switchover to w, and returns any error from w. The
// heading names the cluster unless cluster is empty. Each phase gets one line with its time since
// the first phase, its time since the previous phase, and that interval as a bar on a common scale.
// docs/reference/health.md explains the phases.
func Write(w io.Writer, transition *api.Transition, cluster string) error {
	var b strings.Builder
	writeHeading(&b, transition, cluster)
	if len(transition.Phases) == 0 {
		b.WriteString("  no phases are recorded yet\n")
	}
	nameWidth := 0
	for _, phase := range transition.Phases {
		nameWidth = max(nameWidth, len(phase.Name))
	}
	for i := range transition.Phases {
		phase := &transition.Phases[i]
		before := transition.Phases[max(0, i-1)].Offset.Std()
		offset := phase.Offset.Std()
		stepDuration := formatStepDuration(i, offset-before)
		bar := drawBar(transition, before, offset)
		fmt.Fprintf(&b, "  %10s %9s  %s  %-*s  %s\n",
			"+"+formatOffset(offset), stepDuration, bar, nameWidth, phase.Name, phase.Text)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeHeading writes the lines above the phases: the kind, members, state and epochs of the
// transition, its start time, the outage, and the requester or the reason. The epoch is a counter
// that increases with every promotion.
func writeHeading(b *strings.Builder, transition *api.Transition, cluster string) {
	fmt.Fprintf(b, "%s", transition.Kind)
	if cluster != "" {
		fmt.Fprintf(b, " of %s", cluster)
	}
	if transition.From != "" {
		fmt.Fprintf(b, " from %s", transition.From)
	}
	if transition.To != "" {
		fmt.Fprintf(b, " to %s", transition.To)
	}
	fmt.Fprintf(b, ": %s, epoch %d", transition.State, transition.Epoch)
	if transition.NewEpoch != 0 {
		fmt.Fprintf(b, " → %d", transition.NewEpoch)
	}
	b.WriteString("\n")
	if len(transition.Phases) > 0 {
		fmt.Fprintf(b, "  ID %d, started %s\n",
			transition.ID, transition.Phases[0].Time.UTC().Format("2006-01-02 15:04:05.000 MST"))
	}
	if text := describeOutage(transition); text != "" {
		fmt.Fprintf(b, "  %s\n", text)
	}
	if transition.By != "" {
		fmt.Fprintf(b, "  requested by %s%s\n", transition.By, message.Comment(transition.Reason))
	} else if transition.Reason != "" {
		fmt.Fprintf(b, "  reason: %s\n", transition.Reason)
	}
}

// formatOffset formats a duration in seconds with three decimals or, from ten minutes on, in whole
// hours, minutes and seconds.
func formatOffset(d time.Duration) string {
	if d < 10*time.Minute {
		return fmt.Sprintf("%.3f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// formatStepDuration formats the time d that led up to phase i. It returns "" for the first phase,
// which has no predecessor.
func formatStepDuration(i int, d time.Duration) string {
	if i == 0 {
		return ""
	}
	return formatOffset(d)
}

// drawBar draws the interval between two offsets as a bar of barWidth columns, scaled to the
// duration of the whole transition. An interval that is too short to fill a column gets one thin
// mark.
func drawBar(transition *api.Transition, from, to time.Duration) string {
	const full, thin = "█", "▏"
	total := transition.Duration
	if total <= 0 {
		return thin + strings.Repeat(" ", barWidth-1)
	}
	column := func(t time.Duration) int { return int(int64(t) * barWidth / int64(total)) }
	start, end := column(from), column(to)
	if start == end {
		start = min(start, barWidth-1)
		return strings.Repeat(" ", start) + thin + strings.Repeat(" ", barWidth-1-start)
	}
	return strings.Repeat(" ", start) + strings.Repeat(full, end-start) + strings.Repeat(" ", barWidth-end)
}
