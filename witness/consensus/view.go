package consensus

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// aliveWithin is how long a member may be silent before the leader gives its work to others.
const aliveWithin = 5 * time.Second

// IsAlive says whether the member was heard lately.
func (m *Witness) IsAlive() bool { return time.Since(m.LastContact) < aliveWithin }

// Name returns the name of this witness.
func (n *Node) Name() string { return n.opts.Name }

// IsStale says whether the others may have decided what this witness does not know.
func (n *Node) IsStale() bool { return n.ContactAge() > 2*n.opts.ElectionTimeout }

// View is what a decision, or its explanation, is made from here and now.
func (n *Node) View() witness.View {
	v := witness.View{State: n.State(), Presence: host.Presence{Now: n.Now(), Alive: []string{n.Name()}}}
	if leader, _ := n.Leader(); leader == "" || n.IsStale() {
		// At least 1 ns, as 0 means that nothing is lost.
		v.NoQuorumFor = max(n.ContactAge(), 1)
	}
	v.Sites = map[string]string{}
	for _, m := range n.Witnesses() {
		if !m.Voter {
			v.NonVoters = append(v.NonVoters, m.Name)
			continue
		}
		v.Voters = append(v.Voters, m.Name)
		v.Sites[m.Name] = m.Meta["site"]
		if m.Impaired != nil {
			v.Impaired = append(v.Impaired, *m.Impaired)
		}
		if m.Name != n.Name() && m.IsAlive() {
			v.Alive = append(v.Alive, m.Name)
		}
		if n.isUnresponsive(m.Name) {
			v.Unresponsive = append(v.Unresponsive, m.Name)
		}
	}
	if measured := n.detection.Load(); measured != nil {
		v.MeasuredDetection = *measured
	}
	return v
}

// isUnresponsive reports whether this node leads, and a follower has not answered it for as long as
// a follower waits for its leader.
func (n *Node) isUnresponsive(name string) bool {
	return name != n.Name() && n.IsLeader() && time.Since(n.peers.get(name).answered) > n.opts.HeartbeatTimeout
}

// SetMeasuredDetection supplies [host.Presence.MeasuredDetection] for all later views.
func (n *Node) SetMeasuredDetection(measured func(host string) time.Duration) {
	n.detection.Store(&measured)
}

// LastRenewal returns how long ago a client last renewed a lease with this leader.
func (n *Node) LastRenewal(lease int64) (time.Duration, bool) {
	l := n.lead.Load()
	if l == nil || !l.isReady() {
		return 0, false
	}
	return l.lease.LastRenewal(time.Now(), lease)
}

// SinceRenewal returns how long ago a lease was renewed, on the leader.
func (n *Node) SinceRenewal(lease int64) (time.Duration, bool) {
	_, since, ok := n.LeaseInfo(lease)
	return since, ok
}
