package pairs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
)

// requestTimeout is how long the client waits for one response.
const requestTimeout = 10 * time.Second

// Write records a row that was sent to a member and not refused. An acknowledged row was stored
// between Start and End. Any other row may have been stored at any time after Start, or not at all.
type Write struct {
	Row        int64
	Member     string
	Start, End time.Time
	Acked      bool
	// Series is equal for writes that a member acknowledged without a failure or refusal in between.
	Series int
}

// Client continuously writes numbered rows to all members, regardless of which one is the primary.
// No number is used twice.
type Client struct {
	lastRow atomic.Int64
	mu      sync.Mutex
	writes  []Write
}

// Writer is the part of a [Service] that a [Client] needs.
type Writer interface {
	Write(ctx context.Context, m *Member, row int64) error
}

// NewClient starts a client that runs until the test ends. interval is the pause between two writes
// to the same member.
func NewClient(t testing.TB, s Writer, interval time.Duration, members []*Member) *Client {
	c := &Client{}
	for _, m := range members {
		must.Run(t, func(ctx context.Context) error {
			for series := 0; ctx.Err() == nil; {
				if !c.writeNextRow(ctx, s, m, series) {
					series++
				}
				lab.Sleep(t, interval)
			}
			return nil
		})
	}
	return c
}

// writeNextRow sends the next row to a member, and records the write unless the member definitely
// refused it. It reports whether the member acknowledged the row.
func (c *Client) writeNextRow(ctx context.Context, s Writer, m *Member, series int) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	w := Write{Row: c.lastRow.Add(1), Member: m.Name, Start: time.Now(), Series: series}
	err := s.Write(ctx, m, w.Row)
	if errors.Is(err, ErrRefused) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.End = time.Now()
	w.Acked = err == nil
	c.writes = append(c.writes, w)
	return w.Acked
}

// Writes returns the recorded writes in the order in which they ended.
func (c *Client) Writes() []Write {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.writes)
}

// CheckAckedSince returns an error unless the named member has acknowledged a write that started
// after since. If member is "", a write to any member counts.
func (c *Client) CheckAckedSince(since time.Time, member string) error {
	for _, w := range slices.Backward(c.Writes()) {
		isMember := member == "" || w.Member == member
		if w.Acked && w.Start.After(since) && isMember {
			return nil
		}
	}
	return errors.New(cmp.Or(member, "the pair") + " has acknowledged no write")
}

// LongestOutage returns the longest gap between two acknowledged writes, among the gaps that ended
// after since.
func (c *Client) LongestOutage(since time.Time) time.Duration {
	var acks []probe.Ack
	for _, w := range c.Writes() {
		if w.Acked && w.End.Before(since) {
			acks = acks[:0]
		}
		if w.Acked {
			acks = append(acks, probe.Ack{ID: w.Row, Node: w.Member, At: w.End})
		}
	}
	return probe.LongestOutage(probe.Outages(acks, 0)).Duration()
}
