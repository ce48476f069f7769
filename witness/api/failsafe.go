package api

// FailsafeReport is a member's report about failsafe mode. In this mode, a primary that cannot
// reach the witnesses keeps running while every standby promises not to take over. The report is
// empty for a client that does not take part.
type FailsafeReport struct {
	// Port is the UDP port on which the member's agent accepts failsafe requests. It is absent if
	// the member does not use failsafe mode.
	Port uint16 `json:"port,omitempty"`

	Generation uint64 `json:"generation,omitempty" doc:"the version of the failsafe settings that the primary is using. Copy it from 'failsafe.generation' in the last lease response"`
	Reached    bool   `json:"reached,omitempty" doc:"true if the primary has recently reached every standby directly. Failsafe mode works only if the primary can do so. Only the primary sends this field"`
	Error      string `json:"error,omitempty" maxLength:"500" doc:"a message that says which standby does not respond to the primary. Only the primary sends this field"`
	// Active is true if the primary's lease renewal is overdue, and it keeps running because the
	// standbys have promised not to take over.
	Active bool `json:"active,omitempty"`

	// Stopped is, for a standby, the generation in which it stopped promising not to take over, as
	// the witnesses instructed.
	Stopped uint64 `json:"stopped,omitempty"`
	// Remaining is, for a standby that has stopped promising, the number of seconds until its last
	// promise expires, including the primary's self-fencing time.
	Remaining Duration `json:"remaining,omitempty" minimum:"0" maximum:"86400"`
}

// FailsafeResponse tells a member how to take part in failsafe mode. Each response replaces the
// previous one.
type FailsafeResponse struct {
	Generation uint64 `json:"generation" doc:"the version of these failsafe settings. It changes when a primary is promoted or the members of the cluster change"`
	// Peers is sent to the primary, which may keep running without the witnesses only while all of
	// these standbys promise not to take over.
	Peers []FailsafePeer `json:"peers,omitempty"`
	// Key is, for a standby, the secret that authenticates the primary's failsafe requests. If it
	// is absent, do not promise anything.
	Key string `json:"key,omitempty"`
	// Stop tells a standby that the primary's lease has expired. Stop promising not to take over,
	// and report that in stopped.
	Stop bool `json:"stop,omitempty"`

	Standby string `json:"-"` // Standby is the member for which the witness derives Key. It is not sent.
}

// FailsafePeer is a standby that must promise not to take over, so that the primary may keep
// running without the witnesses.
type FailsafePeer struct {
	Member string `json:"member"`
	// Addresses lists the addresses of the standby's host.
	Addresses []string `json:"addresses"`
	Port      uint16   `json:"port" doc:"the UDP port on which the standby's agent accepts failsafe requests"`
	Key       string   `json:"key" doc:"the shared secret that authenticates failsafe messages between the primary and this standby"`
}
