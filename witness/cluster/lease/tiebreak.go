package lease

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// In a multi-primary pair, both members accept writes, and neither can commit without the other
// unless it has the deciding vote. This file assigns that vote. See docs/dev/galera.md.
//
// Invariant: at most one member has the vote, and that member has every acknowledged write. The
// vote never expires, so a member that uses it late cannot form a second primary component.

// voteHeadStart is how long the other member's claim waits for a claim of the lease holder. If only
// the link between the members fails, clients that follow the lease then do not have to move.
const voteHeadStart = time.Second

// Component is the stored form of [api.Component], which describes the fields.
type Component struct {
	State    api.ComponentState `json:"state"`
	History  string             `json:"history,omitempty"`
	Seqno    uint64             `json:"seqno,omitempty"`
	Claim    string             `json:"claim,omitempty"`
	Answers  string             `json:"answers,omitempty"`
	Returned string             `json:"returned,omitempty"`
	Unsafe   string             `json:"unsafe,omitempty"`
}

// Conflicts is the stored form of [api.Conflicts].
type Conflicts struct {
	Failed  uint64 `json:"failed,omitempty"`
	Aborted uint64 `json:"aborted,omitempty"`
}

// Tiebreak is the replicated state of the deciding vote.
type Tiebreak struct {
	// Owner is the member that has the vote, or "". Claim is the claim that was granted.
	Owner string `json:"owner,omitempty"`
	Claim string `json:"claim,omitempty"`
	// Forced is true if the claim was granted because an operator accepted data loss.
	Forced bool `json:"forced,omitempty"`
	// Verified is true if both members have reported the same component with safe settings, and
	// neither has reported an unsafe setting since.
	Verified bool `json:"verified,omitempty"`
	// History and Seqno identify the newest primary component that a member has reported.
	History string `json:"history,omitempty"`
	Seqno   uint64 `json:"seqno,omitempty"`
}

// isCurrent reports whether a member has reached the newest known primary component. A member that
// was paused may still report a component that the other member has left.
func (t *Tiebreak) isCurrent(own Component) bool {
	return t.History == "" || own.History == t.History && own.Seqno >= t.Seqno
}

// peerOf returns the other member of a pair, or an empty Replica if the cluster is not a pair.
func peerOf(c *cluster.Cluster, member string) *Replica {
	for _, m := range c.Spec.Members {
		if m.Name != member && len(c.Spec.Members) == 2 {
			return StateOf(c).Replica(m.Name)
		}
	}
	return &Replica{}
}

// liveComponent returns the member's last report, or the zero value if it is not connected.
func (m *Replica) liveComponent() Component {
	if m.Session == 0 {
		return Component{}
	}
	return m.Report.Component
}

// trackTiebreak updates the vote after a member's report was stored. previous is the report before
// it. The cluster's state must have been copied with editState.
func trackTiebreak(tx cluster.Tx, c *cluster.Cluster, replica *Replica, previous Component) {
	if !IsMultiPrimary(c) {
		return
	}
	vote, own := &StateOf(c).Tiebreak, replica.Report.Component
	if own.Claim != previous.Claim {
		replica.ClaimedAt = tx.State.Now
	}
	trackNewestComponent(c, replica)
	event := entry.Event{Cluster: c.Name, Host: c.Spec.Member(replica.Member).Host, Epoch: c.Epoch}
	isOwner := vote.Owner == replica.Member
	if isOwner && own.Returned == vote.Claim && own.State == api.ComponentPaired {
		vote.Owner = ""
		vote.Claim = ""
		event.Kind = "deciding-vote-returned"
		event.Severity = entry.SeverityInfo
		event.Message = message.New("lease.vote-returned", "member", replica.Member)
		tx.Emit(event)
		return
	}
	if !winsVote(tx.State, c, replica, tx.State.Now) {
		return
	}
	isBootstrap := own.State == api.ComponentInactive
	vote.Forced = isBootstrap && checkBootstrap(c, replica) != nil
	vote.Owner = replica.Member
	vote.Claim = own.Claim
	if isBootstrap || !isOwner {
		event.Kind = "deciding-vote-granted"
		event.Severity = entry.SeverityWarn
		event.Message = message.New("lease.vote-granted", "member", replica.Member, "bootstrap", isBootstrap)
		tx.Emit(event)
	}
}

// trackNewestComponent updates Verified, History and Seqno from a member's stored report.
func trackNewestComponent(c *cluster.Cluster, replica *Replica) {
	vote, own := &StateOf(c).Tiebreak, replica.Report.Component
	settled := Component{State: api.ComponentPaired, History: own.History, Seqno: own.Seqno}
	isAgreed := own == settled && peerOf(c, replica.Member).liveComponent() == settled
	vote.Verified = isAgreed || vote.Verified && own.Unsafe == ""
	if isAgreed && c.Spec.Member(vote.Owner) == nil { // The owner may have been renamed.
		*vote = Tiebreak{Verified: true}
	}
	beginsHistory := vote.Forced && vote.Owner == replica.Member && own.History != vote.History
	if own.State.IsPrimary() && (vote.isCurrent(own) || beginsHistory) {
		vote.History = own.History
		vote.Seqno = own.Seqno
	}
}

// winsVote reports whether the claim in a member's stored report is to be granted now.
func winsVote(s *cluster.Registry, c *cluster.Cluster, replica *Replica, now entry.Time) bool {
	vote, own := &StateOf(c).Tiebreak, replica.liveComponent()
	if own.Claim == "" || own.Claim == vote.Claim || own.Unsafe != "" {
		return false
	}
	hostName, peer := c.Spec.Member(replica.Member).Host, peerOf(c, replica.Member)
	switch {
	case peer.Member == "" || !IsMultiPrimary(c):
		return false
	case s.Host(hostName).Fenced || s.PendingPowerOff(hostName) != nil:
		return false
	case own.State == api.ComponentInactive:
		return checkBootstrap(c, replica) == nil || mayForceBootstrap(s, c, replica)
	case !own.State.IsPrimary():
		return false
	case vote.Owner == peer.Member && own.State == api.ComponentAlone: // It has shut down with the vote.
		return vote.isCurrent(own) && checkPeerInactive(c, replica) == nil
	case vote.Owner != "":
		return vote.Owner == replica.Member
	case own.State == api.ComponentAlone: // The other member has shut down gracefully.
		return vote.isCurrent(own)
	case checkMaintenance(s, c, replica.Member, now) != nil:
		return false
	}
	holderMayClaim := peer.Member == c.Primary && peer.liveComponent().State.IsPrimary()
	mustWait := holderMayClaim && now.Sub(replica.ClaimedAt) < voteHeadStart
	return !mustWait && checkMayContinueAlone(c, replica) == nil
}

// checkMayContinueAlone returns an error if a member of the primary component would not get the
// vote after a failure of the other member.
func checkMayContinueAlone(c *cluster.Cluster, replica *Replica) error {
	vote, peer := &StateOf(c).Tiebreak, peerOf(c, replica.Member)
	for _, m := range []*Replica{replica, peer} {
		if unsafe := m.Report.Component.Unsafe; unsafe != "" {
			return fmt.Errorf("a setting of %s is unsafe: %s", m.Member, unsafe)
		}
	}
	switch {
	case peer.Member == "":
		return errors.New("a multi-primary cluster must have exactly two members")
	case vote.Owner != "" && vote.Owner != replica.Member:
		return fmt.Errorf("%s was allowed to run alone, and may have committed writes that %s lacks", vote.Owner,
			replica.Member)
	case !vote.Verified:
		return errors.New("the members have not yet reported that they form one Galera primary component")
	case !vote.isCurrent(replica.Report.Component):
		return errors.New("it has not reported that it belongs to the newest Galera primary component")
	}
	return nil
}

// checkPeerInactive returns an error unless the other member was found inactive after this member
// had made its claim. An older report is not enough: the other member may have rejoined since, and
// would have continued alone if this member then shut down gracefully.
func checkPeerInactive(c *cluster.Cluster, replica *Replica) error {
	peer := peerOf(c, replica.Member)
	other := peer.liveComponent()
	switch {
	case other.State.IsPrimary():
		return fmt.Errorf("it has not rejoined %s in Galera's primary component yet", peer.Member)
	case other.State != api.ComponentInactive || other.Answers != replica.Report.Component.Claim:
		return fmt.Errorf("%s may be running or have newer data. %[1]s has not reported the position at which "+
			"its database stopped",
			peer.Member)
	case other.Claim != "" && other.Claim == StateOf(c).Tiebreak.Claim:
		return fmt.Errorf("%s is bootstrapping the cluster", peer.Member)
	}
	return nil
}

// checkBootstrap returns an error unless an inactive member certainly has the newest data.
func checkBootstrap(c *cluster.Cluster, replica *Replica) error {
	if err := checkPeerInactive(c, replica); err != nil {
		return err
	}
	vote, peer := &StateOf(c).Tiebreak, peerOf(c, replica.Member)
	own, other := replica.Report.Component, peer.Report.Component
	switch {
	case own.History == "" || other.History == "":
		return errors.New("the replication position of at least one member is unknown")
	case own.History != other.History:
		return fmt.Errorf("its data cannot be compared with that of %s, whose Galera cluster UUID differs", peer.Member)
	case own.Seqno < other.Seqno:
		return fmt.Errorf("it is missing data. Its Galera seqno is %d, but %s is at %d",
			own.Seqno, peer.Member, other.Seqno)
	case !vote.isCurrent(own):
		return fmt.Errorf("it has lost data. Its Galera position is %s:%d, but the cluster had already reached %s:%d",
			own.History, own.Seqno, vote.History, vote.Seqno)
	case own.Seqno == other.Seqno && vote.Owner == peer.Member:
		// A bootstrap command of that member's previous agent may still be running.
		return fmt.Errorf("%s may already be bootstrapping the Galera cluster. Both members have the same data, "+
			"and the witnesses have already chosen %[1]s to run alone", peer.Member)
	}
	return nil
}

// mayForceBootstrap reports whether an operator has chosen the member, and the other member is known
// not to be running. Accepting data loss does not accept two primary components.
func mayForceBootstrap(s *cluster.Registry, c *cluster.Cluster, replica *Replica) bool {
	peerHost := c.Spec.Member(peerOf(c, replica.Member).Member).Host
	isPeerStopped := isPoweredOff(s, c, peerHost) || checkPeerInactive(c, replica) == nil
	return isPeerStopped && isLossAccepted(c, replica.Member)
}

// isPoweredOff is like IsConfirmedOff, but rejects a storage fence. A node that cannot reach its
// storage can still be a primary component.
func isPoweredOff(s *cluster.Registry, c *cluster.Cluster, hostName string) bool {
	return s.IsConfirmedOff(c, hostName) && !s.Host(hostName).IsStorageFenced()
}

// tiebreakResponse returns the state of the vote for a member, or nil if the cluster has no vote.
func tiebreakResponse(c *cluster.Cluster, member string) *api.Tiebreak {
	if !IsMultiPrimary(c) {
		return nil
	}
	vote := &StateOf(c).Tiebreak
	peer := peerOf(c, member).liveComponent()
	response := &api.Tiebreak{Peer: api.Component(peer)}
	if peer.State == api.ComponentAlone && !vote.isCurrent(peer) {
		// The member must not join that component, because a state transfer would overwrite its data.
		response.Peer.State = api.ComponentUnknown
	}
	if vote.Owner == member {
		response.Granted = vote.Claim
		response.Forced = vote.Forced
	} else {
		response.PeerHasVote = vote.Owner != ""
	}
	return response
}

// tiebreakPause returns the longest pause between two requests of a member. It is short while a
// claim is recent, because the claim may be waiting for an answer or for the end of a head start.
func tiebreakPause(c *cluster.Cluster, now entry.Time) time.Duration {
	pause := maxPause
	replicas := StateOf(c).Replicas
	for i := range replicas {
		if m := &replicas[i]; m.liveComponent().Claim != "" {
			pause = min(pause, max(2*minPause, now.Sub(m.ClaimedAt)/20))
		}
	}
	return pause
}
