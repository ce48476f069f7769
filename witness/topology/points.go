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

// SinglePoint is one thing whose failure alone stops something.
type SinglePoint struct {
	Kind     string   `json:"kind" doc:"site, host, feed, uplink, hypervisor or device"`
	Name     string   `json:"name"`
	Stops    string   `json:"stops" doc:"what its failure stops. decisions: the witnesses lose quorum. service: a cluster loses all its members. fencing: a host cannot be fenced"`
	Text     string   `json:"text" doc:"the impact of the failure, and how to avoid it"`
	Clusters []string `json:"clusters" doc:"up to 20 affected clusters. For service, this includes dependent clusters. Empty for decisions, which affects all clusters"`
}

// What a single point stops, the gravest first.
const (
	StopsDecisions = "decisions"
	StopsService   = "service"
	StopsFencing   = "fencing"
)

const maxNamed = 20

type thing struct{ kind, name string }

func (t thing) String() string { return t.kind + " " + t.name }

// Analysis is what follows from one configuration. It may be shared, and is worth keeping: it takes longer than a map.
type Analysis struct {
	Config *witness.Config

	needs, neededBy map[string][]string    // by cluster
	on              map[string][]string    // the clusters on each host
	ofCluster       map[string][]thing     // that all members hang on
	ofHost          map[string][]host.Risk // that its fencing hangs on

	whole map[string]func() scene // for those who see everything, by site and for ""; made when it is first asked for
}

// Analyze looks at a valid configuration.
func Analyze(cfg *witness.Config) *Analysis {
	v := &Analysis{cfg.Indexed(), map[string][]string{}, map[string][]string{}, map[string][]string{}, map[string][]thing{}, cfg.FencingRisks(), map[string]func() scene{}}
	for _, site := range append([]host.Site{{}}, cfg.Sites...) {
		v.whole[site.Name] = sync.OnceValue(func() scene { return v.scene(MapOptions{Site: site.Name}) })
	}
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		v.needs[c.Name], v.ofCluster[c.Name] = c.DependsOn, v.shared(c.Members)
		for _, name := range c.DependsOn {
			v.neededBy[name] = append(v.neededBy[name], c.Name)
		}
		for _, m := range c.Members {
			v.on[m.Host] = append(v.on[m.Host], c.Name)
		}
	}
	return v
}

// shared returns what none of some members can do without. What is not declared of a host is shared with no other.
func (v *Analysis) shared(members []cluster.MemberSpec) (all []thing) {
	for i, m := range members {
		h := v.Config.Host(m.Host)
		own := []thing{{"host", h.Name}, {"site", h.Site}, {"feed", only(h.PowerFeeds)}, {"uplink", only(h.Uplinks)}}
		if i == 0 {
			all = own
		}
		all = slices.DeleteFunc(slices.Clone(all), func(t thing) bool { return t.name == "" || !slices.Contains(own, t) })
	}
	if len(all) > 0 && all[0].kind == "host" { // the rest goes without saying
		return all[:1]
	}
	return all
}

// only returns the name that a list has, if it has no other.
func only(names []string) string {
	if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return name != names[0] }) {
		return ""
	}
	return names[0]
}

// ofWitnesses returns what `witnessctl witness check` finds fatal.
func (sc *scene) ofWitnesses() []SinglePoint {
	out := []SinglePoint{}
	for _, r := range membership.VoterPlacementRisks(sc.Witnesses, sc.Config.Witnesses, 0) {
		if r.Fatal {
			out = append(out, SinglePoint{r.Kind, r.Name, StopsDecisions, r.Text, []string{}})
		}
	}
	return out
}

// findPoints marks and counts those of clusters and hosts, and words the gravest. Those of fencing are the warnings of `witnessctl config validate`.
func (sc *scene) findPoints() {
	type key struct {
		thing
		stops string
	}
	listed, hosts := map[key]int{}, map[int][]string{}
	sc.marks = map[thing]bool{}
	add := func(t thing, stops, text, host string, clusters ...string) {
		i, known := listed[key{t, stops}]
		if !known {
			i, listed[key{t, stops}], sc.marks[t] = sc.total, sc.total, true
			if sc.total++; i < maxPoints {
				sc.points = append(sc.points, SinglePoint{t.kind, t.name, stops, text, []string{}})
			}
		}
		if i < maxPoints && known && host == hosts[i][0] && !strings.Contains(sc.points[i].Text, text) {
			sc.points[i].Text += ". Also, " + text
		}
		if i < maxPoints {
			sc.points[i].Clusters, hosts[i] = append(sc.points[i].Clusters, clusters...), append(hosts[i], host)
		}
	}
	for _, c := range sc.clusters {
		for _, t := range sc.hangsOn(c) {
			add(t, StopsService, "", "", c.Name)
		}
	}
	fencing := func(host string, clusters ...string) {
		for _, r := range sc.ofHost[host] {
			if sc.CanView == nil || r.Other == "" && sc.CanView("", host) {
				add(thing{r.Kind, r.Name}, StopsFencing, r.Text, host, clusters...)
			}
		}
	}
	for _, c := range sc.clusters {
		for i := range c.Members {
			fencing(c.Members[i].Host, c.Name)
		}
	}
	for _, name := range sc.loose {
		fencing(name)
	}
	for i := range sc.points {
		sc.word(&sc.points[i], hosts[i])
	}
}

// hangsOn returns what all members of a cluster hang on. Feeds and uplinks are for those who may read about its hosts.
func (sc *scene) hangsOn(c *cluster.ClusterSpec) []thing {
	if len(sc.ofCluster[c.Name]) == 0 || slices.ContainsFunc(c.Members, func(m cluster.MemberSpec) bool { return !sc.sees("", m.Host) }) {
		return nil
	}
	return sc.ofCluster[c.Name]
}

// word completes a point that has all of its clusters and hosts.
func (sc *scene) word(p *SinglePoint, hosts []string) {
	slices.Sort(p.Clusters)
	p.Clusters = slices.Compact(p.Clusters)
	if own := len(p.Clusters); p.Stops == StopsService {
		p.Text = fmt.Sprintf("all members of %s depend on %s. If it fails, no member is left to take over",
			textutil.JoinFirst(p.Clusters, 5), thing{p.Kind, p.Name})
		if p.Clusters = sc.reach(p.Clusters, sc.neededBy); len(p.Clusters) > own {
			p.Text += ", which also affects " + textutil.JoinFirst(p.Clusters[own:], 5)
		}
		p.Text += textutil.Either(p.Kind == "host" || p.Kind == "site", ". Add a member elsewhere",
			". Move one member to another "+p.Kind)
	}
	first := hosts[0]
	slices.Sort(hosts)
	if others := slices.DeleteFunc(slices.Compact(hosts), func(h string) bool { return h == first }); len(others) > 0 {
		p.Text += " (the same applies to " + textutil.JoinFirst(others, 5) + ")"
	}
	p.Clusters = p.Clusters[:min(len(p.Clusters), maxNamed)]
}
