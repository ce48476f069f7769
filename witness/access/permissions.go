package access

import "slices"

// AllPermissions lists the permissions that [Directory.EffectivePermissions] reports. It contains
// all permissions except [PermissionReadKeys] and [PermissionReportStorage].
var AllPermissions = []Permission{
	PermissionRead, PermissionSwitchover, PermissionFenceTest, PermissionFence, PermissionConfirmOff, PermissionApprove,
	PermissionKeys, PermissionConfigure, PermissionWitnesses, PermissionAccess, PermissionAcknowledge,
}

// AllClusters stands for all clusters, and for everything outside a cluster, in the result of
// [Directory.EffectivePermissions].
const AllClusters = "*"

// EffectivePermissions returns, for each permission that the caller has, the subset of clusters for
// which [Directory.Authorize] allows that permission. If the permission applies to everything, the
// list contains only [AllClusters]. The web UI receives the result with the session, to determine
// which actions the user may perform.
func (s *Directory) EffectivePermissions(caller Caller, clusters []string) map[Permission][]string {
	representative := s.findEquivalentClusters(caller, clusters)
	result := map[Permission][]string{}
	allowed := make([]bool, len(clusters))
	for _, permission := range AllPermissions {
		var names []string
		for i, name := range clusters {
			if representative[i] == i {
				allowed[i] = s.Authorize(caller, permission, Target{Cluster: name}).Allowed
			} else {
				allowed[i] = allowed[representative[i]]
			}
			if allowed[i] {
				names = append(names, name)
			}
		}
		if len(names) == len(clusters) && s.Authorize(caller, permission, Target{}).Allowed {
			names = []string{AllClusters}
		}
		if names != nil {
			result[permission] = names
		}
	}
	return result
}

// findEquivalentClusters returns, for each cluster, the index of the first cluster for which the
// caller must get the same decisions. Only that first cluster needs to be authorized. Clusters of
// the same tier at the same site are equivalent, unless one of the caller's grants names them, or
// an action on them also affects other clusters.
func (s *Directory) findEquivalentClusters(caller Caller, clusters []string) []int {
	grants, tokenGrants, _ := s.lookupGrants(caller)
	isNamedByGrant := map[string]bool{}
	for _, g := range slices.Concat(grants, tokenGrants) {
		roleCluster, _ := g.RoleCluster()
		isNamedByGrant[roleCluster] = true
		isNamedByGrant[g.Cluster] = true
	}

	type clusterClass struct{ tier, site, name string }
	firstOfClass := map[clusterClass]int{}
	representative := make([]int, len(clusters))
	for i, name := range clusters {
		tier, site, _ := s.Scopes.TierAndSite(name)
		class := clusterClass{tier: tier, site: site}
		// The decision for a cluster in a group also depends on the other clusters of the group.
		affectsOthers := len(slices.Collect(s.Scopes.AffectedClusterNames(name, ""))) > 1
		if isNamedByGrant[name] || affectsOthers {
			class.name = name
		}
		if _, seen := firstOfClass[class]; !seen {
			firstOfClass[class] = i
		}
		representative[i] = firstOfClass[class]
	}
	return representative
}
