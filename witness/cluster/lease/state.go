package lease

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// This file defines what the witnesses remember about a lease cluster. The promotion rules in
// grant.go depend on the invariants that are stated here. These terms are used:
//
//   - An epoch is the term of one primary. Its number increases with every promotion.
//   - A session is one run of a member's agent. It ends if the agent stops renewing it.
//   - A position says how much data a member has, as one number for each replication history.

// State is the replicated state of a lease cluster, apart from the primary and the epoch, which are
// in [cluster.Cluster]. It is stored in Cluster.KindState.
//
// Invariant: a stored State is immutable, because earlier versions of the state machine share it.
// Use editState to change a copy. Positions and the values behind pointers are replaced, never
// modified.
type State struct {
	// Replicas has an entry for each member that has contacted the witnesses, including the
	// primary.
	//
	// Invariant: the entries are sorted by Member, and each one is for a configured member. An
	// entry is deleted when its member is removed or moves to another host.
	Replicas []Replica `json:"copies,omitempty"`

	// Latest describes the writes of the latest primary, which its successor must have.
	Latest LatestWrites `json:"data,omitzero"`

	// Previous is the value that Latest had before the last promotion. It becomes Latest again if
	// the promoted member releases the lease without having accepted a write. If the promotion
	// accepted data loss, Previous names the promoted member, so that the loss is not undone.
	Previous LatestWrites `json:"before,omitzero"`

	// PromotionPosition is the position that the primary had when it was promoted. The writes of a
	// former primary beyond this position are lost.
	PromotionPosition api.Position `json:"base,omitempty"`

	// SelfFencing is the weakest self-fencing method that the primary has reported, at its
	// promotion or while accepting writes.
	//
	// Invariant: it never becomes stronger within an epoch.
	SelfFencing api.SelfFencingMethod `json:"guard,omitempty"`

	// SelfFencingTimeout is the longest time, in seconds after the lease expires, that the primary
	// has reported for its self-fencing to stop the service.
	//
	// Invariant: it never decreases within an epoch.
	SelfFencingTimeout int64 `json:"within,omitempty"`

	// PrimaryOrigin is the origin of the session that last acquired the lease. It is kept here
	// because the primary's Replica is deleted when the member is configured on another host.
	PrimaryOrigin Origin `json:"holder_origin,omitzero"`

	// RebootClaim records whether a release has come from another boot of the primary's machine,
	// and whether the original boot has called since. Every promotion resets it.
	RebootClaim RebootClaim `json:"reboot,omitempty"`

	// Maintenance records who started maintenance mode, and why.
	//
	// Invariant: it is set exactly while Cluster.Settings.Pause is true.
	Maintenance *Maintenance `json:"maintenance,omitempty"`

	// ResumedAt is the cluster time at which maintenance mode last ended. It is reset to 0 when a
	// healthy primary has confirmed the end.
	ResumedAt entry.Time `json:"resumed_at,omitempty"`

	// Failsafe tracks whether the primary may keep running without its lease.
	Failsafe Failsafe `json:"failsafe,omitzero"`

	// Tiebreak is the deciding vote of a multi-primary pair.
	Tiebreak Tiebreak `json:"tiebreak,omitzero"`

	// Switchover is the last switchover that was started since the last promotion, or nil. It may
	// have ended, so rules must read it through activeSwitchover.
	Switchover *Switchover `json:"move,omitempty"`

	// FirstMemberAt is the cluster time at which the first member started a session. Before the
	// first promotion, the head start of a preferred member counts from this time.
	FirstMemberAt entry.Time `json:"open,omitempty"`
}

// LatestWrites describes where the newest data is: which primary wrote it, and what is known about
// its replication. It outlives that primary's session and lease.
type LatestWrites struct {
	// Epoch is the last epoch whose primary may have written data. It is 0 for a service without
	// data, before the first promotion, and after a restore.
	//
	// Invariant: Epoch is at most Cluster.Epoch. It advances at the promotion, and not at the first
	// write, because a primary may write before its next report arrives. It goes back only if the
	// primary releases the lease without having accepted a write.
	Epoch uint64 `json:"epoch,omitempty"`

	// Member is the latest primary. It is empty before the first promotion and after a restore.
	//
	// Invariant: while the cluster has a primary, Member is Cluster.Primary. It is set even for a
	// service without data.
	Member string `json:"member,omitempty"`

	// Mode says where the writes that Member has acknowledged are. With ModeSync, each one is also
	// on some replica. With ModeAlone, some may be only on Member. Empty means asynchronous
	// replication.
	//
	// Invariant: a new primary never starts in ModeSync, but has to report that mode. If its
	// predecessor had any mode, it starts in ModeAlone, which is the safe assumption.
	Mode api.ReplicationMode `json:"mode,omitempty"`

	// ModeReported is true if Member has reported Mode, and false if Mode is only assumed or empty.
	//
	// Invariant: once it is true, Mode is not empty for the rest of the epoch. A report that omits
	// the mode cannot lift the protection of acknowledged writes.
	ModeReported bool `json:"promised,omitempty"`

	// FinalPosition is the position that Member reported after its epoch had ended. It is nil if
	// there has been no such report. A position whose sum is 0 does not show what Member wrote.
	//
	// Invariant: it is set only while the cluster has no primary, and only from a report in which
	// Member is ready and has not fallen below its own high-water mark.
	FinalPosition api.Position `json:"final,omitempty"`

	// Graceful is true if Member reported its final position with its release. No crash can then
	// have removed writes from that position, so a replica that has reached it has every write.
	//
	// Invariant: it is set only together with FinalPosition, and later reports do not clear it.
	Graceful bool `json:"orderly,omitempty"`

	// Promoted is true if Member has reported in its epoch that it accepts writes.
	//
	// Invariant: later reports do not clear it. Once it is true, the promotion is never rolled
	// back, and the epoch never counts as unused.
	Promoted bool `json:"promoted,omitempty"`

	// Unreplicated is the reason why Member may have writes that its replicas lack, whatever their
	// positions are; see [MemberReport.Unreplicated]. While it is set, no replica replaces Member
	// unless an operator accepts the loss.
	//
	// Invariant: a report clears it only if Member is a healthy primary with a position. It
	// survives a crash, the end of the session, and another promotion of Member that accepts no
	// data loss.
	Unreplicated string `json:"unreplicated,omitempty"`

	// RemovedReplica is the latest replica that was removed from the configuration after it may have
	// acknowledged a write of Member. It is zero if there is none, or if another replica has since
	// received those writes.
	//
	// Invariant: while it is set, a replica replaces Member only after a graceful release, or if an
	// operator accepts the loss. It survives another promotion of Member.
	RemovedReplica RemovedReplica `json:"removed_replica,omitzero"`
}

// RemovedReplica describes the synchronous writes that only a removed replica may have received.
type RemovedReplica struct {
	// Member is the name that the replica had in the configuration.
	Member string `json:"member"`
	// ReliableFrom is the cluster time after which every position that the primary reports includes
	// those writes. It is one TTL after the removal. The primary learns of the removal only at its
	// next renewal, and drivers report a position that is slightly out of date.
	ReliableFrom entry.Time `json:"reliable_from"`
	// RequiredPosition is the first position that the primary has reported since ReliableFrom, or
	// nil. Another replica must reach it before a failover.
	RequiredPosition api.Position `json:"required_position,omitempty"`
}

// Replica is what the witnesses know about one member and its data. The primary has a Replica too.
// It outlives the member's sessions, because a member that is down may have the only copy of a
// write.
type Replica struct {
	// Member is the name of the member in the cluster's configuration.
	//
	// Invariant: it is unique in State.Replicas, and never changes.
	Member string `json:"member"`

	// Session is the ID of the key-value lease of the member's current session; see [SessionID]. It
	// is 0 while the member is not connected.
	//
	// Invariant: a member has at most one session, and only a member with a session is promoted.
	Session int64 `json:"session,omitempty"`

	// EndedSession is the ID of the session that ended last, or 0 if none has ended.
	//
	// Invariant: a delayed request cannot start this session again.
	EndedSession int64 `json:"ended,omitempty"`

	// Report is the member's latest report in the Raft log. Progress is logged only about once per
	// TTL while the primary is alive, so the member's real position may be higher.
	//
	// Invariant: Report.Seq never decreases within a session. The report is kept when the session
	// ends. A new session resets all fields except LostWrites.
	Report MemberReport `json:"report,omitzero"`

	// ReportedAt is the cluster time at which a report was last stored, or 0 if none was.
	//
	// Invariant: it is not earlier than the time at which the member made that report, so a
	// deadline that counts from it is never too early. A renewal that is not logged does not change
	// it.
	ReportedAt entry.Time `json:"at,omitempty"`

	// ClaimedAt is the cluster time at which the member's claim to the deciding vote last changed.
	ClaimedAt entry.Time `json:"claimed_at,omitempty"`

	// LastSessionEpoch is the last epoch in which the member may have replicated from the primary,
	// whether or not it has reported so. That is an epoch in which it had a session while the
	// primary was alive. If the same primary is promoted again, the value carries over without a
	// session, because a server keeps replicating while its agent is down.
	//
	// Invariant: it never decreases. In ModeSync, a member with LastSessionEpoch >= Latest.Epoch is
	// treated as if it may be the only replica that has an acknowledged write.
	LastSessionEpoch uint64 `json:"met,omitempty"`

	// LastFollowedEpoch is the last epoch in which the member reported that it replicates from the
	// primary without having diverged, or was itself the primary of a service with data.
	//
	// Invariant: it never decreases. A member with LastFollowedEpoch < Latest.Epoch is not promoted
	// unless an operator accepts the loss, because its data may be outdated or may have diverged.
	LastFollowedEpoch uint64 `json:"line,omitempty"`

	// HighWaterMark is the highest position that the member is known to have reached since it began
	// to follow, or to be, the primary of LastFollowedEpoch. It can be above Report.Position,
	// because a server that restarts forgets the writes that it had received but not applied.
	//
	// Invariant: the number of a history in the mark never decreases, so that lost data is noticed.
	// There are three exceptions. The mark starts again when the member follows a newer primary or
	// is promoted. It starts again when the primary reports or withdraws unreplicated writes. And a
	// history is dropped if a later one continues it, or if the member stops reporting it while the
	// primary is alive.
	HighWaterMark api.Position `json:"high,omitempty"`

	// Lag tracks whether the member has been disconnected or behind for longer than max_lag_time.
	//
	// Invariant: only a report of a healthy primary marks the member as stale, so that the
	// primary's failure cannot disqualify its replicas. Lag is reset when the member is promoted.
	Lag Lag `json:"lag,omitzero"`

	// Origin is the address, machine and boot of the member's latest session, which may have ended.
	//
	// Invariant: its machine and boot do not change within a session, and requests from another
	// origin do not renew the session. This rejects a clone that differs in any of the three.
	Origin Origin `json:"origin,omitzero"`

	// SharedCredential is true if the credential of the latest session is valid for other members
	// too.
	//
	// Invariant: it is stored together with Origin. It is shown to operators, and affects no
	// promotion.
	SharedCredential bool `json:"shared_credential,omitempty"`

	// Conflict is the latest sign that another machine acts as this member, usually a request that
	// was refused because of its origin. It is zero if there has been none.
	//
	// Invariant: it is replaced but never cleared, so readers must check [Conflict.IsCurrent]. It
	// affects no promotion.
	Conflict Conflict `json:"conflict,omitzero"`

	// Loss is the latest data loss that the member has reported, or zero if there has been none.
	//
	// Invariant: it is replaced but never cleared, so that its alert survives a restart of the
	// agent. It affects no promotion.
	Loss Loss `json:"loss,omitzero"`
}

// Loss records that a member had writes that the primary lacks, or may lack.
type Loss struct {
	// Text describes the loss for operators.
	Text message.Message `json:"text"`
	// Uncertain is true if the member does not know whether any writes were lost.
	Uncertain bool `json:"uncertain,omitempty"`
	// Epoch is the epoch in which the loss was reported.
	Epoch uint64 `json:"epoch"`
	// At is the cluster time at which the loss was reported.
	At entry.Time `json:"at"`
}

// Switchover is an operator's request for a certain member to become the next primary. It applies
// only while its transition is running; see activeSwitchover.
type Switchover struct {
	// Request is the ID of the operator's request.
	Request uint64 `json:"request"`
	// To is the member that should become the primary.
	To string `json:"to"`
	// Since is the cluster time at which the switchover started.
	Since entry.Time `json:"since"`
	// AcceptLoss is true if the operator has accepted the loss of any writes that To lacks.
	AcceptLoss bool `json:"accept,omitempty"`
}

// StateOf returns the state of a lease cluster. It panics if the cluster is of another kind.
func StateOf(c *cluster.Cluster) *State { return c.KindState.(*State) }

// activeSwitchover returns the switchover that is in progress, or nil. A stored switchover no
// longer applies once its request has finished or failed.
func activeSwitchover(c *cluster.Cluster) *Switchover {
	switchover := StateOf(c).Switchover
	transition := c.CurrentTransition()
	if switchover != nil && transition != nil && transition.Request == switchover.Request {
		return switchover
	}
	return nil
}

// Replica returns what the witnesses know about a member. It never returns nil: for an unknown
// member, it returns an empty Replica that is not part of the state.
func (r *State) Replica(member string) *Replica {
	if i, ok := r.findReplica(member); ok {
		return &r.Replicas[i]
	}
	return &Replica{Member: member}
}

// hasHadSession reports whether any member has begun a session. A refused call begins none.
func (r *State) hasHadSession() bool {
	return slices.ContainsFunc(r.Replicas, func(m Replica) bool { return m.Session != 0 || m.EndedSession != 0 })
}

// findReplica returns the index of a member in Replicas, and whether the member is present. If it
// is not, the index is where the member would be inserted.
func (r *State) findReplica(member string) (int, bool) {
	// slices.BinarySearchFunc would copy each large element that it compares.
	return sort.Find(len(r.Replicas), func(i int) int { return cmp.Compare(member, r.Replicas[i].Member) })
}

// editState replaces the state of c with a copy that may be modified, and returns that copy. c must
// itself be a copy. Positions are still shared with the original, so they must be replaced, and
// never modified in place.
func editState(c *cluster.Cluster) *State {
	state := *StateOf(c)
	state.Replicas = slices.Clone(state.Replicas)
	c.KindState = &state
	return &state
}

// ensureReplica returns the entry of a member, and inserts an empty one if there is none. The state
// must come from editState. An insertion invalidates earlier pointers into Replicas.
func (r *State) ensureReplica(member string) *Replica {
	i, ok := r.findReplica(member)
	if !ok {
		r.Replicas = slices.Insert(r.Replicas, i, Replica{Member: member})
	}
	return &r.Replicas[i]
}

// raiseHighWaterMark merges a position into the high-water mark. The new mark has exactly the
// histories of p, each with the higher of the two numbers. The caller must have checked that p
// continues the member's known data; see countsForHighWaterMark. The promotion rules use the mark
// to refuse a candidate that lacks data which a member has reported before.
func (m *Replica) raiseHighWaterMark(p api.Position) {
	high := maps.Clone(p)
	for history := range high {
		high[history] = max(m.HighWaterMark[history], p[history])
	}
	m.HighWaterMark = high
}

// publishMembers derives c.Members and c.Position from the state. These fields are common to all
// cluster kinds, and are used for DNS and for listings. Only members with a session are included. A
// member is a "replica" if it has followed the latest primary, and otherwise a "standby".
func publishMembers(c *cluster.Cluster) {
	state := StateOf(c)
	primaryMark := state.Replica(state.Latest.Member).HighWaterMark
	c.Members = nil
	c.Position = int64(primaryMark.Sum())
	for _, replica := range state.Replicas {
		if replica.Session == 0 {
			continue
		}
		member := cluster.Member{
			Name:  replica.Member,
			Host:  c.Spec.Member(replica.Member).Host,
			Lease: replica.Session,
			Role:  "standby",
			State: "not ready",
		}
		if replica.Report.Ready {
			member.State = "running"
		}
		if replica.LastFollowedEpoch >= state.Latest.Epoch && state.Latest.Epoch > 0 {
			lag := min(replica.Report.Position.Lag(primaryMark), uint64(c.Position))
			member.Role = "replica"
			member.Position = c.Position - int64(lag)
		}
		if isCoPrimary(c, &replica) {
			member.Role = api.RoleCoPrimary
		} else if replica.Report.Component.State != "" {
			member.Role = "standby"
		}
		if replica.Report.Primary {
			member.Role = "primary"
		}
		c.Members = append(c.Members, member)
	}
}
