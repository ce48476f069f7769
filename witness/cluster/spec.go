package cluster

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// The values of the policies of a cluster.
const (
	FencingRequired = "required" // no release without proof; the default
	FencingNone     = "none"     // leases behave as in etcd

	// Of Patroni and lease clusters:
	FencingSelf = "self" // no fence devices: only a watchdog or synchronous replication is evidence

	// Of corosync clusters:
	FencingOff       = "off"        // the witnesses power nothing off
	FencingOnRequest = "on-request" // when the side that has the vote asks; the default
	FencingProactive = "proactive"  // whoever lost the vote is powered off

	FastFailoverOff     = "off"     // wait for the lease to expire
	FastFailoverObserve = "observe" // say what fast fencing would have done
	FastFailoverOn      = "on"      // fail over as soon as two kinds of signal agree; the default

	UnconfirmedBlock       = "block"        // without evidence the failover is blocked; the default
	UnconfirmedLeaseExpiry = "lease-expiry" // assume that the primary has stopped when its lease has expired
)

// ClusterSpec declares a cluster and its policy.
// Each kind has its own part, and rejects the parts of the other kinds.
type ClusterSpec struct {
	Name                 string `json:"name" yaml:"name"`
	Kind                 string `json:"kind" yaml:"kind"` // see Kind; it cannot be changed later
	PatroniSpec          `yaml:",inline"`
	Zone                 string          `json:"zone,omitempty" yaml:"zone,omitempty"`                                     // in which DNS names its roles; "" = none
	Fencing              string          `json:"fencing,omitempty" yaml:"fencing,omitempty"`                               // its values, and its default, depend on the kind
	FastFailover         string          `json:"fast_failover,omitempty" yaml:"fast_failover,omitempty"`                   // whether a power-off waits for the end of the lease
	OnUnconfirmedFencing string          `json:"on_unconfirmed_fencing,omitempty" yaml:"on_unconfirmed_fencing,omitempty"` // what happens when there is no evidence that the primary has stopped
	SelfFencingMargin    entry.Duration  `json:"self_fencing_margin,omitempty" yaml:"self_fencing_margin,omitempty"`       // extra delay before evidence that rests on time is accepted
	DNSWhenNoPrimary     string          `json:"dns_when_no_primary,omitempty" yaml:"dns_when_no_primary,omitempty"`       // DNS: nodata, servfail, last-good
	MaxStale             entry.Duration  `json:"max_stale,omitempty" yaml:"max_stale,omitempty"`                           // DNS: how old an answer may be
	Tier                 string          `json:"tier,omitempty" yaml:"tier,omitempty"`                                     // how much it matters; see Tier
	Approval             string          `json:"approval,omitempty" yaml:"approval,omitempty"`                             // by a second person: none, overrides, two-person
	ApprovalTimeout      entry.Duration  `json:"approval_timeout,omitempty" yaml:"approval_timeout,omitempty"`             // how long an order waits for it; default 15m
	FenceLimit           int             `json:"fence_limit,omitempty" yaml:"fence_limit,omitempty"`                       // power-offs of one host within FenceWindow
	FenceWindow          entry.Duration  `json:"fence_window,omitempty" yaml:"fence_window,omitempty"`                     // default 10m
	AcceptedEvidence     []host.Evidence `json:"accepted_evidence,omitempty" yaml:"accepted_evidence,omitempty"`           // grades of evidence that end an epoch; see Unlocking
	CorosyncSpec         `yaml:",inline"`
	Members              []MemberSpec `json:"members" yaml:"members"`

	// What its names answer on a bad day; what is not said follows DNSWhenNoPrimary and MaxStale.
	PrimaryDNSPolicy host.DNSPolicy `json:"primary_dns_policy,omitzero" yaml:"primary_dns_policy,omitempty"`
	ReplicaDNSPolicy host.DNSPolicy `json:"replica_dns_policy,omitzero" yaml:"replica_dns_policy,omitempty"`

	LeaseSpec `yaml:",inline"`

	// PowerOn is PowerOnAuto (the default) or PowerOnManual.
	PowerOn string `json:"power_on,omitempty" yaml:"power_on,omitempty"`

	DependsOn []string `json:"depends_on,omitempty" yaml:"depends_on,omitempty"` // clusters that it needs: plans move those first
}

// PatroniSpec has the settings that only clusters of the kind patroni accept.
type PatroniSpec struct {
	Namespace string `json:"namespace,omitempty" yaml:"namespace,omitempty"` // Patroni's; default "service"
	Scope     string `json:"scope,omitempty" yaml:"scope,omitempty"`         // Patroni's; default Name
}

// CorosyncSpec has the settings that only clusters of the kind corosync accept.
type CorosyncSpec struct {
	CorosyncClusterName string `json:"corosync_cluster_name,omitempty" yaml:"corosync_cluster_name,omitempty"` // corosync's cluster_name; default Name
	WaitForAll          string `json:"wait_for_all,omitempty" yaml:"wait_for_all,omitempty"`                   // corosync's; "no" = declared to be off; default "yes"
	StrictLMS           string `json:"strict_lms,omitempty" yaml:"strict_lms,omitempty"`                       // "yes" = lms as stock corosync-qnetd has it
}

// LeaseSpec has the settings that only clusters of the kind lease accept.
type LeaseSpec struct {
	TTL             entry.Duration `json:"ttl,omitempty" yaml:"ttl,omitempty"`                             // of a member's session; default 10s
	GracePeriod     entry.Duration `json:"grace_period,omitempty" yaml:"grace_period,omitempty" zero:"ok"` // from the end of the lease to the power-off
	SelfFencing     string         `json:"self_fencing,omitempty" yaml:"self_fencing,omitempty"`           // the weakest self-fencing that is accepted: watchdog, or software as an assumption
	PreferredSite   string         `json:"preferred_site,omitempty" yaml:"preferred_site,omitempty"`       // site whose members have a head start
	ColocationGroup string         `json:"colocation_group,omitempty" yaml:"colocation_group,omitempty"`   // leases of one group are never held on different hosts
	MaxLag          uint64         `json:"max_lag,omitempty" yaml:"max_lag,omitempty"`                     // that a successor may have, in the unit of positions; 0 = any
	SRVService      string         `json:"srv_service,omitempty" yaml:"srv_service,omitempty"`             // in the names of its SRV records

	// MaxLagTime is how long a replica may be disconnected or behind and still be promoted.
	MaxLagTime entry.Duration `json:"max_lag_time,omitempty" yaml:"max_lag_time,omitempty"`
	// PromoteTimeout is how long a promotion may take before it is rolled back.
	PromoteTimeout entry.Duration `json:"promote_timeout,omitempty" yaml:"promote_timeout,omitempty"`
}

// MemberSpec says on which host a member of a cluster runs.
type MemberSpec struct {
	Name   string `json:"name" yaml:"name"`
	Host   string `json:"host" yaml:"host"`
	Port   uint16 `json:"port,omitempty" yaml:"port,omitempty"`       // of the service; default 5432
	NodeID uint32 `json:"node_id,omitempty" yaml:"node_id,omitempty"` // corosync's nodeid

	// DNSRecords has further records for the names of the roles that the member has, as TargetSpec.DNSRecords.
	DNSRecords map[string]string `json:"dns_records,omitempty" yaml:"dns_records,omitempty"`
}

// Prefix returns the key prefix that a Patroni cluster lives under, ending in
// a slash: Patroni's "/<namespace>/<scope>/".
func (c *ClusterSpec) Prefix() string {
	ns, scope := c.Namespace, c.Scope
	for len(ns) > 0 && ns[0] == '/' {
		ns = ns[1:]
	}
	for len(ns) > 0 && ns[len(ns)-1] == '/' {
		ns = ns[:len(ns)-1]
	}
	if ns == "" {
		ns = "service"
	}
	if scope == "" {
		scope = c.Name
	}
	return "/" + ns + "/" + scope + "/"
}

// QnetdName returns the cluster_name under which corosync knows the cluster.
func (c *ClusterSpec) QnetdName() string {
	if c.CorosyncClusterName != "" {
		return c.CorosyncClusterName
	}
	return c.Name
}

// Member returns the declared member called name, or nil.
func (c *ClusterSpec) Member(name string) *MemberSpec {
	for i := range c.Members {
		if c.Members[i].Name == name {
			return &c.Members[i]
		}
	}
	return nil
}

// MemberOn returns the declared member on a host, or nil.
func (c *ClusterSpec) MemberOn(host string) *MemberSpec {
	if i := slices.IndexFunc(c.Members, func(m MemberSpec) bool { return m.Host == host }); i >= 0 {
		return &c.Members[i]
	}
	return nil
}

// HasDNSRecords says whether a member has records of its own.
func (c *ClusterSpec) HasDNSRecords() bool {
	return slices.ContainsFunc(c.Members, func(m MemberSpec) bool { return len(m.DNSRecords) > 0 })
}

// hostOf returns "" for a member that is not declared.
func hostOf(spec *ClusterSpec, member string) string {
	if m := spec.Member(member); m != nil {
		return m.Host
	}
	return ""
}
