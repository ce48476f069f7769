package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/retry"
)

const (
	writeInterval = 20 * time.Millisecond
	writeTimeout  = 500 * time.Millisecond
)

// clients simulates the applications of the demo. They write rows, and remember which commits were
// acknowledged.
type clients struct {
	name    string   // name is the DNS name of the primary.
	servers []string // servers are the DNS servers of the witnesses.
	nextRow atomic.Int64

	mu    sync.Mutex
	acked []ack
}

// ack is an acknowledged commit.
type ack struct {
	row      int64
	member   string
	sent, at time.Time
}

// runRemote writes to the host that DNS returns, as an application without a DNS cache would.
func (c *clients) runRemote(ctx context.Context) {
	web := &http.Client{Timeout: writeTimeout, Transport: &http.Transport{}}
	defer web.CloseIdleConnections()
	for server := 0; ctx.Err() == nil; retry.Sleep(ctx, writeInterval) {
		addr, err := lookupAddress(ctx, c.servers[server%len(c.servers)], c.name)
		if err != nil {
			server++
		}
		if addr == "" {
			continue
		}
		commit := ack{row: c.nextRow.Add(1), sent: time.Now()}
		if callDatabase(ctx, web, addr, "/commit", commit.row, &commit.member) == nil {
			c.recordAck(commit)
		}
	}
}

// runLocal writes to one member without a network, as an application on the same host would. It
// returns the number of commits that it has tried. The demo uses these commits to show that a
// primary that is cut off acknowledges no writes, even from its own host.
func (c *clients) runLocal(ctx context.Context, m *member) (tried int) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, writeInterval) {
		commit := ack{row: c.nextRow.Add(1), member: m.name, sent: time.Now()}
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		if m.storage.commit(attempt, commit.row) == nil {
			c.recordAck(commit)
		}
		cancel()
		tried++
	}
	return tried
}

// recordAck remembers an acknowledged commit with the current time.
func (c *clients) recordAck(commit ack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	commit.at = time.Now()
	c.acked = append(c.acked, commit)
}

// ackedCommits returns the acknowledged commits in the order of their acknowledgment.
func (c *clients) ackedCommits() []ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acked)
}

// checkWritesTo returns nil if the given member has acknowledged the latest commit.
func (c *clients) checkWritesTo(member string) error {
	if acks := c.ackedCommits(); len(acks) == 0 || acks[len(acks)-1].member != member {
		return fmt.Errorf("%s has not acknowledged the latest commit", member)
	}
	return nil
}

// lookupAddress queries one DNS server for the IPv4 address of a name. It returns "" if the name
// has no address.
func lookupAddress(ctx context.Context, server, name string) (string, error) {
	res, _, err := (&dns.Client{Timeout: 500 * time.Millisecond}).ExchangeContext(ctx,
		new(dns.Msg).SetQuestion(name, dns.TypeA), server)
	if err != nil {
		return "", err
	}
	if res.Rcode != dns.RcodeSuccess {
		return "", fmt.Errorf("the DNS server %s returned %s", server, strings.ToLower(dns.RcodeToString[res.Rcode]))
	}
	for _, rr := range res.Answer {
		if a, ok := rr.(*dns.A); ok {
			return a.A.String(), nil
		}
	}
	return "", nil
}
