package routerlab

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// writeTimeout limits one write. It is shorter than the first retransmission of a TCP SYN, so a write
// succeeds only if the address was reachable when the write started.
const writeTimeout = 900 * time.Millisecond

// WriteFunc writes to a database over a new connection, and returns the name of the member that
// acknowledged the write. It is called concurrently.
type WriteFunc func(ctx context.Context) (member string, err error)

// Ack is an acknowledged write.
type Ack struct {
	Member     string
	Start, End time.Time
}

// Client starts a write at a fixed interval. It does not wait for earlier writes, so a write to a
// failed host does not delay the first write to its successor.
type Client struct {
	name string

	mu      sync.Mutex
	acks    []Ack // The order is that of Ack.End.
	lastErr error
}

// StartClient starts a client that runs until the test ends. The name appears in failure messages.
func StartClient(t testing.TB, name string, interval time.Duration, write WriteFunc) *Client {
	c := &Client{name: name}
	must.Run(t, func(ctx context.Context) error {
		var writes sync.WaitGroup
		defer writes.Wait()
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
				writes.Go(func() { c.writeOnce(ctx, write) })
			}
		}
	})
	return c
}

func (c *Client) writeOnce(ctx context.Context, write WriteFunc) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	start := time.Now()
	member, err := write(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastErr = err
	if err == nil {
		c.acks = append(c.acks, Ack{Member: member, Start: start, End: time.Now()})
	}
}

// String returns the client's name.
func (c *Client) String() string { return c.name }

// Acks returns the writes that were acknowledged after the given time, in that order.
func (c *Client) Acks(since time.Time) []Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, _ := slices.BinarySearchFunc(c.acks, since, func(a Ack, at time.Time) int { return a.End.Compare(at) })
	return slices.Clip(c.acks[first:])
}

// WaitWrite waits until a member acknowledges a write after the given time, and returns the time of
// the first such acknowledgment.
func (c *Client) WaitWrite(t testing.TB, since time.Time, member string) time.Time {
	t.Helper()
	what := fmt.Sprintf("the client %s to write to %s", c, member)
	return lab.WaitValue(t, lab.DefaultTimeout/2, what, func(context.Context) (time.Time, error) {
		for _, ack := range c.Acks(since) {
			if ack.Member == member {
				return ack.End, nil
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		return time.Time{}, fmt.Errorf("the last write returned: %v", c.lastErr)
	})
}

// LongestOutage returns the longest time without an acknowledged write between since and now.
func (c *Client) LongestOutage(since time.Time) (longest time.Duration) {
	now := time.Now()
	for _, ack := range c.Acks(since) {
		longest = max(longest, ack.End.Sub(since))
		since = ack.End
	}
	return max(longest, now.Sub(since))
}
