package traffic

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

const (
	bytesPerGiB = 1 << 30
	month       = 30 * 24 * time.Hour
	// minProjectionBasis is the shortest measurement from which a monthly cost is projected.
	minProjectionBasis = time.Hour
)

// Report returns the volume and the cost for each pair of sites, sorted by their names. It covers
// only the clusters for which include returns true, also in the totals.
func (m *Meter) Report(s *witness.State, now time.Time, include func(cluster string) bool) api.ReplicationTraffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := api.ReplicationTraffic{Links: []api.SiteTraffic{}, Unmeasured: []api.UnmeasuredTraffic{}}
	byLink := map[link][]api.ClusterTraffic{}
	for name, c := range s.Clusters() {
		if !include(name) {
			continue
		}
		meter := m.clusters[name]
		if err := checkMeasured(s, c, meter); err != nil {
			out.Unmeasured = append(out.Unmeasured, api.UnmeasuredTraffic{Cluster: name, Reason: err.Error()})
		}
		if meter == nil {
			continue
		}
		for l, bytes := range meter.bytes {
			volume := api.TrafficVolume{Bytes: bytes, Since: meter.measuredSince(l).UTC()}
			byLink[l] = append(byLink[l], api.ClusterTraffic{Cluster: name, TrafficVolume: volume})
		}
	}
	for l, clusters := range byLink {
		out.Links = append(out.Links, sumLink(l, clusters, findPrice(s.Config, l.from), now))
	}
	slices.SortFunc(out.Links, func(a, b api.SiteTraffic) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return out
}

// checkMeasured returns an error if a cluster may replicate between sites without being measured.
// meter is nil if the cluster has never been sampled.
func checkMeasured(s *witness.State, c *cluster.Cluster, meter *clusterMeter) error {
	members := c.Spec.Members
	if len(members) < 2 {
		return nil
	}
	spansSites := false
	for _, member := range members {
		site := siteOf(s, c, member.Name)
		if site == "" {
			return fmt.Errorf("host %s has no site in the configuration", member.Host)
		}
		spansSites = spansSites || site != siteOf(s, c, members[0].Name)
	}
	switch {
	case !spansSites:
		return nil
	case !c.Traits().WALPositions:
		return fmt.Errorf("the traffic cannot be measured. Clusters of kind %s do not report "+
			"how many bytes they replicate", c.Spec.Kind)
	case meter == nil:
		return errors.New("the measurement has not started yet")
	}
	for _, member := range members {
		if _, wasSeen := meter.replicas[member.Name]; !wasSeen && member.Name != c.Primary {
			return fmt.Errorf("%s has not yet reported how much WAL it has received as a replica", member.Name)
		}
	}
	return nil
}

// findPrice returns the egress price of a site, or nil if it has none.
func findPrice(config *witness.Config, site string) *host.EgressPrice {
	for i := range config.Sites {
		if config.Sites[i].Name == site {
			return config.Sites[i].EgressPrice
		}
	}
	return nil
}

// sumLink fills in the costs of the clusters, and returns their total. price may be nil. The total
// has a monthly cost only if every cluster has one.
func sumLink(l link, clusters []api.ClusterTraffic, price *host.EgressPrice, now time.Time) api.SiteTraffic {
	total := api.SiteTraffic{From: l.from, To: l.to, Clusters: clusters}
	total.Since = clusters[0].Since
	for _, c := range clusters {
		total.Bytes += c.Bytes
		if c.Since.Before(total.Since) {
			total.Since = c.Since
		}
	}
	if price == nil {
		return total
	}
	costOf := func(bytes int64) *float64 { return new(float64(bytes) / bytesPerGiB * price.PerGiB) }
	total.Currency = price.Currency
	total.Cost = costOf(total.Bytes)
	total.MonthlyCost = new(0.0)
	for i := range clusters {
		c := &clusters[i]
		c.Cost = costOf(c.Bytes)
		measuredFor := now.Sub(c.Since)
		if measuredFor < minProjectionBasis {
			total.MonthlyCost = nil
			continue
		}
		c.MonthlyCost = new(*c.Cost * float64(month) / float64(measuredFor))
		if total.MonthlyCost != nil {
			*total.MonthlyCost += *c.MonthlyCost
		}
	}
	return total
}
