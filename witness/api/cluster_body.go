package api

import "time"

// Explanation lists the failover rules that were evaluated for a cluster. It shows why the cluster
// is in its current state, and why the witnesses take no other action.
type Explanation struct {
	Meta
	Cluster      string    `json:"cluster"`
	Summary      string    `json:"summary" doc:"one sentence that explains the cluster's current state"`
	DecisiveRule string    `json:"deciding_rule" doc:"the ID of the rule in 'findings' that led to the conclusion in 'summary'"`
	Findings     []Finding `json:"findings" doc:"all rules that were evaluated"`
	Decision     *Decision `json:"plan,omitempty" doc:"what the witnesses plan to do next for this cluster, and why"`
	Ineligible   []string  `json:"ineligible,omitempty" doc:"the members that cannot be promoted, each with the reason"`
	NextSteps    []Remedy  `json:"next_steps,omitempty" doc:"what an operator has to do; absent if no action is needed"`
}

// ClusterHistory lists the failovers and switchovers of a cluster.
type ClusterHistory struct {
	Meta
	Cluster     string          `json:"cluster"`
	Transitions []*Transition   `json:"runs" doc:"failovers and switchovers, newest last"`
	Removed     *ClusterRemoval `json:"removed,omitempty" doc:"who removed the cluster from the configuration, and when; absent if the cluster is still configured"`
}

// ClusterRemoval records who removed a cluster from the configuration, and when. The history of a
// removed cluster is kept.
type ClusterRemoval struct {
	By    string    `json:"by,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	Epoch uint64    `json:"epoch" doc:"the cluster's epoch (a counter of primary changes) when the cluster was removed. If you add the cluster again, the counter continues from this value"`
}

// QnetdInfo describes this witness's qnetd port, on which it acts as the quorum device of corosync
// clusters.
type QnetdInfo struct {
	Address string `json:"address" doc:"the address on which this witness accepts quorum device (qnetd) connections; empty if that port is disabled"`
	TLS     string `json:"tls" enum:"off,on,required"`
	// CertRequired is true if clients must present a TLS certificate.
	CertRequired   bool    `json:"client_certificate_required"`
	Clients        int     `json:"clients" doc:"the number of corosync-qdevice clients connected to this witness"`
	ContactTimeout float64 `json:"contact_limit" doc:"how many seconds this witness may be out of contact with the Raft leader. After that, it disconnects its corosync-qdevice clients"`
}

// QnetdBody is the status of the quorum device. It includes the information that
// corosync-qnetd-tool shows.
type QnetdBody struct {
	Meta
	Info           QnetdInfo      `json:"info"`
	Clients        int            `json:"clients" doc:"the total number of corosync-qdevice clients connected to the witnesses"`
	ActiveClusters int            `json:"active_clusters" doc:"the number of clusters with at least one connected corosync-qdevice client"`
	MaxSize        int            `json:"max_size" doc:"the maximum size of a sent or received message, in bytes"`
	Clusters       []QnetdCluster `json:"clusters"`
}

// QnetdCluster is the voting state of one corosync cluster.
type QnetdCluster struct {
	Cluster string `json:"cluster" doc:"the name of the cluster in Quorate"`
	Name    string `json:"name" doc:"the cluster_name in corosync.conf"`
	// Algorithm is the voting algorithm, which corosync.conf sets in quorum.device.net.algorithm.
	Algorithm           string `json:"algorithm"`
	KeepActivePartition bool   `json:"keep_active_partition" doc:"true if all corosync-qdevice clients of this cluster have enabled the corosync option keep_active_partition_tie_breaker"`
	// TieBreaker selects among equal partitions. corosync.conf sets it in
	// quorum.device.net.tie_breaker.
	TieBreaker string `json:"tie_breaker"`
	// Phase is the progress of the current voting round.
	Phase      string `json:"phase" enum:"idle,waiting,nack,ack"`
	RoundIndex uint64 `json:"run,omitempty" doc:"the ID of the current voting round, in which the quorum device decides which partition gets its vote. The ID is the Raft log index at which the round started"`
	// Epoch is a counter that increases whenever a partition acquires the vote.
	Epoch        uint64      `json:"epoch"`
	Partition    string      `json:"partition,omitempty" doc:"the nodes in the network partition that currently has the quorum device's vote"`
	NoVoteReason string      `json:"not_voting,omitempty" doc:"the reason why some or all nodes do not get the quorum device's vote"`
	Text         string      `json:"text" doc:"the quorum device's decision about its vote, in one sentence"`
	Nodes        []QnetdNode `json:"nodes"`
}

// QnetdNode is a corosync node that is connected to the quorum device.
type QnetdNode struct {
	// Node is the corosync node ID.
	Node uint32 `json:"node"`
	// Member is the name of the node in Quorate.
	Member string `json:"member"`
	// Address is the address from which the node connected.
	Address string `json:"address"`
	// Heartbeat is the heartbeat interval of the node's session.
	Heartbeat Duration `json:"heartbeat"`
	// ConfigNodes lists the node IDs in the node's corosync.conf.
	ConfigNodes []uint32 `json:"config"`
	// ConfigVersion is the config_version in the node's corosync.conf.
	ConfigVersion uint64 `json:"config_version,omitempty"`
	// Ring is the ID of the corosync membership that the node last reported.
	Ring string `json:"ring"`
	// Members lists the node IDs in that membership.
	Members []uint32 `json:"members"`
	// Heuristics is the latest result of the node's own health checks. It is the newer of
	// MembershipHeuristics and RegularHeuristics.
	Heuristics string `json:"heuristics"`
	// MembershipHeuristics is the result that the node sent with its last membership change.
	MembershipHeuristics string `json:"heuristics_membership"`
	// RegularHeuristics is the result of the node's last periodic check.
	RegularHeuristics string `json:"heuristics_regular"`
	// TLS is true if the connection is encrypted.
	TLS bool `json:"tls"`
	// CertificateVerified is true if the witness has verified the node's client certificate.
	CertificateVerified bool    `json:"certificate_verified"`
	Vote                string  `json:"vote" doc:"the quorum device's last reply to the node. ACK grants the vote, and NACK denies it. Other replies, such as WAIT_FOR_REPLY, decide nothing, so see 'last_vote' instead"`
	LastVote            string  `json:"last_vote" doc:"the last decision that the quorum device sent to the node: ACK (the node has the vote) or NACK (it does not)"`
	Witness             string  `json:"witness" doc:"the witness to which the node is connected"`
	Age                 float64 `json:"age" doc:"seconds since the node connected, measured by the witnesses' internal clock"`
	Quorate             bool    `json:"quorate" doc:"whether the node reports that it has quorum"`
	NodeTimeout         float64 `json:"node_timeout" doc:"how many seconds the witness waits for a message from the node before it disconnects the node"`
	WitnessTimeout      float64 `json:"witness_timeout" doc:"how many seconds the node's witness may be out of contact with the Raft leader. After that, the node counts as disconnected"`
}

// LeaseBody is the HTTP response to a member's call to acquire, renew or release a lease.
type LeaseBody struct {
	Meta
	LeaseResponse
}

// BatchRequest acquires or renews up to [MaxBatch] leases in one request.
type BatchRequest struct {
	Calls []BatchCall `json:"calls" minItems:"1" maxItems:"200"`
}

// MaintenanceRequest starts or ends the maintenance mode of a lease cluster.
type MaintenanceRequest struct {
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason" minLength:"1" doc:"the reason for the request, which is recorded in the audit log"`
}

// MaintenanceResponse confirms a [MaintenanceRequest]. The agents learn of the change with their
// next lease renewal.
type MaintenanceResponse struct {
	Meta
	Cluster     string `json:"cluster"`
	Maintenance bool   `json:"maintenance" doc:"whether the cluster is now in maintenance mode"`
}

// RequestView is a [Request] in a list, together with its effect so far.
type RequestView struct {
	*Request
	// Effect is what the request has changed so far; see effect in the response to POST /v1/fences.
	Effect Effect `json:"effect" enum:"none,pending,started,done,unknown"`
}

// RequestsBody lists the power and switchover requests that are still stored.
type RequestsBody struct {
	Meta
	Pagination
	Requests []RequestView `json:"requests" doc:"the power and switchover requests, newest first; by default, at most 100 are returned"`
}

// PrimaryLease describes the lease that the primary must renew to keep its role.
type PrimaryLease struct {
	TTL int64 `json:"ttl" doc:"the time to live of the lease, in seconds"`
	// SecondsLeft is the number of seconds until the lease expires unless it is renewed; 0 if it
	// has expired or was revoked. Only the Raft leader reports it for a valid lease.
	SecondsLeft *float64 `json:"seconds_left,omitempty"`
}

// FencePathView is the status of one fence device that can power a host off.
type FencePathView struct {
	Host   string `json:"host"`
	Device string `json:"device"`
	// Driver is the type of the fence device.
	Driver string `json:"driver"`
	// Level is the fencing level of the device. Levels are tried in ascending order.
	Level  int  `json:"level,omitempty"`
	Tested bool `json:"tested" doc:"true if an earlier power-off has shown that the fence device controls this host"`
	// Status is the state of the fence path. passive: a manual procedure or a watchdog, which no
	// witness can switch. wrong: the device reported off while the host was running. none: the host
	// has no fence device.
	Status string `json:"status" enum:"tested,untested,wrong,unreachable,passive,storage,none"`
	// Text describes the status for operators.
	Text string `json:"text"`
}

// DNSNameView is the current response to a DNS query for one name and record type.
type DNSNameView struct {
	Name string `json:"name"`
	// Type is the DNS record type, such as A.
	Type string `json:"type"`
	TTL  int    `json:"ttl" doc:"the TTL of the DNS records, in seconds; 0 if there are no records"`
	// Values has the data of the returned records.
	Values []string `json:"values"`
	Text   string   `json:"text,omitempty" doc:"the error code or explanation that came with the DNS response; absent for a normal response"`
}

// LagBody is the recent replication lag of a cluster's replicas, as this witness has observed it.
type LagBody struct {
	Meta
	Unit string `json:"unit" doc:"the unit of the lag values. For PostgreSQL, it is bytes of WAL. For other services, it is the unit in which the members report their replication progress"`
	LagHistory
}

// SwitchoverRequest asks the primary of a cluster to hand its role gracefully to a replica.
type SwitchoverRequest struct {
	To     string `json:"to,omitempty" maxLength:"63" doc:"the member to promote; by default, the replica with the least lag"`
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
	// IdempotencyKey is an idempotency key like the Idempotency-Key header, but shared by all
	// clients of the cluster and stored only for the latest 500 requests.
	IdempotencyKey string   `json:"key,omitempty" maxLength:"500"`
	Override       []string `json:"override,omitempty" doc:"the IDs of the safety rules to override for this switchover"`
	Wait           string   `json:"wait,omitempty" doc:"how long to wait for the result before responding, such as 60s; the maximum is 5m"`
	// Timeout cancels the request if it has not started within this time; the default is 30s and
	// the maximum is 24h.
	Timeout string `json:"timeout,omitempty"`
}

// ApprovalRequest approves or denies a request that needs the consent of a second user.
type ApprovalRequest struct {
	// By is the user who approves or denies, who must not be the author of the request; an
	// authenticated principal is recorded under its own name.
	By     string `json:"by,omitempty"`
	Reason string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
	Wait   string `json:"wait,omitempty" doc:"how long to wait for the result before responding, such as 90s; the maximum is 5m"`
}

// TransitionList lists the latest failovers and switchovers of all clusters that the caller may
// see.
type TransitionList struct {
	Meta
	Transitions []TransitionSummary `json:"runs" doc:"the failovers and switchovers, newest first"`
}

// TransitionSummary is the short form of a [Transition], which is one failover or switchover.
type TransitionSummary struct {
	Cluster string `json:"cluster"`
	// ID is the Raft log index at which the transition started.
	ID   uint64    `json:"id"`
	Kind string    `json:"kind" doc:"what happened: 'failover', 'switchover', 'handover' or 'interruption'. In a handover, the primary stepped down on its own, and another member took over. In an interruption, writes stopped for a while, but the primary did not change"`
	Time time.Time `json:"time" doc:"the start of the failover or switchover, which is the time of its first recorded phase"`
	// From is the previous primary, and To is its successor.
	From          string  `json:"from,omitempty"`
	To            string  `json:"to,omitempty"`
	Outcome       string  `json:"outcome" doc:"the state of the failover or switchover: running, blocked, completed or failed"`
	Seconds       float64 `json:"seconds" doc:"the duration of the failover or switchover in seconds, from its first recorded phase to its last"`
	OutageSeconds float64 `json:"outage_seconds,omitempty" doc:"how long clients could not write, in seconds; absent if no witness observed the outage"`
}

// These are the values of [MemberView.Role].
const (
	RolePrimary = "primary"
	RoleReplica = "replica"
	RoleAbsent  = "absent" // The member is configured, but does not report to the witnesses.
	// RoleCoPrimary is a member of a multi-primary pair that accepts writes without the lease.
	RoleCoPrimary = "co-primary"
)

// MemberView is the status of one member (database node) of a cluster.
type MemberView struct {
	Name     string   `json:"name"`
	Host     string   `json:"host,omitempty"`
	Role     string   `json:"role" enum:"primary,co-primary,replica,absent"`
	State    string   `json:"state,omitempty" doc:"the state that Patroni reports"`
	Lag      *int64   `json:"lag,omitempty" doc:"the member's replication lag in bytes of WAL; absent if unknown. The value comes from the members' periodic reports, so the real lag may be higher"`
	Position Position `json:"position,omitempty" doc:"the replication position that the member last reported; set only for clusters that use witness-agent or the lease API"`
	// Timeline is the PostgreSQL timeline that Patroni reports.
	Timeline         int64  `json:"timeline,omitempty"`
	Version          string `json:"version,omitempty" doc:"the Patroni version"`
	Fenced           bool   `json:"fenced,omitempty" doc:"true if the member's host is confirmed off, or was fenced from Ceph"`
	Ready            bool   `json:"ready" doc:"true if the member is a working primary, or a replica that can be promoted"`
	IneligibleReason string `json:"ineligible_reason,omitempty" doc:"why the member cannot be promoted"`
	Promoted         bool   `json:"promoted,omitempty" doc:"true if the member is the primary and has reported that its promotion is complete"`

	Warnings    []string `json:"warnings,omitempty" doc:"risky settings and other problems that do not block a failover; only for clusters that use witness-agent or the lease API"`
	Maintenance bool     `json:"maintenance,omitempty" doc:"true if the member's agent has acknowledged that the cluster is in maintenance mode"`
}
