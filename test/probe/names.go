package probe

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// DNSChange is a new answer of one DNS server.
type DNSChange struct {
	Server string
	At     time.Time
	// Answer contains the addresses, sorted and joined by commas. It is empty if there are none. If
	// the query failed, it is "error: " followed by the error's text.
	Answer string
}

// DNSProbe polls servers for the addresses of a name.
type DNSProbe struct {
	Name     string
	Servers  []string
	Dial     DialFunc
	Interval time.Duration

	mu      sync.Mutex
	changes []DNSChange
}

// Run polls every server until ctx is canceled, and then returns nil.
func (n *DNSProbe) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, server := range n.Servers {
		group.Go(func() { n.pollServer(ctx, server) })
	}
	group.Wait()
	return nil
}

// Changes returns the changes that were observed so far.
func (n *DNSProbe) Changes() []DNSChange {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.changes)
}

// FirstAnswer returns, for each server, the first time at or after since at which its answer
// changed to the given one. Servers without such a change are omitted.
func (n *DNSProbe) FirstAnswer(answer string, since time.Time) map[string]time.Time {
	first := map[string]time.Time{}
	for _, c := range n.Changes() {
		if _, seen := first[c.Server]; !seen && c.Answer == answer && !c.At.Before(since) {
			first[c.Server] = c.At
		}
	}
	return first
}

// pollServer queries one server every Interval, and records each change of its answer.
func (n *DNSProbe) pollServer(ctx context.Context, server string) {
	tick := time.NewTicker(n.Interval)
	defer tick.Stop()
	last := "none yet"
	for ctx.Err() == nil {
		addresses, err := queryAddresses(ctx, n.Dial, server, n.Name)
		slices.Sort(addresses)
		answer := strings.Join(addresses, ",")
		if err != nil {
			answer = "error: " + err.Error()
		}
		if answer != last && ctx.Err() == nil {
			last = answer
			n.mu.Lock()
			n.changes = append(n.changes, DNSChange{Server: server, At: time.Now(), Answer: answer})
			n.mu.Unlock()
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}
