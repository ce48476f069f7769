package service

import (
	"slices"
)

// Graph holds the dependencies between the services, third parties, clusters and hosts of one
// configuration. It is immutable, and safe for concurrent use. It has these edges:
//
//   - from a service, a cluster or a host to each entry in its depends_on
//   - from a cluster to the host of each member
//
// A cluster normally survives the loss of one host. A path through a host therefore shows only that
// a failure can affect the cluster. Every other edge is a dependency without which the dependent
// stops.
//
// The methods ignore components that are not in the graph. All lists of components are in start
// order, in which each component follows everything that it depends on.
type Graph struct {
	nodes      []node
	positions  map[Component]int     // positions maps each component to its index in nodes.
	startOrder []int                 // startOrder holds the indexes of all nodes.
	objectives map[string]Objectives // objectives is indexed by the name of the service.
}

// node is one component of a Graph. Its edges are indexes into Graph.nodes.
type node struct {
	component                Component
	dependencies, dependents []int
	rank                     int // rank is the index of the node in Graph.startOrder.
	// group identifies the node's strongly connected component. Two nodes have the same group only
	// if they are on a common cycle, which validation rejects.
	group int
}

// NewGraph returns the graph of a configuration. The configuration may be invalid, in which case
// the graph omits duplicates and references to unknown components.
func NewGraph(specs Specs) *Graph {
	g := &Graph{positions: map[Component]int{}, objectives: make(map[string]Objectives, len(specs.Services))}
	var targets [][]Component // It holds the direct dependencies of each node.
	add := func(c Component, dependencies []Component) {
		if !g.Has(c) {
			g.positions[c] = len(g.nodes)
			g.nodes = append(g.nodes, node{component: c})
			targets = append(targets, dependencies)
		}
	}
	for i := range specs.ThirdParties {
		add(KindThirdParty.Named(specs.ThirdParties[i].Name), nil)
	}
	for i := range specs.Hosts {
		add(KindHost.Named(specs.Hosts[i].Name), toComponents(specs.Hosts[i].DependsOn))
	}
	for i := range specs.Clusters {
		c := &specs.Clusters[i]
		dependencies := make([]Component, 0, len(c.DependsOn)+len(c.Members))
		for _, name := range c.DependsOn {
			dependencies = append(dependencies, KindCluster.Named(name))
		}
		for _, m := range c.Members {
			dependencies = append(dependencies, KindHost.Named(m.Host))
		}
		add(KindCluster.Named(c.Name), dependencies)
	}
	for i := range specs.Services {
		s := &specs.Services[i]
		add(KindService.Named(s.Name), s.DependsOn)
		g.objectives[s.Name] = s.Objectives(specs.Tiers[s.Tier])
	}
	for from, dependencies := range targets {
		for _, c := range dependencies {
			if to, ok := g.positions[c]; ok {
				g.nodes[from].dependencies = append(g.nodes[from].dependencies, to)
				g.nodes[to].dependents = append(g.nodes[to].dependents, from)
			}
		}
	}
	g.sortNodes()
	return g
}

// toComponents converts the depends_on list of a host, whose package cannot use [Component].
func toComponents(texts []string) (out []Component) {
	for _, text := range texts {
		out = append(out, Component(text))
	}
	return out
}

// sortNodes sets the start order, and the rank and group of each node. It uses Tarjan's algorithm
// for strongly connected components, which completes each group after all groups that the group
// depends on.
func (g *Graph) sortNodes() {
	// visitedAt counts from 1. lowest is the earliest visit that a node leads back to.
	visitedAt := make([]int, len(g.nodes))
	lowest := make([]int, len(g.nodes))
	var stack []int
	visits := 0
	var visit func(i int)
	visit = func(i int) {
		visits++
		visitedAt[i], lowest[i] = visits, visits
		base := len(stack)
		stack = append(stack, i)
		for _, next := range g.nodes[i].dependencies {
			if visitedAt[next] == 0 {
				visit(next)
			}
			if isOnStack := g.nodes[next].group == 0; isOnStack {
				lowest[i] = min(lowest[i], lowest[next])
			}
		}
		if lowest[i] < visitedAt[i] {
			return
		}
		for _, member := range stack[base:] {
			g.nodes[member].group = visitedAt[i]
			g.nodes[member].rank = len(g.startOrder)
			g.startOrder = append(g.startOrder, member)
		}
		stack = stack[:base]
	}
	for i := range g.nodes {
		if visitedAt[i] == 0 {
			visit(i)
		}
	}
}

// Has reports whether c is a configured service, third party, cluster or host.
func (g *Graph) Has(c Component) bool {
	_, ok := g.positions[c]
	return ok
}

// StartOrder returns all components. The order depends only on the configuration.
func (g *Graph) StartOrder() []Component { return g.inStartOrder(slices.Clone(g.startOrder)) }

// DirectDependencies returns the components to which c has an edge.
func (g *Graph) DirectDependencies(c Component) []Component {
	if i, ok := g.positions[c]; ok {
		return g.inStartOrder(slices.Clone(g.nodes[i].dependencies))
	}
	return nil
}

// DirectDependents returns the components that have an edge to c.
func (g *Graph) DirectDependents(c Component) []Component {
	if i, ok := g.positions[c]; ok {
		return g.inStartOrder(slices.Clone(g.nodes[i].dependents))
	}
	return nil
}

// Dependencies returns everything that one of the components depends on, directly or indirectly.
func (g *Graph) Dependencies(of ...Component) []Component {
	return g.findReachable(of, func(n *node) []int { return n.dependencies })
}

// Dependents returns everything that depends on one of the components, directly or indirectly.
func (g *Graph) Dependents(of ...Component) []Component {
	return g.findReachable(of, func(n *node) []int { return n.dependents })
}

// ClustersOf returns the names of the clusters that a service depends on, directly or indirectly.
func (g *Graph) ClustersOf(service string) []string {
	return NamesOf(KindCluster, g.Dependencies(KindService.Named(service)))
}

// ServicesOf returns the names of the services that depend on a cluster, directly or indirectly.
func (g *Graph) ServicesOf(cluster string) []string {
	return NamesOf(KindService, g.Dependents(KindCluster.Named(cluster)))
}

// Objectives returns the effective objectives of a service: its own, or else those of its tier.
func (g *Graph) Objectives(service string) Objectives { return g.objectives[service] }

// CanView reports whether a service exists and a user may view it. canRead reports whether the user
// may read about a cluster or a host, or about everything if both names are empty.
//
// The user must be allowed to read every cluster that the service depends on, even indirectly.
// Otherwise the status of the service would reveal the name and the health of another tenant's
// cluster. A service without any cluster requires the permission to read everything.
func (g *Graph) CanView(service string, canRead func(cluster, host string) bool) bool {
	if !g.Has(KindService.Named(service)) {
		return false
	}
	if canRead("", "") {
		return true
	}
	clusters := g.ClustersOf(service)
	return len(clusters) > 0 && !slices.ContainsFunc(clusters, func(name string) bool { return !canRead(name, "") })
}

// findReachable returns the components that one or more edges lead to from the given components.
func (g *Graph) findReachable(from []Component, edges func(*node) []int) []Component {
	seen := map[int]bool{} // Most searches reach only a few of the nodes.
	var found []int
	follow := func(i int) {
		for _, next := range edges(&g.nodes[i]) {
			if !seen[next] {
				seen[next] = true
				found = append(found, next)
			}
		}
	}
	for _, c := range from {
		if i, ok := g.positions[c]; ok {
			follow(i)
		}
	}
	for done := 0; done < len(found); done++ {
		follow(found[done])
	}
	return g.inStartOrder(found)
}

// inStartOrder returns the distinct components of the given nodes. It modifies indexes.
func (g *Graph) inStartOrder(indexes []int) []Component {
	slices.SortFunc(indexes, func(a, b int) int { return g.nodes[a].rank - g.nodes[b].rank })
	out := make([]Component, 0, len(indexes))
	for _, i := range slices.Compact(indexes) {
		out = append(out, g.nodes[i].component)
	}
	return out
}

// isOnCycle reports whether the edge between two components is part of a cycle.
func (g *Graph) isOnCycle(from, to Component) bool {
	return g.Has(to) && g.nodes[g.positions[from]].group == g.nodes[g.positions[to]].group
}

// findShortestPath returns the components on a shortest path between two components, including
// both. Such a path must exist.
func (g *Graph) findShortestPath(from, to Component) []Component {
	start, end := g.positions[from], g.positions[to]
	previous := map[int]int{start: start}
	for queue := []int{start}; len(queue) > 0 && queue[0] != end; queue = queue[1:] {
		for _, next := range g.nodes[queue[0]].dependencies {
			if _, seen := previous[next]; !seen {
				previous[next] = queue[0]
				queue = append(queue, next)
			}
		}
	}
	path := []Component{to}
	for i := end; i != start; i = previous[i] {
		path = append(path, g.nodes[previous[i]].component)
	}
	slices.Reverse(path)
	return path
}
