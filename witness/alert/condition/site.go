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

// hostIndex sorts the hosts of one configuration.
type hostIndex struct {
	alone  []string            // those of no cluster, which no witness looks after
	bySite map[string][]string // the others
}

func indexHosts(s *witness.State) hostIndex {
	x := hostIndex{bySite: map[string][]string{}}
	for i := range s.Config.Hosts {
		h := &s.Config.Hosts[i]
		if _, _, placed := s.MemberOn(h.Name); !placed {
			x.alone = append(x.alone, h.Name)
		} else if h.Site != "" {
			x.bySite[h.Site] = append(x.bySite[h.Site], h.Name)
		}
	}
	return x
}

func siteOf(s *witness.State, host string) string {
	if h := s.HostSpec(host); h != nil {
		return h.Site
	}
	return ""
}

// lostSite returns the cause of whatever is at a site; none for "".
func lostSite(site string) []string {
	if site == "" {
		return nil
	}
	return []string{alert.Subject(alert.SiteDown, site)}
}

// unreached says whether most witnesses cannot reach a host, and whether it has a connection to one all the same. Unlike a
// decision it takes signals of an earlier term: a lost site may take the leader with it.
func unreached(v witness.View, name string) (most, connected bool) {
	n := 0
	for _, sig := range v.State.Host(name).Signals {
		if sig.Kind == host.SignalReach && sig.IsEvidence(sig.Term, v.Now, 0) {
			n++
		}
		connected = connected || sig.Kind == host.SignalSession && !sig.Down
	}
	return n > len(v.Voters)/2, connected
}

// silent says whether a host is off, cannot be reached by most witnesses, or has no member that talks to them.
func silent(v witness.View, name string) bool {
	s := v.State
	if most, _ := unreached(v, name); most || s.Host(name).Fenced {
		return true
	}
	for c, member := range s.MembersOnHost(name) {
		if c.Kind().MemberStatus(&s.Registry, c, member).Connected && (c.PendingFence == nil || c.Primary != member) {
			return false
		}
	}
	return true
}

// ofSites finds those whose witnesses and hosts are all silent. One machine alone is no site.
func ofSites(v witness.View, o *Observed, hosts *hostIndex) (out []alert.Condition) {
	s := v.State
	for _, site := range s.Config.Sites {
		there := slices.DeleteFunc(slices.Clone(o.Witnesses), func(m membership.WitnessInfo) bool { return m.EffectiveSite(s.Config.Witnesses) != site.Name })
		if slices.ContainsFunc(there, func(m membership.WitnessInfo) bool { return m.Alive }) || slices.ContainsFunc(hosts.bySite[site.Name], func(h string) bool { return !silent(v, h) }) {
			continue
		}
		var names, clusters, tiers []string
		for _, m := range there {
			names = append(names, "witness "+m.Name)
		}
		names = append(names, hosts.bySite[site.Name]...)
		planned := len(there) == 0
		for _, h := range hosts.bySite[site.Name] {
			for c := range s.MembersOnHost(h) {
				if c.Epoch > 0 { // else nobody has begun there
					clusters, tiers = append(clusters, c.Name), append(tiers, c.Spec.Tier)
					planned = planned && expected(v, c, alert.Degraded) != ""
				}
			}
		}
		if len(clusters) == 0 || len(names) < 2 {
			continue
		}
		clusters = distinct(clusters)
		c := alert.NewCondition(alert.SiteDown, site.Name, "site %s is down (no response from %s). Affected clusters: %s", site.Name, textutil.JoinFirst(names, 5), textutil.JoinFirst(clusters, 20))
		c.Site, c.Severe, c.Affects, c.AffectsTiers = site.Name, true, clusters, distinct(tiers)
		c.NextSteps = []api.Remedy{{Text: "find out whether the site has lost power or only its network connection"}}
		if planned {
			c.SuppressedBy = "a plan or switchover is in progress for all clusters at the site"
		}
		for root := range s.Alerts.OpenAlerts() {
			if root == theWitnesses && len(there) > 0 { // hosts that nobody probes are missed later than a witness: it is that alert, worse
				c.Causes = []string{theWitnesses}
			}
		}
		out = append(out, c)
	}
	return out
}

// distinct sorts names, each once, and no empty one.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
