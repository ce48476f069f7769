package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/health"
)

// ClusterList is one page of the clusters that the caller may see.
type ClusterList struct {
	api.Meta
	api.Pagination
	Clusters []ClusterView `json:"clusters"`
}

// ClusterBody is the response for a single cluster.
type ClusterBody struct {
	api.Meta
	Cluster ClusterView `json:"cluster"`
}

// ClusterOverview describes a cluster, the forecast of what a failure would cause now, and the
// fence devices and DNS names that a failover would use.
type ClusterOverview struct {
	api.Meta
	Cluster    ClusterView         `json:"cluster"`
	Lease      *api.PrimaryLease   `json:"lease,omitempty" doc:"the primary's lease; absent if there is no primary, and for corosync clusters"`
	Forecast   forecast.Forecast   `json:"forecast"`
	FencePaths []api.FencePathView `json:"paths" doc:"the fence devices of the cluster's hosts, ordered by fencing level; includes only hosts that your account may view"`
	DNSNames   []api.DNSNameView   `json:"names" doc:"the cluster's DNS names, such as the name of the primary, with the answer that this witness currently gives for each"`

	HostActions

	ServiceAddresses []api.ServiceAddressSummary `json:"service_addresses,omitempty" doc:"the service IP addresses, which follow the primary, with the results of their checks"`
}

// RequestStatusBody describes a request for a power action or a switchover, and its progress.
type RequestStatusBody struct {
	api.Meta
	api.RequestOutcome
	Request       *api.Request `json:"request"`
	Action        *api.Action  `json:"action,omitempty" doc:"the record of the power action that was started for this request. The record includes the power states that the fence devices reported"`
	PowerOff      *api.Action  `json:"off,omitempty" doc:"for a reboot: the completed power-off step, with the power states that the fence devices reported; absent until the power-on step starts"`
	Explain       string       `json:"explain,omitempty" doc:"a command that you can run to see why the request was refused or failed"`
	Preview       *api.Preview `json:"preview,omitempty" doc:"for a dry run: every rule that was evaluated, and the resulting decision"`
	DryRunSummary string       `json:"dry_run_summary,omitempty" doc:"for a dry run: what would happen, in one sentence"`
}

// RoleCheckResponse reports which members have a role. Load balancers use its HTTP status, which is
// 200 if HasRole is true and 503 otherwise.
type RoleCheckResponse struct {
	api.Meta
	Cluster string   `json:"cluster"`
	Role    string   `json:"role"`
	HasRole bool     `json:"yes"`
	Members []string `json:"members" doc:"the members that currently have the requested role"`
	Epoch   uint64   `json:"epoch"`
	Text    string   `json:"text" doc:"the reason for the result"`

	Health health.Health `json:"health" doc:"the health status of the cluster"`
}

// TransitionBody describes one failover, switchover or interruption of a cluster.
type TransitionBody struct {
	api.Meta
	Cluster    string                    `json:"cluster"`
	Transition timeline.TransitionDetail `json:"run"`
}

// ClusterView is the API representation of a cluster.
type ClusterView struct {
	Name         string            `json:"name"`
	Kind         string            `json:"kind"`
	Health       health.Health     `json:"health" doc:"the health status of the cluster"`
	Text         string            `json:"text" doc:"the reason for the cluster's health status (a copy of 'health.reason')"`
	Epoch        uint64            `json:"epoch" doc:"the promotion counter of the cluster; it increases with every promotion, so clients can use it as a fencing token to reject an old primary"`
	Primary      string            `json:"primary,omitempty" doc:"the member that is the primary"`
	PrimaryHost  string            `json:"primary_host,omitempty"`
	PrimaryFor   float64           `json:"primary_for,omitempty" doc:"seconds since the primary was promoted"`
	LastPrimary  string            `json:"previous_primary,omitempty" doc:"the last primary; present only while the cluster has no primary"`
	Zone         string            `json:"zone,omitempty"`
	Members      []api.MemberView  `json:"members"`
	PendingFence *api.PendingFence `json:"pending_fence,omitempty" doc:"the old primary that still has to be fenced; present only if the primary has lost its lease and is not fenced yet"`
	LastRelease  *api.Release      `json:"release,omitempty" doc:"how the previous primary gave up or lost its role"`
	Transition   *api.Transition   `json:"run,omitempty" doc:"the failover or switchover in progress"`
	// PreparedChange is present while the cluster's DNS names have a low TTL because a switchover
	// was announced.
	PreparedChange *api.DNSPreparation `json:"prepared,omitempty"`
	MultiPrimary   bool                `json:"multi_primary,omitempty" doc:"true if all members accept writes, as in a Galera cluster"`
	// Mode is, for a lease cluster, the replication mode that the last primary reported. It is
	// absent if asynchronous.
	Mode        api.ReplicationMode   `json:"mode,omitempty" enum:"sync,alone"`
	Maintenance *api.Maintenance      `json:"maintenance,omitempty" doc:"present while maintenance mode pauses automatic failover. Applies only to clusters that use witness-agent or the lease API"`
	Failsafe    *lease.FailsafeStatus `json:"failsafe,omitempty" doc:"whether the primary would keep running if all witnesses failed; only for clusters that use witness-agent or the lease API"`
	Policy      cluster.ClusterSpec   `json:"policy" doc:"the cluster's configuration; empty fields use their defaults"`
}
