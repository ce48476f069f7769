package probe

import (
	"fmt"
	"time"
)

// Outage is a period without an acknowledged write.
type Outage struct {
	From, To         time.Time // These are the acknowledgments before and after the gap.
	FromNode, ToNode string
}

// Duration returns how long no write was acknowledged.
func (o Outage) Duration() time.Duration { return o.To.Sub(o.From) }

// String returns the duration of the outage, and the nodes that acknowledged the writes before and
// after it.
func (o Outage) String() string {
	return fmt.Sprintf("%s from %s to %s", o.Duration().Round(time.Millisecond), o.FromNode, o.ToNode)
}

// Outages returns the gaps between consecutive acknowledgments that exceed the duration longer, and
// every gap at which the node changed.
func Outages(acked []Ack, longer time.Duration) []Outage {
	var outages []Outage
	for i := 1; i < len(acked); i++ {
		before, after := acked[i-1], acked[i]
		if after.At.Sub(before.At) > longer || before.Node != after.Node {
			outages = append(outages, Outage{
				From: before.At, To: after.At, FromNode: before.Node, ToNode: after.Node,
			})
		}
	}
	return outages
}

// LongestOutage returns the longest of the outages, or the zero Outage if there are none.
func LongestOutage(outages []Outage) Outage {
	var longest Outage
	for _, o := range outages {
		if o.Duration() > longest.Duration() {
			longest = o
		}
	}
	return longest
}
