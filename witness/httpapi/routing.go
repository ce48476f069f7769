package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// RoutingMonitor observes the BGP sessions and the service addresses. Its methods return the
// clusters for which include returns true, and return the speakers and the routers only if
// include("") is true.
type RoutingMonitor interface {
	// Status returns the latest observations, without waiting for the network.
	Status(v witness.View, include func(cluster string) bool) api.Routing
	// CheckNow returns the observations after all witnesses have checked the addresses again.
	CheckNow(ctx context.Context, include func(cluster string) bool) api.Routing
}

type getRoutingInput struct {
	Cluster string `query:"cluster" maxLength:"63" doc:"return only the service addresses and the Sentinel name of this cluster"`
	ReadInput
}

// getRouting returns the routing of the clusters that the caller may read.
func (a *API) getRouting(ctx context.Context, s *witness.State, in *getRoutingInput) (api.RoutingBody, error) {
	include, err := a.newRoutingFilter(ctx, s, in.Cluster)
	if err != nil {
		return api.RoutingBody{}, err
	}
	return api.RoutingBody{Routing: a.opts.Routing.Status(a.viewOf(s), include)}, nil
}

// checkRouting checks the service addresses that the caller may read. The read permission is
// enough, because the check changes nothing, and the witnesses limit how often it runs.
func (a *API) checkRouting(ctx context.Context, in *body[api.RoutingCheckRequest]) (api.RoutingBody, error) {
	include, err := a.newRoutingFilter(ctx, a.backend.State(), in.Body.Cluster)
	if err != nil {
		return api.RoutingBody{}, err
	}
	return api.RoutingBody{Routing: a.opts.Routing.CheckNow(ctx, include)}, nil
}

// newRoutingFilter selects the named cluster, or everything that the caller may read if only is "".
// The error is the same for a missing cluster and for a cluster that the caller may not read.
func (a *API) newRoutingFilter(ctx context.Context, s *witness.State, only string) (func(string) bool, error) {
	canRead := a.newReadFilter(ctx, s)
	if only == "" {
		return func(cluster string) bool { return canRead(cluster, "") }, nil
	}
	if s.Cluster(only) == nil || !canRead(only, "") {
		return nil, errorf(entry.CodeNotFound, "cluster %q does not exist, or you have no permission to view it. "+
			"List the clusters with `witnessctl cluster list`", only)
	}
	return func(cluster string) bool { return cluster == only }, nil
}

// summarizeRouting returns nil if the caller may read no router and no service address.
func (a *API) summarizeRouting(v witness.View, canRead func(cluster, host string) bool) *api.RoutingSummary {
	if a.opts.Routing == nil {
		return nil
	}
	return new(a.opts.Routing.Status(v, func(cluster string) bool { return canRead(cluster, "") })).Summarize()
}

// viewServiceAddresses returns the service addresses of one cluster.
func (a *API) viewServiceAddresses(v witness.View, name string) (out []api.ServiceAddressSummary) {
	if a.opts.Routing == nil || len(v.State.Cluster(name).Spec.ServiceAddresses) == 0 {
		return nil
	}
	for _, address := range a.opts.Routing.Status(v, func(cluster string) bool { return cluster == name }).Addresses {
		out = append(out, address.ServiceAddressSummary)
	}
	return out
}
