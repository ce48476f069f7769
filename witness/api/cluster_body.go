package api

import "time"

// Explanation is why a cluster is as it is, and why nothing else happens.
type Explanation struct {
	Meta
	Cluster  string    `json:"cluster"`
	Sentence string    `json:"sentence" doc:"the outcome in one sentence"`
	Decisive string    `json:"decisive" doc:"the rule that settled it"`
	Findings []Finding `json:"findings" doc:"all rules that were evaluated"`
	Plan     *Decision `json:"plan,omitempty" doc:"what the leader decides from here"`
	Missing  []string  `json:"missing,omitempty" doc:"members that could not take over, each with the reason"`
	Do       []Remedy  `json:"do,omitempty" doc:"what a person has to do; nothing if it goes on by itself"`
}

// History is what happened to a cluster.
type History struct {
	Meta
	Cluster string   `json:"cluster"`
	Runs    []*Run   `json:"runs" doc:"newest last; docs/durations.md has the meaning of each phase"`
	Removed *Removed `json:"removed,omitempty" doc:"it is declared no more"`
}

// Removed says how a cluster was taken away whose history is kept.
type Removed struct {
	By    string    `json:"by,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	Epoch uint64    `json:"epoch" doc:"the last one; a later declaration goes on from it"`
}

// QnetdInfo is what a witness knows of its own qnetd port.
type QnetdInfo struct {
	Address      string  `json:"address" doc:"on which this witness listens; empty = it does not serve corosync"`
	TLS          string  `json:"tls" enum:"off,on,required"`
	CertRequired bool    `json:"client_certificate_required"`
	Clients      int     `json:"clients" doc:"connected to this witness"`
	Contact      float64 `json:"contact_limit" doc:"seconds without the leader after which it ends its sessions"`
}

// QnetdBody is the quorum device as corosync-qnetd-tool shows it, and more.
type QnetdBody struct {
	Meta
	Info     QnetdInfo      `json:"info"`
	Clients  int            `json:"clients" doc:"connected to all witnesses"`
	Active   int            `json:"active_clusters" doc:"clusters with a connected client"`
	MaxSize  int            `json:"max_size" doc:"bytes of a message, either way"`
	Clusters []QnetdCluster `json:"clusters"`
}

// QnetdCluster is one corosync cluster.
type QnetdCluster struct {
	Cluster    string      `json:"cluster" doc:"as declared here"`
	Name       string      `json:"name" doc:"cluster_name of corosync"`
	Algorithm  string      `json:"algorithm"`
	KeepActive bool        `json:"keep_active_partition" doc:"all clients ask for it"`
	TieBreaker string      `json:"tie_breaker"`
	Phase      string      `json:"phase" enum:"idle,waiting,nack,ack"`
	Run        uint64      `json:"run,omitempty" doc:"log index that began the present run"`
	Epoch      uint64      `json:"epoch"`
	Holder     string      `json:"holder,omitempty" doc:"nodes of the partition that has the vote"`
	NotVoting  string      `json:"not_voting,omitempty" doc:"why the device gives no full vote"`
	Text       string      `json:"text" doc:"the decision in one sentence"`
	Nodes      []QnetdNode `json:"nodes"`
}

// QnetdNode is one connected node.
type QnetdNode struct {
	Node          uint32   `json:"node"`
	Member        string   `json:"member"`
	Address       string   `json:"address"`
	Heartbeat     Duration `json:"heartbeat"`
	Config        []uint32 `json:"config"`
	ConfigVersion uint64   `json:"config_version,omitempty"`
	Ring          string   `json:"ring"`
	Members       []uint32 `json:"members"`
	Heuristics    string   `json:"heuristics"`
	AtMembership  string   `json:"heuristics_membership"`
	Regular       string   `json:"heuristics_regular"`
	TLS           bool     `json:"tls"`
	Verified      bool     `json:"certificate_verified"`
	Vote          string   `json:"vote" doc:"last vote of any message"`
	LastVote      string   `json:"last_vote" doc:"last ACK or NACK"`
	Owner         string   `json:"owner" doc:"witness that has the connection"`
	Age           float64  `json:"age" doc:"seconds of cluster time since it connected"`
	Quorate       bool     `json:"quorate" doc:"what it says of itself"`
	Silent        float64  `json:"silent_limit" doc:"seconds of silence after which its witness ends the session"`
	OwnerSilent   float64  `json:"owner_limit" doc:"seconds of silence of its witness after which the leader ends it"`
}

// LeaseAnswer is what a member of a lease is told.
type LeaseAnswer struct {
	Meta
	LeaseResponse
}

// Batch is for a program with many leases.
type Batch struct {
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
	Effect Effect `json:"effect" enum:"none,pending,begun,done,unknown" doc:"as in the answer to an order"`
}

// RequestsBody has the requests that are kept.
type RequestsBody struct {
	Meta
	More
	Requests []RequestView `json:"requests" doc:"newest first; 100 without a limit"`
}

// HolderLease is the lease by which the holder lives.
type HolderLease struct {
	TTL  int64    `json:"ttl" doc:"seconds"`
	Left *float64 `json:"left,omitempty" doc:"seconds until it ends without a renewal; 0 if it is dead. Only the leader knows that of a living one"`
}

// PathView is one way to power a host off.
type PathView struct {
	Host   string `json:"host"`
	Device string `json:"device"`
	Driver string `json:"driver"`
	Level  int    `json:"level,omitempty"`
	Proven bool   `json:"proven" doc:"its reading has followed the host, so it is surely its own"`
	Word   string `json:"word" enum:"proven,unproven,wrong,unreachable,passive,none" doc:"passive: a person or a watchdog, which no witness can switch; none: the host has no device"`
	Text   string `json:"text"`
}

// NameView is the answer to one DNS question.
type NameView struct {
	Name   string   `json:"name"`
	Type   string   `json:"type"`
	TTL    int      `json:"ttl" doc:"seconds; 0 without values"`
	Values []string `json:"values"`
	Text   string   `json:"text,omitempty" doc:"why it is not the usual answer"`
}

// LagBody is how far the standbys of a cluster were behind, as this witness has seen it.
type LagBody struct {
	Meta
	Unit string `json:"unit" doc:"bytes of WAL; or positions, whatever the members of a lease count"`
	LagHistory
}

// SwitchoverOrder asks for the holder of a cluster to change in good order.
type SwitchoverOrder struct {
	To       string   `json:"to,omitempty" maxLength:"63" doc:"the member that shall take over; without it, the one with the least lag"`
	By       string   `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason   string   `json:"reason" doc:"why, for the record"`
	Key      string   `json:"key,omitempty" maxLength:"500" doc:"as the header Idempotency-Key, but shared by all who give orders for the cluster, and kept only with the latest 500 requests"`
	Override []string `json:"override,omitempty" doc:"ids of the rules to override; each must be named"`
	Wait     string   `json:"wait,omitempty" doc:"answer when it is over, or after this time, such as 60s; at most 5m"`
	Timeout  string   `json:"timeout,omitempty" doc:"give the order up if it is not begun this long after it came; 30s without it, at most 24h"`
}

// ApprovalOrder is the word of a second person.
type ApprovalOrder struct {
	By     string `json:"by,omitempty" doc:"the person who agrees, or does not; another one than who asked; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
	Wait   string `json:"wait,omitempty" doc:"answer when it is over, or after this time, such as 90s; at most 5m"`
}

// RunList has the latest runs of all clusters that its reader may see.
type RunList struct {
	Meta
	Runs []RunRow `json:"runs" doc:"newest first"`
}

// RunRow is a run in one line.
type RunRow struct {
	Cluster string    `json:"cluster"`
	ID      uint64    `json:"id"`
	Kind    string    `json:"kind" doc:"failover, switchover, handover or interruption"`
	Time    time.Time `json:"time" doc:"the time of its first phase"`
	From    string    `json:"from,omitempty"`
	To      string    `json:"to,omitempty"`
	Outcome string    `json:"outcome" doc:"running, held, completed or failed"`
	Seconds float64   `json:"seconds" doc:"from the first phase to the last"`
	Outage  float64   `json:"outage_seconds,omitempty" doc:"how long clients could not write; absent if no witness could see that"`
}

// The roles of a member.
const (
	RolePrimary = "primary"
	RoleReplica = "replica"
	RoleAbsent  = "absent" // declared, but no key of it is there
)

// MemberView is a member as the API shows it.
type MemberView struct {
	Name     string   `json:"name"`
	Host     string   `json:"host,omitempty"`
	Role     string   `json:"role" enum:"primary,replica,absent"`
	State    string   `json:"state,omitempty" doc:"as Patroni says"`
	Lag      *int64   `json:"lag,omitempty" doc:"bytes of WAL that it is behind at least, by what the members report; nothing when unknown"`
	Position Position `json:"position,omitempty" doc:"of a member of a lease, as it said last; its lag is in the same unit"`
	Timeline int64    `json:"timeline,omitempty"`
	Version  string   `json:"version,omitempty" doc:"of Patroni"`
	Fenced   bool     `json:"fenced,omitempty" doc:"its host is proven or confirmed off"`
	Ready    bool     `json:"ready" doc:"it serves, or could take over"`
	Unfit    string   `json:"unfit,omitempty" doc:"why it could not take over"`

	Warnings    []string `json:"warnings,omitempty" doc:"of a member of a lease cluster: questionable settings and conditions that do not block a failover"`
	Maintenance bool     `json:"maintenance,omitempty" doc:"the member's agent has confirmed maintenance mode"`
}
