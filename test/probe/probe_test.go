package probe

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var baseTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func atMillis(ms int) time.Time { return baseTime.Add(time.Duration(ms) * time.Millisecond) }

func TestOutages(t *testing.T) {
	acked := []Ack{
		{1, "a", atMillis(0)},
		{2, "a", atMillis(20)},
		{3, "a", atMillis(500)},
		{7, "b", atMillis(3500)},
		{8, "b", atMillis(3520)},
		{9, "a", atMillis(3540)},
	}
	got := Outages(acked, 300*time.Millisecond)
	want := []Outage{
		{atMillis(20), atMillis(500), "a", "a"},
		{atMillis(500), atMillis(3500), "a", "b"},
		{atMillis(3520), atMillis(3540), "b", "a"}, // This gap is short, but the node changed.
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if d := LongestOutage(got).Duration(); d != 3*time.Second {
		t.Errorf("longest outage is %s, want 3s", d)
	}
}

func TestMissing(t *testing.T) {
	acked := []Ack{{ID: 1}, {ID: 2}, {ID: 5}}
	// Row 3 was written, but its acknowledgment never arrived. It must not be reported.
	if got := findMissingIDs(acked, []int64{1, 3, 5}); !slices.Equal(got, []int64{2}) {
		t.Errorf("lost %v, want [2]", got)
	}
}

// makeSeries returns n writes of a host, one every 20 ms starting at from, each of which takes 4
// ms.
func makeSeries(host string, run int, timeline int64, from, n int) []AcceptedWrite {
	var s []AcceptedWrite
	for i := range n {
		s = append(s, AcceptedWrite{host, atMillis(from + 20*i), atMillis(from + 20*i + 4), run, timeline})
	}
	return s
}

func TestConflicts(t *testing.T) {
	for _, c := range []struct {
		name     string
		accepted [][]AcceptedWrite
		want     string // This is a part of the expected conflict, or "" if none is expected.
	}{
		{"one after the other", [][]AcceptedWrite{makeSeries("a", 1, 1, 0, 5), makeSeries("b", 1, 2, 200, 5)}, ""},
		{
			"back and forth",
			[][]AcceptedWrite{
				makeSeries("a", 1, 1, 0, 5), makeSeries("b", 1, 2, 200, 5), makeSeries("a", 2, 3, 400, 5),
			},
			"",
		},
		{
			"the boundary write may be either's",
			[][]AcceptedWrite{makeSeries("a", 1, 1, 0, 2), makeSeries("b", 1, 2, 22, 2)},
			"",
		},
		{
			"overlap",
			[][]AcceptedWrite{makeSeries("a", 1, 1, 0, 10), makeSeries("b", 1, 2, 100, 10)},
			"both accepted writes",
		},
		{
			"one write inside",
			[][]AcceptedWrite{makeSeries("a", 1, 3, 0, 10), makeSeries("b", 1, 2, 106, 1)},
			"both accepted writes",
		},
		{
			"old timeline afterwards",
			[][]AcceptedWrite{
				makeSeries("a", 1, 1, 0, 5), makeSeries("b", 1, 2, 200, 5), makeSeries("a", 2, 1, 400, 5),
			},
			"a accepted a write on timeline 1",
		},
		{
			"same timeline",
			[][]AcceptedWrite{makeSeries("a", 1, 1, 0, 5), makeSeries("b", 1, 1, 200, 5)},
			"b accepted a write on timeline 1",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var all []AcceptedWrite
			for _, s := range c.accepted {
				all = append(all, s...)
			}
			slices.SortFunc(all, func(a, b AcceptedWrite) int { return a.End.Compare(b.End) })
			got := Conflicts(all)
			if c.want == "" {
				if len(got) > 0 {
					t.Errorf("no conflict expected: %v", got)
				}
				return
			}
			if !slices.ContainsFunc(got, func(s string) bool { return strings.Contains(s, c.want) }) {
				t.Errorf("got %v, want one with %q", got, c.want)
			}
		})
	}
}
