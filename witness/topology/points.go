package topology

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

// SinglePoint is a single point of failure: a component whose failure alone stops decisions, a
// service or fencing.
type SinglePoint struct {
	Kind string `json:"kind" doc:"the type of the component: site, host, feed, uplink, hypervisor or device"`
	Name string `json:"name"`
	// Stops is what the failure of the single point stops. decisions: the witnesses lose quorum.
	// service: a cluster loses all its members. fencing: a host cannot be fenced.
	Stops string `json:"stops"`
	Text  string `json:"text" doc:"the impact of the failure, and how to avoid it"`
	// Clusters lists up to 20 affected clusters. For service, this includes dependent clusters. It
	// is empty for decisions, which affects all clusters.
	Clusters []string `json:"clusters"`
}

// These are the values of [SinglePoint.Stops], the most severe first.
const (
	StopsDecisions = "decisions"
	StopsService   = "service"
	StopsFencing   = "fencing"
)

const maxClustersPerPoint = 20

// component identifies a part of the infrastructure that can fail, such as a site, a host or a
// power feed.
type component struct{ kind, name string }

func (t component) String() string { return t.kind + " " + t.name }

// Analysis holds the dependencies and risks that follow from one configuration. It is safe for
// concurrent use. Callers should cache it, because it takes longer to compute than a map.
type Analysis struct {
	Config *witness.Config

	dependencies, dependents map[string][]string    // The key is the cluster name.
	clustersOnHost           map[string][]string    // The key is the host name.
	sharedComponents         map[string][]component // The components that all members depend on, by cluster.
	fencingRisks             map[string][]host.Risk // The single points of failure of fencing, by host.

	// unrestrictedScenes caches the scenes for users who may view everything. The key is the site
	// filter, or "" for none. Each scene is built on first use.
	unrestrictedScenes map[string]func() scene
}

// Analyze computes the analysis of a configuration, which must be valid. The analysis holds the
// parts of the topology map that depend only on the configuration, so that they can be reused until
// it changes.
func Analyze(cfg *witness.Config) *Analysis {
	v := &Analysis{
		Config:             cfg.Indexed(),
		dependencies:       map[string][]string{},
		dependents:         map[string][]string{},
		clustersOnHost:     map[string][]string{},
		sharedComponents:   map[string][]component{},
		fencingRisks:       cfg.FencingRisks(),
		unrestrictedScenes: map[string]func() scene{},
	}
	for _, site := range append([]host.Site{{}}, cfg.Sites...) {
		v.unrestrictedScenes[site.Name] = sync.OnceValue(func() scene {
			return v.buildScene(MapOptions{Site: site.Name})
		})
	}
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		v.dependencies[c.Name] = c.DependsOn
		v.sharedComponents[c.Name] = v.findSharedComponents(c.Members)
		for _, name := range c.DependsOn {
			v.dependents[name] = append(v.dependents[name], c.Name)
		}
		for _, m := range c.Members {
			v.clustersOnHost[m.Host] = append(v.clustersOnHost[m.Host], c.Name)
		}
	}
	return v
}

// findSharedComponents returns the host, site, hypervisor, power feed and uplink that all members
// depend on. A redundant feed or uplink does not count, and neither does a component that is not
// configured.
func (v *Analysis) findSharedComponents(members []cluster.MemberSpec) (all []component) {
	for i, m := range members {
		h := v.Config.Host(m.Host)
		own := []component{
			{"host", h.Name},
			{"site", h.Site},
			{"hypervisor", h.Hypervisor},
			{"feed", soleName(h.PowerFeeds)},
			{"uplink", soleName(h.Uplinks)},
		}
		if i == 0 {
			all = own
		}
		isNotShared := func(t component) bool { return t.name == "" || !slices.Contains(own, t) }
		all = slices.DeleteFunc(slices.Clone(all), isNotShared)
	}
	if len(all) > 0 && all[0].kind == "host" { // A shared host implies that the other components are shared.
		return all[:1]
	}
	return all
}

// soleName returns the only distinct name in a list, or "" if there are none or several.
func soleName(names []string) string {
	if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return name != names[0] }) {
		return ""
	}
	return names[0]
}

// findWitnessPoints returns the components whose failure costs the witnesses their quorum. These
// are the risks that `witnessctl witness check` reports as fatal.
func (sc *scene) findWitnessPoints() []SinglePoint {
	out := []SinglePoint{}
	for _, r := range membership.VoterPlacementRisks(sc.Witnesses, sc.Config.Witnesses, 0) {
		if r.Fatal {
			out = append(out, SinglePoint{r.Kind, r.Name, StopsDecisions, r.Text, []string{}})
		}
	}
	return out
}

// findPoints finds the single points of failure of the scene's clusters and hosts. It marks and
// counts all of them, and describes the first maxPoints, with those that stop a service first. The
// points that stop fencing are the warnings of `witnessctl config validate`.
func (sc *scene) findPoints() {
	type key struct {
		component
		stops string
	}
	listed := map[key]int{}     // The index of each point, in the order of discovery.
	hosts := map[int][]string{} // The affected hosts, by the index of the point.
	sc.isMarked = map[component]bool{}
	add := func(t component, stops, text, host string, clusters ...string) {
		i, known := listed[key{t, stops}]
		if !known {
			i = sc.total
			listed[key{t, stops}] = i
			sc.isMarked[t] = true
			sc.total++
		}
		if i >= maxPoints {
			return
		}
		if !known {
			sc.points = append(sc.points, SinglePoint{t.kind, t.name, stops, text, []string{}})
		}
		// The text describes the risks of the first affected host only.
		if known && host == hosts[i][0] && !strings.Contains(sc.points[i].Text, text) {
			sc.points[i].Text += ". Also, " + text
		}
		sc.points[i].Clusters = append(sc.points[i].Clusters, clusters...)
		hosts[i] = append(hosts[i], host)
	}
	for _, c := range sc.clusters {
		for _, t := range sc.visibleSharedComponents(c) {
			add(t, StopsService, "", "", c.Name)
		}
	}
	fencing := func(host string, clusters ...string) {
		for _, r := range sc.fencingRisks[host] {
			// A restricted user must be allowed to view the host, and sees no risk whose text names
			// another host or a witness.
			if sc.CanView == nil || r.Other == "" && sc.CanView("", host) {
				add(component{r.Kind, r.Name}, StopsFencing, r.Text, host, clusters...)
			}
		}
	}
	for _, c := range sc.clusters {
		for i := range c.Members {
			fencing(c.Members[i].Host, c.Name)
		}
	}
	for _, name := range sc.otherHosts {
		fencing(name)
	}
	for i := range sc.points {
		sc.completePoint(&sc.points[i], hosts[i])
	}
}

// visibleSharedComponents returns the components that all members of a cluster depend on. It
// returns nil unless the user may view all hosts of the cluster, because the result reveals their
// power feeds and uplinks.
func (sc *scene) visibleSharedComponents(c *cluster.ClusterSpec) []component {
	isHidden := func(m cluster.MemberSpec) bool { return !sc.canSee("", m.Host) }
	if len(sc.sharedComponents[c.Name]) == 0 || slices.ContainsFunc(c.Members, isHidden) {
		return nil
	}
	return sc.sharedComponents[c.Name]
}

// completePoint finishes the text and the cluster list of a single point of failure, after all
// affected clusters and hosts have been collected. A point that stops a service also affects the
// dependent clusters.
func (sc *scene) completePoint(p *SinglePoint, hosts []string) {
	slices.Sort(p.Clusters)
	p.Clusters = slices.Compact(p.Clusters)
	if own := len(p.Clusters); p.Stops == StopsService {
		p.Text = fmt.Sprintf("all members of %s depend on %s. If that component fails, no member is left to take over",
			textutil.JoinFirst(p.Clusters, 5), component{p.Kind, p.Name})
		p.Clusters = sc.reachableClusters(p.Clusters, sc.dependents)
		if len(p.Clusters) > own {
			p.Text += ". The outage would also affect these dependent clusters: " +
				textutil.JoinFirst(p.Clusters[own:], 5)
		}
		if p.Kind == "host" || p.Kind == "site" {
			p.Text += ". Add a member elsewhere"
		} else {
			p.Text += ". Move one member to another " + p.Kind
		}
	}
	first := hosts[0]
	slices.Sort(hosts)
	if others := slices.DeleteFunc(slices.Compact(hosts), func(h string) bool { return h == first }); len(others) > 0 {
		p.Text += " (the same applies to " + textutil.JoinFirst(others, 5) + ")"
	}
	p.Clusters = p.Clusters[:min(len(p.Clusters), maxClustersPerPoint)]
}
