package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// checker adds the faults of what this room declares.
type checker struct {
	*host.Validator
	config Config
}

// Validate adds every fault of endpoints, plans, freezes, rules and dependencies. Clusters and tiers come before. The settings of
// endpoints are for their drivers.
func Validate(v *host.Validator, cfg Config, clusters []cluster.ClusterSpec) {
	c, d := checker{v, cfg}, cfg.RecoveryConfig()
	for i := range clusters {
		at, spec := fmt.Sprintf("clusters[%d].depends_on", i), &clusters[i]
		if c.clusters(at, spec.DependsOn); len(spec.DependsOn) > 0 && dependencies(cfg, spec.Name)[spec.Name] {
			v.Add(at, "cluster %q has a circular dependency. It depends on itself, directly or through other clusters", spec.Name)
		}
	}
	for i := range d.Endpoints {
		c.endpoint(fmt.Sprintf("endpoints[%d]", i), &d.Endpoints[i])
	}
	for i := range d.Plans {
		c.plan(fmt.Sprintf("plans[%d]", i), &d.Plans[i])
	}
	for i := range d.Freezes {
		c.freeze(fmt.Sprintf("freezes[%d]", i), &d.Freezes[i])
	}
	for i := range d.Rules {
		c.rule(fmt.Sprintf("rules[%d]", i), &d.Rules[i])
	}
}

// dependencies returns all that a cluster depends on, also through others.
func dependencies(cfg Config, name string) map[string]bool {
	all := map[string]bool{}
	for todo := []string{name}; len(todo) > 0; todo = todo[1:] {
		if spec := cfg.Cluster(todo[0]); spec != nil {
			for _, d := range spec.DependsOn {
				if !all[d] {
					all[d], todo = true, append(todo, d)
				}
			}
		}
	}
	return all
}

func (c checker) cluster(at, name string) *cluster.ClusterSpec {
	spec := c.config.Cluster(name)
	if spec == nil {
		c.AddMissing("cluster", name, at, "cluster %q is not configured", name)
	}
	return spec
}

func (c checker) clusters(at string, names []string) {
	for i, name := range names {
		if c.cluster(fmt.Sprintf("%s[%d]", at, i), name); slices.Index(names, name) < i {
			c.Add(fmt.Sprintf("%s[%d]", at, i), "cluster %q is listed twice", name)
		}
	}
}

// choice is OneOf for what has no default.
func (c checker) choice(at, got string, allowed ...string) {
	if !slices.Contains(allowed, got) {
		c.Add(at, "%q is not one of %s", got, strings.Join(allowed, ", "))
	}
}

func (c checker) endpoint(at string, e *EndpointSpec) {
	c.CheckName(c.DefinedNames("endpoint"), at+".name", e.Name, "endpoint")
	c.choice(at+".driver", e.Driver, withClientDrivers(DriverHAProxy, DriverPgBouncer, DriverWebhook, DriverBackup)...)
	switch {
	case e.Cluster != "":
		c.cluster(at+".cluster", e.Cluster)
	case e.Driver != DriverWebhook:
		c.Add(at, "endpoint %q requires a cluster. Only a webhook endpoint can omit `cluster`", e.Name)
	}
	job := "" // A cluster has at most one endpoint for each job.
	if slices.Contains(clientDrivers, e.Driver) {
		job = "synthetic client"
	} else if e.Driver == DriverBackup {
		job = "backup"
	}
	if job != "" && e.Cluster != "" {
		if other, ok := c.Owners(job)[e.Cluster]; ok {
			c.Add(at+".cluster", "cluster %q already has a %s endpoint (%q), and only one is allowed", e.Cluster, job, other)
		}
		c.Owners(job)[e.Cluster] = e.Name
	}
	if name := e.Settings["host"]; e.Driver == DriverBackup && name != "" && c.config.Host(name) == nil {
		c.AddMissing("host", name, at+".settings.host", "host %q is not configured", name)
	}
}

func (c checker) freeze(at string, f *FreezeSpec) {
	c.CheckName(c.DefinedNames("freeze"), at+".name", f.Name, "freeze")
	c.clusters(at+".clusters", f.Clusters)
	if len(f.During) == 0 {
		c.Add(at, "freeze %q has no times. Set `during`, for example to [\"2027-12-20..2028-01-05\"]", f.Name)
	}
	for i, text := range f.During {
		if err := calendar.Validate(text); err != nil {
			c.Add(fmt.Sprintf("%s.during[%d]", at, i), "%v", err)
		}
	}
}

func (c checker) rule(at string, r *RuleSpec) {
	c.CheckName(c.DefinedNames("rule"), at+".name", r.Name, "rule")
	c.clusters(at+".clusters", r.Clusters)
	c.clusters(at+".condition_clusters", r.ConditionClusters)
	if len(r.Clusters) == 0 {
		c.Add(at, "rule %q must list at least one cluster", r.Name)
	}
	if (r.Invariant == "") == (r.Precondition == "") {
		c.Add(at, "rule %q must set exactly one of `invariant` (must stay true) and `precondition` (must be true before a step)", r.Name)
		return
	}
	is := r.Invariant + r.Precondition
	c.choice(at+textutil.Either(r.Precondition == "", ".invariant", ".precondition"), is, ConditionProtected, ConditionAtSite, ConditionHasReplica, ConditionLowLag, ConditionSynchronous)
	if r.AtLeast < 0 || r.AtLeast > len(r.about()) {
		c.Add(at+".at_least", "rule %q checks %s, so at_least cannot be %d. `at_least` sets how many of those clusters must meet the rule", r.Name, textutil.FormatCount(len(r.about()), "cluster"), r.AtLeast)
	}
	switch {
	case r.Site != "" && is != ConditionAtSite:
		c.Add(at+".site", "`site` cannot be used with the condition %s. It applies only to `at-site`", is)
	case r.Site != "" && !c.DefinedNames("site")[r.Site]:
		c.AddMissing("site", r.Site, at+".site", "site %q is not configured", r.Site)
	case r.Site == "" && r.Invariant == ConditionAtSite:
		c.Add(at, "rule %q requires `site`, because its invariant is `at-site`. Name the site where the primary must stay", r.Name)
	}
	switch hasLimit := r.MaxLagTime > 0 || r.MaxLagBytes > 0; {
	case is == ConditionLowLag && (r.MaxLagTime < 0 || !hasLimit):
		c.Add(at, "the condition `low-lag` requires a positive `max_lag_time` (such as 2s) or `max_lag` (in bytes)")
	case is != ConditionLowLag && (r.MaxLagTime < 0 || hasLimit):
		c.Add(at, "`max_lag_time` and `max_lag` cannot be used with the condition %s. They apply only to `low-lag`", is)
	}
}

func (r *RuleSpec) about() []string {
	return textutil.Either(len(r.ConditionClusters) > 0, r.ConditionClusters, r.Clusters)
}
