package httpapi

import (
	"net"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
)

// NodeInfo describes a witness as it sees itself.
type NodeInfo struct {
	Name       string
	Site       string
	Version    string
	Role       string // Role is leader, follower or candidate.
	Leader     string // Leader is "" if no Raft leader is known.
	Term       uint64
	Index      uint64                 // Index is that of the last applied entry.
	ContactAge time.Duration          // ContactAge is the time since the last contact with a quorum.
	HasQuorum  bool                   // HasQuorum reports whether that contact is recent enough to act on.
	Witnesses  []adminapi.WitnessInfo // Witnesses lists all witnesses, including this one.

	// IsReplaying is true until the state has been current once since the witness started.
	IsReplaying bool
	// HeartbeatTimeout is the time after which an unresponsive Raft leader is considered down.
	HeartbeatTimeout time.Duration
}

// TimeWithoutQuorum returns how long the witness has had no contact with a quorum. The result is 0
// only if the witness has a quorum.
func (n *NodeInfo) TimeWithoutQuorum() time.Duration {
	if n.HasQuorum {
		return 0
	}
	return max(n.ContactAge, 1)
}

// firstUnhealthyPeer returns the name of another voting witness that is down or unhealthy, or "" if
// there is none. While there is such a witness, a risky change of the appliance settings is refused
// unless it is forced, because disconnecting this witness too could cost the quorum.
func (n *NodeInfo) firstUnhealthyPeer() string {
	for _, m := range n.Witnesses {
		if m.Name != n.Name && m.Voter && !m.IsHealthy() {
			return m.Name
		}
	}
	return ""
}

// othersHaveQuorum reports whether the other healthy voters form a majority without this witness.
// It also returns true if there is only one voter. An appliance may change its address only if the
// result is true, because it is disconnected during the change.
func (n *NodeInfo) othersHaveQuorum() bool {
	voters, others := 0, 0
	for _, m := range n.Witnesses {
		if !m.Voter {
			continue
		}
		voters++
		if m.Name != n.Name && m.IsHealthy() {
			others++
		}
	}
	return voters <= 1 || 2*others > voters
}

// witnessWithIP returns the name of the witness whose peer address has this IP address, or "". The
// result keeps an appliance from taking the address of another witness, and shows whether its new
// address has been accepted.
func (n *NodeInfo) witnessWithIP(ip string) string {
	for _, m := range n.Witnesses {
		if host, _, err := net.SplitHostPort(m.Peer); err == nil && host == ip {
			return m.Name
		}
	}
	return ""
}
