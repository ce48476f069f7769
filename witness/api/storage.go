package api

import "time"

// These are the states of a GlusterFS volume or a Ceph cluster.
const (
	// StorageHealthy means that all members are up and all copies are current.
	StorageHealthy = "healthy"
	// StorageDegraded means that the storage has a quorum, but a member is down or a copy is outdated.
	StorageDegraded = "degraded"
	// StorageUnknown means that there is no recent, usable observation.
	StorageUnknown = "unknown"
	// StorageSuspect means that no reporting host reaches a quorum, but other hosts might have one.
	StorageSuspect = "suspect"
	// StorageSplitBrain means that the copies of some files contradict each other.
	StorageSplitBrain = "split-brain"
	// StorageDown means that some or all data is unavailable.
	StorageDown = "down"

	// StorageNoQuorum appears only in a [StorageReport]. It means that this host reaches no quorum,
	// which is also what an isolated host of a working cluster observes.
	StorageNoQuorum = "no-quorum"
)

// StorageQueryTimeout limits the time in which an agent makes one observation of the storage.
const StorageQueryTimeout = time.Minute

// StorageReport is one host's observation of a GlusterFS volume or a Ceph cluster. It is not stored
// in the Raft log.
type StorageReport struct {
	Host   string `json:"host" maxLength:"63" doc:"the host that checked the storage"`
	Driver string `json:"driver" enum:"gluster,ceph" doc:"the type of the storage"`
	State  string `json:"state" enum:"healthy,degraded,unknown,no-quorum,split-brain,down" doc:"the state of the storage as this host sees it"`
	Text   string `json:"text,omitempty" maxLength:"500" doc:"the reason for the state"`

	HasQuorum   bool    `json:"has_quorum,omitempty" doc:"true if this host could reach a quorum of the GlusterFS bricks or Ceph monitors"`
	Duration    float64 `json:"duration,omitempty" minimum:"0" maximum:"3600" doc:"the duration of the storage check, in seconds"`
	NoQuorumFor float64 `json:"no_quorum_for,omitempty" minimum:"0" maximum:"1000000000" doc:"how long this host has been unable to reach a quorum of the bricks or monitors, in seconds"`

	Layout StorageLayout `json:"layout,omitzero" doc:"the last known layout of the storage: its GlusterFS bricks or Ceph monitors and OSDs, and its settings"`
}

// StorageLayout describes the members and the unsafe settings of a storage system.
type StorageLayout struct {
	ID       string           `json:"id,omitempty" maxLength:"64" doc:"the ID of the GlusterFS volume, or the fsid of the Ceph cluster"`
	Groups   []StorageGroup   `json:"groups,omitempty" maxItems:"500" doc:"the GlusterFS replica sets, or the group of Ceph monitors. Each group needs its own quorum"`
	OSDs     []StorageMember  `json:"osds,omitempty" maxItems:"2000" doc:"the Ceph OSDs. OSDs with the same address, state and zone share one entry. In stretch mode, the zone is the site's CRUSH bucket"`
	Healing  bool             `json:"healing,omitempty" doc:"true if some copies of the data are outdated"`
	Warnings []StorageWarning `json:"warnings,omitempty" maxItems:"20" doc:"the unsafe settings"`
}

// StorageGroup is a set of members that decide on a quorum together.
type StorageGroup struct {
	Quorum  int             `json:"quorum" minimum:"1" doc:"the number of votes that this group of bricks or monitors needs for a quorum"`
	Members []StorageMember `json:"members" maxItems:"32" doc:"the bricks or monitors of the group"`
}

// StorageMember is a GlusterFS brick, a Ceph monitor, or the Ceph OSDs at one address.
type StorageMember struct {
	Address    string `json:"address" maxLength:"253" doc:"the host name or IP address, as the storage reports it"`
	Up         bool   `json:"up" doc:"true if this brick, monitor or OSD was up"`
	Votes      int    `json:"votes,omitempty" doc:"the number of votes that this brick or monitor has in its group"`
	Tiebreaker bool   `json:"tiebreaker,omitempty" doc:"true for an arbiter brick or a tiebreaker monitor"`
	Zone       string `json:"zone,omitempty" maxLength:"253" doc:"the CRUSH bucket of the member's site. It is set only in Ceph's stretch mode"`
}

// HasQuorum reports whether the members for which counts returns true form a quorum. A tiebreaker
// cannot serve clients, so at least one other member is needed.
func (g StorageGroup) HasQuorum(counts func(StorageMember) bool) bool {
	votes, canServe := 0, false
	for _, m := range g.Members {
		if counts(m) {
			votes += m.Votes
			canServe = canServe || !m.Tiebreaker
		}
	}
	return canServe && votes >= g.Quorum
}

// LacksQuorum reports whether any group has no quorum among the members for which counts returns
// true. It returns false if the groups are unknown.
func (l StorageLayout) LacksQuorum(counts func(StorageMember) bool) bool {
	for _, g := range l.Groups {
		if !g.HasQuorum(counts) {
			return true
		}
	}
	return false
}

// StorageWarning names an unsafe setting of a storage system.
type StorageWarning struct {
	ID     string `json:"id" maxLength:"40" pattern:"^[a-z0-9-]+$" doc:"the kind of unsafe setting, such as no-arbiter"`
	Text   string `json:"text" maxLength:"500" doc:"a description of the unsafe setting and its impact"`
	Remedy string `json:"remedy" maxLength:"500" doc:"how to correct the setting"`
}

// StorageStatus is the state of a storage system according to the reports of all its hosts.
type StorageStatus struct {
	State  string              `json:"state" enum:"healthy,degraded,unknown,suspect,split-brain,down" doc:"the state of the storage, as described in docs/guides/stretch-storage.md"`
	Text   string              `json:"text" doc:"the reason for the state"`
	Hosts  []StorageHostStatus `json:"hosts" doc:"the latest report from each storage host that is listed in the health check"`
	Layout StorageLayout       `json:"layout,omitzero" doc:"the last known layout of the storage: its GlusterFS bricks or Ceph monitors and OSDs, and its settings"`
}

// IsUp reports whether the storage was recently observed to be healthy or degraded.
func (s StorageStatus) IsUp() bool { return s.State == StorageHealthy || s.State == StorageDegraded }

// StorageHostStatus summarizes the latest [StorageReport] of one host.
type StorageHostStatus struct {
	Host  string `json:"host" doc:"the name of the host"`
	State string `json:"state" enum:"healthy,degraded,unknown,no-quorum,split-brain,down" doc:"the state that the host has reported, or 'unknown' if it has no recent report"`
	Text  string `json:"text" doc:"the reason for the state"`
}

// StorageReportResponse is the response to a [StorageReport].
type StorageReportResponse struct {
	Meta
	Interval float64 `json:"interval" doc:"seconds that the agent should wait before it checks the storage again"`
}
