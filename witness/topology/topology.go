// Package topology makes the map: sites, witnesses, hosts, power, networks and dependencies as a drawing, with the single points
// of failure marked. It is a function of the state, with whole numbers only, so that all witnesses make the same bytes.
//
// Start at [Survey.BuildMap]. docs/concepts/site-failures.md is the page.
package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// Map is what a reader gets.
type Map struct {
	Drawing           Shape         `json:"drawing"`
	SinglePoints      []SinglePoint `json:"single_points" doc:"up to 50 single points of failure, the most severe first"`
	SinglePointsTotal int           `json:"single_points_total"`
	Summary           string        `json:"text" doc:"a text summary of the drawing, including what is not shown"`
	Sites             []string      `json:"sites" doc:"the sites by which the topology can be filtered"`
	DrawnClusters     []string      `json:"-"` // the clusters in the drawing
}

// MapOptions says what a map is of, and for whom.
type MapOptions struct {
	Clusters []string // only these, what they need, and what needs them; none = all
	Site     string   // only clusters with a member there; "" = anywhere
	// Witnesses are drawn, and judged with what is declared of them.
	Witnesses []membership.WitnessInfo
	// CanView says whether the reader may know of a cluster or a host; nil = of everything.
	CanView func(cluster, host string) bool
}

// Limits of one map. Of more than maxRows clusters, fewRows are drawn, and all are counted by site.
const (
	maxRows    = 16
	fewRows    = 6
	maxSites   = 6 // beside those of the clusters that are drawn
	maxCards   = 6 // of one row at one site
	maxDevices = 4 // of one host
	maxRails   = 6 // of one site
	maxPoints  = 50
)

// scene is the part of a configuration that one map is about.
type scene struct {
	*Analysis
	MapOptions

	clusters []*cluster.ClusterSpec // all that it is about
	has      map[string]bool        // their names
	loose    []string               // hosts that have no member of one
	rows     []*cluster.ClusterSpec // those that are drawn
	marks    map[thing]bool         // the single points of clusters and hosts
	points   []SinglePoint          // the gravest of them
	total    int

	state *witness.State // set only in the copy that is drawn
}

// BuildMap returns the map of a state whose configuration was surveyed. The error is not-found, for a cluster or site that
// there is not, or that the reader may not know of.
func (v *Analysis) BuildMap(s *witness.State, w MapOptions) (Map, error) {
	sc := scene{Analysis: v, MapOptions: w}
	m := Map{Sites: sc.sites()}
	for _, name := range w.Clusters {
		if v.Config.Cluster(name) == nil || !sc.sees(name, "") {
			return m, entry.Errorf(entry.CodeNotFound,
				"cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", textutil.TruncateName(name))
		}
	}
	if w.Site != "" && !slices.Contains(m.Sites, w.Site) {
		return m, entry.Errorf(entry.CodeNotFound, "site %q does not exist. Configured sites: %s",
			textutil.TruncateName(w.Site), textutil.OrDefault(textutil.JoinFirst(m.Sites, 20), "none"))
	}
	if kept := v.whole[w.Site]; w.CanView == nil && len(w.Clusters) == 0 {
		sc = kept()
	} else {
		sc = v.scene(w)
	}
	sc.state, sc.Witnesses = s, w.Witnesses
	own := sc.ofWitnesses()
	m.SinglePoints, m.SinglePointsTotal = append(own, sc.points...), len(own)+sc.total
	m.SinglePoints = m.SinglePoints[:min(m.SinglePointsTotal, maxPoints)]
	grid := sc.grid(func(t thing) bool {
		return sc.marks[t] || slices.ContainsFunc(own, func(p SinglePoint) bool { return t == thing{p.Kind, p.Name} })
	})
	for _, c := range sc.rows {
		m.DrawnClusters = append(m.DrawnClusters, c.Name)
	}
	m.Summary = sc.describe(grid, m.SinglePointsTotal)
	m.Drawing = grid.draw(m.Summary)
	return m, nil
}

func (v *Analysis) scene(w MapOptions) scene {
	sc := scene{Analysis: v, MapOptions: w}
	sc.narrow()
	sc.findPoints()
	sc.choose()
	return sc
}

func (sc *scene) sees(cluster, host string) bool {
	return sc.CanView == nil || sc.CanView(cluster, host)
}

func (sc *scene) siteOf(host string) string { return sc.Config.Host(host).Site }

// sites returns those that the reader may know of, as they are declared.
func (sc *scene) sites() []string {
	known := map[string]bool{}
	for i := 0; sc.CanView != nil && i < len(sc.Config.Hosts); i++ {
		h := &sc.Config.Hosts[i]
		known[h.Site] = known[h.Site] || sc.CanView("", h.Name)
	}
	out := []string{}
	for _, site := range sc.Config.Sites {
		if sc.CanView == nil || known[site.Name] {
			out = append(out, site.Name)
		}
	}
	return out
}

// narrow finds the clusters and hosts that the map is about.
func (sc *scene) narrow() {
	near := map[string]bool{}
	for _, next := range []map[string][]string{sc.needs, sc.neededBy} {
		for _, name := range sc.reach(sc.Clusters, next) {
			near[name] = true
		}
	}
	here := func(host string) bool { return sc.Site == "" || sc.siteOf(host) == sc.Site }
	sc.has = make(map[string]bool, len(sc.Config.Clusters))
	for i := range sc.Config.Clusters {
		c := &sc.Config.Clusters[i]
		if (len(near) == 0 || near[c.Name]) && slices.ContainsFunc(c.Members, func(m cluster.MemberSpec) bool { return here(m.Host) }) && sc.sees(c.Name, "") {
			sc.clusters, sc.has[c.Name] = append(sc.clusters, c), true
		}
	}
	for i := 0; len(near) == 0 && i < len(sc.Config.Hosts); i++ {
		if name := sc.Config.Hosts[i].Name; here(name) && !sc.hosts(name) && sc.sees("", name) {
			sc.loose = append(sc.loose, name)
		}
	}
}

// hosts says whether a member of one of the clusters runs on a host.
func (sc *scene) hosts(name string) bool {
	return slices.ContainsFunc(sc.on[name], func(c string) bool { return sc.has[c] })
}

// reach returns some clusters and all to which next leads from them, the nearest first, as far as the reader sees.
func (sc *scene) reach(from []string, next map[string][]string) (out []string) {
	seen := map[string]bool{}
	add := func(names []string) {
		for _, name := range names {
			if !seen[name] && sc.sees(name, "") {
				out, seen[name] = append(out, name), true
			}
		}
	}
	add(from)
	for i := 0; i < len(out); i++ {
		add(next[out[i]])
	}
	return out
}

// choose takes the clusters that are drawn: first those that were asked for, then those that one failure would stop. Each comes
// below what it needs, and next to those that it has to do with.
func (sc *scene) choose() {
	left := map[string]bool{}
	limit := textutil.Either(len(sc.clusters) > maxRows, fewRows, maxRows)
	for _, wanted := range []func(name string) bool{
		func(name string) bool { return slices.Contains(sc.Clusters, name) },
		func(name string) bool { return len(sc.ofCluster[name]) > 0 },
		func(string) bool { return true },
	} {
		for _, c := range sc.clusters {
			if len(left) < limit && wanted(c.Name) {
				left[c.Name] = true
			}
		}
	}
	var place func(name string)
	place = func(name string) {
		if !left[name] {
			return
		}
		delete(left, name)
		for _, needed := range sc.needs[name] {
			place(needed)
		}
		sc.rows = append(sc.rows, sc.Config.Cluster(name))
	}
	for _, name := range textutil.SortedKeys(left) {
		from := len(sc.rows)
		for place(name); from < len(sc.rows); from++ {
			for _, user := range sc.neededBy[sc.rows[from].Name] {
				place(user)
			}
		}
	}
}

func (sc *scene) describe(g *grid, points int) string {
	what := textutil.FormatCount(len(sc.clusters), "cluster")
	if sc.Site != "" {
		what += " with a member at " + sc.Site
	}
	if len(sc.Witnesses) > 0 {
		what += " and " + textutil.FormatCount(len(sc.Witnesses), "witness")
	}
	text := fmt.Sprintf("%s, with %s of failure.", what, textutil.Either(points == 0, "no known single point", textutil.FormatCount(points, "single point")))
	var out []string
	if n := len(sc.clusters) - len(sc.rows); n > 0 {
		out = append(out, textutil.FormatCount(n, "cluster"))
	}
	if g.hidden > 0 {
		out = append(out, textutil.FormatCount(g.hidden, "site"))
	}
	if len(out) > 0 {
		text += fmt.Sprintf(" Not shown: %s. Filter by cluster or site to see them.", textutil.JoinFirst(out, 2))
	}
	return text
}

// role says what a member is in its cluster, and whether that is to hold it.
func (sc *scene) role(c *cluster.Cluster, m *cluster.MemberSpec) (word string, holds bool) {
	switch at := c.Kind().MemberStatus(&sc.state.Registry, c, m.Name); {
	case sc.state.Host(m.Host).Fenced:
		return "off", false
	case at.IsPrimary && c.PendingFence != nil:
		return "lease lost", false
	case at.IsPrimary:
		return textutil.Either(c.Traits().SinglePrimary, "primary", "has the vote"), true
	case at.Connected:
		return textutil.Either(c.Traits().SinglePrimary, "replica", "no vote"), false
	}
	return "unreachable", false
}

func orNowhere(site string) string { return cmp.Or(site, "no site configured") }
