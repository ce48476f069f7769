package adminapi

import (
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// IncidentsBody lists the current problems that the caller may see, grouped by their cause.
type IncidentsBody struct {
	api.Meta
	Incidents []Incident `json:"incidents" doc:"up to 20 incidents, most urgent first"`
	Total     int        `json:"total" doc:"the number of incidents, including those that are not listed"`
	// HasReceivers lets a client tell "no alert is open" from "no alert can be raised".
	HasReceivers bool `json:"has_receivers" doc:"true if an alert receiver is configured. Without a receiver, the witnesses raise no alerts"`

	// A corosync cluster without the vote of the quorum device has the status unprotected, whether or
	// not its nodes are running. So does a paused Patroni cluster whose primary has lost its lease.
	// Clients need these fields to avoid showing such a cluster as running.
	UnobservedClusters int      `json:"unobserved_clusters" doc:"the number of clusters whose state is unknown to the witnesses. This happens if the quorum device is not voting for a cluster, or if the primary's lease expires in maintenance mode. These clusters have the status 'unprotected'"`
	UnobservedServices []string `json:"unobserved_services" doc:"the services that depend on a cluster whose state is unknown to the witnesses"`
}

// Incident is a group of current problems that have one cause, such as the failure of a site.
type Incident struct {
	ID       string    `json:"id" doc:"the identifier of the incident's cause, such as site-down/north"`
	Kind     string    `json:"kind" doc:"the kind of problem that caused the incident, such as 'site-down'. The value 'host-down' means that a host is unreachable or fenced"`
	Title    string    `json:"title" doc:"a short headline that names the cause"`
	Severity string    `json:"severity" enum:"warning,critical" doc:"the highest severity of the incident's problems"`
	Site     string    `json:"site,omitempty" doc:"the site that is down, if a site failure caused the incident"`
	Host     string    `json:"host,omitempty" doc:"the host that is unreachable or fenced, if that host caused the incident"`
	Since    time.Time `json:"since,omitzero" doc:"when the first of the incident's problems was detected"`

	Clusters      []AffectedCluster `json:"clusters" doc:"up to 10 affected clusters, least healthy first"`
	ClustersTotal int               `json:"clusters_total" doc:"the number of affected clusters"`
	Services      []string          `json:"services" doc:"the business services that depend on an affected cluster, in alphabetical order"`

	Conditions      []api.Condition `json:"conditions" doc:"up to 10 of the incident's problems, most urgent first"`
	ConditionsTotal int             `json:"conditions_total" doc:"the total number of problems in the incident, including those omitted from 'conditions'"`
	Alerts          []IncidentAlert `json:"alerts" doc:"up to 10 open alerts that report the incident's problems"`

	WithFailsafe    ClusterNames `json:"with_failsafe,omitzero" doc:"the clusters whose primary last reported that failsafe mode is available. Such a primary can stay writable without the witnesses. Present only in an incident in which the witnesses lost quorum"`
	WithoutFailsafe ClusterNames `json:"without_failsafe,omitzero" doc:"the clusters whose primary may stop accepting writes during the witness outage, because failsafe mode is unavailable or its state is unknown. Corosync clusters are not listed. Present only in an incident in which the witnesses lost quorum"`
}

// IncidentAlert is an open alert that reports a problem of an incident.
type IncidentAlert struct {
	ID             uint64   `json:"id" doc:"the ID of the alert"`
	Clusters       []string `json:"clusters" doc:"the clusters that a user's role must cover to acknowledge the alert. An empty list means all clusters"`
	AcknowledgedBy string   `json:"acknowledged_by,omitempty" doc:"the user who acknowledged the alert; absent if the alert is unacknowledged, or has worsened since it was acknowledged"`
}

// AffectedCluster is the current state of a cluster that an incident affects.
type AffectedCluster struct {
	Name    string        `json:"name" doc:"the name of the cluster"`
	Kind    string        `json:"kind" doc:"the kind of the cluster, such as patroni"`
	Health  health.Health `json:"health" doc:"the health status of the cluster"`
	Primary string        `json:"primary,omitempty" doc:"the member that is the primary; absent if there is none"`
	// Transition is shown as the progress of the incident, or as what the witnesses have done.
	Transition *api.Transition `json:"run,omitempty" doc:"the failover or switchover that is in progress, or the failover that the incident has caused"`
	Evidence   api.Evidence    `json:"evidence,omitempty" doc:"the reason why the old primary counts as stopped, such as a confirmed power-off. Absent until the old primary has lost its role"`

	MultiPrimary  bool `json:"multi_primary,omitempty" doc:"true if all members accept writes, as in a Galera cluster"`
	NoReplicaLeft bool `json:"no_replica_left,omitempty" doc:"true if every member except the primary is fenced, unreachable or disconnected"`
	Unobserved    bool `json:"unobserved,omitempty" doc:"true if the witnesses cannot tell whether the cluster is running. Its status is then 'unprotected'"`
	HostActions
}

// HostActions describes what the caller may request for the hosts of a cluster. A client cannot
// determine that, because it depends on all the clusters that share a host.
type HostActions struct {
	CanFence      []string `json:"can_fence,omitempty" doc:"the cluster's hosts that your account may power off"`
	CanConfirmOff []string `json:"can_confirm_off,omitempty" doc:"the cluster's hosts that your account may manually confirm as powered off"`
	NeedsApproval []string `json:"needs_approval,omitempty" doc:"the hosts for which a manual action needs a second user's approval. The action is a failover ('can_fence') or a power-off confirmation ('can_confirm_off')"`
}

// ClusterNames is a shortened list of clusters.
type ClusterNames struct {
	Names []string `json:"names" doc:"the names of up to 10 of the clusters; 'total' has the full count"`
	Total int      `json:"total" doc:"the number of clusters, including those that are not listed"`
}

// ReplicationMapBody shows where the members of the clusters run, and how they replicate.
type ReplicationMapBody struct {
	api.Meta
	Sites    []SiteSummary    `json:"sites" doc:"the sites that have a witness, or a host that your account may view"`
	Total    int              `json:"total" doc:"the number of clusters that match the query parameters"`
	Clusters []ClusterDiagram `json:"clusters" doc:"one page of the matching clusters, ordered by health status (worst first) and then by name"`
}

// SiteSummary is the state of the machines at one site.
type SiteSummary struct {
	Name      string   `json:"name" doc:"the name of the site; empty for the machines that have no site"`
	Down      bool     `json:"down" doc:"true if no witness and no host at the site responds"`
	Witnesses []string `json:"witnesses" doc:"the names of the witnesses at the site"`
	// Hosts counts only the hosts of cluster members, because the witnesses monitor no others.
	Hosts map[string]int `json:"hosts" doc:"the number of cluster hosts in each status: up, unreachable, fenced, fence-lost (fenced from Ceph, but possibly able to write again) or unknown"`
}

// ClusterDiagram contains what is needed to draw the members of a cluster and its client routes.
type ClusterDiagram struct {
	Name    string         `json:"name" doc:"the name of the cluster"`
	Kind    string         `json:"kind" doc:"the kind of the cluster, such as patroni"`
	Status  health.Status  `json:"status" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"the health status"`
	LagUnit string         `json:"lag_unit" doc:"the unit of the members' replication lag: 'bytes', or 'positions' (the service's own measure of replication progress)"`
	Members []PlacedMember `json:"members" doc:"the members, ordered by name"`
	Routes  []ClientRoute  `json:"routes" doc:"the names and addresses through which clients find the primary"`
}

// PlacedMember is a member of a cluster, with its site and the status of its host.
type PlacedMember struct {
	api.MemberView
	Site       string `json:"site,omitempty" doc:"the site of the member's host"`
	HostStatus string `json:"host_status" enum:"up,unreachable,fenced,fence-lost,unknown" doc:"the status of the member's host; unknown if your account may not view the host"`
	// Mode is empty for the primary, and in clusters whose replication the witnesses do not see.
	Mode string `json:"mode,omitempty" enum:"sync,async" doc:"whether the primary waits for this replica before it acknowledges a commit (sync) or not (async); absent if that is unknown"`
}

// ClientRoute is one way in which clients find the primary of a cluster.
type ClientRoute struct {
	Method string `json:"method" enum:"dns,bgp,vip,sentinel" doc:"how clients are routed"`
	Name   string `json:"name" doc:"the DNS name, the service address or the Sentinel name"`
	Member string `json:"member,omitempty" doc:"the member to which the witnesses direct the clients; absent if there is none"`
	Failed bool   `json:"failed,omitempty" doc:"true if a witness has checked the service address, and the primary did not answer"`
}
