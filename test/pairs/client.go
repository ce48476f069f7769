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

// patience is how long the client waits for one answer.
const patience = 10 * time.Second

// Write is a row that was sent to a member and not refused. If it was stored, then between Start and End or, unless Acked, later.
type Write struct {
	Row        int64
	Member     string
	Start, End time.Time
	Acked      bool
}

// Client writes numbered rows to all members all the time, whoever is the primary. No number is used twice.
type Client struct {
	last   atomic.Int64
	mu     sync.Mutex
	writes []Write
}

// NewClient starts one, until the test ends. every is the pause between two writes at one member.
func NewClient(t testing.TB, s Service, every time.Duration, members []*Member) *Client {
	c := &Client{}
	for _, m := range members {
		must.Run(t, func(ctx context.Context) error {
			for ctx.Err() == nil {
				c.write(ctx, s, m)
				lab.Sleep(t, every)
			}
			return nil
		})
	}
	return c
}

func (c *Client) write(ctx context.Context, s Service, m *Member) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	w := Write{Row: c.last.Add(1), Member: m.Name, Start: time.Now()}
	err := s.Write(ctx, m, w.Row)
	if errors.Is(err, ErrRefused) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.End, w.Acked = time.Now(), err == nil
	c.writes = append(c.writes, w)
}

// Writes returns those that have ended, in that order.
func (c *Client) Writes() []Write {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.writes)
}

// CheckAckedSince returns an error unless a write that began after an instant was acknowledged: by that member, or by any for "".
func (c *Client) CheckAckedSince(since time.Time, member string) error {
	for _, w := range slices.Backward(c.Writes()) {
		if w.Acked && w.Start.After(since) && w.Member == cmp.Or(member, w.Member) {
			return nil
		}
	}
	return errors.New(cmp.Or(member, "the pair") + " has acknowledged no write")
}

// LongestOutage is the longest time without an acknowledgement that ended after an instant.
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
