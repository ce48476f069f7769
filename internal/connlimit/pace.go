package connlimit

import (
	"cmp"
	"net/netip"
	"sync"
	"time"
)

// maxPaced is how many parties a Pace remembers.
const maxPaced = 20000

// RateLimiter gives each party a budget of requests, by the generic cell rate algorithm. The zero value is ready for use.
type RateLimiter struct {
	Rate  float64 // a second; default 200
	Burst int     // at once; default 2000

	mu   sync.Mutex
	paid map[string]time.Time // when a party will have its whole budget again
}

// Allow says whether a party may make a request now.
func (p *RateLimiter) Allow(party string) bool { return p.Wait(party, 0) }

// Wait holds a request back until its turn, or returns false at once if that is further away than most.
func (p *RateLimiter) Wait(party string, most time.Duration) bool {
	wait := p.reserve(party, most)
	if wait > most {
		return false
	}
	time.Sleep(wait)
	return true
}

func (p *RateLimiter) reserve(party string, most time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, each := time.Now(), time.Duration(float64(time.Second)/cmp.Or(p.Rate, 200))
	paid, known := p.paid[party]
	if !known && (p.paid == nil || len(p.paid) >= maxPaced) {
		p.paid = map[string]time.Time{} // to forgive everybody shuts nobody out
	}
	debt := max(paid.Sub(now), 0) + each
	wait := debt - each*time.Duration(cmp.Or(p.Burst, 2000))
	if wait <= most {
		p.paid[party] = now.Add(debt)
	}
	return wait
}

// NetworkKey returns the party that a stranger at an IP address belongs to.
func NetworkKey(ip string) string {
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return ip
	}
	return network(addr.Unmap().WithZone(""))
}
