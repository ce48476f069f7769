package consensus

import (
	"sync"
	"time"
)

// On a saturated machine, a witness sometimes gets no CPU time for a second. An election would not
// help then. It would break the connections of all clients, which return with more work. Each
// witness therefore measures its own stalls, and reports them in its hellos. All witnesses lengthen
// their Raft timeouts while any of them has stalled recently.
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

// recordStall records that a timer of this process was late. It ignores a delay that the configured
// timeout allows for, and a pause that even the longest timeout would not have covered.
func (n *Node) recordStall(length time.Duration) {
	configured := n.opts.HeartbeatTimeout
	if stallMargin*length > configured && length < maxTimeoutFactor*configured {
		n.stalls.add(length)
	}
}

// contactTimeout returns how long a follower waits for its leader, and a leader for a majority. It
// is the configured heartbeat timeout unless a witness has stalled recently.
func (n *Node) contactTimeout() time.Duration {
	configured := n.opts.HeartbeatTimeout
	longest := max(n.stalls.longest(), n.peers.longestStall())
	return min(max(configured, stallMargin*longest), maxTimeoutFactor*configured)
}

// longestStall returns the longest stall that the other witnesses have reported recently.
func (b *peerTable) longestStall() (longest time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.known {
		if p != nil && time.Since(p.lastHello) < stallMemory {
			longest = max(longest, p.stall)
		}
	}
	return longest
}
