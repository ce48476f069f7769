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

// Name is what `kind:` says in the configuration.
const Name = "lease"

// Kind is anything that may run only once, or write only in one place.
type Kind struct{ cluster.LeaseBase }

// Defaults and limits of a declaration.
const (
	defaultTTL    = 10 * time.Second
	minTTL        = 2 * time.Second // it has to outlive an election of the witnesses
	maxTTL        = 10 * time.Minute
	defaultMargin = time.Second
	maxGroup      = 16
)

// Name returns [Name].
func (Kind) Name() string { return Name }

// Traits implements [cluster.Kind].
func (Kind) Traits() cluster.Traits {
	return cluster.Traits{SinglePrimary: true, AgentSessions: true, AcceptsLoss: true}
}

// RemovalEffect implements [cluster.Reporter].
func (Kind) RemovalEffect(*cluster.Registry, *cluster.Cluster) string {
	return "the witnesses will refuse the cluster's members, so none of them can be primary"
}

// TTL returns how long a session lives after its last renewal.
func TTL(spec *cluster.ClusterSpec) time.Duration { return cmp.Or(time.Duration(spec.TTL), defaultTTL) }

// Validate checks the times, the policy of fencing, and that a group can be held in one place.
func (k Kind) Validate(v *host.Validator, p string, c *cluster.ClusterSpec) {
	cluster.RejectOtherKinds(v, p, c, c.LeaseSpec)
	v.OneOf(p+".fencing", c.Fencing, "", cluster.FencingRequired, cluster.FencingSelf, cluster.FencingNone)
	cluster.ValidateTimedEvidence(v, p, c)
	v.OneOf(p+".fast_failover", c.FastFailover, "", cluster.FastFailoverOff, cluster.FastFailoverObserve, cluster.FastFailoverOn)
	if !k.UsesFenceDevices(c) && c.FastFailover != "" {
		v.Add(p+".fast_failover", "cluster %q has `fencing: %s`, so no host is powered off. Remove `fast_failover`, which has no effect", c.Name,
			c.Fencing)
	}
	v.OneOf(p+".self_fencing", c.SelfFencing, "", string(api.SelfFencingWatchdog), string(api.SelfFencingSoftware))
	v.OneOf(p+".dns_when_no_primary", c.DNSWhenNoPrimary, "", "nodata", "servfail", "last-good")
	if d := TTL(c); d < minTTL || d > maxTTL || d%time.Second != 0 {
		v.Add(p+".ttl", "the ttl of cluster %q is %s, but must be whole seconds between %s and %s", c.Name, d, minTTL, maxTTL)
	}
	if least := max(TTL(c), minMaxLagTime); MaxLagTime(c) < least {
		v.Add(p+".max_lag_time",
			"max_lag_time of cluster %q is %s, so a healthy replica could count as stale. Set it to at least %s",
			c.Name, MaxLagTime(c), least)
	}
	if PromoteTimeout(c) < TTL(c) {
		v.Add(p+".promote_timeout", "promote_timeout of cluster %q is %s. Set it to at least the ttl, which is %s",
			c.Name, PromoteTimeout(c), TTL(c))
	}
	if c.GracePeriod < 0 || time.Duration(c.GracePeriod) > time.Hour {
		v.Add(p+".grace_period", "grace_period of cluster %q must be between 0s and 1h", c.Name)
	}
	if !k.UsesFenceDevices(c) && c.GracePeriod != 0 {
		v.Add(p+".fencing", "cluster %q has `fencing: %s`, so no host is powered off. Remove `grace_period`, which has no effect", c.Name, c.Fencing)
	}
	if c.SRVService != "" {
		v.CheckName(map[string]bool{}, p+".srv_service", c.SRVService, "service")
		if c.Zone == "" || slices.ContainsFunc(c.Members, func(m cluster.MemberSpec) bool { return m.Port == 0 }) {
			v.Add(p+".srv_service", "`srv_service` of cluster %q requires a `zone` for the SRV record, and a `port` for each member", c.Name)
		}
	}
	cluster.ValidateAcceptedEvidence(v, p, c, k.Traits())
	cluster.ValidateRequestPolicy(v, p, c)
	cluster.ValidatePrefix(v, p, c)
	cluster.ValidateMembers(v, p, c, k.UsesFenceDevices(c))
	validatePlaces(v, p, c)
}

func validatePlaces(v *host.Validator, p string, c *cluster.ClusterSpec) {
	var hosts, sites []string
	for _, m := range c.Members {
		if h := v.Config.Host(m.Host); h != nil {
			hosts, sites = append(hosts, m.Host), append(sites, h.Site)
		}
	}
	if c.PreferredSite != "" && !slices.Contains(sites, c.PreferredSite) {
		v.Add(p+".preferred_site", "cluster %q has no member at its preferred_site %q", c.Name, c.PreferredSite)
	}
	if c.ColocationGroup == "" {
		return
	}
	v.CheckName(map[string]bool{}, p+".colocation_group", c.ColocationGroup, "group")
	slices.Sort(hosts)
	places, size, own := v.Owners("group places"), v.Owners("group size"), textutil.JoinFirst(hosts, len(hosts))+" preferred_site: "+c.PreferredSite
	if other, ok := places[c.ColocationGroup]; ok && other != own {
		v.Add(p+".colocation_group",
			"the clusters in colocation group %q must have the same hosts and the same preferred_site", c.ColocationGroup)
	}
	places[c.ColocationGroup] = own
	if size[c.ColocationGroup] += "."; len(size[c.ColocationGroup]) == maxGroup+1 {
		v.Add(p+".colocation_group", "colocation group %q has more than %d clusters", c.ColocationGroup, maxGroup)
	}
}

// Adopt begins with an empty record.
func (k Kind) Adopt(tx cluster.Tx, c *cluster.Cluster) {
	c.KindState, c.Settings = &State{}, settings(c.Spec)
	dropLeftoverKeys(tx, c.Spec)
	k.LeaseBase.Adopt(tx, c)
}

// Reconfigure forgets members that are declared no more, or on another host: their copy is not that of before.
func (k Kind) Reconfigure(tx cluster.Tx, c *cluster.Cluster) {
	k.LeaseBase.Reconfigure(tx, c)
	before, r := tx.State.Cluster(c.Name).Spec, edit(c)
	r.Replicas = slices.DeleteFunc(r.Replicas, func(m Replica) bool {
		old, next := before.Member(m.Member), c.Spec.Member(m.Member)
		return old == nil || next == nil || old.Host != next.Host
	})
	if m := r.Switchover; m != nil && r.Replica(m.To).Session == 0 { // whose loss was accepted may be another copy now
		r.Switchover = &Switchover{Request: m.Request, To: m.To, Since: m.Since}
	}
	c.Settings = settings(c.Spec)
	c.Settings.Pause = r.Maintenance != nil
	show(c)
}

// settings tell the leader when a renewal is late.
func settings(spec *cluster.ClusterSpec) cluster.Settings {
	seconds := int64(TTL(spec) / time.Second)
	return cluster.Settings{TTL: seconds, RenewInterval: (seconds + 2) / 3}
}

// CheckRemoval refuses while somebody holds it: declared again, nobody would know.
func (Kind) CheckRemoval(c *cluster.Cluster) *entry.Error {
	if c.Primary == "" {
		return nil
	}
	return entry.Refusedf("config.primary",
		"cannot remove %[2]s while %[1]s is its primary. Stop the agents of its members first", c.Primary, c.Name)
}

// Restore forgets what the copies were, which may be long ago. The next holder waits for the word of all members.
func (Kind) Restore(_ cluster.Tx, c *cluster.Cluster) {
	c.KindState = &State{}
	c.SettleUntil = entry.Never
	c.Settings.Pause = false
}

// Load reads the record.
func (Kind) Load(c *cluster.Cluster, own []byte) bool {
	r := new(State)
	c.KindState = r
	return json.Unmarshal(own, r) == nil
}

// CurrentPrimary returns the holder once it says that it takes writes.
func (Kind) CurrentPrimary(_ *cluster.Registry, c *cluster.Cluster) string {
	return textutil.Either(!c.LacksLivePrimary() && StateOf(c).Replica(c.Primary).Report.Primary, c.Primary, "")
}

// HealthCheckFilter knows the primary, and the replicas that follow it.
func (k Kind) HealthCheckFilter(s *cluster.Registry, c *cluster.Cluster, check string) func(member string) bool {
	return func(member string) bool {
		m := c.MemberNamed(member)
		if member == c.Primary {
			return member == k.CurrentPrimary(s, c) && slices.Contains([]string{"primary", "leader", "read-write", "read-only"}, check)
		}
		return m != nil && m.Role == "replica" && m.Healthy() && !s.Host(m.Host).Fenced && (check == "replica" || check == "read-only")
	}
}
