package httpapi

import (
	"net"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
)

// NodeInfo describes a witness as it sees itself.
type NodeInfo struct {
	Name       string
	Site       string
	Version    string
	Role       string // leader, follower, candidate
	Leader     string // "" when none is known
	Term       uint64
	Index      uint64                 // last applied entry
	ContactAge time.Duration          // age of the last contact with a quorum
	HasQuorum  bool                   // whether that contact is recent enough to act on
	Witnesses  []adminapi.WitnessInfo // all witnesses, itself included

	HeartbeatTimeout time.Duration // after which a silent leader counts as dead
}

// TimeWithoutQuorum returns for how long the witness has had no contact with a quorum; 0 if it has.
func (n *NodeInfo) TimeWithoutQuorum() time.Duration {
	if n.HasQuorum {
		return 0
	}
	return max(n.ContactAge, 1)
}

// away names another voter on which this witness cannot count, or none.
func (n *NodeInfo) away() string {
	if i := slices.IndexFunc(n.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name != n.Name && m.Voter && !m.IsHealthy() }); i >= 0 {
		return n.Witnesses[i].Name
	}
	return ""
}

// spared says whether the other voters are a majority, or there are none.
func (n *NodeInfo) spared() bool {
	voters, others := 0, 0
	for _, m := range n.Witnesses {
		if m.Voter {
			if voters++; m.Name != n.Name && m.IsHealthy() {
				others++
			}
		}
	}
	return voters <= 1 || 2*others > voters
}

// memberAt names the witness with an IP address, or none.
func (n *NodeInfo) memberAt(ip string) string {
	for _, m := range n.Witnesses {
		if host, _, err := net.SplitHostPort(m.Peer); err == nil && host == ip {
			return m.Name
		}
	}
	return ""
}
