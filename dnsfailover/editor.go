package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
)

// ViewBuilder makes one view after the other for the same zones and clusters. Each is what [Build] would make, and
// shares with the one before what has not changed. It is for one goroutine at a time; its views are for all.
// What it is given must not be changed afterwards.
type ViewBuilder struct {
	clusters []*cluster // in the order given, also those that are not published
	rosters  map[string]*roster
	changed  map[int]bool // clusters that the next view has to look at
	faults   map[int]error
	fenced   map[int][]netip.Addr // what each calls fenced, if anything
	bits     []uint64             // of the addresses of each: see addrBits
	fences   bool                 // a cluster calls other addresses fenced than in the last view

	// What the last view was made of.
	specs []ZoneSpec // without serials and keys
	pools []PoolView
	off   []netip.Addr

	banned, withheld addrSet // addresses of fenced targets; those and off
	named            addrSet // what the zones would have outside of clusters if nothing were withheld
	unreadable       bool    // and perhaps more
	zones            []Zone
	from             []int // the spec of each zone
	fault            error // of zones and pools
}

// roster is the published clusters of a zone.
type roster struct {
	clusters []*cluster       // in the canonical order of their names
	place    map[string]int32 // by label
}

// NewViewBuilder begins with these clusters. The names and TTLs of the zones hold for all of its views.
func NewViewBuilder(zones []ZoneSpec, clusters []ClusterView) *ViewBuilder {
	e := &ViewBuilder{
		rosters: map[string]*roster{}, changed: map[int]bool{}, faults: map[int]error{},
		fenced: map[int][]netip.Addr{}, bits: make([]uint64, len(clusters)),
	}
	homes := map[string]*Zone{}
	for _, spec := range zones {
		spec.Records = nil
		if z, _ := buildZone(1, &spec); z != nil && homes[z.Name] == nil {
			homes[z.Name], e.rosters[z.Name] = &Zone{Name: z.Name, TTL: z.TTL}, &roster{place: map[string]int32{}}
		}
	}
	for i := range clusters {
		c := &cluster{view: clusters[i].clone()}
		e.clusters = append(e.clusters, c)
		if err := e.enrol(c, homes[fqdn(c.view.Zone)]); err != nil {
			e.faults[i] = err
		}
		e.touch(i)
	}
	for _, r := range e.rosters {
		slices.SortFunc(r.clusters, func(a, b *cluster) int { return strings.Compare(a.label(), b.label()) })
		for i, c := range r.clusters {
			r.place[c.label()] = int32(i)
		}
	}
	return e
}

func (e *ViewBuilder) enrol(c *cluster, zone *Zone) error {
	if zone == nil {
		return fmt.Errorf("cluster %q is not published because zone %q does not exist", c.view.Name, c.view.Zone)
	}
	if err := cmp.Or(checkLabel(c.view.Name), checkName(fqdn(c.view.Name+"."+zone.Name), false)); err != nil {
		return fmt.Errorf("cluster %q is not published: %w", c.view.Name, err)
	}
	r := e.rosters[zone.Name]
	if _, twice := r.place[c.label()]; twice {
		return fmt.Errorf("cluster %q of zone %s appears twice. Only the first definition is published", c.view.Name, zone.Name)
	}
	c.zone, r.place[c.label()], r.clusters = zone, 0, append(r.clusters, c)
	return nil
}

// SetCluster replaces the cluster that was at place i for NewViewBuilder. Its name and its zone must be the same.
func (e *ViewBuilder) SetCluster(i int, c ClusterView) {
	old, view := e.clusters[i], c.clone()
	if reflect.DeepEqual(&old.view, &view) {
		return
	}
	e.clusters[i] = &cluster{view: view, zone: old.zone}
	e.touch(i)
}

func (e *ViewBuilder) touch(i int) {
	addrs := e.clusters[i].view.fencedAddrs()
	e.changed[i], e.fences = true, e.fences || !slices.Equal(addrs, e.fenced[i])
	if delete(e.fenced, i); len(addrs) > 0 {
		e.fenced[i] = addrs
	}
}

// View makes the view at one log index, with the faults of [Build]. off are further addresses to withhold: those of
// fenced hosts that belong to no cluster and no pool.
func (e *ViewBuilder) View(index uint64, zones []ZoneSpec, pools []PoolView, off []netip.Addr) (*View, error) {
	specs := slices.Clone(zones)
	for i := range specs {
		specs[i] = specs[i].lasting()
	}
	// DeepEqual does not look into a slice that is the same one as before.
	moved := !reflect.DeepEqual(pools, e.pools)
	fences := moved || e.fences || !slices.Equal(off, e.off)
	e.pools, e.off, e.fences = pools, off, false
	if fences {
		news := e.fence()
		moved = moved || e.unreadable || slices.ContainsFunc(news, e.named.has)
	}
	e.settle()
	if moved || e.named == nil || !reflect.DeepEqual(specs, e.specs) {
		e.specs = specs
		e.buildZones()
	}
	view := &View{Index: index, Zones: slices.Clone(e.zones)}
	for i := range view.Zones {
		z := &view.Zones[i]
		z.stamp(index, &zones[e.from[i]])
		z.roster = *e.rosters[z.Name]
	}
	faults := []error{e.fault}
	for _, i := range slices.Sorted(maps.Keys(e.faults)) {
		faults = append(faults, e.faults[i])
	}
	return view, errors.Join(faults...)
}

// fence finds the addresses that are withheld, and the clusters for which that is news. It returns those that came or went.
func (e *ViewBuilder) fence() []netip.Addr {
	banned := make(addrSet, len(e.banned))
	for i := range e.pools {
		for _, t := range e.pools[i].AllTargets {
			if t.Fenced {
				banned.add(t.Addrs)
			}
		}
	}
	for _, addrs := range e.fenced {
		banned.add(addrs)
	}
	withheld := maps.Clone(banned)
	withheld.add(e.off)
	news := append(banned.differs(e.banned), withheld.differs(e.withheld)...)
	e.banned, e.withheld = banned, withheld
	bits, set := addrBits(news), addrSet{}
	set.add(news)
	for i, c := range e.clusters {
		if e.bits[i]&bits>>32 != 0 && uint32(e.bits[i]&bits) != 0 && set.among(c.addrs()) != nil {
			e.clusters[i], e.changed[i] = &cluster{view: c.view, zone: c.zone}, true
		}
	}
	return news
}

// settle completes the clusters that have changed, and puts them into copies of their rosters.
func (e *ViewBuilder) settle() {
	copied := map[*roster]bool{}
	for i := range e.changed {
		c := e.clusters[i]
		if c.zone == nil {
			continue
		}
		delete(e.faults, i)
		addrs := c.addrs()
		e.bits[i], c.banned, c.withheld = addrBits(addrs), e.banned.among(addrs), e.withheld.among(addrs)
		if err := c.settle(); err != nil {
			e.faults[i] = err
		}
		r := e.rosters[c.zone.Name]
		if !copied[r] {
			r.clusters, copied[r] = slices.Clone(r.clusters), true
		}
		r.clusters[r.place[c.label()]] = c
	}
	e.changed = map[int]bool{}
}

// buildZones makes all that is not below the name of a cluster.
func (e *ViewBuilder) buildZones() {
	var faults []error
	e.zones, e.from, e.named, e.unreadable = nil, nil, addrSet{}, false
	at := make(map[string]int, len(e.specs))
	for i := range e.specs {
		zone, errs := buildZone(1, &e.specs[i])
		faults = append(faults, errs...)
		if zone == nil {
			continue
		}
		if _, ok := at[zone.Name]; ok {
			faults = append(faults, fmt.Errorf("zone %s is configured twice. Only the first definition is served", zone.Name))
			continue
		}
		zone.roster = *e.rosters[zone.Name]
		faults = append(faults, zone.clearServers(), zone.clearRecords())
		at[zone.Name] = len(e.zones)
		e.zones, e.from = append(e.zones, *zone), append(e.from, i)
	}
	faults = append(faults, addPools(e.zones, at, e.pools)...)
	for i := range e.zones {
		faults = append(faults, e.zones[i].clearRecords()) // those of pools, by now
		e.unreadable = !e.named.addZone(&e.zones[i]) || e.unreadable
		e.zones[i].withhold(e.withheld)
		e.zones[i].roster = roster{} // each view has its own
	}
	e.fault = errors.Join(faults...)
}
