package dnsfailover

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
)

// ViewBuilder builds successive views (snapshots of the DNS data) for a fixed list of zones and
// clusters. Each view equals the result of [Build], and shares its unchanged parts with the
// previous view.
//
// A ViewBuilder is not safe for concurrent use, but its views are. The caller must not modify any
// argument after passing it.
type ViewBuilder struct {
	// clusters are in the order given, and include those that are not published. The int keys below
	// are positions in this slice.
	clusters []*cluster
	// published holds the published clusters by zone name.
	published   map[string]*clusterList
	changed     map[int]bool // changed holds the clusters that the next view must process.
	clusterErrs map[int]error
	// fencedAddrs holds the addresses of each cluster's fenced (powered off) targets, if it has
	// any.
	fencedAddrs    map[int][]netip.Addr
	addrFilters    []uint64 // addrFilters holds a Bloom filter of each cluster's addresses. See addrFilter.
	fencingChanged bool     // fencingChanged is true if fencedAddrs has changed since the last view.

	// The next three fields are the inputs of the last view.
	specs       []ZoneSpec // specs have no serials and no keys.
	pools       []PoolView
	extraFenced []netip.Addr

	// banned holds the addresses of the fenced targets of all clusters and pools. A cluster omits a
	// target entirely if all of its addresses are banned. withheld holds the banned addresses plus
	// extraFenced. No record may contain a withheld address.
	banned, withheld addrSet
	// baseAddrs holds the addresses that the names outside clusters would have if nothing were
	// withheld.
	baseAddrs addrSet
	// hasUnparsableValues is true if a value could not be parsed, so that baseAddrs may be
	// incomplete.
	hasUnparsableValues bool
	zones               []Zone
	specIndex           []int // specIndex holds the position in specs for each element of zones.
	baseErr             error // baseErr joins the errors of zones and pools.
}

// clusterList holds the published clusters of a zone.
type clusterList struct {
	clusters sharedList[cluster] // clusters are in the canonical order of their names.
	position map[string]int      // position maps a cluster's DNS label to its position in clusters.
}

// NewViewBuilder returns a builder for the given zones and clusters. The names and TTLs of the
// zones must be the same in all of its views.
func NewViewBuilder(zones []ZoneSpec, clusters []ClusterView) *ViewBuilder {
	e := &ViewBuilder{
		published: map[string]*clusterList{}, changed: map[int]bool{}, clusterErrs: map[int]error{},
		fencedAddrs: map[int][]netip.Addr{}, addrFilters: make([]uint64, len(clusters)),
	}
	zonesByName := map[string]*Zone{}
	for _, spec := range zones {
		spec.Records = nil
		if z, _ := buildZone(1, &spec); z != nil && zonesByName[z.Name] == nil {
			zonesByName[z.Name] = &Zone{Name: z.Name, TTL: z.TTL}
			e.published[z.Name] = &clusterList{position: map[string]int{}}
		}
	}
	clustersByZone := map[string][]*cluster{}
	for i := range clusters {
		c := &cluster{view: clusters[i].clone()}
		e.clusters = append(e.clusters, c)
		if err := e.addToZone(c, zonesByName[fqdn(c.view.Zone)]); err != nil {
			e.clusterErrs[i] = err
		} else {
			clustersByZone[c.zone.Name] = append(clustersByZone[c.zone.Name], c)
		}
		e.markChanged(i)
	}
	for name, r := range e.published {
		sorted := clustersByZone[name]
		slices.SortFunc(sorted, func(a, b *cluster) int { return strings.Compare(a.dnsLabel(), b.dnsLabel()) })
		r.clusters = newSharedList(sorted)
		for i, c := range sorted {
			r.position[c.dnsLabel()] = i
		}
	}
	return e
}

// addToZone assigns c to zone and reserves its name. It returns an error if the zone is nil, or if
// the cluster's name is invalid or already in use.
func (e *ViewBuilder) addToZone(c *cluster, zone *Zone) error {
	if zone == nil {
		return fmt.Errorf("cluster %q is not published in DNS because zone %q does not exist", c.view.Name, c.view.Zone)
	}
	err := checkLabel(c.view.Name)
	if err == nil {
		err = checkName(fqdn(c.view.Name+"."+zone.Name), false)
	}
	if err != nil {
		return fmt.Errorf("cluster %q is not published in DNS: %w", c.view.Name, err)
	}
	list := e.published[zone.Name]
	if _, twice := list.position[c.dnsLabel()]; twice {
		return fmt.Errorf("cluster %q of zone %s appears twice. Only the first definition gets DNS records",
			c.view.Name, zone.Name)
	}
	c.zone = zone
	list.position[c.dnsLabel()] = 0 // NewViewBuilder sets the position after sorting.
	return nil
}

// SetCluster replaces the cluster that was at position i in the call to NewViewBuilder. The name
// and the zone of the cluster must stay the same.
func (e *ViewBuilder) SetCluster(i int, c ClusterView) {
	old, view := e.clusters[i], c.clone()
	if reflect.DeepEqual(&old.view, &view) {
		return
	}
	e.clusters[i] = &cluster{view: view, zone: old.zone}
	e.markChanged(i)
}

// markChanged schedules cluster i for processing by the next view, and records whether its fenced
// addresses have changed.
func (e *ViewBuilder) markChanged(i int) {
	addrs := e.clusters[i].view.fencedAddrs()
	e.changed[i] = true
	e.fencingChanged = e.fencingChanged || !slices.Equal(addrs, e.fencedAddrs[i])
	delete(e.fencedAddrs, i)
	if len(addrs) > 0 {
		e.fencedAddrs[i] = addrs
	}
}

// View builds the view at one Raft log index, and returns the same errors as [Build]. The addresses
// in off are withheld too. They belong to fenced hosts that are in no cluster and no pool.
func (e *ViewBuilder) View(index uint64, zones []ZoneSpec, pools []PoolView, off []netip.Addr) (*View, error) {
	specs := slices.Clone(zones)
	for i := range specs {
		specs[i] = specs[i].withoutSerialAndKeys()
	}
	// DeepEqual is cheap for an unchanged slice, because it skips the elements of identical slices.
	poolsChanged := !reflect.DeepEqual(pools, e.pools)
	withheldMayDiffer := poolsChanged || e.fencingChanged || !slices.Equal(off, e.extraFenced)
	e.pools = pools
	e.extraFenced = off
	e.fencingChanged = false

	rebuildZones := poolsChanged
	if withheldMayDiffer {
		changedAddrs := e.updateWithheld()
		rebuildZones = rebuildZones || e.hasUnparsableValues || slices.ContainsFunc(changedAddrs, e.baseAddrs.has)
	}
	e.finalizeClusters()
	if rebuildZones || e.baseAddrs == nil || !reflect.DeepEqual(specs, e.specs) {
		e.specs = specs
		e.buildZones()
	}
	view := &View{Index: index, Zones: slices.Clone(e.zones)}
	for i := range view.Zones {
		z := &view.Zones[i]
		z.setSerialAndKeys(index, &zones[e.specIndex[i]])
		z.clusterList = *e.published[z.Name]
	}
	errs := []error{e.baseErr}
	for _, i := range slices.Sorted(maps.Keys(e.clusterErrs)) {
		errs = append(errs, e.clusterErrs[i])
	}
	return view, errors.Join(errs...)
}

// updateWithheld recomputes the banned and withheld addresses, and returns the addresses that
// entered or left either set. Each cluster that uses one of these addresses is marked as changed,
// so that none of its records keeps the address of a fenced host.
func (e *ViewBuilder) updateWithheld() []netip.Addr {
	banned := make(addrSet, len(e.banned))
	for i := range e.pools {
		for _, t := range e.pools[i].AllTargets {
			if t.Fenced {
				banned.add(t.Addrs)
			}
		}
	}
	for _, addrs := range e.fencedAddrs {
		banned.add(addrs)
	}
	withheld := maps.Clone(banned)
	withheld.add(e.extraFenced)
	changedAddrs := append(banned.symmetricDifference(e.banned), withheld.symmetricDifference(e.withheld)...)
	e.banned, e.withheld = banned, withheld
	changedFilter := addrFilter(changedAddrs)
	changedSet := addrSet{}
	changedSet.add(changedAddrs)
	for i, c := range e.clusters {
		// A shared address sets a common bit in both halves of the filters.
		commonBits := e.addrFilters[i] & changedFilter
		mayOverlap := commonBits>>32 != 0 && uint32(commonBits) != 0
		if mayOverlap && changedSet.intersectWith(c.allAddrs()) != nil {
			e.clusters[i] = &cluster{view: c.view, zone: c.zone}
			e.changed[i] = true
		}
	}
	return changedAddrs
}

// finalizeClusters computes the derived fields of each changed cluster, and stores the cluster in
// its zone's list. These fields are the cluster's share of the banned and withheld addresses, and
// the summary that lets the zone be compiled without building the cluster's records. A cluster
// without a zone is not published and is skipped.
func (e *ViewBuilder) finalizeClusters() {
	for i := range e.changed {
		c := e.clusters[i]
		if c.zone == nil {
			continue
		}
		delete(e.clusterErrs, i)
		addrs := c.allAddrs()
		e.addrFilters[i] = addrFilter(addrs)
		c.banned = e.banned.intersectWith(addrs)
		c.withheld = e.withheld.intersectWith(addrs)
		if err := c.computeSummary(); err != nil {
			e.clusterErrs[i] = err
		}
		list := e.published[c.zone.Name]
		list.clusters = list.clusters.withElement(list.position[c.dnsLabel()], c)
	}
	e.changed = map[int]bool{}
}

// buildZones rebuilds everything that is not below a cluster's name: the name servers, static
// records and pools of each zone. It removes the withheld addresses from them, and stores the
// errors in e.baseErr.
func (e *ViewBuilder) buildZones() {
	var errs []error
	e.zones = nil
	e.specIndex = nil
	e.baseAddrs = addrSet{}
	e.hasUnparsableValues = false
	zonePosition := make(map[string]int, len(e.specs))
	for i := range e.specs {
		zone, zoneErrs := buildZone(1, &e.specs[i])
		errs = append(errs, zoneErrs...)
		if zone == nil {
			continue
		}
		if _, ok := zonePosition[zone.Name]; ok {
			errs = append(errs,
				fmt.Errorf("zone %s is configured twice. Only the first definition is served", zone.Name))
			continue
		}
		zone.clusterList = *e.published[zone.Name]
		errs = append(errs, zone.dropReservedServerAddrs(), zone.dropReservedRecords())
		zonePosition[zone.Name] = len(e.zones)
		e.zones = append(e.zones, *zone)
		e.specIndex = append(e.specIndex, i)
	}
	errs = append(errs, addPools(e.zones, zonePosition, e.pools)...)
	for i := range e.zones {
		// This second pass drops the reserved names that pools have added.
		errs = append(errs, e.zones[i].dropReservedRecords())
		e.hasUnparsableValues = !e.baseAddrs.addZone(&e.zones[i]) || e.hasUnparsableValues
		e.zones[i].withholdAddrs(e.withheld)
		e.zones[i].clusterList = clusterList{} // Each view gets its own list.
	}
	e.baseErr = errors.Join(errs...)
}
