package adminapi

import (
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/topology"
)

// StatusBody is the witness cluster at a glance.
type StatusBody struct {
	api.Meta
	Health    health.Health      `json:"health" doc:"the headline: the worst of the witnesses and the clusters"`
	Witnesses health.Health      `json:"witnesses" doc:"how protected the witnesses themselves are"`
	Words     map[string]int     `json:"words" doc:"how many clusters are how protected"`
	Forecasts []ClusterScenarios `json:"forecasts" doc:"the three failure scenarios of the ten least protected clusters that are running; GET /v1/clusters has the outcomes of all"`
	Site      string             `json:"site,omitempty"`
	Version   string             `json:"version"`
	Role      string             `json:"role" doc:"of the witness that answers"`
	Leader    string             `json:"leader,omitempty"`
	Term      uint64             `json:"term"`
	ClusterID string             `json:"cluster_id" doc:"identity of the witness cluster"`
	Digest    string             `json:"digest" doc:"fingerprint of the state: equal on witnesses with the same index"`
	Level     int                `json:"level" doc:"feature level in use: that of the oldest version that took part when it was last raised"`
	Config    uint64             `json:"config_version"`
	LastEvent uint64             `json:"last_event" doc:"sequence number of the newest event"`
	Head      string             `json:"head,omitempty" doc:"hash of that event, which covers all before it"`
	Machine   string             `json:"machine,omitempty" doc:"under the witness that answers, in one line; GET /v1/hardware has it all"`
	Members   []NodeMember       `json:"members"`
	Attention []api.Condition    `json:"attention" doc:"what is not as it should be: of GET /v1/conditions the first hundred about clusters, hosts and names, and as many others"`
	Room      []connlimit.Use    `json:"room,omitempty" doc:"how full the witness that answers is"`
	Pending   []*api.Action      `json:"pending" doc:"actions that wait for an executor"`

	Former []api.FormerAddress `json:"former,omitempty" doc:"addresses that witnesses have left, and that none has now"`
}

// MapBody is the map, as far as its reader may see. The witnesses are on it for those who may read about everything.
type MapBody struct {
	api.Meta
	topology.Map
	Forecasts []ClusterScenarios `json:"forecasts" doc:"the three failure scenarios of the clusters that are drawn and running"`
}

// Overview is the first screen, as far as its reader may see it.
type Overview struct {
	api.Meta
	Health    health.Health  `json:"health" doc:"the headline: the worst of the witnesses and the clusters"`
	Witnesses health.Health  `json:"witnesses" doc:"how protected the witnesses themselves are"`
	Words     map[string]int `json:"words" doc:"how many clusters are how protected, whatever q and word are"`
	Leader    string         `json:"leader,omitempty"`
	Members   []NodeMember   `json:"members"`
	Trips     []api.Trip     `json:"trips" doc:"one for each pair of living witnesses that has measured it; for those who may read everything"`

	Attention      []api.Condition `json:"attention" doc:"the worst 20 of GET /v1/conditions, the worst first"`
	AttentionTotal int             `json:"attention_total"`
	Alerts         []api.OpenAlert `json:"alerts" doc:"at most 20; first those that nobody sees to"`
	AlertsTotal    int             `json:"alerts_total"`
	Gates          []api.Gate      `json:"gates" doc:"all that waits for an approval"`
	Running        []api.Activity  `json:"running" doc:"at most 20 plans, drills, failovers and switchovers that are under way"`
	RunningTotal   int             `json:"running_total"`

	Total    int       `json:"total" doc:"of the services that q and word let through"`
	Services []Service `json:"services" doc:"the worst first, then by name"`
}

// Service is a cluster on one line.
type Service struct {
	Name    string         `json:"name"`
	Kind    string         `json:"kind"`
	Tier    string         `json:"tier,omitempty"`
	Holder  string         `json:"holder,omitempty"`
	Word    health.Word    `json:"word" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"how protected it is now"`
	Why     string         `json:"why" doc:"the reason in one sentence"`
	Outlook health.Outlook `json:"scenarios,omitzero" doc:"while it runs: whether its failover would be automatic in each scenario"`
	RTO     float64        `json:"rto,omitempty" doc:"seconds that its tier allows a failover to take"`
	RPO     *float64       `json:"rpo,omitempty" doc:"seconds of writes that its tier allows a failover to lose; 0 allows no loss"`
	Drill   *api.LastDrill `json:"drill,omitempty" doc:"the last that was held; one that has passed and measured nothing hides none that has measured"`
}

// ClusterScenarios is the forecast of one cluster for the three failure scenarios.
type ClusterScenarios struct {
	Cluster   string              `json:"cluster"`
	Scenarios []forecast.Scenario `json:"scenarios"`
}
