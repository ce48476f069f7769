package api

// SelfFencing reports whether a corosync node is known to reset itself when it loses quorum, and
// how long the witnesses wait for that reset.
type SelfFencing struct {
	Armed   bool    `json:"armed" doc:"whether the node is known to reset itself when it loses quorum"`
	Seconds float64 `json:"seconds,omitempty" doc:"how many seconds the witnesses wait for the node to reset itself. The wait starts when another partition gets the quorum device's vote"`
	Reason  string  `json:"reason" doc:"one sentence that explains why the node can or cannot be relied on to reset itself"`
}

// SBDBody is the response to an [SBDStatus] report. It shows whether the witnesses rely on the node
// to fence itself.
type SBDBody struct {
	Meta
	SelfFencing SelfFencing `json:"self_fencing"`
}

// SBDStatus is the report of the fence agent fence_witness about diskless SBD (Pacemaker's
// watchdog-based self-fencing) on its node. The timeouts are encoded in seconds.
type SBDStatus struct {
	Problem string `json:"problem,omitempty" maxLength:"300" doc:"why the node would not fence itself when it loses quorum; absent if SBD is armed"`
	// WatchdogTimeout is the timeout of the watchdog that sbd has open, as the kernel reports it.
	WatchdogTimeout   Duration `json:"watchdog,omitempty" minimum:"0" maximum:"4294967"`
	SyncTimeout       Duration `json:"sync,omitempty" minimum:"0" maximum:"4294967" doc:"the corosync setting quorum.device.sync_timeout, in seconds"`
	MembershipTimeout Duration `json:"membership,omitempty" minimum:"0" maximum:"4294967" doc:"the sum of the corosync settings totem.token and totem.consensus, in seconds"`
}
