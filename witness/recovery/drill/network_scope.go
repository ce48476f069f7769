package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// This file decides where a network drill, which is a partition or delay drill, may run.
//
// Invariant: a network fault is applied only if every cluster that it could affect is known to
// serve only non-production services. The rule is checked when the configuration is applied, when
// the drill starts, and while the drill runs.

const (
	minFaultDuration = 10 * time.Second
	// minFaultDelay is the shortest delay that the agent can tell from ordinary jitter.
	minFaultDelay = 10 * time.Millisecond
)

// isNetworkKind reports whether drills of a kind apply a network fault.
func isNetworkKind(kind string) bool { return kind == KindPartition || kind == KindDelay }

// SelectedClusters is like [Spec.Clusters], but for a drill of a whole site it returns the clusters
// that have a member at that site.
func (s *Spec) SelectedClusters(cfg Config) []string {
	if s.Site == "" || s.Cluster != "" {
		return s.Clusters(cfg.RecoveryConfig())
	}
	return clustersOnHosts(cfg.ServiceGraph(), s.candidateHosts(cfg))
}

// candidateHosts returns the sorted hosts of members that match the drill's cluster and site. A
// drill with a site uses all of these hosts. Any other drill uses the one that runs the primary.
func (s *Spec) candidateHosts(cfg Config) (hosts []string) {
	names := []string{s.Cluster}
	if s.Cluster == "" {
		names = service.NamesOf(service.KindCluster, cfg.ServiceGraph().StartOrder())
	}
	for _, name := range names {
		c := cfg.Cluster(name)
		if c == nil {
			continue
		}
		for _, m := range c.Members {
			if h := cfg.Host(m.Host); h != nil && (s.Site == "" || h.Site == s.Site) {
				hosts = append(hosts, m.Host)
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// clustersOnHosts returns the sorted names of the clusters that have a member on one of the hosts.
func clustersOnHosts(graph *service.Graph, hosts []string) (names []string) {
	for _, name := range hosts {
		dependents := graph.DirectDependents(service.KindHost.Named(name))
		names = append(names, service.NamesOf(service.KindCluster, dependents)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// findAffected returns the sorted names of all clusters and services that a network fault in the
// given clusters could affect. A failover can move load to any host of a cluster, and can fence any
// of those hosts. The result therefore includes the clusters that share a host, directly or through
// other clusters, and everything that depends on one of them.
func findAffected(graph *service.Graph, tested []string) (clusters, services []string) {
	var disturbed []service.Component
	seen := map[string]bool{}
	for queue := slices.Clone(tested); len(queue) > 0; queue = queue[1:] {
		if seen[queue[0]] {
			continue
		}
		seen[queue[0]] = true
		component := service.KindCluster.Named(queue[0])
		disturbed = append(disturbed, component)
		hosts := service.NamesOf(service.KindHost, graph.DirectDependencies(component))
		queue = append(queue, clustersOnHosts(graph, hosts)...)
	}
	affected := append(graph.Dependents(disturbed...), disturbed...)
	slices.Sort(affected)
	affected = slices.Compact(affected)
	return service.NamesOf(service.KindCluster, affected), service.NamesOf(service.KindService, affected)
}

// checkNonProduction returns an error if a network fault in the given clusters could affect a
// production service, or a cluster that no service uses. The purpose of such a cluster is unknown.
// The error can name any cluster or service, so it must not be shown to a user with a scoped role.
func checkNonProduction(cfg Config, tested []string) error {
	graph := cfg.ServiceGraph()
	clusters, services := findAffected(graph, tested)
	production := slices.DeleteFunc(services, func(name string) bool { return !cfg.Service(name).IsProduction() })
	if len(production) > 0 {
		return fmt.Errorf("it could affect production. These production services are at risk: %s. They use a tested "+
			"cluster, or a cluster that shares hosts with one. Choose a cluster or site where all affected services "+
			"have `environment: non-production`",
			textutil.JoinFirst(production, 5))
	}
	unused := slices.DeleteFunc(clusters, func(name string) bool { return len(graph.ServicesOf(name)) > 0 })
	if len(unused) > 0 {
		return fmt.Errorf("it could affect production. These clusters belong to no service, so they count as "+
			"production: %s. If these are test clusters, add them to a service with `environment: non-production`",
			textutil.JoinFirst(unused, 5))
	}
	return nil
}

// refuseProduction returns a refusal unless [checkNonProduction] passes. The refusal names no
// service, because the user who starts a drill may not be allowed to view that service.
func refuseProduction(cfg Config, tested []string) *entry.Error {
	if len(tested) > 0 && checkNonProduction(cfg, tested) == nil {
		return nil
	}
	return entry.Refusedf(RuleProduction, "the drill cannot start, because it could affect a production service. "+
		"Every affected cluster must belong only to services with `environment: non-production`. "+
		"Check the services with `witnessctl service list`")
}

// checkFaultHosts returns an error if the drill could not pass with a fault on the given hosts,
// because of a cluster that has a member there.
func (s *Spec) checkFaultHosts(cfg Config, hosts []string) error {
	isOutside := func(m cluster.MemberSpec) bool { return !slices.Contains(hosts, m.Host) }
	for _, name := range clustersOnHosts(cfg.ServiceGraph(), hosts) {
		switch c := cfg.Cluster(name); {
		case !cfg.Traits(c).SinglePrimary:
			return fmt.Errorf("it would affect the Pacemaker cluster %q. Drills that inject network faults do not "+
				"support Pacemaker. Choose a cluster or site without Pacemaker nodes", name)
		case s.Kind == KindPartition && !slices.ContainsFunc(c.Members, isOutside):
			return fmt.Errorf("it would isolate all members of cluster %q. No member could take over", name)
		}
	}
	return nil
}

// validateNetworkDrill adds the errors in a partition or delay drill to v. path is the location of
// the drill in the configuration.
func (s *Spec) validateNetworkDrill(v *host.Validator, path string, cfg Config) {
	if duration := s.effectiveDuration(); duration < minFaultDuration || duration > api.MaxFaultDuration {
		s.addUnmetRequirement(v, path, fmt.Sprintf("a `duration` between %s and 1h", minFaultDuration))
	}
	if delay := time.Duration(s.Delay); s.Kind == KindDelay && (delay < minFaultDelay || delay > api.MaxFaultDelay) {
		s.addUnmetRequirement(v, path, fmt.Sprintf("a `delay` between %s and %s", minFaultDelay, api.MaxFaultDelay))
	}
	switch {
	case s.Cluster == "" && s.Site == "":
		s.addUnmetRequirement(v, path, "a cluster, a site or both")
		return
	case s.Cluster != "" && cfg.Cluster(s.Cluster) == nil:
		return // validateSettings reports the missing cluster.
	}
	hosts := s.candidateHosts(cfg)
	hostSets := slices.Collect(slices.Chunk(hosts, 1)) // Any of the hosts may run the primary.
	if s.Site != "" {
		hostSets = [][]string{hosts}
		if len(hosts) == 0 {
			v.Add(path+".site", "drill %q would test nothing, because no member of %s runs at site %q",
				s.Name, textutil.OrDefault(s.Cluster, "any cluster"), s.Site)
		}
	}
	if err := checkNonProduction(cfg, clustersOnHosts(cfg.ServiceGraph(), hosts)); err != nil {
		v.Add(path, "drill %q is not allowed, because %v", s.Name, err)
	}
	for _, set := range hostSets {
		if err := s.checkFaultHosts(cfg, set); err != nil {
			v.Add(path, "drill %q is not allowed, because %v", s.Name, err)
			return
		}
	}
}
