package service

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/host"
)

// These limits bound the work and the text for circular dependencies. Errors beyond
// maxDescribedCycles name only the first edge of their cycle.
const (
	maxDescribedCycles = 20
	maxCycleComponents = 12
)

// checkAllDependencies validates the depends_on lists of all hosts and services. Package recovery
// validates those of the clusters, including the cycles that consist only of clusters.
func (c *validator) checkAllDependencies() {
	hasDependencies := func(h host.Host) bool { return len(h.DependsOn) > 0 }
	if len(c.specs.Services) == 0 && !slices.ContainsFunc(c.specs.Hosts, hasDependencies) {
		return
	}
	g := NewGraph(c.specs)
	for i := range c.specs.Hosts {
		if h := &c.specs.Hosts[i]; len(h.DependsOn) > 0 {
			path := fmt.Sprintf("hosts[%d].depends_on", i)
			c.checkDependencies(g, path, KindHost.Named(h.Name), toComponents(h.DependsOn))
		}
	}
	for i := range c.specs.Services {
		s := &c.specs.Services[i]
		c.checkDependencies(g, fmt.Sprintf("services[%d].depends_on", i), KindService.Named(s.Name), s.DependsOn)
	}
}

// checkDependencies rejects each dependency of one component that is malformed, unknown, repeated
// or part of a cycle.
func (c *validator) checkDependencies(g *Graph, path string, dependent Component, dependencies []Component) {
	c.checkLength(path, len(dependencies), maxDependencies)
	seen := make(map[Component]bool, len(dependencies))
	for i, d := range dependencies {
		at := fmt.Sprintf("%s[%d]", path, i)
		switch _, err := ParseComponent(string(d), KindCluster, KindService, KindThirdParty); {
		case err != nil:
			c.Add(at, "the dependency %v", err)
		case !g.Has(d):
			c.AddMissing(string(d.Kind()), d.Name(), at, "%s %q depends on %s %q, which is not configured",
				dependent.Kind(), dependent.Name(), d.Kind().noun(), d.Name())
		case seen[d]:
			c.Add(at, "%s is listed twice", d)
		case g.isOnCycle(dependent, d):
			c.Add(at, "%s %q has a circular dependency: %s. Remove one of these dependencies",
				dependent.Kind(), dependent.Name(), c.describeCycle(g, dependent, d))
		}
		seen[d] = true
	}
}

// describeCycle lists the components of a shortest cycle that starts with the edge between two
// components.
func (c *validator) describeCycle(g *Graph, from, to Component) string {
	names := []string{string(from)}
	c.describedCycles++
	if c.describedCycles <= maxDescribedCycles {
		for _, step := range g.findShortestPath(to, from) {
			names = append(names, string(step))
		}
	}
	if len(names) == 1 || len(names) > maxCycleComponents {
		names = []string{string(from), string(to), "...", string(from)}
	}
	return strings.Join(names, " -> ")
}
