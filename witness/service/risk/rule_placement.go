package risk

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/service"
)

// assessHostPlacement reports hosts whose site, power feeds or uplinks are not configured. The
// members of the cluster may share those without the analysis noticing.
func (a *analyzer) assessHostPlacement(c *usedCluster) {
	for _, m := range c.Spec.Members {
		h := a.config.Host(m.Host)
		missing := listMissing(h.Site == "", len(h.PowerFeeds) == 0, len(h.Uplinks) == 0)
		if missing == "" {
			continue
		}
		a.addUnknown(finding{
			kind:     KindSinglePoint,
			subject:  "host-placement",
			text:     "It is unknown whether the members of {clusters} share a single point of failure.",
			detail:   "host " + h.Name + " has no " + missing + " configured",
			remedy:   "Set `power_feeds`, `uplinks` and `site` for each host, and `hypervisor` for each VM.",
			cluster:  c.Name,
			services: c.services,
		})
	}
}

// assessSharedLocations reports an availability zone that contains all members, and a hypervisor
// that runs a member together with another member or a witness. It omits a hypervisor whose loss
// stops the cluster, because that failure is reported as a risk already.
func (a *analyzer) assessSharedLocations(c *usedCluster, stops []failure) {
	for _, shared := range c.prediction.sharedLocations {
		f := finding{
			kind:     KindSharedLocation,
			detail:   shared.Describe(),
			command:  "witnessctl fence status",
			cluster:  c.Name,
			services: c.services,
		}
		if shared.Zone != "" {
			f.subject = "zone:" + shared.Zone
			f.text = "Losing availability zone " + shared.Zone + " would stop {clusters}, and therefore {services}."
			f.remedy = "Run a member in another availability zone."
			a.addRisk(f)
			continue
		}
		f.component = service.KindHypervisor.Named(shared.Hypervisor)
		f.text = "Losing " + f.component.Describe() + " would stop several VMs that keep {clusters} available."
		f.remedy = "Move one of the VMs to another hypervisor, and keep the VMs apart with an anti-affinity rule."
		f.needsFullAccess = len(shared.Witnesses) > 0
		f.isImplied = slices.ContainsFunc(stops, func(stop failure) bool {
			return stop.lost == f.component && stop.Cause != forecast.CauseNoFencing
		})
		a.addRisk(f)
	}
}

// assessWitnessPlacement is like assessHostPlacement for the voting witnesses.
func (a *analyzer) assessWitnessPlacement() {
	for _, name := range a.view.Voters {
		info := membership.WitnessInfo{Name: name, Site: a.view.Sites[name]}
		w := info.Spec(a.config.Witnesses)
		missing := listMissing(w.Site == "", w.PowerFeed == "" && len(w.PoweredBy) == 0, w.Uplink == "")
		if missing == "" {
			continue
		}
		a.addUnknown(finding{
			kind:            KindWitnessQuorum,
			subject:         "witness-placement",
			text:            "It is unknown whether the witnesses share a single point of failure.",
			detail:          "witness " + name + " has no " + missing + " configured",
			remedy:          "Set `power_feed`, `uplink` and `site` for each witness in the configuration.",
			services:        a.rankedServices,
			needsFullAccess: true,
		})
	}
}

// listMissing names the parts of a placement that are not configured.
func listMissing(lacksSite, lacksFeed, lacksUplink bool) string {
	var missing []string
	if lacksSite {
		missing = append(missing, "site")
	}
	if lacksFeed {
		missing = append(missing, "power feed")
	}
	if lacksUplink {
		missing = append(missing, "uplink")
	}
	return strings.Join(missing, " and no ")
}

// defaultMaxCommitDelay applies if no tier sets max_commit_delay. At this round-trip time, one
// session can commit at most 100 times per second.
const defaultMaxCommitDelay = 10 * time.Millisecond

// sitePair identifies the link between two sites, which are in alphabetical order.
type sitePair [2]string

func pairOf(site, other string) sitePair { return sitePair{min(site, other), max(site, other)} }

// measureSiteRoundTrips returns the shortest round-trip time between the witnesses of each pair of
// sites. The analysis assumes that the hosts at those sites use the same link.
func (a *analyzer) measureSiteRoundTrips() map[sitePair]time.Duration {
	if a.sources.Witnesses == nil {
		return nil
	}
	shortest := map[sitePair]time.Duration{}
	witnesses := a.sources.Witnesses()
	for _, from := range witnesses {
		for _, to := range witnesses {
			pair := pairOf(from.EffectiveSite(a.config.Witnesses), to.EffectiveSite(a.config.Witnesses))
			isMeasured := from.Alive && to.Alive && from.RoundTrips[to.Name] > 0
			if roundTrip := from.RoundTrips[to.Name]; isMeasured && pair[0] != "" {
				shortest[pair] = min(cmp.Or(shortest[pair], roundTrip), roundTrip)
			}
		}
	}
	return shortest
}

// maxCommitDelay returns how long a service lets a commit on one of its clusters wait for a standby.
func (a *analyzer) maxCommitDelay(c *usedCluster, serviceName string) time.Duration {
	for _, name := range []string{a.config.Service(serviceName).Tier, c.Spec.Tier} {
		if tier := a.config.Tier(name); tier != nil && tier.MaxCommitDelay > 0 {
			return time.Duration(tier.MaxCommitDelay)
		}
	}
	return defaultMaxCommitDelay
}

// assessSynchronousLinks reports commits that wait for a standby behind a slow link between sites.
func (a *analyzer) assessSynchronousLinks(c *usedCluster) {
	if !c.Traits().SinglePrimary || c.PrimaryHost == "" {
		return
	}
	primarySite := a.view.State.SiteOf(c.PrimaryHost)
	linkTo := func(host string) sitePair { return pairOf(primarySite, a.view.State.SiteOf(host)) }
	for i, name := range c.dataOwners {
		limit := a.maxCommitDelay(c, name)
		var slow, unmeasured []string
		for _, m := range c.Spec.Members {
			link := linkTo(m.Host)
			isLocal := m.Host == c.PrimaryHost || link[0] == link[1] && primarySite != ""
			switch roundTrip := a.roundTrips[link]; {
			case isLocal:
			case roundTrip == 0:
				unmeasured = append(unmeasured, m.Host)
			case roundTrip > limit:
				slow = append(slow, m.Host)
			}
		}
		f := finding{kind: KindSlowLink, cluster: c.Name, services: c.dataOwners[i : i+1]}
		if standby := a.awaitedStandby(c, slow); standby != "" {
			link := linkTo(standby)
			f.subject = link[0] + "+" + link[1]
			f.text = fmt.Sprintf(
				"Synchronous commits on cluster {clusters} wait %s, which is too long for service {services}.",
				a.roundTrips[link].Round(time.Millisecond))
			f.detail = fmt.Sprintf("%s: the synchronous standby is on host %s. The round trip between sites %s and "+
				"%s exceeds the `max_commit_delay` of %s", c.Name, standby, link[0], link[1], limit)
			f.remedy = "Move the synchronous standby to a nearer site, or raise the tier's `max_commit_delay`."
			a.addRisk(f)
		} else if len(unmeasured) > 0 && a.awaitedStandby(c, append(slow, unmeasured...)) != "" {
			for _, host := range unmeasured {
				link := linkTo(host)
				a.undecidedIDs[KindSlowLink+"/"+link[0]+"+"+link[1]] = true
			}
			f.subject = "not-measured"
			f.text = "It is unknown how long commits on {clusters} wait for a synchronous standby."
			f.remedy = "Run a witness at the site of each member. The witnesses can then measure the round-trip " +
				"times between the sites."
			a.addUnknown(f)
		}
	}
}

// findAwaitedStandby returns one of the hosts that runs a synchronous standby, if commits cannot
// complete without those hosts. With quorum commit, other standbys may acknowledge a commit first.
func (a *analyzer) findAwaitedStandby(c *usedCluster, hosts []string) string {
	model, ok := c.Kind().(cluster.FailureModel)
	if !ok {
		return ""
	}
	standbys := model.SynchronousStandbys(&a.view.State.Registry, c.Cluster)
	i := slices.IndexFunc(hosts, func(host string) bool {
		member := c.Spec.MemberOn(host).Name
		return slices.ContainsFunc(standbys, func(standby string) bool { return strings.EqualFold(standby, member) })
	})
	if i < 0 {
		return ""
	}
	cause := a.whatif.Predictor(c.Cluster).Predict(cluster.Failure{Hosts: hosts}).Cause
	if cause != forecast.CauseSyncStandbyLost && cause != forecast.CauseNoStandby {
		return ""
	}
	return hosts[i]
}
