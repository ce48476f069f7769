package witness

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
)

// Residencies returns the limits that services place on the location of primaries, by the name of
// the cluster. It computes the result on each call. For a configured cluster, use
// [cluster.Cluster.Residency] instead.
func (c *Config) Residencies() map[string]*cluster.Residency {
	if !service.HasResidency(c.Services) {
		return nil
	}
	return c.ServiceGraph().Residencies(c.serviceSpecs())
}

// validateResidency adds to v the violations of data residency. Besides the members of clusters, it
// checks the targets of plans and drills.
func validateResidency(v *host.Validator, cfg *Config) {
	if !service.HasResidency(cfg.Services) {
		return
	}
	residencies := service.ValidateResidency(v, cfg.ServiceGraph(), cfg.serviceSpecs(), AllKinds)
	checkTarget := func(path, to string, clusters []string) {
		for _, name := range clusters {
			r := residencies[name]
			if r == nil {
				continue
			}
			members := recovery.MembersAt(cfg, cfg.Cluster(name), to)
			if len(members) > 0 && !slices.ContainsFunc(members, r.Allows) {
				v.Add(path, "the target %q cannot become the primary of cluster %q. "+
					"The target is not eligible, because %s. Choose another target",
					to, name, r.Check(members[0]))
			}
		}
	}
	planClusters := map[string][]string{}
	// A step or a drill that names no cluster applies to the clusters of its plan.
	clustersOf := func(name, plan string) []string {
		if name != "" {
			return []string{name}
		}
		return planClusters[plan]
	}
	for i := range cfg.Plans {
		plan := &cfg.Plans[i]
		planClusters[plan.Name] = plan.Clusters
		for j := range plan.Steps {
			step := &plan.Steps[j]
			checkTarget(fmt.Sprintf("plans[%d].steps[%d].to", i, j), step.To, clustersOf(step.Cluster, plan.Name))
		}
	}
	for i := range cfg.Drills {
		d := &cfg.Drills[i]
		checkTarget(fmt.Sprintf("drills[%d].to", i), d.To, clustersOf(d.Cluster, d.Plan))
	}
}
