package access

import "slices"

// AllPermissions are all that there are.
var AllPermissions = []Permission{PermissionRead, PermissionSwitchover, PermissionFenceTest, PermissionFence, PermissionConfirmOff, PermissionApprove, PermissionKeys, PermissionConfigure, PermissionWitnesses, PermissionAccess, PermissionAcknowledge}

// AllClusters stands in [Directory.EffectivePermissions] for all clusters, and for what belongs to none.
const AllClusters = "*"

// EffectivePermissions returns, for each permission that somebody has, those of the clusters to which [Directory.Authorize] allows it, or
// [Everything] alone.
func (s *Directory) EffectivePermissions(who Caller, clusters []string) map[Permission][]string {
	// Clusters of one tier at one site are all the same to a grant that does not name them, so one of them is asked about.
	grants, narrow, _ := s.grants(who)
	named := map[string]string{}
	for _, g := range slices.Concat(grants, narrow) {
		own, _ := g.RoleCluster()
		named[own], named[g.Cluster] = own, g.Cluster
	}
	first, like := map[[3]string]int{}, make([]int, len(clusters))
	for i, name := range clusters {
		tier, site, _ := s.Scopes.TierAndSite(name)
		kind := [3]string{tier, site, named[name]}
		if len(slices.Collect(s.Scopes.AffectedClusterNames(name, ""))) > 1 { // Its group decides too.
			kind[2] = name
		}
		if _, seen := first[kind]; !seen {
			first[kind] = i
		}
		like[i] = first[kind]
	}
	may, allowed := map[Permission][]string{}, make([]bool, len(clusters))
	for _, p := range AllPermissions {
		var names []string
		for i, name := range clusters {
			if allowed[i] = like[i] < i && allowed[like[i]] || like[i] == i && s.Authorize(who, p, Target{Cluster: name}).Allowed; allowed[i] {
				names = append(names, name)
			}
		}
		if len(names) == len(clusters) && s.Authorize(who, p, Target{}).Allowed {
			names = []string{AllClusters}
		}
		if names != nil {
			may[p] = names
		}
	}
	return may
}
