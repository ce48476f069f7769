package service

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// This file derives the residency of each cluster from the services that depend on it, and rejects
// configurations that violate the result. Package cluster enforces the result in promotions.

// limit is the list of jurisdictions that one service allows for primaries, or for replicas.
type limit struct {
	service int // service is the index of the service in Specs.Services.
	allowed []string
}

// primaryLimit returns the jurisdictions that a service allows for primaries. Every primary is a
// replica before its promotion and after its demotion, so the list for replicas is the default.
func primaryLimit(s *Spec) []string {
	if len(s.Residency.Primary) == 0 {
		return s.Residency.Replicas
	}
	return s.Residency.Primary
}

func replicaLimit(s *Spec) []string { return s.Residency.Replicas }

// intersectLimits returns the jurisdictions that all limits allow. There must be at least one limit.
func intersectLimits(limits []limit) []string {
	common := slices.Clone(limits[0].allowed)
	for _, l := range limits[1:] {
		common = slices.DeleteFunc(common, func(name string) bool { return !slices.Contains(l.allowed, name) })
	}
	return common
}

// addLimit appends a limit, unless the existing limits exclude everything that it excludes. The
// result therefore stays short, however many services share a cluster.
func addLimit(limits []limit, l limit) []limit {
	extended := append(slices.Clip(limits), l)
	if len(limits) > 0 && len(intersectLimits(extended)) == len(intersectLimits(limits)) {
		return limits
	}
	return extended
}

// collectLimits returns, by the name of each cluster, the limits of the services that depend on the
// cluster directly or indirectly. Each list is in the order of the services.
func (g *Graph) collectLimits(services []Spec, allowedBy func(*Spec) []string) map[string][]limit {
	byNode := make([][]limit, len(g.nodes))
	for i := range services {
		if allowed := allowedBy(&services[i]); len(allowed) > 0 && len(allowed) <= maxListEntries {
			at := g.positions[KindService.Named(services[i].Name)]
			byNode[at] = addLimit(byNode[at], limit{service: i, allowed: allowed})
		}
	}
	byCluster := map[string][]limit{}
	// In the reverse start order, each component comes after everything that depends on it.
	for _, at := range slices.Backward(g.startOrder) {
		limits := byNode[at]
		for _, dependency := range g.nodes[at].dependencies {
			for _, l := range limits {
				byNode[dependency] = addLimit(byNode[dependency], l)
			}
		}
		if c := g.nodes[at].component; c.Kind() == KindCluster && len(limits) > 0 {
			byCluster[c.Name()] = slices.SortedFunc(slices.Values(limits), func(a, b limit) int {
				return a.service - b.service
			})
		}
	}
	return byCluster
}

// HasResidency reports whether any service limits the jurisdictions of its data.
func HasResidency(services []Spec) bool {
	return slices.ContainsFunc(services, func(s Spec) bool { return len(primaryLimit(&s)) > 0 })
}

// Residencies returns the limits on the primary of each cluster that has any, by the name of the
// cluster. g must be the graph of specs, which may be invalid.
func (g *Graph) Residencies(specs Specs) map[string]*cluster.Residency {
	limits := g.collectLimits(specs.Services, primaryLimit)
	jurisdictionOf := hostJurisdictions(specs)
	out := make(map[string]*cluster.Residency, len(limits))
	for i := range specs.Clusters {
		spec := &specs.Clusters[i]
		if len(limits[spec.Name]) == 0 {
			continue
		}
		r := &cluster.Residency{Allowed: intersectLimits(limits[spec.Name]), Jurisdictions: map[string]string{}}
		for _, m := range spec.Members {
			if jurisdiction, isKnown := jurisdictionOf[m.Host]; isKnown {
				r.Jurisdictions[m.Name] = jurisdiction
			}
		}
		out[spec.Name] = r
	}
	return out
}

// hostJurisdictions maps each host to the jurisdiction of its site, or to "" if there is none. It
// omits the hosts whose site is not configured, because another error reports those.
func hostJurisdictions(specs Specs) map[string]string {
	bySite := map[string]string{"": ""}
	for _, site := range specs.Sites {
		bySite[site.Name] = site.Jurisdiction
	}
	byHost := make(map[string]string, len(specs.Hosts))
	for i := range specs.Hosts {
		if jurisdiction, isKnown := bySite[specs.Hosts[i].Site]; isKnown {
			byHost[specs.Hosts[i].Name] = jurisdiction
		}
	}
	return byHost
}

// residencyValidator checks the clusters against the residency of their services.
type residencyValidator struct {
	*host.Validator
	specs               Specs
	primaries, replicas map[string][]limit
}

// ValidateResidency adds an error to v for each contradiction between the `residency` settings, and
// for each cluster that violates them. g must be the graph of specs.
//
// It returns the residency of the clusters for which it found no error and knows the location of
// every member, so that the caller can check the targets of plans and drills.
func ValidateResidency(
	v *host.Validator, g *Graph, specs Specs, kinds cluster.Kinds,
) map[string]*cluster.Residency {
	c := &residencyValidator{
		Validator: v,
		specs:     specs,
		primaries: g.collectLimits(specs.Services, primaryLimit),
		replicas:  g.collectLimits(specs.Services, replicaLimit),
	}
	for i := range specs.Services {
		c.checkPrimaryIsAllowedAsReplica(i)
	}
	residencies := g.Residencies(specs)
	for i := range specs.Clusters {
		spec := &specs.Clusters[i]
		r := residencies[spec.Name]
		if r != nil && !c.checkCluster(fmt.Sprintf("clusters[%d]", i), spec, r, kinds.Of(spec).Traits()) {
			delete(residencies, spec.Name)
		}
	}
	c.checkColocationGroups(residencies)
	return residencies
}

// checkPrimaryIsAllowedAsReplica rejects a service that allows a primary where it allows no replica.
func (c *residencyValidator) checkPrimaryIsAllowedAsReplica(index int) {
	s := &c.specs.Services[index]
	if len(s.Residency.Replicas) == 0 {
		return
	}
	for i, name := range s.Residency.Primary {
		if !slices.Contains(s.Residency.Replicas, name) {
			c.Add(fmt.Sprintf("services[%d].residency.primary[%d]", index, i),
				"service %q allows primaries but no replicas in the jurisdiction %s. "+
					"A primary becomes a replica after a switchover, so add %[2]s to `replicas`", s.Name, name)
		}
	}
}

// checkCluster validates one cluster that has a residency. It reports whether the cluster is valid
// and the location of every member is known.
func (c *residencyValidator) checkCluster(
	path string, spec *cluster.ClusterSpec, r *cluster.Residency, traits cluster.Traits,
) bool {
	if !c.checkCommonJurisdiction(spec.Name, "replicas", c.replicas[spec.Name]) {
		return false
	}
	if !c.checkCommonJurisdiction(spec.Name, "primary", c.primaries[spec.Name]) {
		return false
	}
	errorsBefore := len(c.Errors)
	for i := range spec.Members {
		if jurisdiction, isKnown := r.Jurisdictions[spec.Members[i].Name]; isKnown {
			c.checkMember(fmt.Sprintf("%s.members[%d].host", path, i), spec, &spec.Members[i], jurisdiction, traits)
		}
	}
	if len(c.Errors) > errorsBefore || len(r.Jurisdictions) < len(spec.Members) {
		return false
	}
	if r.CountAllowed(spec) == 0 {
		c.Add(path+".members", "cluster %q has no member in a jurisdiction that is allowed for its primary. Its "+
			"services (%s) require a primary in jurisdiction %s. Add a member there, or change `residency`",
			spec.Name, c.serviceNames(c.primaries[spec.Name]), strings.Join(r.Allowed, " or "))
		return false
	}
	isPreferred := func(site host.Site) bool { return site.Name == spec.PreferredSite }
	if at := slices.IndexFunc(c.specs.Sites, isPreferred); at >= 0 {
		if name := c.excludedBy(c.primaries[spec.Name], c.specs.Sites[at].Jurisdiction); name != "" {
			c.Add(path+".preferred_site", "cluster %q prefers site %q, where service %q does not allow a primary. "+
				"Set `preferred_site` to a site whose `jurisdiction` is %s",
				spec.Name, spec.PreferredSite, name, strings.Join(r.Allowed, " or "))
		}
	}
	return true
}

// checkCommonJurisdiction reports whether the limits of a cluster have a jurisdiction in common.
// Otherwise it adds an error to the first service that leaves none. key is the key in `residency`.
func (c *residencyValidator) checkCommonJurisdiction(name, key string, limits []limit) bool {
	for i := 1; i < len(limits); i++ {
		if len(intersectLimits(limits[:i+1])) > 0 {
			continue
		}
		c.Add(fmt.Sprintf("services[%d].residency.%s", limits[i].service, key),
			"the %s of cluster %q cannot run anywhere, because `residency` rules conflict. Service %q allows %s, but "+
				"other services of that cluster (%s) allow only %s",
			key, name, c.specs.Services[limits[i].service].Name, strings.Join(limits[i].allowed, ", "),
			c.serviceNames(limits[:i]), strings.Join(intersectLimits(limits[:i]), ", "))
		return false
	}
	return true
}

// checkMember rejects a member without a jurisdiction, or in one that is not allowed for replicas.
// In a cluster whose primary the witnesses do not choose, the limits for primaries apply too.
func (c *residencyValidator) checkMember(
	path string, spec *cluster.ClusterSpec, m *cluster.MemberSpec, jurisdiction string, traits cluster.Traits,
) {
	forbidsReplica := c.excludedBy(c.replicas[spec.Name], jurisdiction)
	forbidsPrimary := c.excludedBy(c.primaries[spec.Name], jurisdiction)
	switch {
	case jurisdiction == "":
		c.Add(path, "member %q of cluster %q has no jurisdiction. "+
			"The `residency` rules of service %q cannot be enforced for this member. "+
			"Assign host %q to a site that has a `jurisdiction`", m.Name, spec.Name, forbidsPrimary, m.Host)
	case forbidsReplica != "":
		c.Add(path, "member %q of cluster %q is in jurisdiction %s, where service %q does not allow replicas. "+
			"Remove the member and its data, or add %[3]s to `residency.replicas`",
			m.Name, spec.Name, jurisdiction, forbidsReplica)
	case forbidsPrimary != "" && !traits.SinglePrimary:
		c.Add(path, "node %q of cluster %q is in jurisdiction %s. Service %q does not allow a primary there. "+
			"The witnesses cannot prevent Pacemaker from running the service on that node. "+
			"Remove the node, or add %[3]s to `residency.primary`", m.Name, spec.Name, jurisdiction, forbidsPrimary)
	}
}

// checkColocationGroups rejects a colocation group in which no host may run all primaries. It
// considers only the given clusters.
func (c *residencyValidator) checkColocationGroups(residencies map[string]*cluster.Residency) {
	hostsByGroup := map[string][]string{} // It holds the hosts that all clusters so far allow.
	for i := range c.specs.Clusters {
		spec := &c.specs.Clusters[i]
		r := residencies[spec.Name]
		if r == nil || spec.ColocationGroup == "" {
			continue
		}
		earlier, hasEarlier := hostsByGroup[spec.ColocationGroup]
		var hosts []string
		for _, m := range spec.Members {
			if r.Allows(m.Name) && (!hasEarlier || slices.Contains(earlier, m.Host)) {
				hosts = append(hosts, m.Host)
			}
		}
		if len(hosts) == 0 {
			c.Add(fmt.Sprintf("clusters[%d].colocation_group", i),
				"the primaries of colocation group %q must share a host, but data residency prevents that. Cluster "+
					"%q needs its primary in jurisdiction %s. It has no such member on the hosts that the other "+
					"clusters can use (%s). Add a member, or change `residency` or `colocation_group`",
				spec.ColocationGroup, spec.Name, strings.Join(r.Allowed, " or "), textutil.JoinFirst(earlier, 5))
			continue
		}
		hostsByGroup[spec.ColocationGroup] = hosts
	}
}

// excludedBy returns the name of the first service whose limit excludes a jurisdiction, or "".
func (c *residencyValidator) excludedBy(limits []limit, jurisdiction string) string {
	for _, l := range limits {
		if !slices.Contains(l.allowed, jurisdiction) {
			return c.specs.Services[l.service].Name
		}
	}
	return ""
}

// serviceNames lists the services of some limits for a message.
func (c *residencyValidator) serviceNames(limits []limit) string {
	names := make([]string, len(limits))
	for i, l := range limits {
		names[i] = c.specs.Services[l.service].Name
	}
	return textutil.JoinFirst(names, 5)
}
