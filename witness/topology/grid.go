package topology

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/membership"
)

// grid is the content of the drawing, without coordinates. It has a column for each site, a row for
// each cluster, and cards where they meet.
type grid struct {
	columns       []*column
	rows          []*row
	hiddenSites   int // The number of sites that have no column.
	isSinglePoint func(component) bool
}

type column struct {
	site, note string
	rails      []component // The power feeds and uplinks, which are drawn as vertical lines beside the cards.
}

type row struct {
	name, link   string
	notes        []string
	singlePoints []component
	dependencies []int              // The indexes of the rows that this row depends on.
	cards        map[string][]*card // The key is the site.
}

// card is a box that shows a witness, a member on its host, or a count.
type card struct {
	name, role        string
	isPrimary, isDown bool
	lines             []line
}

// line is one line of text on a card.
type line struct {
	text      string
	component component   // The line gets a warning if this is a single point of failure.
	rails     []component // The power feeds and uplinks that the line is connected to.
}

// newComponents returns a component of the given kind for each name that is not empty.
func newComponents(kind string, names ...string) (out []component) {
	for _, name := range names {
		if name != "" {
			out = append(out, component{kind, name})
		}
	}
	return out
}

// buildGrid arranges the scene in rows: the witnesses, the totals if not all clusters are drawn,
// each drawn cluster, and the hosts without a member. It then adds the columns.
func (sc *scene) buildGrid(isSinglePoint func(component) bool) *grid {
	g := &grid{isSinglePoint: isSinglePoint}
	add := func(name string, notes ...string) *row {
		g.rows = append(g.rows, &row{name: name, notes: notes, cards: map[string][]*card{}})
		return g.rows[len(g.rows)-1]
	}
	if len(sc.Witnesses) > 0 {
		sc.addWitnessCards(add("Witnesses"))
	}
	var counts *row
	if len(sc.rows) < len(sc.clusters) {
		counts = add(textutil.FormatCount(len(sc.clusters), "cluster"), fmt.Sprintf("%d shown", len(sc.rows)))
	}
	first := len(g.rows)
	for _, c := range sc.rows {
		r := add(c.Name, strings.TrimSuffix(c.Kind+", "+sc.Config.ClusterTier(c).Name, ", "))
		r.link = "#/clusters/" + c.Name
		r.singlePoints = sc.visibleSharedComponents(c)
		for i := range c.Members {
			m := &c.Members[i]
			k := sc.newHostCard(m.Name, m.Host)
			k.role, k.isPrimary = sc.describeRole(sc.state.Cluster(c.Name), m)
			r.addCard(sc.siteOf(m.Host), k)
		}
		needs := slices.DeleteFunc(slices.Clone(c.DependsOn), func(name string) bool { return !sc.canSee(name, "") })
		if len(needs) > 0 {
			r.notes = append(r.notes, "depends on "+strings.Join(needs, ", "))
		}
		for i, other := range sc.rows {
			if slices.Contains(needs, other.Name) {
				r.dependencies = append(r.dependencies, first+i)
			}
		}
	}
	if len(sc.otherHosts) > 0 {
		r := add("Other hosts")
		for _, name := range sc.otherHosts {
			if site := sc.siteOf(name); len(r.cards[site]) < maxCards {
				r.addCard(site, sc.newHostCard(name, name))
			} else {
				r.addCard(site, nil) // addColumns replaces the surplus cards with their count.
			}
		}
	}
	sc.addColumns(g, counts)
	return g
}

func (r *row) addCard(site string, k *card) { r.cards[site] = append(r.cards[site], k) }

// addWitnessCards adds a card for each witness to the row, in the order of their names.
func (sc *scene) addWitnessCards(r *row) {
	for _, m := range slices.SortedFunc(slices.Values(sc.Witnesses), func(a, b membership.WitnessInfo) int {
		return cmp.Compare(a.Name, b.Name)
	}) {
		w := m.Spec(sc.Config.Witnesses)
		k := &card{name: m.Name, isDown: !m.Alive}
		switch {
		case !m.Alive:
			k.role = "unreachable"
		case !m.Voter:
			k.role = "non-voter"
		}
		k.lines = []line{
			{text: "witness", rails: append(newComponents("feed", w.PowerFeed), newComponents("uplink", w.Uplink)...)},
		}
		if w.Hypervisor != "" {
			k.lines = append(k.lines, line{
				text:      "on " + w.Hypervisor,
				component: component{"hypervisor", w.Hypervisor},
			})
		}
		for _, name := range w.PoweredBy[:min(len(w.PoweredBy), maxDevices)] {
			k.lines = append(k.lines, line{text: "powered by " + name, component: component{"device", name}})
		}
		r.addCard(w.Site, k)
	}
}

// newHostCard returns the card of the named host. It includes the address, the power feeds, the
// uplinks, the hypervisor and the fence devices only if the user may view the host.
func (sc *scene) newHostCard(title, name string) *card {
	h := sc.Config.Host(name)
	isOff := sc.state.Host(name).Fenced
	k := &card{name: title, isDown: isOff, lines: []line{{text: "host " + name, component: component{"host", name}}}}
	if isOff {
		k.role = "off"
	}
	if sc.state.Host(name).IsStorageFenced() {
		k.role = "fenced"
	}
	if !sc.canSee("", name) {
		return k
	}
	k.lines[0].text += ", " + h.Addresses[0]
	k.lines[0].rails = append(newComponents("feed", h.PowerFeeds...), newComponents("uplink", h.Uplinks...)...)
	if h.Hypervisor != "" {
		k.lines = append(k.lines, line{text: "on " + h.Hypervisor, component: component{"hypervisor", h.Hypervisor}})
	}
	for i, f := range h.Fence {
		if i == maxDevices {
			k.lines = append(k.lines, line{text: "and " + textutil.FormatCount(len(h.Fence)-i, "more device")})
			break
		}
		d := sc.Config.Device(f.Device)
		via := ""
		if d.Site != "" && d.Site != h.Site {
			via = " via " + d.Site
		}
		k.lines = append(k.lines, line{
			fmt.Sprintf("fence %d: %s%s", f.Level, d.Name, via),
			component{"device", d.Name},
			newComponents("feed", d.PowerFeed),
		})
	}
	return k
}

// addColumns adds a column for each site that has a card, and shortens stacks of more than maxCards
// cards. If counts is not nil, it fills that row with the totals of each site. A site that has only
// totals gets a column while there are fewer than maxSites, or if the map is filtered by that site.
func (sc *scene) addColumns(g *grid, counts *row) {
	drawn := map[string]bool{}
	counted := map[string]*card{}
	for _, r := range g.rows {
		for site, cards := range r.cards {
			drawn[site] = true
			if len(cards) > maxCards {
				r.cards[site] = append(cards[:maxCards-1], &card{
					name: fmt.Sprintf("and %d more", len(cards)-maxCards+1),
				})
			}
		}
	}
	if counts != nil {
		counted = sc.buildSummaryCards()
	}
	add := func(site, note string) {
		switch k := counted[site]; {
		case !drawn[site] && k == nil:
			return
		case !drawn[site] && site != sc.Site && len(g.columns) >= maxSites:
			g.hiddenSites++
			return
		case k != nil:
			counts.addCard(site, k)
		}
		delete(drawn, site)
		g.columns = append(g.columns, &column{site, note, g.collectRails(site)})
	}
	for _, site := range sc.Config.Sites {
		note := ""
		// CanView is nil only for a user who may view everything.
		if len(site.Networks) > 0 && sc.CanView == nil {
			note = "clients in " + strings.Join(site.Networks, ", ")
		}
		add(site.Name, note)
	}
	add("", "")
	// The remaining sites are not configured, and are only reported by witnesses.
	for _, site := range textutil.SortedKeys(drawn) {
		add(site, "")
	}
}

// collectRails returns at most maxRails power feeds and uplinks of a site, sorted by name. If there
// are more, it prefers single points of failure.
func (g *grid) collectRails(site string) (out []component) {
	for _, r := range g.rows {
		for _, k := range r.cards[site] {
			for _, l := range k.lines {
				out = append(out, l.rails...)
			}
		}
	}
	byName := func(a, b component) int { return cmp.Compare(a.String(), b.String()) }
	rank := func(t component) int {
		if g.isSinglePoint(t) {
			return 0
		}
		return 1
	}
	slices.SortFunc(out, func(a, b component) int {
		if order := rank(a) - rank(b); order != 0 {
			return order
		}
		return byName(a, b)
	})
	out = slices.Compact(out)
	return slices.SortedFunc(slices.Values(out[:min(len(out), maxRails)]), byName)
}

// buildSummaryCards returns a card for each site with totals over all clusters of the map: members,
// primaries, fenced hosts, and clusters that are only at that site.
func (sc *scene) buildSummaryCards() map[string]*card {
	type sum struct{ members, primaries, off, singleSite int }
	sums := map[string]sum{}
	for _, spec := range sc.clusters {
		c := sc.state.Cluster(spec.Name)
		for i, m := range spec.Members {
			site := sc.siteOf(m.Host)
			n := sums[site]
			n.members++
			if m.Name == c.Primary && c.PendingFence == nil {
				n.primaries++
			}
			if h := sc.state.Host(m.Host); h.Fenced && !h.IsStorageFenced() {
				n.off++
			}
			isElsewhere := func(other cluster.MemberSpec) bool { return sc.siteOf(other.Host) != site }
			if i == 0 && !slices.ContainsFunc(spec.Members, isElsewhere) {
				n.singleSite++
			}
			sums[site] = n
		}
	}
	out := map[string]*card{}
	for site, n := range sums {
		out[site] = &card{name: textutil.FormatCount(n.members, "member"), lines: []line{
			{text: fmt.Sprintf("%s, %s off",
				textutil.FormatCount(n.primaries, "primary"), textutil.FormatCount(n.off, "member"))},
			{text: textutil.FormatCount(n.singleSite, "cluster") + " only at this site"},
		}}
	}
	return out
}
