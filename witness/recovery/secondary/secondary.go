// Package secondary confirms that DNS secondaries serve the low TTL that a plan has set. A
// secondary acknowledges a NOTIFY before it transfers the zone (RFC 1996, section 4.7), so only its
// answers show that the change has arrived.
package secondary

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/recovery"
)

const (
	pollInterval = 250 * time.Millisecond
	queryTimeout = time.Second
	// maxAttempts is the number of failed queries after which a secondary counts as down.
	maxAttempts = 3
)

// Check describes what the secondaries must serve.
type Check struct {
	Secondaries []string // Secondaries has the address of each secondary, as IP:PORT.
	Name        string   // Name is the fully qualified name of the primary.
	LowTTL      uint32   // LowTTL is in seconds.
}

// RunStep runs a step that lowers the TTL. It returns when all answers with the old TTL have
// expired. A secondary that is down is only reported, because it must not prevent the evacuation of
// its site.
func (c Check) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	stepStart := time.Now().Add(input.Remaining - input.Step.EffectiveTimeout())
	results := make([]result, len(c.Secondaries))
	var group panics.Group
	for i, address := range c.Secondaries {
		group.Go(func() { results[i] = c.waitForLowTTL(ctx, address) })
	}
	group.Wait()

	var texts []string
	lastOldAnswer := stepStart
	for _, r := range results {
		texts = append(texts, r.text)
		if r.lastOldAnswer.After(lastOldAnswer) {
			lastOldAnswer = r.lastOldAnswer
		}
	}
	text := strings.Join(texts, ". ")
	if slices.ContainsFunc(results, func(r result) bool { return r.isStale }) {
		return recovery.Outcome{Text: "not all DNS secondaries serve the lowered TTL. " +
			"Clients could cache the old primary's address for longer than planned. Details: " + text}
	}
	if !retry.Sleep(ctx, time.Until(lastOldAnswer.Add(time.Duration(input.Step.Duration)))) {
		return recovery.Outcome{Text: "the step timed out while waiting for cached DNS responses to expire. A DNS " +
			"secondary received the lowered TTL late. Raise the step's timeout"}
	}
	return recovery.Outcome{OK: true, Text: "the DNS TTL is lowered, and cached responses have expired. " + text}
}

// result is what the queries to one secondary have shown.
type result struct {
	text          string
	isStale       bool
	lastOldAnswer time.Time // It is zero if no answer had the old TTL.
}

// waitForLowTTL polls one secondary until it serves the low TTL or ctx is done. It gives up after
// maxAttempts failed queries, unless the secondary has already answered with the old TTL.
func (c Check) waitForLowTTL(ctx context.Context, address string) (r result) {
	for attempt := 1; ; attempt++ {
		ttl, err := c.queryTTL(ctx, address)
		switch {
		case err == nil && ttl <= c.LowTTL:
			r.isStale = false
			r.text = "DNS secondary " + address + " serves the lowered TTL"
			return r
		case err == nil:
			r.isStale = true
			r.lastOldAnswer = time.Now().Add(pollInterval)
			r.text = fmt.Sprintf("DNS secondary %s still serves a TTL of %d seconds. Check its zone transfers",
				address, ttl)
		case !r.isStale:
			r.text = fmt.Sprintf("DNS secondary %s could not be checked (%v)", address, err)
			if attempt == maxAttempts {
				return r
			}
		}
		if !retry.Sleep(ctx, pollInterval) {
			return r
		}
	}
}

// queryTTL returns the TTL of the primary's A record at one secondary, or else that of its AAAA
// record. Only authoritative answers count.
func (c Check) queryTTL(ctx context.Context, address string) (uint32, error) {
	client := dns.Client{Timeout: queryTimeout}
	for _, recordType := range []uint16{dns.TypeA, dns.TypeAAAA} {
		query := new(dns.Msg).SetQuestion(c.Name, recordType)
		query.RecursionDesired = false
		response, _, err := client.ExchangeContext(ctx, query, address)
		if err != nil {
			return 0, err
		}
		// The TTL in an answer from a cache counts down, and says nothing about the zone.
		if response.Authoritative && len(response.Answer) > 0 {
			return response.Answer[0].Header().Ttl, nil
		}
	}
	return 0, errors.New("no authoritative response for " + strings.TrimSuffix(c.Name, "."))
}
