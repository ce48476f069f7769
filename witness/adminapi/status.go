package adminapi

import (
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/topology"
)

// StatusBody summarizes the status of the witness cluster.
type StatusBody struct {
	api.Meta
	Health        health.Health  `json:"health" doc:"the overall health status, which is the worst status among the witness cluster and all database clusters"`
	WitnessHealth health.Health  `json:"witness_health" doc:"the health status of the witness cluster"`
	StatusCounts  map[string]int `json:"status_counts" doc:"the number of clusters in each health status"`
	// Forecasts lists the three failure scenarios of the ten least protected clusters that are
	// running; GET /v1/clusters has the outcomes of all.
	Forecasts     []ClusterScenarios `json:"forecasts"`
	Site          string             `json:"site,omitempty"`
	Version       string             `json:"version"`
	Role          string             `json:"role" doc:"the Raft role of this witness"`
	Leader        string             `json:"leader,omitempty"`
	Term          uint64             `json:"term"`
	ClusterID     string             `json:"cluster_id" doc:"the ID of the witness cluster"`
	Digest        string             `json:"digest" doc:"a hash of the replicated data; witnesses at the same Raft log index have the same hash"`
	FeatureLevel  int                `json:"level" doc:"the version number of the enabled feature set. New features are enabled automatically after all witnesses are upgraded"`
	ConfigVersion uint64             `json:"config_version"`
	LastEvent     uint64             `json:"last_event" doc:"the sequence number of the newest event"`
	HeadHash      string             `json:"head,omitempty" doc:"the hash of the newest event; the hashes are chained, so it also depends on all earlier events"`
	Machine       string             `json:"machine,omitempty" doc:"a one-line summary of this witness's hardware; GET /v1/hardware has the details"`
	Witnesses     []WitnessInfo      `json:"witnesses"`
	// Conditions lists current problems from GET /v1/conditions: up to 100 about clusters, hosts
	// and DNS names, and up to 100 others.
	Conditions     []api.Condition   `json:"conditions"`
	Quotas         []connlimit.Usage `json:"quotas,omitempty" doc:"the quota usage of this witness"`
	PendingActions []*api.Action     `json:"pending" doc:"the actions that have not finished yet, such as a power-off in progress"`

	FormerAddresses []api.FormerAddress `json:"former_addresses,omitempty" doc:"the former addresses of witnesses, which are no longer in use"`
	Routing         *api.RoutingSummary `json:"routing,omitempty" doc:"the number of BGP sessions in each state, and the number of service IP addresses in each state; GET /v1/routing has the details"`
}

// TopologyBody is the map of the sites and hosts that the caller may see. It includes the witnesses
// only for callers with unrestricted read permission.
type TopologyBody struct {
	api.Meta
	topology.Map
	Forecasts []ClusterScenarios `json:"forecasts" doc:"whether each running cluster could fail over. There are three scenarios: the primary's host fails, that host and its BMC fail, or its whole site fails"`
}

// Overview contains the data for the start page of the web UI, limited to what the caller may see.
type Overview struct {
	api.Meta
	Health        health.Health  `json:"health" doc:"the overall health status, which is the worst status among the witness cluster and all database clusters"`
	WitnessHealth health.Health  `json:"witness_health" doc:"the health status of the witness cluster"`
	StatusCounts  map[string]int `json:"status_counts" doc:"the number of clusters in each health status; the query parameters 'q' and 'status' do not affect these counts"`
	Leader        string         `json:"leader,omitempty"`
	Witnesses     []WitnessInfo  `json:"witnesses"`
	// RoundTrips holds the measured round-trip time between each pair of reachable witnesses. It
	// requires unrestricted read permission.
	RoundTrips []api.RoundTrip `json:"round_trips"`

	Conditions       []api.Condition       `json:"conditions" doc:"the 20 most severe problems from GET /v1/conditions, most severe first"`
	ConditionsTotal  int                   `json:"conditions_total"`
	Alerts           []api.OpenAlert       `json:"alerts" doc:"up to 20 open alerts, unacknowledged ones first"`
	AlertsTotal      int                   `json:"alerts_total"`
	PendingApprovals []api.PendingApproval `json:"pending_approvals" doc:"all requests and plan steps that are waiting for approval"`
	Running          []api.Activity        `json:"running" doc:"up to 20 plans, drills, failovers and switchovers that are in progress"`
	RunningTotal     int                   `json:"running_total"`

	Total    int              `json:"total" doc:"the number of services that match the query parameters 'q' and 'status'"`
	Services []ServiceSummary `json:"services" doc:"the matching services, ordered by health status (worst first) and then by name"`
}

// ServiceSummary summarizes a cluster for one row of the overview.
type ServiceSummary struct {
	Name      string                  `json:"name"`
	Kind      string                  `json:"kind"`
	Tier      string                  `json:"tier,omitempty"`
	Primary   string                  `json:"primary,omitempty"`
	Status    health.Status           `json:"status" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"the health status"`
	Reason    string                  `json:"reason" doc:"the reason for the health status, in one sentence"`
	Scenarios health.ScenarioOutcomes `json:"scenarios,omitzero" doc:"whether a running cluster would fail over automatically in each of three scenarios: the primary's host fails, that host and its BMC fail, or its whole site fails"`
	RTO       float64                 `json:"rto,omitempty" doc:"the recovery time objective (RTO) of the cluster's tier, in seconds"`
	RPO       *float64                `json:"rpo,omitempty" doc:"the recovery point objective (RPO) of the cluster's tier, in seconds; 0 allows no data loss"`
	// LastDrill is the last drill that ran; a drill that passed without measuring anything does not
	// replace one with measurements.
	LastDrill *api.LastDrill `json:"drill,omitempty"`
}

// ClusterScenarios is the forecast of one cluster for the three failure scenarios.
type ClusterScenarios struct {
	Cluster   string              `json:"cluster"`
	Scenarios []forecast.Scenario `json:"scenarios"`
}
