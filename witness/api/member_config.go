package api

import "time"

// These constants are the timing and the limits of a [MemberConfigReport].
const (
	// MemberReportInterval is the time between two reports of an agent.
	MemberReportInterval = 15 * time.Second
	// MaxMemberReportBytes limits the size of an encoded report.
	MaxMemberReportBytes = 256 << 10
	// MaxConfigItems limits the items of one source.
	MaxConfigItems = 2000
	// MaxConfigNameBytes limits the name of a source or an item.
	MaxConfigNameBytes = 600
	// MaxConfigValueBytes limits the value of an item. An agent sends the hash of a longer value.
	MaxConfigValueBytes = 8192
	// MaxReportedSlots limits the logical replication slots of one member.
	MaxReportedSlots = 200
)

// These are the names of the sources in a [MemberConfigReport].
const (
	SourcePostgreSQL = "postgresql"
	SourceMariaDB    = "mariadb"
	SourceRedis      = "redis"
	SourceCorosync   = "corosync"
	SourceNftables   = "nftables"
	// SourceFilePrefix is followed by the name of a file. Each file is a source of its own.
	SourceFilePrefix = "file:"
)

// HashedValuePrefix starts a value that an agent has replaced with a keyed hash.
const HashedValuePrefix = "hmac:"

// MemberConfigReport is an agent's report about the configuration of one member. It is not stored
// in the Raft log.
type MemberConfigReport struct {
	Host     string          `json:"host" minLength:"1" maxLength:"63" doc:"the host of the agent that sends this report"`
	Digest   string          `json:"digest" minLength:"1" maxLength:"64" doc:"a fingerprint of the member's configuration; it changes whenever the content of the 'sources' field changes"`
	KeyID    string          `json:"key_id,omitempty" maxLength:"64" doc:"the ID of the key with which the agent hashes configuration values. Hashed values are compared only between members that use the same key"`
	Sources  []ConfigSource  `json:"sources,omitempty" maxItems:"64" doc:"the parts of the member's configuration, such as its database settings or a file. The agent may omit this list if nothing has changed since its last report"`
	Postgres *PostgresReport `json:"postgres,omitempty" doc:"the logical replication slots of the member's PostgreSQL server; absent if the agent has not queried PostgreSQL successfully"`
}

// ConfigSource is one part of a member's configuration, such as the settings of its database.
type ConfigSource struct {
	Name  string       `json:"name" minLength:"1" maxLength:"600" doc:"the name of the configuration source: postgresql, mariadb, redis, corosync, nftables or file:NAME"`
	Error string       `json:"error,omitempty" doc:"why the agent could not read this part of the member's configuration"`
	Items []ConfigItem `json:"items,omitempty" maxItems:"2000"`
}

// ConfigItem is one setting, one nftables object or one property of a file.
type ConfigItem struct {
	Name  string `json:"name" maxLength:"600"`
	Value string `json:"value" maxLength:"8192" doc:"the value of the setting, nftables object or file property. If the agent hashes the value, this field contains only the hash, with the prefix 'hmac:'"`
}

// PostgresReport describes the logical replication slots of one PostgreSQL server.
type PostgresReport struct {
	InRecovery         bool           `json:"in_recovery,omitempty"`
	HotStandbyFeedback bool           `json:"hot_standby_feedback,omitempty"`
	Slots              []ReportedSlot `json:"slots,omitempty" maxItems:"200"`
}

// ReportedSlot is a logical replication slot, as the view pg_replication_slots shows it.
type ReportedSlot struct {
	Name        string `json:"name" maxLength:"63"`
	Database    string `json:"database,omitempty" maxLength:"63"`
	Plugin      string `json:"plugin,omitempty" maxLength:"63"`
	Active      bool   `json:"active,omitempty"`
	Temporary   bool   `json:"temporary,omitempty"`
	Failover    bool   `json:"failover,omitempty" doc:"true for a failover slot of PostgreSQL 17 or later"`
	Synced      bool   `json:"synced,omitempty" doc:"true if PostgreSQL has synchronized the slot from the primary"`
	Invalidated string `json:"invalidated,omitempty" maxLength:"63" doc:"why the slot can no longer be used"`
}

// MemberConfigResponse is the response to a [MemberConfigReport].
type MemberConfigResponse struct {
	Meta
	NeedsSources bool `json:"needs_sources" doc:"true if the agent must resend its report with the member's full configuration in the 'sources' field"`
}

// These are the values of [ClusterDrift.Status].
const (
	DriftDisabled = "disabled" // The cluster does not set drift.enabled.
	DriftUnknown  = "unknown"  // No unexpected difference was found, but something was not compared.
	DriftFound    = "drifted"  // At least one difference is not expected.
	DriftNone     = "in-sync"  // Everything was compared, and all differences are expected.
)

// ClusterDrift is the result of comparing the configuration of a cluster's members.
type ClusterDrift struct {
	Cluster     string             `json:"cluster"`
	Status      string             `json:"status" enum:"disabled,unknown,drifted,in-sync" doc:"the result of comparing the members' configurations. 'unknown' means that the comparison is incomplete, and has found no drift so far"`
	Members     []string           `json:"members"`
	Sources     []string           `json:"sources" doc:"the configuration sources (such as postgresql or a file) that were compared between at least two members"`
	Differences []MemberDifference `json:"differences" doc:"the unexpected differences between the members' configurations (drift)"`
	Expected    []MemberDifference `json:"expected" doc:"the expected differences between the members, as listed in the cluster's configuration"`
	Unknown     []string           `json:"unknown" doc:"one message for each member or configuration source (such as a file) that could not be compared, with the reason"`
}

// MemberDifference is one item whose value differs between members.
type MemberDifference struct {
	Item   string        `json:"item" doc:"the setting that differs, in the form SOURCE:NAME, such as postgresql:work_mem"`
	Values []MemberValue `json:"values" doc:"the value of the setting on each member that was compared"`
	Reason string        `json:"reason,omitempty" doc:"why the difference is expected"`
}

// MemberValue is the value of an item on one member.
type MemberValue struct {
	Member string   `json:"member"`
	Lines  []string `json:"lines" doc:"the value of the setting on this member, as a list of lines. The list is empty if the member does not have the setting. A hashed value starts with 'hmac:'"`
}

// ClusterDriftBody is the drift between the members of one cluster.
type ClusterDriftBody struct {
	Meta
	ClusterDrift
}

// ClusterDriftList is the drift of each cluster that the caller may read.
type ClusterDriftList struct {
	Meta
	Clusters []ClusterDrift `json:"clusters"`
}

// These are the values of [LogicalSlot.Survives].
const (
	SlotSurvives = "yes"
	SlotIsLost   = "no"
	SlotUnknown  = "unknown"
)

// LogicalSlots lists the logical replication slots of a cluster's primary.
type LogicalSlots struct {
	Cluster string        `json:"cluster"`
	Primary string        `json:"primary,omitempty"`
	Unknown string        `json:"unknown,omitempty" doc:"the reason why the primary's replication slots could not be listed. The primary may then have slots that are not shown"`
	Slots   []LogicalSlot `json:"slots"`
}

// LogicalSlot is a logical replication slot on the primary.
type LogicalSlot struct {
	Name     string `json:"name"`
	Database string `json:"database"`
	Plugin   string `json:"plugin"`
	Active   bool   `json:"active" doc:"true if a consumer is connected"`
	Survives string `json:"survives" enum:"yes,no,unknown" doc:"whether the slot would survive a failover. It survives if every promotable replica has a usable copy"`
	Reason   string `json:"reason"`
	Remedy   string `json:"remedy,omitempty" doc:"what an operator should do if the slot would not survive a failover"`
}

// LogicalSlotsBody is the response with the logical replication slots of a cluster.
type LogicalSlotsBody struct {
	Meta
	LogicalSlots
}
