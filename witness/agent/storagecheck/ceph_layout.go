package storagecheck

import (
	"net"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// buildLayout returns the monitors, the OSDs that are marked in, and the unsafe settings.
func (s *cephState) buildLayout() api.StorageLayout {
	monMap := s.quorum.MonMap
	monitors := api.StorageGroup{Quorum: len(monMap.Mons)/2 + 1}
	zones := map[int]string{} // zones is indexed by the ID of a CRUSH node.
	for _, mon := range monMap.Mons {
		m := api.StorageMember{Address: cephHost(mon.Addr), Votes: 1, Up: slices.Contains(s.quorum.Names, mon.Name)}
		if monMap.IsStretch {
			m.Tiebreaker = mon.Name == monMap.Tiebreaker
			if bucket := s.findZone(mon.Location); bucket != nil {
				m.Zone = bucket.Name
				zones[bucket.ID] = bucket.Name
			}
		}
		monitors.Members = append(monitors.Members, m)
	}
	for _, node := range s.tree.Nodes { // The tree lists each bucket before its children.
		for _, child := range node.Children {
			if zones[node.ID] != "" {
				zones[child] = zones[node.ID]
			}
		}
	}
	layout := api.StorageLayout{ID: monMap.FSID, Groups: []api.StorageGroup{monitors}}
	for _, osd := range s.osdMap.OSDs {
		m := api.StorageMember{Address: cephHost(osd.Addr), Up: osd.Up != 0, Zone: zones[osd.OSD]}
		if osd.In != 0 && !slices.Contains(layout.OSDs, m) {
			layout.OSDs = append(layout.OSDs, m)
		}
	}
	s.warnAboutMonitors(&layout)
	s.warnAboutPools(&layout)
	return layout
}

// findZone returns the largest CRUSH bucket in the location of a monitor that does not also contain
// the other data site, or nil. The site of the tiebreaker normally has no bucket.
func (s *cephState) findZone(location string) *crushNode {
	names := func(location, bucket string) bool {
		return strings.Contains(location, "="+bucket+"}") || strings.Contains(location, "="+bucket+",")
	}
	monMap := s.quorum.MonMap
	for i, node := range s.tree.Nodes {
		for _, other := range monMap.Mons {
			if names(location, node.Name) && other.Name != monMap.Tiebreaker && !names(other.Location, node.Name) {
				return &s.tree.Nodes[i]
			}
		}
	}
	return nil
}

// cephHost returns the IP address in an address of the form IP:PORT/NONCE.
func cephHost(address string) string {
	host, _, _ := net.SplitHostPort(address) // An OSD that has never started has no address.
	return host
}

func (s *cephState) warnAboutMonitors(layout *api.StorageLayout) {
	warnAboutSingleHost(layout)
	if !s.quorum.MonMap.IsStretch {
		addWarning(layout, "no-stretch-mode", "With two data sites, a site failure can stop I/O or lose writes, "+
			"because stretch mode is off.", "Enable stretch mode, with a tiebreaker monitor at a third site.")
		return
	}
	const remedy = "Run two monitors at each data site, and the tiebreaker monitor alone at a third site."
	monitors := layout.Groups[0]
	for _, m := range monitors.Members {
		sharesHost := func(o api.StorageMember) bool { return !o.Tiebreaker && o.Address == m.Address }
		if m.Tiebreaker && slices.ContainsFunc(slices.Concat(monitors.Members, layout.OSDs), sharesHost) {
			addWarning(layout, "monitor-placement", "A site failure can stop the cluster, because the tiebreaker "+
				"monitor runs at a data site.", remedy)
			return
		}
		if m.Zone != "" && !monitors.HasQuorum(func(o api.StorageMember) bool { return o.Zone != m.Zone }) {
			addWarning(layout, "monitor-placement", "The monitors lose their quorum if "+m.Zone+" fails.", remedy)
			return
		}
	}
}

func (s *cephState) warnAboutPools(layout *api.StorageLayout) {
	var singleCopy, noMargin []string
	for _, pool := range s.osdMap.Pools {
		// Ceph itself lowers min_size to 1 for as long as a site is down.
		if pool.MinSize < 2 && !s.isStretchDegraded() {
			singleCopy = append(singleCopy, pool.Name)
		} else if pool.MinSize >= pool.Size {
			noMargin = append(noMargin, pool.Name)
		}
	}
	const remedy = "Use size 4 and min_size 2 for each pool."
	if len(singleCopy) > 0 {
		addWarning(layout, "min-size", "One disk failure can lose acknowledged writes. These pools have min_size 1: "+
			textutil.JoinFirst(singleCopy, 5)+".", remedy)
	}
	if len(noMargin) > 0 {
		addWarning(layout, "pool-size", "A single OSD failure would stop I/O. In these pools, min_size equals size: "+
			textutil.JoinFirst(noMargin, 5)+".", remedy)
	}
}
