package condition

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

// hostIndex groups the hosts of one configuration.
type hostIndex struct {
	standalone []string            // standalone lists the hosts that belong to no cluster, which no witness monitors.
	bySite     map[string][]string // bySite lists the hosts of cluster members, by site.
}

// indexHosts builds the index for the configured hosts. A cluster member's host without a site is
// left out. The index is used to detect that a whole site is down, and to find the hosts that
// belong to no cluster.
func indexHosts(s *witness.State) hostIndex {
	index := hostIndex{bySite: map[string][]string{}}
	for i := range s.Config.Hosts {
		h := &s.Config.Hosts[i]
		if _, _, placed := s.MemberOn(h.Name); !placed {
			index.standalone = append(index.standalone, h.Name)
		} else if h.Site != "" {
			index.bySite[h.Site] = append(index.bySite[h.Site], h.Name)
		}
	}
	return index
}

// siteOf returns the site of a host, or "" if the host is unknown or has no site.
func siteOf(s *witness.State, host string) string {
	if h := s.HostSpec(host); h != nil {
		return h.Site
	}
	return ""
}

// siteDownCauses returns the subject of a site's failure, as a possible cause for any problem at
// that site. It returns nil if site is "".
func siteDownCauses(site string) []string {
	if site == "" {
		return nil
	}
	return []string{alert.Subject(alert.SiteDown, site)}
}

// hostReachability reports whether a majority of the voters cannot reach a host, and whether the
// host nevertheless has a connection to some witness. Unlike a failover decision, it accepts
// signals from an earlier Raft term, because the Raft leader may have been at the lost site.
func hostReachability(v witness.View, name string) (unreachable, connected bool) {
	downCount := 0
	for _, sig := range v.State.Host(name).Signals {
		// A reach signal is a witness's report on whether it can connect to the host. It counts if
		// it says that the host is down and was repeated recently. Passing the signal's own term
		// skips the check of the Raft term.
		if sig.Kind == host.SignalReach && sig.IsEvidence(sig.Term, v.Now, 0) {
			downCount++
		}
		connected = connected || sig.Kind == host.SignalSession && !sig.Down
	}
	return downCount > len(v.Voters)/2, connected
}

// isHostUnresponsive reports whether a host is fenced, is unreachable for most witnesses, or has no
// member that is connected to the witnesses. A primary that has lost its lease does not count as
// connected.
func isHostUnresponsive(v witness.View, name string) bool {
	s := v.State
	isOff := s.Host(name).Fenced && !s.Host(name).IsStorageFenced()
	if unreachable, _ := hostReachability(v, name); unreachable || isOff {
		return true
	}
	for c, member := range s.MembersOnHost(name) {
		// A pending fence means that the lease of the primary has expired or was revoked.
		hasLostLease := c.PendingFence != nil && c.Primary == member
		if c.Kind().MemberStatus(&s.Registry, c, member).Connected && !hasLostLease {
			return false
		}
	}
	return true
}

// siteConditions returns a condition for each site at which no witness and no host responds. The
// site must have at least two machines, because the failure of one is not a site failure, and a
// member of a cluster that has had a primary.
func siteConditions(v witness.View, o *Observed, hosts *hostIndex) (out []alert.Condition) {
	s := v.State
	for _, site := range s.Config.Sites {
		siteWitnesses := slices.DeleteFunc(slices.Clone(o.Witnesses), func(m membership.WitnessInfo) bool {
			return m.EffectiveSite(s.Config.Witnesses) != site.Name
		})
		isAlive := func(m membership.WitnessInfo) bool { return m.Alive }
		isResponsive := func(name string) bool { return !isHostUnresponsive(v, name) }
		if slices.ContainsFunc(siteWitnesses, isAlive) || slices.ContainsFunc(hosts.bySite[site.Name], isResponsive) {
			continue
		}
		var names, clusters, tiers []string
		for _, m := range siteWitnesses {
			names = append(names, "witness "+m.Name)
		}
		names = append(names, hosts.bySite[site.Name]...)
		// The outage counts as planned if the site has no witness, and a plan or a switchover
		// explains the missing members of every affected cluster.
		planned := len(siteWitnesses) == 0
		for _, h := range hosts.bySite[site.Name] {
			for c := range s.MembersOnHost(h) {
				if c.Epoch > 0 { // A cluster in epoch 0 has never had a primary.
					clusters = append(clusters, c.Name)
					tiers = append(tiers, s.Config.ClusterTier(c.Spec).Name)
					planned = planned && suppressionReason(v, c, alert.Degraded) != ""
				}
			}
		}
		if len(clusters) == 0 || len(names) < 2 {
			continue
		}
		clusters = sortedUnique(clusters)
		c := alert.NewCondition(alert.SiteDown, site.Name,
			"site %s is down. There is no response from %s. Affected clusters: %s",
			site.Name, textutil.JoinFirst(names, 5), textutil.JoinFirst(clusters, 20))
		c.Site = site.Name
		c.Severe = true
		c.Affects = clusters
		c.AffectsTiers = sortedUnique(tiers)
		c.NextSteps = []api.Remedy{{Text: "find out whether the site has lost power or only its network connection"}}
		if planned {
			c.SuppressedBy = "a recovery plan or switchover is in progress for all clusters at the site"
		}
		// Hosts that no witness probes are missed later than a witness. If the lost witness already
		// has an alert, the site failure worsens that alert instead of raising another.
		for root := range s.Alerts.OpenAlerts() {
			if root == witnessesSubject && len(siteWitnesses) > 0 {
				c.Causes = []string{witnessesSubject}
			}
		}
		out = append(out, c)
	}
	return out
}

// sortedUnique sorts names in place, and returns them without duplicates or empty names.
func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
