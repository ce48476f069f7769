package api

import "time"

// Explanation is why a cluster is as it is, and why nothing else happens.
type Explanation struct {
	Meta
	Cluster      string    `json:"cluster"`
	Summary      string    `json:"summary" doc:"the result in one sentence"`
	DecisiveRule string    `json:"deciding_rule" doc:"the ID of the rule that determined the result"`
	Findings     []Finding `json:"findings" doc:"all rules that were evaluated"`
	Decision     *Decision `json:"plan,omitempty" doc:"the decision that the Raft leader makes in this state"`
	Ineligible   []string  `json:"ineligible,omitempty" doc:"the members that cannot be promoted, each with the reason"`
	NextSteps    []Remedy  `json:"next_steps,omitempty" doc:"what an operator has to do; absent if no action is needed"`
}

// ClusterHistory is what happened to a cluster.
type ClusterHistory struct {
	Meta
	Cluster     string          `json:"cluster"`
	Transitions []*Transition   `json:"runs" doc:"failovers and switchovers, newest last"`
	Removed     *ClusterRemoval `json:"removed,omitempty" doc:"present if the cluster was removed from the configuration"`
}

// ClusterRemoval says how a cluster was taken away whose history is kept.
type ClusterRemoval struct {
	By    string    `json:"by,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	Epoch uint64    `json:"epoch" doc:"the last epoch; if the cluster is configured again, it continues from this epoch"`
}

// QnetdInfo is what a witness knows of its own qnetd port.
type QnetdInfo struct {
	Address        string  `json:"address" doc:"the address on which this witness listens; empty if its qnetd port is disabled"`
	TLS            string  `json:"tls" enum:"off,on,required"`
	CertRequired   bool    `json:"client_certificate_required"`
	Clients        int     `json:"clients" doc:"the number of clients connected to this witness"`
	ContactTimeout float64 `json:"contact_limit" doc:"seconds without contact with the Raft leader after which this witness closes its sessions"`
}

// QnetdBody is the quorum device as corosync-qnetd-tool shows it, and more.
type QnetdBody struct {
	Meta
	Info           QnetdInfo      `json:"info"`
	Clients        int            `json:"clients" doc:"the number of clients connected to all witnesses"`
	ActiveClusters int            `json:"active_clusters" doc:"the number of clusters that have a connected client"`
	MaxSize        int            `json:"max_size" doc:"the maximum size of a sent or received message, in bytes"`
	Clusters       []QnetdCluster `json:"clusters"`
}

// QnetdCluster is one corosync cluster.
type QnetdCluster struct {
	Cluster             string      `json:"cluster" doc:"the name of the cluster in Quorate"`
	Name                string      `json:"name" doc:"the cluster_name in corosync.conf"`
	Algorithm           string      `json:"algorithm"`
	KeepActivePartition bool        `json:"keep_active_partition" doc:"all clients have enabled keep_active_partition_tie_breaker"`
	TieBreaker          string      `json:"tie_breaker"`
	Phase               string      `json:"phase" enum:"idle,waiting,nack,ack"`
	RoundIndex          uint64      `json:"run,omitempty" doc:"the Raft log index at which the current voting round started"`
	Epoch               uint64      `json:"epoch"`
	Partition           string      `json:"partition,omitempty" doc:"the nodes of the partition that has the vote"`
	NoVoteReason        string      `json:"not_voting,omitempty" doc:"why the quorum device does not give its full vote"`
	Text                string      `json:"text" doc:"the decision in one sentence"`
	Nodes               []QnetdNode `json:"nodes"`
}

// QnetdNode is one connected node.
type QnetdNode struct {
	Node                 uint32   `json:"node"`
	Member               string   `json:"member"`
	Address              string   `json:"address"`
	Heartbeat            Duration `json:"heartbeat"`
	ConfigNodes          []uint32 `json:"config"`
	ConfigVersion        uint64   `json:"config_version,omitempty"`
	Ring                 string   `json:"ring"`
	Members              []uint32 `json:"members"`
	Heuristics           string   `json:"heuristics"`
	MembershipHeuristics string   `json:"heuristics_membership"`
	RegularHeuristics    string   `json:"heuristics_regular"`
	TLS                  bool     `json:"tls"`
	CertificateVerified  bool     `json:"certificate_verified"`
	Vote                 string   `json:"vote" doc:"the last vote of any kind that was sent to the node"`
	LastVote             string   `json:"last_vote" doc:"the last ACK or NACK that was sent to the node"`
	Witness              string   `json:"witness" doc:"the witness to which the node is connected"`
	Age                  float64  `json:"age" doc:"seconds since the node connected, by the clock of the Raft log"`
	Quorate              bool     `json:"quorate" doc:"whether the node reports that it has quorum"`
	NodeTimeout          float64  `json:"node_timeout" doc:"seconds without a message from the node after which its witness closes the session"`
	WitnessTimeout       float64  `json:"witness_timeout" doc:"seconds without contact with the node's witness after which the Raft leader closes the session"`
}

// LeaseBody is what a member of a lease is told.
type LeaseBody struct {
	Meta
	LeaseResponse
}

// BatchRequest is for a program with many leases.
type BatchRequest struct {
	Calls []BatchCall `json:"calls" minItems:"1" maxItems:"200"`
}

// MaintenanceRequest starts or ends the maintenance mode of a lease cluster.
type MaintenanceRequest struct {
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason" minLength:"1" doc:"recorded in the audit log"`
}

// MaintenanceResponse confirms a [MaintenanceRequest]. The agents learn of it with their next renewal.
type MaintenanceResponse struct {
	Meta
	Cluster     string `json:"cluster"`
	Maintenance bool   `json:"maintenance" doc:"whether the cluster is now in maintenance mode"`
}

// RequestView is a request in a list.
type RequestView struct {
	*Request
	Effect Effect `json:"effect" enum:"none,pending,started,done,unknown" doc:"what the request has changed so far; see effect in the response to POST /v1/fences"`
}

// RequestsBody has the requests that are kept.
type RequestsBody struct {
	Meta
	Pagination
	Requests []RequestView `json:"requests" doc:"newest first; the default limit is 100"`
}

// PrimaryLease is the lease by which the holder lives.
type PrimaryLease struct {
	TTL         int64    `json:"ttl" doc:"the time to live of the lease, in seconds"`
	SecondsLeft *float64 `json:"seconds_left,omitempty" doc:"seconds until the lease expires unless it is renewed; 0 if it has expired or was revoked. Only the Raft leader reports it for a valid lease"`
}

// FencePathView is one way to power a host off.
type FencePathView struct {
	Host   string `json:"host"`
	Device string `json:"device"`
	Driver string `json:"driver"`
	Level  int    `json:"level,omitempty"`
	Tested bool   `json:"tested" doc:"the device has reported off when the host stopped, so it is known to control this host"`
	Status string `json:"status" enum:"tested,untested,wrong,unreachable,passive,none" doc:"passive: a manual procedure or a watchdog, which no witness can switch. wrong: the device reported off while the host was running. none: the host has no fence device"`
	Text   string `json:"text"`
}

// DNSNameView is the answer to one DNS question.
type DNSNameView struct {
	Name   string   `json:"name"`
	Type   string   `json:"type"`
	TTL    int      `json:"ttl" doc:"in seconds; 0 if there are no values"`
	Values []string `json:"values"`
	Text   string   `json:"text,omitempty" doc:"why the response differs from the normal one"`
}

// LagBody is how far the standbys of a cluster were behind, as this witness has seen it.
type LagBody struct {
	Meta
	Unit string `json:"unit" doc:"bytes of WAL, or positions in the unit that the members of a lease cluster report"`
	LagHistory
}

// SwitchoverRequest asks for the holder of a cluster to change in good order.
type SwitchoverRequest struct {
	To             string   `json:"to,omitempty" maxLength:"63" doc:"the member to promote; by default, the replica with the least lag"`
	By             string   `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason         string   `json:"reason" doc:"recorded in the audit log"`
	IdempotencyKey string   `json:"key,omitempty" maxLength:"500" doc:"an idempotency key like the Idempotency-Key header, but shared by all clients of the cluster and stored only for the latest 500 requests"`
	Override       []string `json:"override,omitempty" doc:"the IDs of the rules to override"`
	Wait           string   `json:"wait,omitempty" doc:"wait for the result for up to this time, such as 60s; the maximum is 5m"`
	Timeout        string   `json:"timeout,omitempty" doc:"cancel the request if it has not started within this time; the default is 30s and the maximum is 24h"`
}

// ApprovalRequest is the word of a second person.
type ApprovalRequest struct {
	By     string `json:"by,omitempty" doc:"the user who approves or denies, who must not be the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason" doc:"recorded in the audit log"`
	Wait   string `json:"wait,omitempty" doc:"wait for the result for up to this time, such as 90s; the maximum is 5m"`
}

// TransitionList has the latest runs of all clusters that its reader may see.
type TransitionList struct {
	Meta
	Transitions []TransitionSummary `json:"runs" doc:"newest first"`
}

// TransitionSummary is a run in one line.
type TransitionSummary struct {
	Cluster       string    `json:"cluster"`
	ID            uint64    `json:"id"`
	Kind          string    `json:"kind" doc:"failover, switchover, handover or interruption"`
	Time          time.Time `json:"time" doc:"the time of its first phase"`
	From          string    `json:"from,omitempty"`
	To            string    `json:"to,omitempty"`
	Outcome       string    `json:"outcome" doc:"running, blocked, completed or failed"`
	Seconds       float64   `json:"seconds" doc:"the time from the first phase to the last"`
	OutageSeconds float64   `json:"outage_seconds,omitempty" doc:"how long clients could not write; absent if no witness observed the outage"`
}

// The roles of a member.
const (
	RolePrimary = "primary"
	RoleReplica = "replica"
	RoleAbsent  = "absent" // declared, but no key of it is there
)

// MemberView is a member as the API shows it.
type MemberView struct {
	Name             string   `json:"name"`
	Host             string   `json:"host,omitempty"`
	Role             string   `json:"role" enum:"primary,replica,absent"`
	State            string   `json:"state,omitempty" doc:"the state that Patroni reports"`
	Lag              *int64   `json:"lag,omitempty" doc:"the minimum replication lag in bytes of WAL, based on the members' reports; absent if unknown"`
	Position         Position `json:"position,omitempty" doc:"for a lease cluster: the last replication position that the member reported; lag uses the same unit"`
	Timeline         int64    `json:"timeline,omitempty"`
	Version          string   `json:"version,omitempty" doc:"the Patroni version"`
	Fenced           bool     `json:"fenced,omitempty" doc:"the member's host is confirmed off"`
	Ready            bool     `json:"ready" doc:"the member is a working primary, or a replica that can be promoted"`
	IneligibleReason string   `json:"ineligible_reason,omitempty" doc:"why the member cannot be promoted"`
	Promoted         bool     `json:"promoted,omitempty" doc:"the member is the primary, and reports that its promotion is complete"`

	Warnings    []string `json:"warnings,omitempty" doc:"for a lease cluster: questionable settings and conditions that do not block a failover"`
	Maintenance bool     `json:"maintenance,omitempty" doc:"the member's agent has confirmed maintenance mode"`
}
