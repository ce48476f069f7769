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

// checker validates the recovery configuration. Its methods add errors to the Validator, and their
// path parameter is the location of the checked value in the configuration.
type checker struct {
	*host.Validator
	config Config
}

// Validate adds all errors in endpoints, plans, freezes, rules and cluster dependencies to v.
// Clusters and tiers must have been validated before. The settings of an endpoint are validated by
// its driver.
func Validate(v *host.Validator, cfg Config, clusters []cluster.ClusterSpec) {
	c, specs := checker{v, cfg}, cfg.RecoveryConfig()
	for i := range clusters {
		spec := &clusters[i]
		path := fmt.Sprintf("clusters[%d].depends_on", i)
		c.checkClusterList(path, spec.DependsOn)
		if len(spec.DependsOn) > 0 && transitiveDependencies(cfg, spec.Name)[spec.Name] {
			v.Add(path,
				"cluster %q has a circular dependency. It depends on itself, directly or through other clusters",
				spec.Name)
		}
	}
	for i := range specs.Endpoints {
		c.checkEndpoint(fmt.Sprintf("endpoints[%d]", i), &specs.Endpoints[i])
	}
	for i := range specs.Plans {
		c.checkPlan(fmt.Sprintf("plans[%d]", i), &specs.Plans[i])
	}
	for i := range specs.Freezes {
		c.checkFreeze(fmt.Sprintf("freezes[%d]", i), &specs.Freezes[i])
	}
	for i := range specs.Rules {
		c.checkRule(fmt.Sprintf("rules[%d]", i), &specs.Rules[i])
	}
}

// transitiveDependencies returns the clusters that a cluster depends on, directly or indirectly.
// The result includes the cluster itself only if it is part of a cycle.
func transitiveDependencies(cfg Config, name string) map[string]bool {
	all := map[string]bool{}
	for todo := []string{name}; len(todo) > 0; todo = todo[1:] {
		if spec := cfg.Cluster(todo[0]); spec != nil {
			for _, d := range spec.DependsOn {
				if !all[d] {
					all[d] = true
					todo = append(todo, d)
				}
			}
		}
	}
	return all
}

// checkClusterExists adds an error if a cluster is not configured.
func (c checker) checkClusterExists(path, name string) {
	if c.config.Cluster(name) == nil {
		c.AddMissing("cluster", name, path, "cluster %q is not configured", name)
	}
}

// checkClusterList adds an error for each cluster in a list that is unknown or repeated.
func (c checker) checkClusterList(path string, names []string) {
	for i, name := range names {
		c.checkClusterExists(fmt.Sprintf("%s[%d]", path, i), name)
		if slices.Index(names, name) < i {
			c.Add(fmt.Sprintf("%s[%d]", path, i), "cluster %q is listed twice", name)
		}
	}
}

// checkChoice adds an error unless got is one of the allowed values. It is used instead of the
// Validator's OneOf for settings that have no default.
func (c checker) checkChoice(path, got string, allowed ...string) {
	if !slices.Contains(allowed, got) {
		c.Add(path, "%q is not one of %s", got, strings.Join(allowed, ", "))
	}
}

// checkEndpoint validates the name, the driver and the cluster of an endpoint.
func (c checker) checkEndpoint(path string, endpoint *EndpointSpec) {
	c.CheckName(c.DefinedNames("endpoint"), path+".name", endpoint.Name, "endpoint")
	c.checkChoice(path+".driver", endpoint.Driver,
		withClientDrivers(DriverHAProxy, DriverPgBouncer, DriverWebhook, DriverBackup)...)
	switch {
	case endpoint.Cluster != "":
		c.checkClusterExists(path+".cluster", endpoint.Cluster)
	case endpoint.Driver != DriverWebhook:
		c.Add(path, "endpoint %q requires a cluster. Only a webhook endpoint can omit `cluster`", endpoint.Name)
	}
	job := "" // A cluster has at most one endpoint for each job.
	if slices.Contains(clientDrivers, endpoint.Driver) {
		job = "test client"
	} else if endpoint.Driver == DriverBackup {
		job = "backup"
	}
	if job != "" && endpoint.Cluster != "" {
		if other, ok := c.Owners(job)[endpoint.Cluster]; ok {
			c.Add(path+".cluster", "cluster %q already has a %s endpoint (%q), and only one is allowed",
				endpoint.Cluster, job, other)
		}
		c.Owners(job)[endpoint.Cluster] = endpoint.Name
	}
	if name := endpoint.Settings["host"]; endpoint.Driver == DriverBackup && name != "" && c.config.Host(name) == nil {
		c.AddMissing("host", name, path+".settings.host", "host %q is not configured", name)
	}
}

// checkFreeze validates the name, the clusters and the time windows of a change freeze.
func (c checker) checkFreeze(path string, f *FreezeSpec) {
	c.CheckName(c.DefinedNames("freeze"), path+".name", f.Name, "freeze")
	c.checkClusterList(path+".clusters", f.Clusters)
	if len(f.During) == 0 {
		c.Add(path, "freeze %q has no times. Set `during`, for example to [\"2027-12-20..2028-01-05\"]", f.Name)
	}
	for i, text := range f.During {
		if err := calendar.Validate(text); err != nil {
			c.Add(fmt.Sprintf("%s.during[%d]", path, i), "%v", err)
		}
	}
}

// checkRule validates a rule. It must have exactly one condition, and the settings for that
// condition.
func (c checker) checkRule(path string, rule *RuleSpec) {
	c.CheckName(c.DefinedNames("rule"), path+".name", rule.Name, "rule")
	c.checkClusterList(path+".clusters", rule.Clusters)
	c.checkClusterList(path+".condition_clusters", rule.ConditionClusters)
	if len(rule.Clusters) == 0 {
		c.Add(path, "rule %q must list at least one cluster", rule.Name)
	}
	if (rule.Invariant == "") == (rule.Precondition == "") {
		c.Add(path, "rule %q must set exactly one of `invariant` and `precondition`. An invariant must stay true, "+
			"and a precondition must be true before a step", rule.Name)
		return
	}
	condition := rule.condition()
	key := ".precondition"
	if rule.Precondition == "" {
		key = ".invariant"
	}
	allowed := []string{ConditionProtected, ConditionAtSite, ConditionHasReplica, ConditionLowLag, ConditionSynchronous}
	if rule.Precondition != "" {
		allowed = append(allowed, ConditionStorageHealthy)
	}
	c.checkChoice(path+key, condition, allowed...)
	c.checkStorageRule(path, rule)
	if count := len(rule.evaluatedClusters()); rule.AtLeast < 0 || rule.AtLeast > count {
		c.Add(path+".at_least", "`at_least: %[3]d` is out of range, because rule %[1]q checks %[2]s. Set it to the "+
			"number of those clusters that must meet the rule",
			rule.Name, textutil.FormatCount(count, "cluster"), rule.AtLeast)
	}
	switch {
	case rule.Site != "" && condition != ConditionAtSite:
		c.Add(path+".site", "`site` applies only to the condition `at-site`, not to `%s`", condition)
	case rule.Site != "" && !c.DefinedNames("site")[rule.Site]:
		c.AddMissing("site", rule.Site, path+".site", "site %q is not configured", rule.Site)
	case rule.Site == "" && rule.Invariant == ConditionAtSite:
		c.Add(path,
			"rule %q requires `site`, because it has `invariant: at-site`. Name the site where the primary must stay",
			rule.Name)
	}
	switch hasLimit := rule.MaxLagTime > 0 || rule.MaxLagBytes > 0; {
	case condition == ConditionLowLag && (rule.MaxLagTime < 0 || !hasLimit):
		c.Add(path, "the condition `low-lag` requires a positive `max_lag_time` (such as 2s) or `max_lag` (in bytes)")
	case condition != ConditionLowLag && (rule.MaxLagTime < 0 || hasLimit):
		c.Add(path, "`max_lag_time` and `max_lag` apply only to the condition `low-lag`, not to `%s`",
			condition)
	}
}

// evaluatedClusters returns the clusters for which the condition of a rule is evaluated.
func (r *RuleSpec) evaluatedClusters() []string {
	if len(r.ConditionClusters) > 0 {
		return r.ConditionClusters
	}
	return r.Clusters
}
