package patroni

import (
	"bytes"
	"encoding/json"
	"maps"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// State is the part of a cluster's state that only Patroni has. It is immutable.
type State struct {
	// FailoverKey is the value of the /failover key while it requests a switchover.
	FailoverKey string `json:"failover_key,omitempty"`
	// Watchdog is nil unless the primary reports that it runs with a watchdog.
	Watchdog *Watchdog `json:"watchdog,omitempty"`
	// Failsafe is failsafe_mode: the primary keeps running without the witnesses while it reaches
	// all members.
	Failsafe bool `json:"failsafe_mode,omitempty"`
	// FailsafeAt is when a standby last reported that it had accepted a failsafe call. It is reset
	// when the epoch is no longer FailsafeEpoch.
	FailsafeAt    entry.Time `json:"failsafe_at,omitempty"`
	FailsafeEpoch uint64     `json:"failsafe_epoch,omitempty"`
	// DemotionChange is set until the primary has confirmed a change that determines whether it demotes
	// itself: a new member of /failsafe, or a change of failsafe_mode, the pause or the timeouts.
	// Only "on_unconfirmed_fencing: lease-expiry" needs it, but it is always recorded, because an
	// operator can choose that setting during an outage.
	DemotionChange *UnconfirmedChange `json:"demotion_change,omitempty"`
	// CommitChange is set until the primary has confirmed that synchronous_commit was turned on.
	CommitChange *UnconfirmedChange `json:"commit_change,omitempty"`
	// StaleSyncRevision is the last revision at which the /sync key may have named a standby that
	// the primary does not wait for. Only a later version of the key is evidence.
	StaleSyncRevision int64 `json:"stale_sync_revision,omitempty"`
	// QuorumCommit reports that synchronous_mode is "quorum".
	QuorumCommit bool `json:"quorum_commit,omitempty"`
	// Members has an entry for each member that has a key and whose state is not the zero value.
	Members map[string]MemberState `json:"members,omitempty"`
}

// MemberState is what the witnesses need to know about one Patroni process to conclude that a
// failed primary can no longer commit.
type MemberState struct {
	// WatchdogMargin is the safety_margin if the member is primary only with an armed watchdog,
	// else 0.
	WatchdogMargin int64 `json:"watchdog_margin,omitempty"`
	// Paused reports that a member with a watchdog has seen that the cluster is paused.
	Paused bool `json:"paused,omitempty"`
	// LeaseSince is when the member first reported with its lease. It is kept only in
	// failsafe_mode.
	LeaseSince entry.Time `json:"lease_since,omitempty"`
	// APIAnswered reports that a witness has queried the member's REST API. It is checked only with
	// quorum commit, where a failover depends on it.
	APIAnswered bool `json:"api_answered,omitempty"`
}

// StateOf returns the Patroni state of a cluster. It returns the zero value for any other kind.
func StateOf(c *cluster.Cluster) State {
	if s, ok := c.KindState.(*State); ok {
		return *s
	}
	return State{}
}

// editState replaces the State of c with a shallow copy and returns that copy for modification. A
// stored State is immutable, so c must come from Tx.CopyCluster.
func editState(c *cluster.Cluster) *State {
	s := new(StateOf(c))
	c.KindState = s
	return s
}

// setMemberState changes the state of a member in a cluster from Tx.CopyCluster. The zero value
// removes the entry. The function keeps the State if nothing has changed, because readers compare
// the pointer to skip routine updates.
func setMemberState(c *cluster.Cluster, name string, m MemberState) {
	if StateOf(c).Members[name] == m {
		return
	}
	members := map[string]MemberState{}
	maps.Copy(members, StateOf(c).Members)
	members[name] = m
	if m == (MemberState{}) {
		delete(members, name)
	}
	editState(c).Members = members
}

// Load implements [cluster.Lifecycle]. It decodes the stored JSON form of the [State] into c, and
// returns false if the JSON is invalid or has an unknown field.
func (Kind) Load(c *cluster.Cluster, stored []byte) bool {
	if len(stored) == 0 {
		return true
	}
	decoder := json.NewDecoder(bytes.NewReader(stored))
	decoder.DisallowUnknownFields()
	return decoder.Decode(editState(c)) == nil
}
