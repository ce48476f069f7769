package lease

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Name is the value of `kind:` that selects a lease cluster in the configuration.
const Name = "lease"

// Kind implements [cluster.Kind] for lease clusters. A lease cluster protects any service that may
// run, or accept writes, on only one host at a time.
type Kind struct{ cluster.LeaseBase }

// These are the defaults and limits of a lease cluster's configuration.
const (
	defaultTTL = 10 * time.Second
	minTTL     = 2 * time.Second // A lease must outlast a leader election among the witnesses.
	maxTTL     = 10 * time.Minute
	// This is the default of self_fencing_margin.
	defaultMargin = time.Second
	// This limits the clusters in a colocation group.
	maxGroupSize = 16
)

// Name returns [Name].
func (Kind) Name() string { return Name }

// Traits implements [cluster.Kind].
func (Kind) Traits() cluster.Traits {
	return cluster.Traits{SinglePrimary: true, AgentSessions: true, AcceptsLoss: true}
}

// RemovalEffect implements [cluster.Reporter].
func (Kind) RemovalEffect(*cluster.Registry, *cluster.Cluster) string {
	return "the witnesses will no longer grant or renew the cluster's lease, so no member can be primary"
}

// TTL returns how long a session lives after its last renewal.
func TTL(spec *cluster.ClusterSpec) time.Duration { return cmp.Or(time.Duration(spec.TTL), defaultTTL) }

// Validate adds an error to v for each invalid setting of a lease cluster. It checks the durations,
// the fencing policy, the members and their placement. path locates the cluster in the
// configuration.
func (k Kind) Validate(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	cluster.RejectOtherKinds(v, path, spec, spec.LeaseSpec)
	v.OneOf(path+".fencing", spec.Fencing, "", cluster.FencingRequired, cluster.FencingSelf, cluster.FencingNone)
	cluster.ValidateTimedEvidence(v, path, spec)
	v.OneOf(path+".fast_failover", spec.FastFailover, "", cluster.FastFailoverOff, cluster.FastFailoverObserve,
		cluster.FastFailoverOn)
	if !k.UsesFenceDevices(spec) && spec.FastFailover != "" {
		v.Add(path+".fast_failover",
			"cluster %q has `fencing: %s`, so no host is powered off. Remove `fast_failover`, which has no effect",
			spec.Name,
			spec.Fencing)
	}
	v.OneOf(path+".self_fencing", spec.SelfFencing, "", string(api.SelfFencingWatchdog),
		string(api.SelfFencingSoftware))
	v.OneOf(path+".dns_when_no_primary", spec.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	if d := TTL(spec); d < minTTL || d > maxTTL || d%time.Second != 0 {
		v.Add(path+".ttl", "the ttl of cluster %q is %s, but must be a whole number of seconds between %s and %s",
			spec.Name, d, minTTL, maxTTL)
	}
	if least := max(TTL(spec), minMaxLagTime); MaxLagTime(spec) < least {
		v.Add(path+".max_lag_time",
			"max_lag_time of cluster %q is %s, so a healthy replica could count as stale. Set it to at least %s",
			spec.Name, MaxLagTime(spec), least)
	}
	if PromoteTimeout(spec) < TTL(spec) {
		v.Add(path+".promote_timeout", "promote_timeout of cluster %q is %s. Set it to at least the ttl, which is %s",
			spec.Name, PromoteTimeout(spec), TTL(spec))
	}
	if spec.GracePeriod < 0 || time.Duration(spec.GracePeriod) > time.Hour {
		v.Add(path+".grace_period", "grace_period of cluster %q must be between 0s and 1h", spec.Name)
	}
	if !k.UsesFenceDevices(spec) && spec.GracePeriod != 0 {
		v.Add(path+".fencing",
			"cluster %q has `fencing: %s`, so no host is powered off. Remove `grace_period`, which has no effect",
			spec.Name, spec.Fencing)
	}
	validateSentinelName(v, path+".sentinel_name", spec)
	if spec.SRVService != "" {
		v.CheckName(map[string]bool{}, path+".srv_service", spec.SRVService, "service")
		lacksPort := slices.ContainsFunc(spec.Members, func(m cluster.MemberSpec) bool { return m.Port == 0 })
		if spec.Zone == "" || lacksPort {
			v.Add(path+".srv_service",
				"`srv_service` of cluster %q requires a `zone` for the SRV record. It also requires a `port` for "+
					"each member",
				spec.Name)
		}
	}
	cluster.ValidateAcceptedEvidence(v, path, spec, k.Traits())
	cluster.ValidateRequestPolicy(v, path, spec)
	cluster.ValidatePrefix(v, path, spec)
	cluster.ValidateMembers(v, path, spec, k.UsesFenceDevices(spec))
	validatePlacement(v, path, spec)
}

// validatePlacement checks that the preferred site has a member, and that all clusters in a
// colocation group have the same hosts and preferred site, so that their primaries can share a
// host. It also limits the size of the group.
func validatePlacement(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	var hosts, sites []string
	for _, m := range spec.Members {
		if h := v.Config.Host(m.Host); h != nil {
			hosts = append(hosts, m.Host)
			sites = append(sites, h.Site)
		}
	}
	if spec.PreferredSite != "" && !slices.Contains(sites, spec.PreferredSite) {
		v.Add(path+".preferred_site", "cluster %q has no member at its preferred_site %q",
			spec.Name, spec.PreferredSite)
	}
	if spec.ColocationGroup == "" {
		return
	}
	v.CheckName(map[string]bool{}, path+".colocation_group", spec.ColocationGroup, "group")
	slices.Sort(hosts)
	// The validator keeps these maps from one cluster to the next. Their values are strings, so the
	// size of a group is counted as one character for each cluster.
	places := v.Owners("group places")
	size := v.Owners("group size")
	own := textutil.JoinFirst(hosts, len(hosts)) + " preferred_site: " + spec.PreferredSite
	if other, ok := places[spec.ColocationGroup]; ok && other != own {
		v.Add(path+".colocation_group",
			"the clusters in colocation group %q must have the same hosts and the same preferred_site",
			spec.ColocationGroup)
	}
	places[spec.ColocationGroup] = own
	size[spec.ColocationGroup] += "."
	if len(size[spec.ColocationGroup]) == maxGroupSize+1 {
		v.Add(path+".colocation_group", "colocation group %q has more than %d clusters",
			spec.ColocationGroup, maxGroupSize)
	}
}

// Adopt initializes a newly configured cluster with an empty state, and deletes any leftover keys
// under its prefix. Such a key would pass for a primary or a session that never existed.
func (k Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState = &State{}
	c.Settings = renewalSettings(c.Spec)
	dropLeftoverKeys(tx, c.Spec)
	k.LeaseBase.Adopt(tx, c)
}

// Reconfigure applies a changed configuration. It forgets members that were removed or moved to
// another host, because what the witnesses know about their data no longer applies.
func (k Kind) Reconfigure(tx cluster.Tx, c *cluster.Cluster) {
	k.LeaseBase.Reconfigure(tx, c)
	before, r := tx.State.Cluster(c.Name).Spec, editState(c)
	isRemoved := func(m Replica) bool {
		old := before.Member(m.Member)
		return old == nil || !keepsMember(c.Spec, old)
	}
	reliableFrom := tx.State.Now.Add(max(TTL(before), TTL(c.Spec)))
	for _, m := range r.Replicas {
		if isRemoved(m) {
			r.Latest.markRemoved(&m, reliableFrom)
			r.Previous.markRemoved(&m, reliableFrom) // Previous applies again if this epoch stays unused.
		}
	}
	r.Replicas = slices.DeleteFunc(r.Replicas, isRemoved)
	// The settings of a new member are unknown, and could let it continue without the deciding vote.
	r.Tiebreak.Verified = r.Tiebreak.Verified && len(r.Replicas) == len(c.Spec.Members)
	// The operator accepted the loss for the data that the target had then. A target without a
	// session may have been replaced, so AcceptLoss is dropped.
	if m := r.Switchover; m != nil && r.Replica(m.To).Session == 0 {
		r.Switchover = &Switchover{Request: m.Request, To: m.To, Since: m.Since}
	}
	c.Settings = renewalSettings(c.Spec)
	c.Settings.Pause = r.Maintenance != nil
	publishMembers(c)
}

// renewalSettings returns the TTL and the renewal interval in seconds, from which the Raft leader
// tells that a renewal is overdue. The interval is a third of the TTL, rounded up.
func renewalSettings(spec *cluster.ClusterSpec) cluster.Settings {
	seconds := int64(TTL(spec) / time.Second)
	return cluster.Settings{TTL: seconds, RenewInterval: (seconds + 2) / 3}
}

// CheckRemoval refuses to remove a cluster that has a primary. If the cluster were configured
// again, the witnesses would not know that this primary may still be running.
func (Kind) CheckRemoval(c *cluster.Cluster) *entry.Error {
	if c.Primary == "" {
		return nil
	}
	return entry.Refusedf("config.primary",
		"cannot remove %[2]s while %[1]s is its primary. "+
			"First stop the agents of all members, so that the primary releases its lease", c.Primary, c.Name)
}

// Restore discards the members' state after the witnesses were restored from a backup, because that
// state may be long outdated. No member is promoted until all members have reported or are
// confirmed off; see checkAllMembersReported.
func (Kind) Restore(_ cluster.Tx, c *cluster.Cluster) {
	c.KindState = &State{}
	c.SettleUntil = entry.Never
	c.Settings.Pause = false
}

// Load decodes the cluster's [State] from the JSON in a snapshot, and reports whether it succeeded.
func (Kind) Load(c *cluster.Cluster, own []byte) bool {
	r := new(State)
	c.KindState = r
	return json.Unmarshal(own, r) == nil
}

// validateSentinelName checks that Sentinel clients can find exactly one cluster under the name.
func validateSentinelName(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	if spec.SentinelName == "" {
		return
	}
	v.CheckName(map[string]bool{}, path, spec.SentinelName, "Sentinel master")
	if slices.ContainsFunc(spec.Members, func(m cluster.MemberSpec) bool { return m.Port == 0 }) {
		v.Add(path, "Sentinel clients need the port of each member of cluster %q. Set `port` for every member",
			spec.Name)
	}
	owners := v.Owners("sentinel name")
	if other, isUsed := owners[spec.SentinelName]; isUsed {
		v.Add(path, "cluster %q has the same `sentinel_name` as cluster %q. "+
			"Sentinel clients select a cluster by this name, so give each cluster a different name", spec.Name, other)
	}
	owners[spec.SentinelName] = spec.Name
}

// CurrentPrimary returns the lease holder if its lease is alive and it has reported that it accepts
// writes. Otherwise it returns "".
func (Kind) CurrentPrimary(_ *cluster.Registry, c *cluster.Cluster) string {
	if c.LacksLivePrimary() || !StateOf(c).Replica(c.Primary).Report.Primary {
		return ""
	}
	return c.Primary
}

// HealthCheckFilter returns a function that reports whether a member passes the named health check.
// A writable primary passes "primary", "leader", "read-write" and "read-only". A healthy replica
// that has followed the latest primary, on a host that is not fenced, passes "replica" and
// "read-only". A co-primary also passes "read-write".
func (k Kind) HealthCheckFilter(s *cluster.Registry, c *cluster.Cluster, check string) func(member string) bool {
	return func(member string) bool {
		m := c.MemberNamed(member)
		if member == c.Primary {
			primaryChecks := []string{"primary", "leader", "read-write", "read-only"}
			return member == k.CurrentPrimary(s, c) && slices.Contains(primaryChecks, check)
		}
		if m != nil && m.Role == api.RoleCoPrimary {
			isOffered := slices.Contains([]string{"replica", "read-only", "read-write"}, check)
			return isOffered && m.Healthy() && !s.Host(m.Host).Fenced
		}
		if check != "replica" && check != "read-only" {
			return false
		}
		isHealthyReplica := m != nil && m.Role == "replica" && m.Healthy()
		return isHealthyReplica && !s.Host(m.Host).Fenced
	}
}
