package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// HostView is the API representation of a host.
type HostView struct {
	Name      string   `json:"name"`
	Site      string   `json:"site,omitempty"`
	Addresses []string `json:"addresses"`
	Cluster   string   `json:"cluster,omitempty"`
	Member    string   `json:"member,omitempty"`

	Hypervisor string `json:"hypervisor,omitempty" doc:"the hypervisor that runs the VM, as last reported by the platform. If the platform has not reported one, this is the hypervisor from the configuration"`
	Zone       string `json:"zone,omitempty" doc:"the availability zone of a cloud instance"`

	Status string `json:"status" enum:"up,unreachable,fenced,fence-lost,unknown" doc:"whether the host is running, as far as the witnesses can tell. 'fence-lost' means that the host was fenced from Ceph, but may be able to write again"`

	// Fenced is true if a fence device or an operator has confirmed that the host is off, and it
	// has not been seen running since.
	Fenced         bool             `json:"fenced"`
	FencedEvidence host.Evidence    `json:"grade,omitempty" doc:"how the host was confirmed off, such as by a fence device or by an operator"`
	FencedFor      float64          `json:"fenced_for,omitempty" doc:"seconds since the host was confirmed off"`
	Devices        []api.DeviceView `json:"devices"`
	Signals        []api.Signal     `json:"signals" doc:"each witness's latest checks of the host, such as whether the host is reachable"`

	// Blocklist is set if the host is on the Ceph blocklist, or may be. Such a host may be running.
	Blocklist host.BlocklistState `json:"blocklist,omitempty" enum:"confirmed,unconfirmed"`

	Fenceable string          `json:"fenceable" enum:"yes,no,unknown" doc:"whether at least one witness reports that it is currently able to power the host off"`
	Fencers   []string        `json:"fencers" doc:"the witnesses that could power the host off"`
	Paths     []api.FencePath `json:"paths" doc:"each witness's latest check of each fence device"`
	// Trust reports whether each fence device's power readings have matched the state of the host;
	// a device that was never compared is not listed.
	Trust           []api.DeviceTrust `json:"trust"`
	PowerOffSeconds float64           `json:"power_off_seconds,omitempty" doc:"the typical time in seconds until a power-off of this host is confirmed"`
	// Warnings lists single points of failure for fencing this host, and warnings from this
	// witness's latest device check.
	Warnings      []string    `json:"warnings"`
	PendingAction *api.Action `json:"pending,omitempty" doc:"the power action in progress"`

	// Evidence says why Pacemaker may treat the host as fenced now. It is absent if there is no
	// such evidence, or if the host may have rejoined its cluster since.
	Evidence    host.Evidence    `json:"evidence,omitempty"`
	SelfFencing *api.SelfFencing `json:"self_fencing,omitempty" doc:"the state of the host's watchdog self-fencing (SBD); only for nodes of corosync clusters"`
}

// FencesBody lists the hosts and the most recent power actions.
type FencesBody struct {
	api.Meta
	api.Pagination
	Hosts   []HostView    `json:"hosts"`
	Actions []*api.Action `json:"actions" doc:"the most recent power actions, newest last"`
}
