package authn

import (
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
)

// How guessing is slowed down.
const (
	freeStrikes = 10               // wrong tokens that cost nothing
	maxPause    = time.Minute      // between two looks at a token after many wrong ones
	forgetAfter = 10 * time.Minute // without another wrong one
	trustFor    = time.Hour        // a token that was good from an address is always looked at there
	maxWatched  = 20000            // addresses, and tokens with them, that are remembered
)

// throttle remembers who guesses, and slows them down.
type throttle struct {
	mu      sync.Mutex
	strikes map[string]strike    // by address
	trusted map[string]time.Time // address and token → last time that it was good
}

type strike struct {
	count int
	last  time.Time
	until time.Time
}

func newThrottle() *throttle {
	return &throttle{strikes: map[string]strike{}, trusted: map[string]time.Time{}}
}

// pause returns how long a token from this address is not looked at; "" is one that
// is wrong.
func (g *throttle) pause(from, token string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if at, ok := g.trusted[pair(from, token)]; ok && token != "" && now.Sub(at) < trustFor {
		return 0
	}
	return max(g.strikes[connlimit.NetworkKey(from)].until.Sub(now), 0)
}

// strike notes a wrong token.
func (g *throttle) strike(from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, key := time.Now(), connlimit.NetworkKey(from)
	s, known := g.strikes[key]
	if now.Sub(s.last) > forgetAfter {
		s = strike{}
	}
	s.count, s.last = s.count+1, now
	if over := s.count - freeStrikes; over > 0 {
		s.until = now.Add(min(time.Second<<min(over-1, 10), maxPause))
	}
	if !known {
		makeRoom(g.strikes, func(s strike) bool { return now.Sub(s.last) > forgetAfter })
	}
	g.strikes[key] = s
}

// good notes a right token: from this address it is always looked at for a while.
func (g *throttle) good(from, token string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if _, known := g.trusted[pair(from, token)]; !known {
		makeRoom(g.trusted, func(at time.Time) bool { return now.Sub(at) > trustFor })
	}
	g.trusted[pair(from, token)] = now
}

func pair(from, token string) string { return connlimit.NetworkKey(from) + " " + token }

// makeRoom keeps a memory small: first what is old goes, then anything.
func makeRoom[V any](m map[string]V, old func(V) bool) {
	if len(m) < maxWatched {
		return
	}
	maps.DeleteFunc(m, func(_ string, v V) bool { return old(v) })
	for key := range m {
		if len(m) < maxWatched*9/10 {
			return
		}
		delete(m, key)
	}
}
