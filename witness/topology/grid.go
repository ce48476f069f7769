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

// grid is what is drawn, without any measure: a column for each site, a row for each cluster, and cards where they meet.
type grid struct {
	columns []*column
	rows    []*row
	hidden  int // sites that have no column
	single  func(thing) bool
}

type column struct {
	site, note string
	rails      []thing // feeds and uplinks, which run down beside the cards
}

type row struct {
	name, link string
	notes      []string
	points     []thing
	needs      []int              // rows
	cards      map[string][]*card // by site
}

// card is a witness, a member on its host, or a count.
type card struct {
	name, role  string
	holds, away bool
	lines       []line
}

type line struct {
	text  string
	is    thing   // that it stands for, and is marked for
	hangs []thing // rails
}

func things(kind string, names ...string) (out []thing) {
	for _, name := range names {
		if name != "" {
			out = append(out, thing{kind, name})
		}
	}
	return out
}

func (sc *scene) grid(single func(thing) bool) *grid {
	g := &grid{single: single}
	add := func(name string, notes ...string) *row {
		g.rows = append(g.rows, &row{name: name, notes: notes, cards: map[string][]*card{}})
		return g.rows[len(g.rows)-1]
	}
	if len(sc.Witnesses) > 0 {
		sc.witnesses(add("Witnesses"))
	}
	var counts *row
	if len(sc.rows) < len(sc.clusters) {
		counts = add(textutil.FormatCount(len(sc.clusters), "cluster"), fmt.Sprintf("%d shown", len(sc.rows)))
	}
	first := len(g.rows)
	for _, c := range sc.rows {
		r := add(c.Name, strings.TrimSuffix(c.Kind+", "+c.Tier, ", "))
		r.link, r.points = "#/clusters/"+c.Name, sc.hangsOn(c)
		for i := range c.Members {
			m := &c.Members[i]
			k := sc.host(m.Name, m.Host)
			k.role, k.holds = sc.role(sc.state.Cluster(c.Name), m)
			r.put(sc.siteOf(m.Host), k)
		}
		needs := slices.DeleteFunc(slices.Clone(c.DependsOn), func(name string) bool { return !sc.sees(name, "") })
		if len(needs) > 0 {
			r.notes = append(r.notes, "depends on "+strings.Join(needs, ", "))
		}
		for i, other := range sc.rows {
			if slices.Contains(needs, other.Name) {
				r.needs = append(r.needs, first+i)
			}
		}
	}
	if len(sc.loose) > 0 {
		r := add("Other hosts")
		for _, name := range sc.loose {
			if site := sc.siteOf(name); len(r.cards[site]) < maxCards {
				r.put(site, sc.host(name, name))
			} else {
				r.put(site, nil) // it is only counted
			}
		}
	}
	sc.columns(g, counts)
	return g
}

func (r *row) put(site string, k *card) { r.cards[site] = append(r.cards[site], k) }

func (sc *scene) witnesses(r *row) {
	for _, m := range slices.SortedFunc(slices.Values(sc.Witnesses), func(a, b membership.WitnessInfo) int { return cmp.Compare(a.Name, b.Name) }) {
		w := m.Spec(sc.Config.Witnesses)
		k := &card{name: m.Name, away: !m.Alive, role: textutil.Either(m.Alive, textutil.Either(m.Voter, "", "non-voter"), "unreachable")}
		k.lines = []line{{text: "witness", hangs: append(things("feed", w.PowerFeed), things("uplink", w.Uplink)...)}}
		if w.Hypervisor != "" {
			k.lines = append(k.lines, line{text: "on " + w.Hypervisor, is: thing{"hypervisor", w.Hypervisor}})
		}
		for _, name := range w.PoweredBy[:min(len(w.PoweredBy), maxDevices)] {
			k.lines = append(k.lines, line{text: "powered by " + name, is: thing{"device", name}})
		}
		r.put(w.Site, k)
	}
}

// host returns the card of a host with its fence devices.
func (sc *scene) host(title, name string) *card {
	h, off := sc.Config.Host(name), sc.state.Host(name).Fenced
	k := &card{name: title, away: off, role: textutil.Either(off, "off", ""), lines: []line{{text: "host " + name, is: thing{"host", name}}}}
	if !sc.sees("", name) {
		return k
	}
	k.lines[0].text += ", " + h.Addresses[0]
	k.lines[0].hangs = append(things("feed", h.PowerFeeds...), things("uplink", h.Uplinks...)...)
	for i, f := range h.Fence {
		if i == maxDevices {
			k.lines = append(k.lines, line{text: "and " + textutil.FormatCount(len(h.Fence)-i, "more device")})
			break
		}
		d := sc.Config.Device(f.Device)
		via := textutil.Either(d.Site == "" || d.Site == h.Site, "", " via "+d.Site)
		k.lines = append(k.lines, line{fmt.Sprintf("fence %d: %s%s", f.Level, d.Name, via), thing{"device", d.Name}, things("feed", d.PowerFeed)})
	}
	return k
}

// columns gives one to each site that has a card, and to some of those that are only counted.
func (sc *scene) columns(g *grid, counts *row) {
	drawn, counted := map[string]bool{}, map[string]*card{}
	for _, r := range g.rows {
		for site, cards := range r.cards {
			if drawn[site] = true; len(cards) > maxCards {
				r.cards[site] = append(cards[:maxCards-1], &card{name: fmt.Sprintf("and %d more", len(cards)-maxCards+1)})
			}
		}
	}
	if counts != nil {
		counted = sc.count()
	}
	add := func(site, note string) {
		switch k := counted[site]; {
		case !drawn[site] && k == nil:
			return
		case !drawn[site] && site != sc.Site && len(g.columns) >= maxSites:
			g.hidden++
			return
		case k != nil:
			counts.put(site, k)
		}
		delete(drawn, site)
		g.columns = append(g.columns, &column{site, note, g.rails(site)})
	}
	for _, site := range sc.Config.Sites {
		add(site.Name, textutil.Either(len(site.Networks) == 0 || sc.CanView != nil, "", "clients in "+strings.Join(site.Networks, ", ")))
	}
	add("", "")
	for _, site := range textutil.SortedKeys(drawn) { // where witnesses say that they stand
		add(site, "")
	}
}

// rails returns the feeds and uplinks of a site; of too many, first those that are single points.
func (g *grid) rails(site string) (out []thing) {
	for _, r := range g.rows {
		for _, k := range r.cards[site] {
			for _, l := range k.lines {
				out = append(out, l.hangs...)
			}
		}
	}
	byName := func(a, b thing) int { return cmp.Compare(a.String(), b.String()) }
	rank := func(t thing) int { return textutil.Either(g.single(t), 0, 1) }
	slices.SortFunc(out, func(a, b thing) int { return cmp.Or(rank(a)-rank(b), byName(a, b)) })
	out = slices.Compact(out)
	return slices.SortedFunc(slices.Values(out[:min(len(out), maxRails)]), byName)
}

// count sums up all clusters of the map, by site.
func (sc *scene) count() map[string]*card {
	type sum struct{ members, holders, off, alone int }
	sums := map[string]sum{}
	for _, spec := range sc.clusters {
		c := sc.state.Cluster(spec.Name)
		for i, m := range spec.Members {
			site := sc.siteOf(m.Host)
			n := sums[site]
			n.members++
			n.holders += textutil.Either(m.Name == c.Primary && c.PendingFence == nil, 1, 0)
			n.off += textutil.Either(sc.state.Host(m.Host).Fenced, 1, 0)
			n.alone += textutil.Either(i == 0 && !slices.ContainsFunc(spec.Members, func(o cluster.MemberSpec) bool { return sc.siteOf(o.Host) != site }), 1, 0)
			sums[site] = n
		}
	}
	out := map[string]*card{}
	for site, n := range sums {
		out[site] = &card{name: textutil.FormatCount(n.members, "member"), lines: []line{
			{text: fmt.Sprintf("%s, %d off", textutil.FormatCount(n.holders, "primary"),
				n.off)}, {text: textutil.FormatCount(n.alone, "cluster") + " only at this site"},
		}}
	}
	return out
}
