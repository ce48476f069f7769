package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// HostView is a host as the API shows it.
type HostView struct {
	Name      string           `json:"name"`
	Site      string           `json:"site,omitempty"`
	Addresses []string         `json:"addresses"`
	Cluster   string           `json:"cluster,omitempty"`
	Member    string           `json:"member,omitempty"`
	Fenced    bool             `json:"fenced" doc:"proven or confirmed off, and not seen on since"`
	Grade     host.Grade       `json:"grade,omitempty" doc:"how that is known"`
	FencedFor float64          `json:"fenced_for,omitempty" doc:"seconds of cluster time since the proof"`
	Devices   []api.DeviceView `json:"devices"`
	Signals   []api.Signal     `json:"signals" doc:"signs of life, as each witness last reported them"`

	Fenceable string            `json:"fenceable" enum:"yes,no,unknown" doc:"whether any witness could power it off now, as they have reported"`
	Fencers   []string          `json:"fencers" doc:"the witnesses that could"`
	Paths     []api.FencePath   `json:"paths" doc:"what each witness last reported of each device"`
	Trust     []api.DeviceTrust `json:"trust" doc:"what each device said beside the host's own signs of life; absent for one that nobody has compared yet"`
	TakesOff  float64           `json:"takes_off,omitempty" doc:"seconds that a power-off of it usually takes until it is proven"`
	Warnings  []string          `json:"warnings" doc:"what one failure would take from it, as far as declared, and what the witness that answers found when it last looked"`
	Pending   *api.Action       `json:"pending,omitempty" doc:"the action under way"`

	Evidence    host.Grade       `json:"evidence,omitempty" doc:"why Pacemaker may treat the host as fenced now; absent if there is no such evidence, or if the host may have rejoined its cluster since"`
	SelfFencing *api.SelfFencing `json:"self_fencing,omitempty" doc:"the state of SBD; only for nodes of corosync clusters"`
}

// FencesBody has the hosts, and what was done to their power.
type FencesBody struct {
	api.Meta
	api.More
	Hosts   []HostView    `json:"hosts"`
	Actions []*api.Action `json:"actions" doc:"the latest, newest last"`
}
