package api

// Signal is one witness's latest observation of a host.
type Signal struct {
	Kind    string `json:"kind"`
	Witness string `json:"witness"`
	Down    bool   `json:"down"`
	Index   uint64 `json:"index"`
	Detail  string `json:"detail,omitempty"`
}

// FencePath reports whether one witness can use one fence device.
type FencePath struct {
	Device      string `json:"device"`
	Witness     string `json:"witness"`
	Ready       bool   `json:"ready"`
	Index       uint64 `json:"index"`
	Detail      string `json:"detail,omitempty"`
	FromAttempt bool   `json:"power_off_failed,omitempty" doc:"a power-off failed although the periodic check passes"`
}

// DeviceTrust is the evidence that a fence device controls the configured host.
type DeviceTrust struct {
	Device      string `json:"device"`
	ReportedOn  bool   `json:"reported_on,omitempty" doc:"the device reported power on while the host was running"`
	FollowsHost bool   `json:"tested,omitempty" doc:"the device reported power off when the host stopped"`
	WrongReason string `json:"distrust_reason,omitempty" doc:"why the device is not trusted"`
	Witness     string `json:"witness,omitempty"`
	Index       uint64 `json:"index"`
}
