package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/report"
	"github.com/quorate/quorate/witness/health"
)

// ClusterList has the clusters that its reader may see.
type ClusterList struct {
	api.Meta
	api.More
	Clusters []ClusterView `json:"clusters"`
}

// ClusterBody is one cluster.
type ClusterBody struct {
	api.Meta
	Cluster ClusterView `json:"cluster"`
}

// ClusterOverview is a cluster with what would happen to it now, and the means by which.
type ClusterOverview struct {
	api.Meta
	Cluster  ClusterView       `json:"cluster"`
	Lease    *api.HolderLease  `json:"lease,omitempty" doc:"absent without a holder, and for corosync"`
	Forecast forecast.Forecast `json:"forecast"`
	Paths    []api.PathView    `json:"paths" doc:"each fence device of each member's host that the reader may see, by level"`
	Names    []api.NameView    `json:"names" doc:"what this witness answers for its roles now"`
}

// RequestBody is what somebody asked for, and how far it is.
type RequestBody struct {
	api.Meta
	api.Fate
	Request       *api.Request `json:"request"`
	Action        *api.Action  `json:"action,omitempty" doc:"what is done for it, with the evidence"`
	Off           *api.Action  `json:"off,omitempty" doc:"of a reboot: the power-off with its proof, once action is the power-on"`
	Explain       string       `json:"explain,omitempty" doc:"command that shows the whole reason, when it was refused or failed"`
	Preview       *api.Preview `json:"preview,omitempty" doc:"of a dry run: every rule that was looked at, and the plan that would follow"`
	DryRunSummary string       `json:"dry_run_summary,omitempty" doc:"of a dry run: what would happen, in one sentence"`
}

// RoleAnswer says who has a role. Its HTTP status is what load balancers look
// at: 200 for yes, 503 for no.
type RoleAnswer struct {
	api.Meta
	Cluster string   `json:"cluster"`
	Role    string   `json:"role"`
	Yes     bool     `json:"yes"`
	Members []string `json:"members" doc:"who has the role now"`
	Epoch   uint64   `json:"epoch"`
	Text    string   `json:"text" doc:"why"`

	Health health.Health `json:"health" doc:"of the cluster"`
}

// RunBody is one failover, switchover or interruption.
type RunBody struct {
	api.Meta
	Cluster string       `json:"cluster"`
	Run     report.Story `json:"run"`
}

// ClusterView is a cluster as the API shows it.
type ClusterView struct {
	Name         string                `json:"name"`
	Kind         string                `json:"kind"`
	Health       health.Health         `json:"health" doc:"how protected it is now: the word that everything shows"`
	Text         string                `json:"text" doc:"as health.why"`
	Epoch        uint64                `json:"epoch" doc:"rises with every grant; the fencing token"`
	Holder       string                `json:"holder,omitempty" doc:"member that holds the leader key"`
	HolderHost   string                `json:"holder_host,omitempty"`
	HeldFor      float64               `json:"held_for,omitempty" doc:"seconds of cluster time since the grant"`
	Last         string                `json:"last,omitempty" doc:"the holder before, while vacant"`
	Zone         string                `json:"zone,omitempty"`
	Members      []api.MemberView      `json:"members"`
	PendingFence *api.PendingFence     `json:"pending_fence,omitempty" doc:"the holder's lease is dead, its key is kept"`
	Release      *api.Release          `json:"release,omitempty" doc:"how the last epoch ended"`
	Run          *api.Run              `json:"run,omitempty" doc:"the failover or switchover under way"`
	Prepared     *api.Preparation      `json:"prepared,omitempty" doc:"somebody says that a change is coming: its names have a low TTL"`
	Mode         api.Mode              `json:"mode,omitempty" enum:"sync,alone" doc:"of a lease: what its last holder promised of its writes; absent if asynchronous"`
	Maintenance  *api.Maintenance      `json:"maintenance,omitempty" doc:"present while a lease cluster is in maintenance mode"`
	Failsafe     *lease.FailsafeStatus `json:"failsafe,omitempty" doc:"of a lease: whether its primary would survive the loss of all witnesses"`
	Policy       cluster.ClusterSpec   `json:"policy" doc:"as declared; empty fields have their defaults"`
}
