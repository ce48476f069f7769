package probe

import (
	"fmt"
	"slices"
	"time"
)

// writeSeries is one uninterrupted series of writes that a host accepted. The host certainly
// accepted writes during the whole interval [from, to]: at from, its first write had been
// committed, and at to, its last write had not been committed yet. For a single write, from is
// after to.
type writeSeries struct {
	host     string
	from, to time.Time
	writes   []AcceptedWrite
}

// Conflicts returns a description of each piece of evidence for a split-brain, or an empty list if
// there is none. It is evidence if two hosts accepted writes at the same time, or if a host
// accepted a write on a PostgreSQL timeline that another host had already left or also wrote to.
func Conflicts(accepted []AcceptedWrite) []string {
	return append(Overlaps(accepted), findStaleWrites(accepted)...)
}

// Overlaps describes each case in which two hosts accepted writes at the same time. It ignores
// timelines, so it applies to any service.
func Overlaps(accepted []AcceptedWrite) []string {
	spans := groupIntoSeries(accepted)
	var found []string
	for i, a := range spans {
		for _, b := range spans[i+1:] {
			if a.host == b.host {
				continue
			}
			if at, both := findOverlap(a, b); both {
				found = append(found, fmt.Sprintf("%s and %s both accepted writes at %s",
					a.host, b.host, at.Format(time.RFC3339Nano)))
			}
		}
	}
	return found
}

// groupIntoSeries groups the writes by host and series number. The writes of each series must be in
// chronological order.
func groupIntoSeries(accepted []AcceptedWrite) []writeSeries {
	type key struct {
		host string
		run  int
	}
	index := map[key]int{}
	var spans []writeSeries
	for _, a := range accepted {
		k := key{a.Host, a.Series}
		i, known := index[k]
		if !known {
			i = len(spans)
			index[k] = i
			spans = append(spans, writeSeries{host: a.Host, from: a.End})
		}
		spans[i].to = a.Start
		spans[i].writes = append(spans[i].writes, a)
	}
	return spans
}

// findOverlap reports whether both series certainly accepted writes at the same instant, and
// returns such an instant.
func findOverlap(a, b writeSeries) (time.Time, bool) {
	from, to := a.from, a.to
	if b.from.After(from) {
		from = b.from
	}
	if b.to.Before(to) {
		to = b.to
	}
	if !from.After(to) {
		return from, true
	}
	// A series with one write has no certain duration. However, a write that lies entirely within
	// the other series is also a conflict.
	for _, pair := range [2][2]writeSeries{{a, b}, {b, a}} {
		for _, w := range pair[0].writes {
			if !w.Start.Before(pair[1].from) && !w.End.After(pair[1].to) {
				return w.End, true
			}
		}
	}
	return time.Time{}, false
}

// findStaleWrites describes, for each host and timeline, the first write that started after another
// host had finished a write on the same or a later timeline. Each promotion starts a new timeline,
// so only a former primary can accept such a write.
func findStaleWrites(accepted []AcceptedWrite) []string {
	byEnd, byStart := slices.Clone(accepted), slices.Clone(accepted)
	slices.SortFunc(byEnd, func(a, b AcceptedWrite) int { return a.End.Compare(b.End) })
	slices.SortFunc(byStart, func(a, b AcceptedWrite) int { return a.Start.Compare(b.Start) })
	type key struct {
		host     string
		timeline int64
	}
	highest := map[string]AcceptedWrite{} // This is each host's finished write with the highest timeline.
	reported := map[key]bool{}
	var found []string
	next := 0
	for _, late := range byStart {
		for ; next < len(byEnd) && byEnd[next].End.Before(late.Start); next++ {
			if done := byEnd[next]; done.Timeline >= highest[done.Host].Timeline {
				highest[done.Host] = done
			}
		}
		for host, early := range highest {
			k := key{late.Host, late.Timeline}
			if host == late.Host || early.Timeline < late.Timeline || reported[k] {
				continue
			}
			reported[k] = true
			found = append(found,
				fmt.Sprintf("%s accepted a write on timeline %d at %s, after %s had written on timeline %d",
					late.Host, late.Timeline, late.End.Format(time.RFC3339Nano), host, early.Timeline))
		}
	}
	return found
}
