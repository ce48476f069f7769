package api

// ComponentState says whether a member of a multi-primary pair belongs to the primary component,
// which is Galera's term for the nodes that may commit.
type ComponentState string

// These are the states of a member of a multi-primary pair.
const (
	// ComponentUnknown means that the server is starting, is catching up or does not respond.
	ComponentUnknown ComponentState = "unknown"
	// ComponentPaired means that both members form the primary component.
	ComponentPaired ComponentState = "paired"
	// ComponentWaiting means that commits wait, because the other member does not respond.
	ComponentWaiting ComponentState = "waiting"
	// ComponentAlone means that the member is the only node of the primary component.
	ComponentAlone ComponentState = "alone"
	// ComponentInactive means that the server is stopped, or is outside the primary component.
	ComponentInactive ComponentState = "inactive"
)

// IsPrimary reports whether the member belongs to the primary component, as far as it knows.
func (s ComponentState) IsPrimary() bool {
	return s == ComponentPaired || s == ComponentWaiting || s == ComponentAlone
}

// Component is what a member of a multi-primary pair reports in order to get the deciding vote. Only
// the member with that vote may continue, or bootstrap the cluster, without the other member.
type Component struct {
	State    ComponentState `json:"state" enum:"unknown,paired,waiting,alone,inactive" doc:"the member's Galera state. 'paired': both members form Galera's primary component, so both may commit. 'waiting': commits are blocked, because the other member does not respond. 'alone': only this member is in the primary component. 'inactive': the server is stopped or outside the primary component. 'unknown': the server is starting, catching up or not responding"`
	History  string         `json:"history,omitempty" maxLength:"128" doc:"the Galera state UUID, which identifies the cluster's replication history; absent if the member's replication position is unknown"`
	Seqno    uint64         `json:"seqno,omitempty" doc:"the Galera sequence number (seqno) at which the member's primary component was formed. If the field 'state' is 'inactive', the member reports the seqno of its last commit instead"`
	Claim    string         `json:"claim,omitempty" maxLength:"64" doc:"requests the deciding vote, which is the right to accept writes without the other Galera member. The value is a random ID. Change the ID whenever the database server starts, stops or changes its replication position while 'state' is 'inactive'. Otherwise, the witnesses could reuse an outdated answer"`
	Answers  string         `json:"answers,omitempty" maxLength:"64" doc:"confirms that this member has seen its peer's request to accept writes alone. First copy 'peer.claim' from the last lease response into this field. Only then read the local database state, so that this report is newer than the request"`
	Returned string         `json:"returned,omitempty" maxLength:"64" doc:"gives back the deciding vote, which is the right to accept writes without the other member. To avoid split-brain, first make sure that this member's database server cannot accept writes alone. Then copy 'granted' from the lease response into this field"`
	Unsafe   string         `json:"unsafe,omitempty" maxLength:"500" doc:"describes a database setting that risks split-brain. The setting could let this member accept writes alone without the witnesses' permission"`
}

// Tiebreak tells a member of a multi-primary pair who has the deciding vote.
type Tiebreak struct {
	Granted     string    `json:"granted,omitempty" doc:"present only if the calling member has the deciding vote, which is the right to accept writes without the other member. The value is the 'claim' ID that won the vote"`
	Forced      bool      `json:"forced,omitempty" doc:"true if an operator has forced the calling member to run alone. The operator accepted the loss of the other member's data. The calling member must start a new replication history, with a new Galera state UUID"`
	PeerHasVote bool      `json:"peer_has_vote,omitempty" doc:"true if the other member of the two-node cluster has the witnesses' deciding vote, and may therefore accept writes alone"`
	Peer        Component `json:"peer,omitzero" doc:"the Galera state last reported by the caller's peer in the two-node cluster; absent if the peer is not connected to the witnesses"`
}

// Conflicts counts the transactions that conflicted with a write on the other member of a
// multi-primary pair, since the server started.
type Conflicts struct {
	Failed  uint64 `json:"failed,omitempty" doc:"the number of transactions that failed Galera's certification (its check for write conflicts)"`
	Aborted uint64 `json:"aborted,omitempty" doc:"the number of transactions that were aborted because they conflicted with a replicated write"`
}
