package vip

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/vip/core"
)

// Lease passes the state of a lease from the agent to the virtual IPs that follow it. The zero
// value allows no address.
type Lease struct {
	mu          sync.Mutex // It is never held during I/O.
	until, ttl  time.Duration
	subscribers []signal
}

// Set records until when clients may be routed to this host, on CLOCK_BOOTTIME, and the TTL of the
// lease. It never waits for the addresses.
func (l *Lease) Set(until, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if until == l.until && ttl == l.ttl {
		return
	}
	l.until, l.ttl = until, ttl
	for _, changed := range l.subscribers {
		changed.send()
	}
}

func (l *Lease) subscribe(changed signal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subscribers = append(l.subscribers, changed)
}

func (l *Lease) start(context.Context) {}

func (l *Lease) claim(time.Duration) core.Claim {
	l.mu.Lock()
	defer l.mu.Unlock()
	return core.Claim{Until: l.until}
}

func (l *Lease) problem() Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ttl == 0 || l.ttl >= core.MinLeaseTTL {
		return Problem{}
	}
	return Problem{Message: fmt.Sprintf("the lease TTL is too short, so the primary may lose the virtual IP at "+
		"times. Raise the cluster's `ttl` from %s to at least %s", l.ttl, core.MinLeaseTTL)}
}
