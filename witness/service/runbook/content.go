package runbook

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/signoff"
)

// This file defines what a sign-off covers.
//
// Invariant: the content consists only of settings that an operator has chosen. It contains no
// role, health status, measurement or drill result, so normal operation never invalidates a
// sign-off. It contains no driver settings either, because those can be secret.

// ContentOf returns the content of a service's runbook that a sign-off covers. The content is the
// same for every user.
func ContentOf(s *witness.State, spec *service.Spec) signoff.Content {
	cfg := s.Config
	dependencies := cfg.ServiceGraph().Dependencies(service.KindService.Named(spec.Name))
	content := signoff.Content{Clusters: service.NamesOf(service.KindCluster, dependencies)}
	add := func(name string, settings map[string]string, clusters ...string) {
		maps.DeleteFunc(settings, func(key, value string) bool { return key == "name" || value == "" })
		content.Subjects = append(content.Subjects, signoff.Subject{Name: name, Settings: settings, Clusters: clusters})
	}
	add(string(service.KindService.Named(spec.Name)), serviceSettings(cfg, spec))
	for _, c := range dependencies {
		switch c.Kind() {
		case service.KindService:
			add(string(c), selectSettings(cfg.Service(c.Name()), "owner", "depends_on"))
		case service.KindThirdParty:
			add(string(c), manifest.Settings(cfg.ThirdParty(c.Name())))
		case service.KindCluster:
			add(string(c), clusterSettings(s, cfg.Cluster(c.Name())))
		case service.KindHost:
			h := cfg.Host(c.Name())
			add(string(c),
				selectSettings(h, "site", "addresses", "fence", "power_feeds", "uplinks", "hypervisor", "depends_on"))
			for _, step := range h.Fence {
				add("device:"+step.Device, selectSettings(cfg.Device(step.Device), "driver", "site", "power_feed"))
			}
		}
	}
	for _, plan := range findPlans(cfg, content.Clusters) {
		add("plan:"+plan.Name, planSettings(plan), plan.Clusters...)
	}
	// The start order depends on unrelated parts of the configuration, so the content is sorted.
	slices.Sort(content.Clusters)
	slices.SortFunc(content.Subjects, func(a, b signoff.Subject) int { return strings.Compare(a.Name, b.Name) })
	content.Subjects = slices.CompactFunc(content.Subjects, func(a, b signoff.Subject) bool { return a.Name == b.Name })
	return content
}

// RevisionOf returns a short hash that identifies the content.
func RevisionOf(content signoff.Content) string {
	raw, _ := json.Marshal(content) // Strings always encode, and the keys of maps are sorted.
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:8])
}

// selectSettings returns only the named settings of a configuration item.
func selectSettings(item any, keys ...string) map[string]string {
	settings := manifest.Settings(item)
	maps.DeleteFunc(settings, func(key, _ string) bool { return !slices.Contains(keys, key) })
	return settings
}

// serviceSettings returns the settings of a service, including those that its tier supplies.
func serviceSettings(cfg *witness.Config, spec *service.Spec) map[string]string {
	settings := manifest.Settings(spec)
	objectives := cfg.ServiceGraph().Objectives(spec.Name)
	maps.Copy(settings, manifest.Settings(&witness.Tier{
		RTO:             entry.Duration(objectives.RTO),
		RPO:             (*entry.Duration)(objectives.RPO),
		DrillInterval:   entry.Duration(objectives.DrillInterval),
		MaxBackupAge:    entry.Duration(objectives.MaxBackupAge),
		BackupRetention: entry.Duration(objectives.BackupRetention),
	}))
	return settings
}

// clusterSettings returns the settings of a cluster, its effective approval policy, the endpoints
// that its switchovers use, and the parts of Patroni's dynamic configuration that affect a failover.
// Maintenance mode is temporary, and is therefore omitted.
func clusterSettings(s *witness.State, spec *cluster.ClusterSpec) map[string]string {
	settings := manifest.Settings(spec)
	settings["approval"], _ = s.Config.ApprovalPolicy(spec)
	delete(settings, "drift") // The comparison of members affects no procedure.
	// Any service that shares the cluster can exclude members.
	if s.Cluster(spec.Name).Residency() != nil {
		var allowed []string
		for _, m := range findAllowedPrimaries(s, spec) {
			allowed = append(allowed, m.Name)
		}
		settings["residency.allowed_primaries"] = strings.Join(allowed, ", ")
	}
	var endpoints []string
	for i := range s.Config.Endpoints {
		if e := &s.Config.Endpoints[i]; e.Cluster == spec.Name {
			endpoints = append(endpoints, e.Name+" ("+e.Driver+")")
		}
	}
	slices.Sort(endpoints)
	settings["endpoints"] = strings.Join(endpoints, ", ")

	key := s.KV.Get(spec.Prefix() + "config")
	if spec.Kind != patroni.Name || key == nil {
		return settings
	}
	var keys eligibility.Cluster
	keys.SetKey("config", key.Value)
	dynamic := keys.Settings
	settings["patroni.synchronous_mode"] = strconv.FormatBool(dynamic.Sync)
	if dynamic.Quorum {
		settings["patroni.synchronous_mode"] = "quorum"
	}
	if dynamic.LocalCommit {
		settings["patroni.synchronous_commit"] = "local or off"
	}
	if dynamic.TTL > 0 {
		settings["patroni.ttl"] = strconv.FormatInt(dynamic.TTL, 10)
	}
	settings["patroni.failsafe_mode"] = strconv.FormatBool(dynamic.Failsafe)
	settings["patroni.standby_cluster"] = strconv.FormatBool(dynamic.Standby)
	settings["patroni.maximum_lag_on_failover"] = strconv.FormatInt(dynamic.MaxLag, 10)
	return settings
}

// planSettings returns the settings of a plan. Each setting of a step has its own key, so that a
// change to a long plan is easy to find.
func planSettings(plan *recovery.PlanSpec) map[string]string {
	settings := selectSettings(plan, "clusters", "target_duration")
	var ids []string
	for i := range plan.Steps {
		step := &plan.Steps[i]
		ids = append(ids, step.ID)
		for key, value := range manifest.Settings(step) {
			if key != "id" {
				settings["steps."+step.ID+"."+key] = value
			}
		}
	}
	settings["steps"] = strings.Join(ids, ", ")
	return settings
}

// findPlans returns the configured plans that include at least one of the clusters.
func findPlans(cfg *witness.Config, clusters []string) (plans []*recovery.PlanSpec) {
	isListed := func(name string) bool { return slices.Contains(clusters, name) }
	for i := range cfg.Plans {
		if slices.ContainsFunc(cfg.Plans[i].Clusters, isListed) {
			plans = append(plans, &cfg.Plans[i])
		}
	}
	return plans
}
