package httpapi

import (
	"net"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
)

// NodeInfo describes a witness as it sees itself.
type NodeInfo struct {
	Name    string
	Site    string
	Version string
	Role    string // leader, follower, candidate
	Leader  string // "" when none is known
	Term    uint64
	Index   uint64                // last applied entry
	Contact time.Duration         // age of the last contact with a quorum
	Quorum  bool                  // whether that contact is recent enough to act on
	Members []adminapi.NodeMember // all witnesses, itself included

	Heartbeat time.Duration // after which a silent leader counts as dead
}

// Lost returns for how long the witness has had no contact with a quorum; 0 if it has.
func (n *NodeInfo) Lost() time.Duration {
	if n.Quorum {
		return 0
	}
	return max(n.Contact, 1)
}

// away names another voter on which this witness cannot count, or none.
func (n *NodeInfo) away() string {
	if i := slices.IndexFunc(n.Members, func(m adminapi.NodeMember) bool { return m.Name != n.Name && m.Voter && !m.Able() }); i >= 0 {
		return n.Members[i].Name
	}
	return ""
}

// spared says whether the other voters are a majority, or there are none.
func (n *NodeInfo) spared() bool {
	voters, others := 0, 0
	for _, m := range n.Members {
		if m.Voter {
			if voters++; m.Name != n.Name && m.Able() {
				others++
			}
		}
	}
	return voters <= 1 || 2*others > voters
}

// memberAt names the witness with an IP address, or none.
func (n *NodeInfo) memberAt(ip string) string {
	for _, m := range n.Members {
		if host, _, err := net.SplitHostPort(m.Peer); err == nil && host == ip {
			return m.Name
		}
	}
	return ""
}
