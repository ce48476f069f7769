package api

// Signal is one witness's latest observation of a host.
type Signal struct {
	// Kind is the type of observation, such as reach (the witness can connect to the host) or
	// session (the host is connected to the witness).
	Kind    string `json:"kind"`
	Witness string `json:"witness"`
	// Down is true if the observation indicates a failure.
	Down bool `json:"down"`
	// Index is the Raft log index at which Down last changed.
	Index uint64 `json:"index"`
	// Detail describes the observation for operators.
	Detail string `json:"detail,omitempty"`
}

// FencePath reports whether one witness can power a host off with one fence device.
type FencePath struct {
	Device  string `json:"device"`
	Witness string `json:"witness"`
	Ready   bool   `json:"ready"`
	// Index is the Raft log index of the last change.
	Index uint64 `json:"index"`
	// Detail describes the result of the witness's check for operators.
	Detail      string `json:"detail,omitempty"`
	FromAttempt bool   `json:"power_off_failed,omitempty" doc:"true if this fence device failed to power off the host. The periodic device check does not attempt a power-off, so that check may still pass"`
}

// DeviceTrust is the evidence that a fence device controls the configured host. A miswired device
// would confirm a power-off while the host keeps running.
type DeviceTrust struct {
	Device      string `json:"device"`
	ReportedOn  bool   `json:"reported_on,omitempty" doc:"true if the fence device has reported power on while the host was running. It becomes false again if the device wrongly reports power off"`
	FollowsHost bool   `json:"tested,omitempty" doc:"true if an earlier power-off has shown that the fence device controls this host"`
	WrongReason string `json:"distrust_reason,omitempty" doc:"why the device is not trusted"`
	// Witness is the witness that reported the last change.
	Witness string `json:"witness,omitempty"`
	// Index is the Raft log index of the last change.
	Index uint64 `json:"index"`
}

// These are the statuses of a host.
const (
	HostUp          = "up"          // HostUp means that a member on the host is in contact with the witnesses.
	HostUnreachable = "unreachable" // HostUnreachable means that most witnesses cannot connect to the host.
	HostFenced      = "fenced"      // HostFenced means that the host is confirmed off, or is fenced from Ceph.
	HostFenceLost   = "fence-lost"  // HostFenceLost means that a fenced host may be able to write again.
	HostUnknown     = "unknown"     // HostUnknown means that nothing shows whether the host is running.
)
