package consensus

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// aliveWithin is how long a witness may be out of contact before the leader assigns its work to
// others.
const aliveWithin = 5 * time.Second

// IsAlive reports whether the witness was heard from within the last 5 seconds.
func (m *Witness) IsAlive() bool { return time.Since(m.LastContact) < aliveWithin }

// Name returns the name of this witness.
func (n *Node) Name() string { return n.opts.Name }

// IsStale reports whether this witness has had no contact with a quorum for more than two election
// timeouts, so that the others may have made decisions that it does not know.
func (n *Node) IsStale() bool { return n.ContactAge() > 2*n.opts.ElectionTimeout }

// View returns the input for making or explaining a decision. It combines the current state with
// what this node knows about the time, the quorum and the other witnesses.
func (n *Node) View() witness.View {
	view := witness.View{State: n.State(), Presence: host.Presence{Now: n.Now(), Alive: []string{n.Name()}}}
	leader, _ := n.Leader()
	if leader == "" || n.IsStale() {
		// The value is at least 1 ns, because 0 means that there is a quorum.
		view.NoQuorumFor = max(n.ContactAge(), 1)
	}
	view.Sites = map[string]string{}
	for _, peer := range n.Witnesses() {
		if !peer.Voter {
			view.NonVoters = append(view.NonVoters, peer.Name)
			continue
		}
		view.Voters = append(view.Voters, peer.Name)
		view.Sites[peer.Name] = peer.Meta["site"]
		if peer.Impaired != nil {
			view.Impaired = append(view.Impaired, *peer.Impaired)
		}
		if peer.Name != n.Name() && peer.IsAlive() {
			view.Alive = append(view.Alive, peer.Name)
		}
		if n.isUnresponsive(peer.Name) {
			view.Unresponsive = append(view.Unresponsive, peer.Name)
		}
	}
	lacksMajority := len(view.Voters)-len(view.Unresponsive) <= len(view.Voters)/2
	if len(view.Unresponsive) > 0 && (lacksMajority || n.isInSilenceGrace()) {
		view.Unresponsive = nil // This leader may be the witness that is cut off.
	}
	view.Starvation = n.describeStarvation(view.Alive, view.Voters, leader)
	if measured := n.detection.Load(); measured != nil {
		view.MeasuredDetection = *measured
	}
	return view
}

// isUnresponsive reports whether this node is the leader, and the named follower has not responded
// to it for longer than [Node.contactTimeout].
func (n *Node) isUnresponsive(name string) bool {
	if name == n.Name() || !n.IsLeader() {
		return false
	}
	return time.Since(n.peers.get(name).lastAppendResponse) > n.contactTimeout(name)
}

// SetMeasuredDetection supplies [host.Presence.MeasuredDetection] for all later views.
func (n *Node) SetMeasuredDetection(measured func(host string) time.Duration) {
	n.detection.Store(&measured)
}

// LastRenewal returns how long ago a client last renewed a lease with this leader. It returns false
// if this node is not the leader, or if no client has renewed the lease under this leadership.
func (n *Node) LastRenewal(lease int64) (time.Duration, bool) {
	lead := n.leadership.Load()
	if lead == nil || !lead.isReady() {
		return 0, false
	}
	return lead.lessor.LastRenewal(time.Now(), lease)
}

// SinceRenewal returns the time since the last renewal of a lease, as [Node.LeaseInfo] reports it.
// It returns false if this node is not the leader or has no such lease. It also returns false shortly
// after the leader has lost contact with the majority, because clients could not renew then.
func (n *Node) SinceRenewal(lease int64) (time.Duration, bool) {
	if n.isInSilenceGrace() {
		return 0, false
	}
	_, since, ok := n.LeaseInfo(lease)
	return since, ok
}
