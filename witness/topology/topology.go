// Package topology draws a map of sites, witnesses, hosts, power feeds, networks and dependencies,
// and marks the single points of failure. The map is a function of the state and uses only
// integers, so all witnesses produce the same bytes.
//
// Start reading at [Analysis.BuildMap]. The user documentation is docs/concepts/site-failures.md.
package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// Map is the topology as one user may see it: a drawing, and a list of the single points of
// failure.
type Map struct {
	Drawing           Shape         `json:"drawing"`
	SinglePoints      []SinglePoint `json:"single_points" doc:"up to 50 single points of failure, the most severe first"`
	SinglePointsTotal int           `json:"single_points_total"`
	Summary           string        `json:"text" doc:"a text summary of the drawing, including what is not shown"`
	Sites             []string      `json:"sites" doc:"the sites by which the topology can be filtered"`
	DrawnClusters     []string      `json:"-"` // The names of the clusters in the drawing.
}

// MapOptions selects what a map shows, and limits it to what the user may view.
type MapOptions struct {
	// Clusters limits the map to these clusters, their dependencies and their dependents. An empty
	// list selects all clusters.
	Clusters []string
	Site     string // Site limits the map to clusters with a member at this site, unless it is empty.
	// Witnesses are drawn, and their configured placement is checked for single points of failure.
	Witnesses []membership.WitnessInfo
	// CanView reports whether the user may view a cluster or a host. The other argument is empty.
	// If CanView is nil, the user may view everything.
	CanView func(cluster, host string) bool
}

// These are the limits of one map. If it has more than maxRows clusters, only reducedRows of them
// are drawn, and all are counted by site.
const (
	maxRows     = 16
	reducedRows = 6
	maxSites    = 6 // The sites of the drawn clusters may exceed this limit.
	maxCards    = 6 // This limit applies to one row at one site.
	maxDevices  = 4 // This limit applies to each host.
	maxRails    = 6 // This limits the power feeds and uplinks of each site.
	maxPoints   = 50
)

// scene is the part of a configuration that one map covers.
type scene struct {
	*Analysis
	MapOptions

	clusters   []*cluster.ClusterSpec // All clusters that match the filters.
	included   map[string]bool        // The names of those clusters.
	otherHosts []string               // The hosts that have no member of those clusters.
	rows       []*cluster.ClusterSpec // The clusters that are drawn.
	isMarked   map[component]bool     // The single points of failure of clusters and hosts.
	points     []SinglePoint          // The most severe of those single points.
	total      int

	state *witness.State // It is set only in the copy that is drawn.
}

// BuildMap returns the map of a state, whose configuration must be the analyzed one. It returns an
// error with entry.CodeNotFound if opts names a cluster or a site that does not exist or that the
// user may not view.
func (v *Analysis) BuildMap(s *witness.State, opts MapOptions) (Map, error) {
	sc := scene{Analysis: v, MapOptions: opts}
	m := Map{Sites: sc.visibleSites()}
	for _, name := range opts.Clusters {
		if v.Config.Cluster(name) == nil || !sc.canSee(name, "") {
			return m, entry.Errorf(entry.CodeNotFound,
				"cluster %q does not exist. Run `witnessctl cluster list` to list the clusters",
				textutil.TruncateName(name))
		}
	}
	if opts.Site != "" && !slices.Contains(m.Sites, opts.Site) {
		return m, entry.Errorf(entry.CodeNotFound, "site %q does not exist. Configured sites: %s",
			textutil.TruncateName(opts.Site), textutil.OrDefault(textutil.JoinFirst(m.Sites, 20), "none"))
	}
	if cachedScene := v.unrestrictedScenes[opts.Site]; opts.CanView == nil && len(opts.Clusters) == 0 {
		sc = cachedScene()
	} else {
		sc = v.buildScene(opts)
	}
	sc.state = s
	sc.Witnesses = opts.Witnesses
	witnessPoints := sc.findWitnessPoints()
	m.SinglePoints = append(witnessPoints, sc.points...)
	m.SinglePointsTotal = len(witnessPoints) + sc.total
	m.SinglePoints = m.SinglePoints[:min(m.SinglePointsTotal, maxPoints)]
	grid := sc.buildGrid(func(t component) bool {
		matches := func(p SinglePoint) bool { return t == component{p.Kind, p.Name} }
		return sc.isMarked[t] || slices.ContainsFunc(witnessPoints, matches)
	})
	for _, c := range sc.rows {
		m.DrawnClusters = append(m.DrawnClusters, c.Name)
	}
	m.Summary = sc.buildSummary(grid, m.SinglePointsTotal)
	m.Drawing = grid.draw(m.Summary)
	return m, nil
}

// buildScene selects the clusters and hosts of a map, and finds their single points of failure. The
// result depends only on the configuration and the options, so it can be cached.
func (v *Analysis) buildScene(opts MapOptions) scene {
	sc := scene{Analysis: v, MapOptions: opts}
	sc.applyFilters()
	sc.findPoints()
	sc.chooseRows()
	return sc
}

// canSee reports whether the user may view a cluster or a host. One of the two names is empty.
func (sc *scene) canSee(cluster, host string) bool {
	return sc.CanView == nil || sc.CanView(cluster, host)
}

func (sc *scene) siteOf(host string) string { return sc.Config.Host(host).Site }

// visibleSites returns the sites in the order of the configuration. A restricted user gets only the
// sites that have a host that the user may view.
func (sc *scene) visibleSites() []string {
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

// applyFilters selects the clusters that match the options and that the user may view. Unless the
// map is filtered by cluster, it also selects the hosts that have no member of those clusters.
func (sc *scene) applyFilters() {
	related := map[string]bool{}
	for _, next := range []map[string][]string{sc.dependencies, sc.dependents} {
		for _, name := range sc.reachableClusters(sc.Clusters, next) {
			related[name] = true
		}
	}
	isAtSite := func(host string) bool { return sc.Site == "" || sc.siteOf(host) == sc.Site }
	sc.included = make(map[string]bool, len(sc.Config.Clusters))
	for i := range sc.Config.Clusters {
		c := &sc.Config.Clusters[i]
		isSelected := len(related) == 0 || related[c.Name]
		isMemberAtSite := func(m cluster.MemberSpec) bool { return isAtSite(m.Host) }
		if isSelected && slices.ContainsFunc(c.Members, isMemberAtSite) && sc.canSee(c.Name, "") {
			sc.clusters = append(sc.clusters, c)
			sc.included[c.Name] = true
		}
	}
	for i := 0; len(related) == 0 && i < len(sc.Config.Hosts); i++ {
		if name := sc.Config.Hosts[i].Name; isAtSite(name) && !sc.hasMemberOn(name) && sc.canSee("", name) {
			sc.otherHosts = append(sc.otherHosts, name)
		}
	}
}

// hasMemberOn reports whether a member of one of the scene's clusters runs on the named host.
func (sc *scene) hasMemberOn(name string) bool {
	return slices.ContainsFunc(sc.clustersOnHost[name], func(c string) bool { return sc.included[c] })
}

// reachableClusters returns the clusters in from and all clusters that edges leads to from them,
// the nearest first. It neither returns nor passes through clusters that the user may not view.
func (sc *scene) reachableClusters(from []string, edges map[string][]string) (out []string) {
	seen := map[string]bool{}
	add := func(names []string) {
		for _, name := range names {
			if !seen[name] && sc.canSee(name, "") {
				out = append(out, name)
				seen[name] = true
			}
		}
	}
	add(from)
	for i := 0; i < len(out); i++ {
		add(edges[out[i]])
	}
	return out
}

// chooseRows selects and orders the clusters that are drawn. It prefers those that the options
// name, and then those with a single point of failure. Each cluster is placed below its
// dependencies and near its dependents.
func (sc *scene) chooseRows() {
	unplaced := map[string]bool{}
	limit := maxRows
	if len(sc.clusters) > maxRows {
		limit = reducedRows
	}
	for _, wanted := range []func(name string) bool{
		func(name string) bool { return slices.Contains(sc.Clusters, name) },
		// All members of such a cluster depend on one component, which is a single point of
		// failure.
		func(name string) bool { return len(sc.sharedComponents[name]) > 0 },
		func(string) bool { return true },
	} {
		for _, c := range sc.clusters {
			if len(unplaced) < limit && wanted(c.Name) {
				unplaced[c.Name] = true
			}
		}
	}
	var place func(name string)
	place = func(name string) {
		if !unplaced[name] {
			return
		}
		delete(unplaced, name)
		for _, needed := range sc.dependencies[name] {
			place(needed)
		}
		sc.rows = append(sc.rows, sc.Config.Cluster(name))
	}
	for _, name := range textutil.SortedKeys(unplaced) {
		from := len(sc.rows)
		for place(name); from < len(sc.rows); from++ {
			for _, dependent := range sc.dependents[sc.rows[from].Name] {
				place(dependent)
			}
		}
	}
}

// buildSummary returns the text that says what the map covers, how many single points of failure it
// has, and what is not drawn.
func (sc *scene) buildSummary(g *grid, points int) string {
	what := textutil.FormatCount(len(sc.clusters), "cluster")
	if sc.Site != "" {
		what += " (each with a member at " + sc.Site + ")"
	}
	if len(sc.Witnesses) > 0 {
		what += " and " + textutil.FormatCount(len(sc.Witnesses), "witness")
	}
	pointCount := textutil.FormatCount(points, "single point")
	if points == 0 {
		pointCount = "no known single point"
	}
	text := fmt.Sprintf("%s, with %s of failure.", what, pointCount)
	var omitted []string
	if n := len(sc.clusters) - len(sc.rows); n > 0 {
		omitted = append(omitted, textutil.FormatCount(n, "cluster"))
	}
	if g.hiddenSites > 0 {
		omitted = append(omitted, textutil.FormatCount(g.hiddenSites, "site"))
	}
	if len(omitted) > 0 {
		text += fmt.Sprintf(" Not shown: %s. To see them, narrow the diagram to one cluster or site.",
			textutil.JoinFirst(omitted, 2))
	}
	return text
}

// describeRole returns the label for the role of a member, and whether the member is an active
// primary. In a cluster without a single primary, that means that the member has the quorum vote.
func (sc *scene) describeRole(c *cluster.Cluster, m *cluster.MemberSpec) (label string, isPrimary bool) {
	switch status := c.Kind().MemberStatus(&sc.state.Registry, c, m.Name); {
	case sc.state.Host(m.Host).IsStorageFenced():
		return "fenced", false
	case sc.state.Host(m.Host).Fenced:
		return "off", false
	case status.IsPrimary && c.PendingFence != nil:
		return "lease lost", false
	case status.IsPrimary && c.Traits().SinglePrimary:
		return "primary", true
	case status.IsPrimary:
		return "has the vote", true
	case c.MemberNamed(m.Name) != nil && c.MemberNamed(m.Name).Role == api.RoleCoPrimary:
		return api.RoleCoPrimary, false
	case status.Connected && c.Traits().SinglePrimary:
		return "replica", false
	case status.Connected:
		return "no vote", false
	}
	return "unreachable", false
}

func siteLabel(site string) string { return cmp.Or(site, "no site configured") }
