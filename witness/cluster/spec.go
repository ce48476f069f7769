package cluster

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// The values of the policies of a cluster.
const (
	// A primary is released only on evidence that it has stopped. This is the default.
	FencingRequired = "required"
	FencingNone     = "none" // Leases behave as in etcd.

	// FencingSelf applies only to Patroni and lease clusters.
	FencingSelf = "self" // Without fence devices, only a watchdog or synchronous replication is evidence.

	// The next three values apply only to corosync clusters.
	FencingOff       = "off"        // The witnesses power no host off.
	FencingOnRequest = "on-request" // The partition with the vote may request fencing. This is the default.
	FencingProactive = "proactive"  // A node that has lost the vote is powered off.

	FastFailoverOff     = "off"     // A failover waits for the lease to expire.
	FastFailoverObserve = "observe" // The witnesses only report what fast failover would have done.
	FastFailoverOn      = "on"      // A failover starts once two kinds of signal agree. This is the default.

	UnconfirmedBlock = "block" // Without evidence, the failover is blocked. This is the default.
	// The primary is assumed to have stopped when its lease has expired.
	UnconfirmedLeaseExpiry = "lease-expiry"
)

// ClusterSpec is the configuration of a cluster, including its policies. Each kind has its own
// embedded part, and rejects the parts of the other kinds.
type ClusterSpec struct {
	Name string `json:"name" yaml:"name"`
	// Kind is the name of a [Kind]. It cannot be changed later.
	Kind        string `json:"kind" yaml:"kind"`
	PatroniSpec `yaml:",inline"`
	// Zone is the DNS zone that contains the names of the cluster's roles, or "" for none.
	Zone string `json:"zone,omitempty" yaml:"zone,omitempty"`
	// Fencing is one of the Fencing constants. The valid values and the default depend on the kind.
	Fencing string `json:"fencing,omitempty" yaml:"fencing,omitempty"`
	// FastFailover determines whether a failover may start before the lease has expired.
	FastFailover string `json:"fast_failover,omitempty" yaml:"fast_failover,omitempty"`
	// OnUnconfirmedFencing determines what happens if there is no evidence that the primary has
	// stopped.
	OnUnconfirmedFencing string `json:"on_unconfirmed_fencing,omitempty" yaml:"on_unconfirmed_fencing,omitempty"`
	// SelfFencingMargin is an extra delay before evidence that is based on elapsed time is
	// accepted.
	SelfFencingMargin entry.Duration `json:"self_fencing_margin,omitempty" yaml:"self_fencing_margin,omitempty"`
	// GuestWatchdog determines whether the watchdog of a VM counts as evidence.
	GuestWatchdog string `json:"guest_watchdog,omitempty" yaml:"guest_watchdog,omitempty"`
	// DNSWhenNoPrimary selects the DNS answer without a primary: nodata, servfail or last-good.
	DNSWhenNoPrimary string `json:"dns_when_no_primary,omitempty" yaml:"dns_when_no_primary,omitempty"`
	// MaxStale limits the age of the state from which DNS queries are answered.
	MaxStale entry.Duration `json:"max_stale,omitempty" yaml:"max_stale,omitempty"`
	// Tier names a configured tier, which expresses how important the cluster is.
	Tier string `json:"tier,omitempty" yaml:"tier,omitempty"`
	// Approval is the policy for approval by a second user: none, overrides or two-person.
	Approval string `json:"approval,omitempty" yaml:"approval,omitempty"`
	// ApprovalTimeout is how long a request waits for approval. The default is 15 minutes.
	ApprovalTimeout entry.Duration `json:"approval_timeout,omitempty" yaml:"approval_timeout,omitempty"`
	// FenceLimit is the maximum number of power-offs of one host within FenceWindow.
	FenceLimit int `json:"fence_limit,omitempty" yaml:"fence_limit,omitempty"`
	// FenceWindow is the period for FenceLimit. The default is 10 minutes.
	FenceWindow entry.Duration `json:"fence_window,omitempty" yaml:"fence_window,omitempty"`
	// AcceptedEvidence lists the kinds of evidence that may end the epoch of a primary. See
	// [ClusterSpec.EffectiveEvidence].
	AcceptedEvidence []host.Evidence `json:"accepted_evidence,omitempty" yaml:"accepted_evidence,omitempty"`
	CorosyncSpec     `yaml:",inline"`
	Members          []MemberSpec `json:"members" yaml:"members"`

	// PrimaryDNSPolicy and ReplicaDNSPolicy determine the DNS answers during a failure. Settings
	// that they omit follow DNSWhenNoPrimary and MaxStale.
	PrimaryDNSPolicy host.DNSPolicy `json:"primary_dns_policy,omitzero" yaml:"primary_dns_policy,omitempty"`
	ReplicaDNSPolicy host.DNSPolicy `json:"replica_dns_policy,omitzero" yaml:"replica_dns_policy,omitempty"`

	LeaseSpec `yaml:",inline"`

	// PowerOn is PowerOnAuto (the default) or PowerOnManual.
	PowerOn string `json:"power_on,omitempty" yaml:"power_on,omitempty"`

	// DataOnCeph is the fsid of the Ceph cluster that holds all data of this cluster. It allows a
	// failover after the primary's host was fenced only from that Ceph cluster.
	DataOnCeph string `json:"data_on_ceph,omitempty" yaml:"data_on_ceph,omitempty"`

	// DependsOn lists the clusters that this one needs. Recovery plans move those first.
	DependsOn []string `json:"depends_on,omitempty" yaml:"depends_on,omitempty"`

	// Drift configures the comparison of the members with each other.
	Drift DriftSpec `json:"drift,omitzero" yaml:"drift,omitempty"`

	// ServiceAddresses are the IP addresses that follow the primary.
	ServiceAddresses []ServiceAddress `json:"service_addresses,omitempty" yaml:"service_addresses,omitempty"`
}

// These are the methods that move a service address.
const (
	MethodBGP = "bgp" // The witnesses announce the address to the routers.
	MethodVIP = "vip" // witness-agent holds the address on the primary's host.
)

// ServiceAddress is an IP address at which clients reach the primary.
type ServiceAddress struct {
	// Address is an IPv4 or IPv6 address without a prefix length.
	Address string `json:"address" yaml:"address"`
	// Method is one of the Method constants.
	Method string `json:"method" yaml:"method"`
}

// PatroniSpec has the settings that only clusters of the kind patroni accept.
type PatroniSpec struct {
	// Namespace is Patroni's namespace. The default is "service".
	Namespace string `json:"namespace,omitempty" yaml:"namespace,omitempty"`
	// Scope is Patroni's scope. The default is the cluster's name.
	Scope string `json:"scope,omitempty" yaml:"scope,omitempty"`
}

// CorosyncSpec has the settings that only clusters of the kind corosync accept.
type CorosyncSpec struct {
	// CorosyncClusterName is corosync's cluster_name. The default is the cluster's name.
	CorosyncClusterName string `json:"corosync_cluster_name,omitempty" yaml:"corosync_cluster_name,omitempty"`
	// WaitForAll is "no" if corosync's wait_for_all is turned off. The default is "yes".
	WaitForAll string `json:"wait_for_all,omitempty" yaml:"wait_for_all,omitempty"`
	// StrictLMS is "yes" to make the lms algorithm behave as in the stock corosync-qnetd.
	StrictLMS string `json:"strict_lms,omitempty" yaml:"strict_lms,omitempty"`
}

// LeaseSpec has the settings that only clusters of the kind lease accept.
type LeaseSpec struct {
	// TTL is the lifetime of a member's session. The default is 10 seconds.
	TTL entry.Duration `json:"ttl,omitempty" yaml:"ttl,omitempty"`
	// GracePeriod is the delay between the end of the lease and the power-off.
	GracePeriod entry.Duration `json:"grace_period,omitempty" yaml:"grace_period,omitempty" zero:"ok"`
	// SelfFencing is the weakest self-fencing that is accepted: watchdog, or software, which counts
	// as an assumption.
	SelfFencing string `json:"self_fencing,omitempty" yaml:"self_fencing,omitempty"`
	// PreferredSite is the site whose members get a head start for the lease.
	PreferredSite string `json:"preferred_site,omitempty" yaml:"preferred_site,omitempty"`
	// ColocationGroup names a group of clusters whose primaries never run on different hosts.
	ColocationGroup string `json:"colocation_group,omitempty" yaml:"colocation_group,omitempty"`
	// MaxLag is the largest lag that a successor may have, in the unit of its replication position.
	// With 0 there is no limit.
	MaxLag uint64 `json:"max_lag,omitempty" yaml:"max_lag,omitempty"`
	// SRVService is the service label in the names of the cluster's SRV records.
	SRVService string `json:"srv_service,omitempty" yaml:"srv_service,omitempty"`
	// SentinelName is the master name under which Sentinel clients find the cluster. Without it, the
	// Sentinel port does not publish the cluster.
	SentinelName string `json:"sentinel_name,omitempty" yaml:"sentinel_name,omitempty"`

	// MaxLagTime is how long a replica may be disconnected or behind and still be promoted.
	MaxLagTime entry.Duration `json:"max_lag_time,omitempty" yaml:"max_lag_time,omitempty"`
	// PromoteTimeout is how long a promotion may take before it is rolled back.
	PromoteTimeout entry.Duration `json:"promote_timeout,omitempty" yaml:"promote_timeout,omitempty"`
}

// MemberSpec configures a member of a cluster and the host on which it runs.
type MemberSpec struct {
	Name string `json:"name" yaml:"name"`
	Host string `json:"host" yaml:"host"`
	// Port is the port of the service. The default is 5432.
	Port   uint16 `json:"port,omitempty" yaml:"port,omitempty"`
	NodeID uint32 `json:"node_id,omitempty" yaml:"node_id,omitempty"` // NodeID is corosync's nodeid.

	// DNSRecords has additional records for the names of the member's roles, in the format of
	// TargetSpec.DNSRecords.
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

// Member returns the configured member with the given name, or nil.
func (c *ClusterSpec) Member(name string) *MemberSpec {
	for i := range c.Members {
		if c.Members[i].Name == name {
			return &c.Members[i]
		}
	}
	return nil
}

// MemberOn returns the configured member on a host, or nil.
func (c *ClusterSpec) MemberOn(host string) *MemberSpec {
	if i := slices.IndexFunc(c.Members, func(m MemberSpec) bool { return m.Host == host }); i >= 0 {
		return &c.Members[i]
	}
	return nil
}

// HasDNSRecords reports whether any member has additional DNS records.
func (c *ClusterSpec) HasDNSRecords() bool {
	return slices.ContainsFunc(c.Members, func(m MemberSpec) bool { return len(m.DNSRecords) > 0 })
}

// hostOf returns the configured host of a member, or "" if the member is not configured.
func hostOf(spec *ClusterSpec, member string) string {
	if m := spec.Member(member); m != nil {
		return m.Host
	}
	return ""
}
