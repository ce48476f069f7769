package authn

import (
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
)

// These constants control how token guessing is throttled.
const (
	// freeFailures is the number of invalid tokens that cause no penalty.
	freeFailures = 10
	// maxPenalty is the longest time for which an address is blocked.
	maxPenalty  = time.Minute
	forgetAfter = 10 * time.Minute // Failures are forgotten after this time without another one.
	// trustFor is how long an accepted token is exempt from throttling at its address.
	trustFor = time.Hour
	// maxTrackedEntries limits the size of each map in throttle.
	maxTrackedEntries = 20000
)

// throttle slows down token guessing by temporarily blocking the addresses that send invalid
// tokens.
type throttle struct {
	mu sync.Mutex
	// failures is keyed by the connlimit.NetworkKey of the address.
	failures map[string]failureRecord
	// trusted holds the time of the last success, by trustKey.
	trusted map[string]time.Time
}

// failureRecord tracks the invalid tokens from one address.
type failureRecord struct {
	count        int
	last         time.Time
	blockedUntil time.Time
}

func newThrottle() *throttle {
	return &throttle{failures: map[string]failureRecord{}, trusted: map[string]time.Time{}}
}

// remainingPenalty returns how much longer tokens from an address are rejected without being
// checked, or 0. A token that was recently accepted from that address is exempt. An empty token is
// never exempt, so callers pass "" for a token that is known to be invalid.
func (g *throttle) remainingPenalty(from, token string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if at, ok := g.trusted[trustKey(from, token)]; ok && token != "" && now.Sub(at) < trustFor {
		return 0
	}
	return max(g.failures[connlimit.NetworkKey(from)].blockedUntil.Sub(now), 0)
}

// recordFailure counts an invalid token from an address. After freeFailures failures, each further
// one blocks the address. The penalty starts at one second, and doubles up to maxPenalty.
func (g *throttle) recordFailure(from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, key := time.Now(), connlimit.NetworkKey(from)
	record, known := g.failures[key]
	if now.Sub(record.last) > forgetAfter {
		record = failureRecord{}
	}
	record.count++
	record.last = now
	if over := record.count - freeFailures; over > 0 {
		record.blockedUntil = now.Add(min(time.Second<<min(over-1, 10), maxPenalty))
	}
	if !known {
		evictIfFull(g.failures, func(record failureRecord) bool { return now.Sub(record.last) > forgetAfter })
	}
	g.failures[key] = record
}

// recordSuccess exempts a valid token from throttling at this address for the duration trustFor.
func (g *throttle) recordSuccess(from, token string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if _, known := g.trusted[trustKey(from, token)]; !known {
		evictIfFull(g.trusted, func(at time.Time) bool { return now.Sub(at) > trustFor })
	}
	g.trusted[trustKey(from, token)] = now
}

// trustKey returns the key in throttle.trusted for an address and a token.
func trustKey(from, token string) string { return connlimit.NetworkKey(from) + " " + token }

// evictIfFull bounds the size of a map. If the map has reached maxTrackedEntries, it deletes the
// expired entries, and then arbitrary entries until the map is below 90% of the limit.
func evictIfFull[V any](m map[string]V, isExpired func(V) bool) {
	if len(m) < maxTrackedEntries {
		return
	}
	maps.DeleteFunc(m, func(_ string, v V) bool { return isExpired(v) })
	for key := range m {
		if len(m) < maxTrackedEntries*9/10 {
			return
		}
		delete(m, key)
	}
}
