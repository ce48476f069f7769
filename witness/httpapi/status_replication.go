package httpapi

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

type replicationMapInput struct {
	Query   string   `query:"q" maxLength:"63" doc:"only clusters whose name contains this text, ignoring case"`
	Cluster string   `query:"cluster" maxLength:"63" doc:"only the cluster with this name"`
	Site    string   `query:"site" maxLength:"63" doc:"only clusters that have a member at this site"`
	Status  []string `query:"status" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"only clusters with one of these health statuses"`
	Offset  int      `query:"offset" minimum:"0" doc:"number of clusters to skip. Clusters are sorted by health, so their order can change between pages"`
	Limit   int      `query:"limit" minimum:"1" maximum:"100" doc:"maximum number of clusters to return; the default is 20"`
	ReadInput
}

// matches reports whether a cluster passes all filters of the query.
func (in *replicationMapInput) matches(s *witness.State, h *health.Health) bool {
	hasName := in.Cluster == "" || in.Cluster == h.Cluster
	containsQuery := strings.Contains(strings.ToLower(h.Cluster), strings.ToLower(in.Query))
	if !hasName || !containsQuery || !matchesFilter(in.Status, h.Status) {
		return false
	}
	isAtSite := func(m cluster.MemberSpec) bool { return siteOfHost(s, m.Host) == in.Site }
	return in.Site == "" || slices.ContainsFunc(s.Cluster(h.Cluster).Spec.Members, isAtSite)
}

// getReplicationMap returns the sites, and a page of the clusters with their members and client
// routes. The web UI draws its topology from the response.
func (a *API) getReplicationMap(
	ctx context.Context, s *witness.State, in *replicationMapInput,
) (adminapi.ReplicationMapBody, error) {
	canRead := a.newReadFilter(ctx, s)
	snapshot := a.getHealthSnapshot(ctx, in.Consistent)
	v := a.viewOf(snapshot.state)
	healths, conditions := a.filterSnapshot(ctx, snapshot, canRead)
	out := adminapi.ReplicationMapBody{
		Meta:     a.metaOf(v.State),
		Clusters: []adminapi.ClusterDiagram{},
	}
	if canRead("", "") {
		out.Sites = snapshot.sites()
	} else {
		out.Sites = a.summarizeSites(v, healths, conditions, func(name string) bool { return canRead("", name) })
	}
	for i := range healths {
		if !in.matches(v.State, &healths[i]) {
			continue
		}
		out.Total++
		if out.Total > in.Offset && len(out.Clusters) < cmp.Or(in.Limit, maxListed) {
			out.Clusters = append(out.Clusters, a.viewClusterDiagram(v, &healths[i], canRead))
		}
	}
	return out, nil
}

// siteOfHost returns the site of a host, or "" if the host is unknown or has no site.
func siteOfHost(s *witness.State, name string) string {
	if spec := s.HostSpec(name); spec != nil {
		return spec.Site
	}
	return ""
}

// summarizeSites returns the sites that have a witness or a host of the given clusters, ordered by
// name. healths and conditions have the clusters and the problems that the caller may read.
func (a *API) summarizeSites(
	v witness.View, healths []health.Health, conditions []*alert.Condition, canReadHost func(string) bool,
) []adminapi.SiteSummary {
	byName := map[string]*adminapi.SiteSummary{}
	siteNamed := func(name string) *adminapi.SiteSummary {
		if byName[name] == nil {
			byName[name] = &adminapi.SiteSummary{Name: name, Witnesses: []string{}, Hosts: map[string]int{}}
		}
		return byName[name]
	}
	for _, info := range a.backend.NodeInfo().Witnesses {
		site := siteNamed(info.EffectiveSite(v.State.Config.Witnesses))
		site.Witnesses = append(site.Witnesses, info.Name)
	}
	isCounted := map[string]bool{} // Several clusters can share a host.
	for i := range healths {
		for _, m := range v.State.Cluster(healths[i].Cluster).Spec.Members {
			if !isCounted[m.Host] && canReadHost(m.Host) {
				isCounted[m.Host] = true
				siteNamed(siteOfHost(v.State, m.Host)).Hosts[condition.HostStatus(v, m.Host)]++
			}
		}
	}
	for _, c := range conditions {
		if c.Kind == alert.SiteDown {
			siteNamed(c.Site).Down = true
		}
	}
	out := []adminapi.SiteSummary{}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, *byName[name])
	}
	return out
}

// viewClusterDiagram returns the members of a cluster with their sites and replication modes, and
// the routes of its clients.
func (a *API) viewClusterDiagram(
	v witness.View, h *health.Health, canRead func(cluster, host string) bool,
) adminapi.ClusterDiagram {
	c := v.State.Cluster(h.Cluster)
	out := adminapi.ClusterDiagram{
		Name:    c.Name,
		Kind:    c.Spec.Kind,
		Status:  h.Status,
		LagUnit: lagUnit(c),
		Members: []adminapi.PlacedMember{},
		Routes:  a.viewClientRoutes(v, c),
	}
	model, hasModel := c.Kind().(cluster.FailureModel)
	// A cluster without a position, such as CTDB, does not replicate as far as the witnesses know.
	isReplicating := c.Position > 0 && !c.LacksLivePrimary()
	isModeKnown := hasModel && c.Traits().SinglePrimary && isReplicating
	var synchronous []string
	if isModeKnown {
		synchronous = model.SynchronousStandbys(&v.State.Registry, c)
	}
	for _, member := range viewReportedMembers(v.State, c) {
		placed := adminapi.PlacedMember{
			MemberView: member,
			Site:       siteOfHost(v.State, member.Host),
			HostStatus: api.HostUnknown,
		}
		if member.Host != "" && canRead("", member.Host) {
			placed.HostStatus = condition.HostStatus(v, member.Host)
		}
		if isModeKnown && member.Role == api.RoleReplica {
			placed.Mode = "async"
			if slices.Contains(synchronous, member.Name) {
				placed.Mode = "sync"
			}
		}
		out.Members = append(out.Members, placed)
	}
	return out
}

// viewClientRoutes returns the DNS name, the service addresses and the Sentinel name of a cluster,
// each with the member to which it leads.
func (a *API) viewClientRoutes(v witness.View, c *cluster.Cluster) []adminapi.ClientRoute {
	out := []adminapi.ClientRoute{}
	for _, record := range a.viewDNSNames(c) {
		name := strings.TrimSuffix(record.Name, ".")
		isListed := len(out) > 0 // The name can have both A and AAAA records.
		if strings.HasPrefix(name, "primary.") && !isListed {
			member := findMemberByAddress(v.State, c, record.Values)
			out = append(out, adminapi.ClientRoute{Method: "dns", Name: name, Member: member})
		}
	}
	for _, address := range a.viewServiceAddresses(v, c.Name) {
		out = append(out, adminapi.ClientRoute{
			Method: address.Method,
			Name:   address.Address,
			Member: address.Member,
			Failed: address.Result == "failed" || address.Result == "partly-failed",
		})
	}
	if name := c.Spec.SentinelName; name != "" {
		out = append(out, adminapi.ClientRoute{Method: "sentinel", Name: name, Member: v.State.CurrentPrimary(c)})
	}
	return out
}

// findMemberByAddress returns the member whose host has one of the addresses, or "".
func findMemberByAddress(s *witness.State, c *cluster.Cluster, addresses []string) string {
	isAnswered := func(address string) bool {
		parsed, err := netip.ParseAddr(address)
		return err == nil && slices.Contains(addresses, parsed.String())
	}
	for _, m := range c.Spec.Members {
		if spec := s.HostSpec(m.Host); spec != nil && slices.ContainsFunc(spec.Addresses, isAnswered) {
			return m.Name
		}
	}
	return ""
}

type roundTripsInput struct {
	Range string `query:"range" enum:"1h,24h" default:"1h" doc:"the period to return. The data points are 10 seconds apart for 1h, and 5 minutes apart for 24h"`
}

// getRoundTripHistory returns the recent round-trip times from this witness to the others.
func (a *API) getRoundTripHistory(_ context.Context, in *roundTripsInput) (api.RoundTripHistoryBody, error) {
	out := a.opts.RoundTripHistory(in.Range == "24h")
	out.Meta = a.metaOf(a.backend.State())
	return out, nil
}
