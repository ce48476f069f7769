package connlimit

import (
	"cmp"
	"net/netip"
	"sync"
	"time"
)

// maxRateLimitKeys is the number of clients that a RateLimiter remembers.
const maxRateLimitKeys = 20000

// RateLimiter limits the request rate of each client with the generic cell rate algorithm. The
// caller identifies a client by a key. The zero value is ready for use.
type RateLimiter struct {
	Rate  float64 // Rate is in requests per second. The default is 200.
	Burst int     // Burst is the number of requests that are allowed at once. The default is 2000.

	mu         sync.Mutex
	refilledAt map[string]time.Time // refilledAt is when each client will have its full burst again.
}

// Allow reports whether a client may make a request now, and counts the request if so.
func (p *RateLimiter) Allow(key string) bool { return p.Wait(key, 0) }

// Wait blocks until a client may make its next request, and returns true. It returns false
// immediately if the wait would be longer than maxWait.
func (p *RateLimiter) Wait(key string, maxWait time.Duration) bool {
	wait := p.reserve(key, maxWait)
	if wait > maxWait {
		return false
	}
	time.Sleep(wait)
	return true
}

// reserve returns how long the client must wait before its next request. The result is zero or
// negative if it need not wait. The request is counted only if the wait is at most maxWait.
func (p *RateLimiter) reserve(key string, maxWait time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	refilledAt, known := p.refilledAt[key]
	if !known && (p.refilledAt == nil || len(p.refilledAt) >= maxRateLimitKeys) {
		// Forgetting all clients bounds the memory and locks none of them out.
		p.refilledAt = map[string]time.Time{}
	}
	// debt is the time until the burst is full again, if this request is counted.
	debt := max(refilledAt.Sub(now), 0) + p.interval()
	wait := debt - p.burstTime()
	if wait <= maxWait {
		p.refilledAt[key] = now.Add(debt)
	}
	return wait
}

// overdraw counts more requests for a client that the limiter already knows, even if they exceed
// its burst. The client's debt grows to at most two bursts. overdraw returns the added debt.
func (p *RateLimiter) overdraw(key string, requests int) (added time.Duration) {
	if requests <= 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	refilledAt, known := p.refilledAt[key]
	if !known {
		return 0
	}
	now := time.Now()
	debt := max(refilledAt.Sub(now), 0)
	added = min(time.Duration(requests)*p.interval(), 2*p.burstTime()-debt)
	p.refilledAt[key] = now.Add(debt + added)
	return added
}

// refund cancels a debt that overdraw has added.
func (p *RateLimiter) refund(key string, debt time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if refilledAt, known := p.refilledAt[key]; known {
		p.refilledAt[key] = refilledAt.Add(-debt)
	}
}

// isOverdrawn reports whether a client has used more than its burst.
func (p *RateLimiter) isOverdrawn(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.refilledAt[key]) > p.burstTime()
}

// interval returns the time in which a client earns one request.
func (p *RateLimiter) interval() time.Duration {
	return time.Duration(float64(time.Second) / cmp.Or(p.Rate, 200))
}

// burstTime returns the time in which a client earns a full burst.
func (p *RateLimiter) burstTime() time.Duration {
	return p.interval() * time.Duration(cmp.Or(p.Burst, 2000))
}

// NetworkKey returns the rate limit key of an unauthenticated client: the network of its IP
// address, which is /32 for IPv4 and /64 for IPv6. Any other string is returned unchanged.
func NetworkKey(ip string) string {
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return ip
	}
	return networkOf(addr.Unmap().WithZone(""))
}
