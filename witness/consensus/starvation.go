package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/host"
)

// A witness is starved if it spends much of its time waiting for the CPU. A renewal passes through
// several such waits, so the request of a healthy primary can time out before the witness has even
// read it. The witness then cannot record a rejection for that host. It reports its starvation
// instead, which delays fencing (safety rule 10).
//
// A starved witness can delay a necessary failover, so occasional stalls do not count.
const (
	// minStarvingStall is longer than the period of a CPU quota (100 ms by default). A witness that
	// only reaches its quota now and then still serves its clients in time.
	minStarvingStall = 150 * time.Millisecond
	// maxStarvingStall is the most that one stall counts, so that a single pause is not starvation.
	maxStarvingStall = 500 * time.Millisecond
	// A witness is starved once its stalls within starvationWindow add up to starvationThreshold.
	starvationWindow    = 4 * time.Second
	starvationThreshold = 1500 * time.Millisecond
	// starvationMemory is how long a witness counts as starved afterward. It gives each primary
	// more than one loop of Patroni (10 s by default) to renew its lease or to step down.
	starvationMemory = 15 * time.Second
)

// starvationDetector decides from the delays of a timer whether this process is starved.
type starvationDetector struct {
	mu           sync.Mutex
	recent       []stall // recent holds the stalls within starvationWindow.
	starvedUntil time.Time
}

// record notes that a timer was late by delay, and reports whether starvation begins with it.
func (d *starvationDetector) record(delay time.Duration) (begins bool) {
	if delay < minStarvingStall {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	d.recent = slices.DeleteFunc(d.recent, func(s stall) bool { return now.Sub(s.at) > starvationWindow })
	d.recent = append(d.recent, stall{now, min(delay, maxStarvingStall)})
	var total time.Duration
	for _, s := range d.recent {
		total += s.length
	}
	if total < starvationThreshold {
		return false
	}
	begins = !now.Before(d.starvedUntil)
	d.starvedUntil = now.Add(starvationMemory)
	return begins
}

func (d *starvationDetector) isStarved() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.starvedUntil)
}

// checkStarvation records the delay of a timer, and warns when this witness becomes starved.
// It is called several times a second, so it also keeps track of a starved Raft leader.
func (n *Node) checkStarvation(delay time.Duration) {
	if n.starvation.record(delay) {
		n.opts.Log.Warn("this witness is short of CPU time, so lease renewals may time out and a failover may be " +
			"delayed. Check for a connection flood, a low CPU limit, or other busy programs on this machine")
	}
	if leader, _ := n.Leader(); leader != "" && n.isStarved(leader) {
		n.lastStarvedLeader.Store(&starvedLeader{leader, time.Now()})
	}
}

// starvedLeader is the observation that a Raft leader was starved.
type starvedLeader struct {
	name string
	at   time.Time
}

// describeStarvation returns which of the live voters are starved. A starved leader still counts
// for starvationMemory after it has been replaced, because leases may have expired under it.
func (n *Node) describeStarvation(alive, voters []string, leader string) (starvation host.Starvation) {
	for _, name := range alive {
		if slices.Contains(voters, name) && n.isStarved(name) {
			starvation.Witnesses = append(starvation.Witnesses, name)
		}
	}
	last := n.lastStarvedLeader.Load()
	if slices.Contains(starvation.Witnesses, leader) {
		starvation.Leader = leader
	} else if last != nil && last.name != leader && time.Since(last.at) < starvationMemory {
		starvation.Leader = last.name
	}
	return starvation
}

// isStarved reports whether the named witness is starved. For another witness, the result comes
// from its last hello.
func (n *Node) isStarved(name string) bool {
	if name == n.Name() {
		return n.starvation.isStarved()
	}
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	peer := n.peers.known[name]
	return peer != nil && peer.isStarved
}
