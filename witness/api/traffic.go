package api

import "time"

// ReplicationTraffic is the replication volume between sites that one witness has measured since
// it started.
type ReplicationTraffic struct {
	Links      []SiteTraffic       `json:"links" doc:"the total replication volume for each pair of sites"`
	Unmeasured []UnmeasuredTraffic `json:"unmeasured" doc:"the replication traffic that could not be measured. It is not included in the totals"`
}

// SiteTraffic is the replication volume from one site to another.
type SiteTraffic struct {
	From string `json:"from"`
	To   string `json:"to"`
	TrafficVolume
	Currency string           `json:"currency,omitempty" doc:"the currency of the costs; absent if the sending site has no egress price"`
	Clusters []ClusterTraffic `json:"clusters"`
}

// ClusterTraffic is the part of a [SiteTraffic] that belongs to one cluster.
type ClusterTraffic struct {
	Cluster string `json:"cluster"`
	TrafficVolume
}

// TrafficVolume is an amount of replicated data and its cost.
type TrafficVolume struct {
	Bytes       int64     `json:"bytes" doc:"the bytes of WAL that the replicas have received, without protocol overhead"`
	Since       time.Time `json:"since" doc:"the start of the measurement"`
	Cost        *float64  `json:"cost,omitempty" doc:"the cost of this replication traffic at the sending site's current price for outgoing data (egress); absent if no price is configured"`
	MonthlyCost *float64  `json:"monthly_cost,omitempty" doc:"the projected cost for 30 days at the average traffic rate. It is absent if no egress price is configured, or if less than one hour has been measured"`
}

// UnmeasuredTraffic names a cluster whose replication volume between sites is not fully known.
type UnmeasuredTraffic struct {
	Cluster string `json:"cluster"`
	Reason  string `json:"reason"`
}

// ReplicationTrafficBody is the replication volume of the clusters that the caller may read.
type ReplicationTrafficBody struct {
	Meta
	ReplicationTraffic
}
