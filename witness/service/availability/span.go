// Package availability is the replicated record of when each business service was available. The
// monthly service level report is built from this record.
//
// The synthetic clients of all witnesses observe the clusters. Package recorder collects their
// observations on the Raft leader, combines them with [CombineWitnesses] and [CombineClusters], and
// proposes a [Record] command. [State] keeps the sums of each month. The record stores only
// observed time, so all other time is unobserved, whatever the reason.
//
// All times and durations are in milliseconds. Stored times are Unix times. The user guide is
// docs/guides/service-reports.md.
package availability

import (
	"maps"
	"slices"
)

// Span is a period in which a cluster or a service was observed to be available, or to be down. A
// list of spans is in chronological order, and has no overlaps. Its gaps are unobserved.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	Down bool  `json:"down,omitempty"`
	// Resolution is, for an outage, how far each end of the span may be from the real moment.
	Resolution int64 `json:"resolution,omitempty"`
	// Clusters names the clusters that were down, in the outage of a service.
	Clusters []string `json:"clusters,omitempty"`
}

// Timeline is what the synthetic client of one witness has observed about one cluster.
type Timeline struct {
	Spans []Span `json:"spans,omitempty"`
	// Interval is the time between two test writes in normal operation.
	Interval int64 `json:"interval"`
}

// Append adds a span to the end of a list, and joins it with the last span if it continues that
// span. It ignores an empty span, and may modify the last element of spans.
func Append(spans []Span, next Span) []Span {
	if next.To <= next.From {
		return spans
	}
	if len(spans) > 0 {
		if last := &spans[len(spans)-1]; last.To == next.From && last.Down == next.Down {
			last.To = next.To
			last.Resolution = max(last.Resolution, next.Resolution)
			last.Clusters = mergeNames(last.Clusters, next.Clusters)
			return spans
		}
	}
	return append(spans, next)
}

// Clip returns the parts of the spans that lie between from and to, with offset added to their
// times.
func Clip(spans []Span, from, to, offset int64) (out []Span) {
	for _, span := range spans {
		span.From = max(span.From, from) + offset
		span.To = min(span.To, to) + offset
		out = Append(out, span)
	}
	return out
}

// CombineWitnesses returns the spans of a cluster, given the spans that each witness has observed.
//
// A moment counts as observed only if a majority of the voters has observed it, because a single
// witness may be the one that is cut off. The cluster is down if most of the observers saw it down.
// In a tie it is available, because the cluster did confirm writes.
func CombineWitnesses(byWitness map[string][]Span, voters int) []Span {
	return combine(byWitness, func(up int, down []string) (span Span, isObserved bool) {
		return Span{Down: len(down) > up}, up+len(down) > voters/2
	})
}

// CombineClusters returns the spans of a service, given the spans of every cluster that the service
// needs. The service is down while any cluster is down, and available only while all are available.
func CombineClusters(byCluster map[string][]Span) []Span {
	return combine(byCluster, func(up int, down []string) (span Span, isObserved bool) {
		return Span{Down: len(down) > 0, Clusters: mergeNames(nil, down)}, len(down) > 0 || up == len(byCluster)
	})
}

// combine divides time at the ends of all spans, and calls decide for each part. The arguments are
// the number of lists that show the part as available, and the names of those that show it as down.
func combine(lists map[string][]Span, decide func(up int, down []string) (Span, bool)) (out []Span) {
	var times []int64
	for _, spans := range lists {
		for _, span := range spans {
			times = append(times, span.From, span.To)
		}
	}
	slices.Sort(times)
	times = slices.Compact(times)
	remaining := maps.Clone(lists)
	for i := 1; i < len(times); i++ {
		from := times[i-1]
		var down []string
		var resolution int64
		up := 0
		for name, spans := range remaining {
			for len(spans) > 0 && spans[0].To <= from {
				spans = spans[1:]
				remaining[name] = spans
			}
			switch {
			case len(spans) == 0 || spans[0].From > from:
			case spans[0].Down:
				down = append(down, name)
				resolution = max(resolution, spans[0].Resolution)
			default:
				up++
			}
		}
		if span, isObserved := decide(up, down); isObserved {
			span.From = from
			span.To = times[i]
			if span.Down {
				span.Resolution = resolution
			}
			out = Append(out, span)
		}
	}
	return out
}

// mergeNames returns the first [MaxNames] distinct names of both lists, in alphabetical order.
func mergeNames(a, b []string) []string {
	if len(a)+len(b) == 0 {
		return nil
	}
	names := slices.Concat(a, b)
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.Clone(names[:min(len(names), MaxNames)])
}
