package consensus

import (
	"sync"
	"time"
)

// On a saturated machine, a witness sometimes gets no CPU time for a second. An election would not
// help then. It would break the connections of all clients, which return with more work. Each
// witness therefore measures its own stalls, and reports them in its hellos. The other witnesses
// wait longer for a witness that has stalled recently.
//
// Delay and packet loss in the network are not stalls, so they do not slow down the detection of a
// failed site.
const (
	// stallMemory is how long a stall lengthens the timeouts.
	stallMemory = 30 * time.Second
	// stallMargin is the multiple of the longest recent stall that the timeouts allow for.
	stallMargin = 5
	// maxTimeoutFactor is the longest timeout, as a multiple of the configured heartbeat timeout.
	maxTimeoutFactor = 4
	// ttlDivisor limits a lengthened timeout to a fraction of the shortest lease TTL. A healthy
	// primary demotes itself if it cannot renew its lease for about half of the TTL, so an election
	// must end before that.
	ttlDivisor = 4
	// minLeaderLeaseFactor is the shortest time after which a leader without a majority steps down,
	// as a multiple of the configured heartbeat timeout.
	minLeaderLeaseFactor = 2
)

// stallHistory remembers the longest stall within stallMemory.
type stallHistory struct {
	mu sync.Mutex
	// stalls is ordered from the oldest to the newest. Each stall is longer than all later ones.
	stalls []stall
}

type stall struct {
	at     time.Time
	length time.Duration
}

func (h *stallHistory) add(length time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.stalls) > 0 && h.stalls[len(h.stalls)-1].length <= length {
		h.stalls = h.stalls[:len(h.stalls)-1]
	}
	h.stalls = append(h.stalls, stall{time.Now(), length})
}

// longest returns the longest recent stall, or 0.
func (h *stallHistory) longest() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; len(h.stalls) > 0; h.stalls = h.stalls[1:] {
		if time.Since(h.stalls[0].at) < stallMemory {
			return h.stalls[0].length
		}
	}
	return 0
}

// recordStall records that a timer of this process was late. The timeouts are not lengthened for a
// delay that the configured timeout allows for, or for a pause that even the longest timeout would
// not have covered.
func (n *Node) recordStall(length time.Duration) {
	n.checkStarvation(length)
	configured := n.opts.HeartbeatTimeout
	if stallMargin*length > configured && length < maxTimeoutFactor*configured {
		n.stalls.add(length)
	}
}

// contactTimeout returns how long this node waits for the named witness. It is the configured
// heartbeat timeout unless that witness has stalled recently.
func (n *Node) contactTimeout(name string) time.Duration {
	return n.timeoutAfterStall(n.peers.longestStall(func(peer string) bool { return peer == name }))
}

// leaderLeaseTimeout returns how long a leader waits for a majority before it steps down.
//
// The first stall of an overload has not been measured yet, and Raft may check this timeout before
// it reads the responses that arrived during the stall. The timeout therefore has a margin. That
// does not delay the replacement of a failed leader, which depends on the timeouts of the followers.
func (n *Node) leaderLeaseTimeout() time.Duration {
	return max(n.majorityTimeout(), minLeaderLeaseFactor*n.opts.HeartbeatTimeout)
}

// majorityTimeout returns how long a leader may have to wait for a majority that is working. It
// allows for the stalls of all witnesses, including its own.
func (n *Node) majorityTimeout() time.Duration { return n.timeoutAfterStall(n.longestRecentStall()) }

// HasRecentStall reports whether this or another witness has had to wait for the CPU within the last
// 30 seconds, for between a fifth of the heartbeat timeout and four times that timeout.
func (n *Node) HasRecentStall() bool { return n.longestRecentStall() > 0 }

// longestRecentStall returns the longest recent stall of any witness, or 0.
func (n *Node) longestRecentStall() time.Duration {
	return max(n.stalls.longest(), n.peers.longestStall(func(string) bool { return true }))
}

// isOverloaded reports whether a recent stall has lengthened the timeout of a leader.
func (n *Node) isOverloaded() bool { return n.majorityTimeout() > n.opts.HeartbeatTimeout }

func (n *Node) timeoutAfterStall(length time.Duration) time.Duration {
	configured := n.opts.HeartbeatTimeout
	if length == 0 {
		return configured
	}
	return max(configured, min(stallMargin*length, maxTimeoutFactor*configured, n.shortestLeaseTTL()/ttlDivisor))
}

// cachedTTL is a result of [Node.shortestLeaseTTL].
type cachedTTL struct {
	ttl time.Duration
	at  time.Time
}

// shortestLeaseTTL returns the shortest TTL of all live leases, but at most an hour. The result can
// be a second old, because an overloaded witness should not read all leases for every heartbeat.
func (n *Node) shortestLeaseTTL() time.Duration {
	if cached := n.shortestTTL.Load(); cached != nil && time.Since(cached.at) < time.Second {
		return cached.ttl
	}
	seconds := int64(time.Hour / time.Second)
	for lease := range n.State().KV.Leases() {
		if !lease.Dead {
			seconds = min(seconds, lease.TTL)
		}
	}
	ttl := time.Duration(seconds) * time.Second
	n.shortestTTL.Store(&cachedTTL{ttl, time.Now()})
	return ttl
}

// longestStall returns the longest stall that the matching witnesses have reported in a recent hello.
func (b *peerTable) longestStall(matches func(name string) bool) (longest time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, p := range b.known {
		if p != nil && matches(name) && time.Since(p.lastHello) < stallMemory/2 {
			longest = max(longest, p.stall)
		}
	}
	return longest
}
