package timeline

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// barWidth is the width of the bars in columns: all of it is the whole run.
const barWidth = 24

// Write writes the story of one failover or switchover: a heading and one
// line for each phase with its time since the first one, how long the step to
// it took, and that step as a bar on a common scale. docs/reference/health.md says what
// each phase means. The cluster is named in the heading, if given. It returns the error of w.
func Write(w io.Writer, run *api.Transition, cluster string) error {
	var b strings.Builder
	heading(&b, run, cluster)
	if len(run.Phases) == 0 {
		b.WriteString("  no phases are recorded yet\n")
	}
	name := 0
	for _, p := range run.Phases {
		name = max(name, len(p.Name))
	}
	for i := range run.Phases {
		p := &run.Phases[i]
		before := run.Phases[max(0, i-1)].Offset.Std()
		fmt.Fprintf(&b, "  %10s %9s  %s  %-*s  %s\n", "+"+clock(p.Offset.Std()), step(i, p.Offset.Std()-before),
			bar(run, before, p.Offset.Std()), name, p.Name, p.Text)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func heading(b *strings.Builder, run *api.Transition, cluster string) {
	fmt.Fprintf(b, "%s", run.Kind)
	if cluster != "" {
		fmt.Fprintf(b, " of %s", cluster)
	}
	if run.From != "" {
		fmt.Fprintf(b, " from %s", run.From)
	}
	if run.To != "" {
		fmt.Fprintf(b, " to %s", run.To)
	}
	fmt.Fprintf(b, ": %s, epoch %d", run.State, run.Epoch)
	if run.NewEpoch != 0 {
		fmt.Fprintf(b, " → %d", run.NewEpoch)
	}
	b.WriteString("\n")
	if len(run.Phases) > 0 {
		fmt.Fprintf(b, "  ID %d, started %s\n", run.ID, run.Phases[0].Time.UTC().Format("2006-01-02 15:04:05.000 MST"))
	}
	if text := outageSentence(run); text != "" {
		fmt.Fprintf(b, "  %s\n", text)
	}
	if run.By != "" {
		fmt.Fprintf(b, "  requested by %s%s\n", run.By, message.Comment(run.Reason))
	} else if run.Reason != "" {
		fmt.Fprintf(b, "  reason: %s\n", run.Reason)
	}
}

// clock writes a time span in seconds, or with minutes and hours when long.
func clock(d time.Duration) string {
	if d < 10*time.Minute {
		return fmt.Sprintf("%.3f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

func step(i int, d time.Duration) string {
	if i == 0 {
		return ""
	}
	return clock(d)
}

// bar draws the step from one time to another on the scale of the whole run. A
// step too short to see still gets one thin mark.
func bar(run *api.Transition, from, to time.Duration) string {
	const full, thin = "█", "▏"
	total := run.Duration
	if total <= 0 {
		return thin + strings.Repeat(" ", barWidth-1)
	}
	at := func(t time.Duration) int { return int(int64(t) * barWidth / int64(total)) }
	start, end := at(from), at(to)
	if start == end {
		start = min(start, barWidth-1)
		return strings.Repeat(" ", start) + thin + strings.Repeat(" ", barWidth-1-start)
	}
	return strings.Repeat(" ", start) + strings.Repeat(full, end-start) + strings.Repeat(" ", barWidth-end)
}
