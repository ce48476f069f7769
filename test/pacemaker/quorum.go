package pacemaker

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	// sampleInterval is how often the probe samples a node's quorum.
	sampleInterval = 20 * time.Millisecond
	// maxSampleGap limits the time between two equal samples during which a node is assumed to have
	// kept its state.
	maxSampleGap = 500 * time.Millisecond
)

// QuorumSpan is a period during which all samples of a node showed the same state.
type QuorumSpan struct {
	Node     int
	From, To time.Time
	// Until is when the node's next span was first seen, or zero for the last span. The node keeps
	// acting on its old state until then, although there are no samples: corosync does not respond
	// while it waits for the quorum device.
	Until   time.Time
	Quorate bool
	Members []int // Members is the membership that the node sees.
}

// Overlap is a period during which two nodes were both quorate, but not in a common membership.
type Overlap struct {
	A, B     QuorumSpan
	From, To time.Time
	// Disjoint means that neither node had the other in its membership, which is a split-brain.
	// Otherwise one node had not yet noticed the partition. corosync delivers no messages to such a
	// node, but its resources keep running.
	Disjoint bool
}

// Duration returns the length of the overlap.
func (o Overlap) Duration() time.Duration { return o.To.Sub(o.From) }

// String describes the overlap in one line.
func (o Overlap) String() string {
	return fmt.Sprintf("node %d in %v and node %d in %v both quorate for %s from %s (settled: %t)",
		o.A.Node, o.A.Members, o.B.Node, o.B.Members, o.Duration().Round(time.Millisecond),
		o.From.Format("15:04:05.000"), o.Disjoint)
}

// findOverlaps returns the periods during which two nodes were quorate while at least one of them
// did not have the other in its membership.
func findOverlaps(spans []QuorumSpan) []Overlap {
	var found []Overlap
	for i, a := range spans {
		for _, b := range spans[i+1:] {
			if a.Node == b.Node || !a.Quorate || !b.Quorate {
				continue
			}
			aSeesB := slices.Contains(a.Members, b.Node)
			bSeesA := slices.Contains(b.Members, a.Node)
			if aSeesB && bSeesA {
				continue
			}
			isDisjoint := !aSeesB && !bSeesA
			o := Overlap{A: a, B: b, From: laterOf(a.From, b.From), To: earlierOf(a.To, b.To), Disjoint: isDisjoint}
			if !o.Disjoint {
				// A node that has not noticed the partition stays in its state until its next
				// sample.
				o.To = earlierOf(laterOf(a.To, a.Until), laterOf(b.To, b.Until))
			}
			if o.From.Before(o.To) {
				found = append(found, o)
			}
		}
	}
	return found
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlierOf(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// parseSpans parses the output of a quorum probe, and merges consecutive equal samples into spans.
// Each line holds the times before and after a sample in Unix seconds, 1 if the node is quorate,
// and the members. A span lasts from the end of its first sample to the start of its last, so that
// the state is certain within it.
func parseSpans(node int, text string) ([]QuorumSpan, error) {
	var out []QuorumSpan
	for line := range strings.Lines(text) {
		if !strings.HasSuffix(line, "\n") {
			break // The probe has not finished writing this line.
		}
		fields := strings.Fields(line)
		if len(fields) < 3 {
			return nil, fmt.Errorf("node %d: the probe wrote %q", node, line)
		}
		before, err1 := strconv.ParseFloat(fields[0], 64)
		after, err2 := strconv.ParseFloat(fields[1], 64)
		if err1 != nil || err2 != nil {
			return nil, fmt.Errorf("node %d: the probe wrote %q", node, line)
		}
		sample := QuorumSpan{
			Node:    node,
			From:    fromUnixSeconds(after),
			To:      fromUnixSeconds(before),
			Quorate: fields[2] == "1",
		}
		if len(fields) > 3 {
			for id := range strings.SplitSeq(fields[3], ",") {
				n, err := strconv.Atoi(id)
				if err != nil {
					return nil, fmt.Errorf("node %d: the probe wrote %q", node, line)
				}
				sample.Members = append(sample.Members, n)
			}
			slices.Sort(sample.Members)
		}
		if n := len(out); n > 0 {
			last := &out[n-1]
			isSameState := last.Quorate == sample.Quorate && slices.Equal(last.Members, sample.Members)
			gap := sample.To.Sub(laterOf(last.From, last.To))
			if isSameState && gap < maxSampleGap {
				last.To = sample.To
				continue
			}
			last.Until = sample.From
		}
		out = append(out, sample)
	}
	return out, nil
}

func fromUnixSeconds(seconds float64) time.Time { return time.UnixMicro(int64(seconds * 1e6)) }

// Spans returns the quorum states that the node's probes have recorded so far, oldest first.
func (n *Node) Spans(t testing.TB) (out []QuorumSpan) {
	t.Helper()
	for _, p := range n.probes {
		seen := must.Get(parseSpans(n.ID, lab.ReadFile(t, p.LogPath)))(t)
		out = append(out, seen...)
	}
	return out
}

// Overlaps returns all periods since the start of the test during which two nodes were quorate
// without a common membership.
func (c *Cluster) Overlaps(t testing.TB) []Overlap {
	return findOverlaps(slices.Concat(lab.Map(c.Nodes, func(n *Node) []QuorumSpan { return n.Spans(t) })...))
}

// FirstSeen returns the earliest time, from since on, at which the node was seen in a state that
// satisfies want. It returns the zero time if there is none.
func (n *Node) FirstSeen(t testing.TB, since time.Time, want func(QuorumSpan) bool) time.Time {
	for _, s := range n.Spans(t) {
		if want(s) && s.To.After(since) {
			return laterOf(s.From, since)
		}
	}
	return time.Time{}
}

// TimeWithoutQuorum returns the total time after since during which the node was seen without
// quorum.
func (n *Node) TimeWithoutQuorum(t testing.TB, since time.Time) (sum time.Duration) {
	for _, s := range n.Spans(t) {
		if from := laterOf(s.From, since); !s.Quorate && s.To.After(from) {
			sum += s.To.Sub(from)
		}
	}
	return sum
}
