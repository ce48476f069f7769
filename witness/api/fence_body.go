package api

// FenceRecord is one power action, with the request that caused it. Request is nil if there was no
// request.
type FenceRecord struct {
	Action  *Action  `json:"action"`
	Request *Request `json:"request,omitempty"`
}

// FenceHistoryBody lists the power actions that are still stored.
type FenceHistoryBody struct {
	Meta
	Pagination
	Records []FenceRecord `json:"records" doc:"the stored power actions, newest first; by default, at most 100 are returned"`
}

// FenceTest is the result of one witness's check of the fence devices of a host.
type FenceTest struct {
	Host    string       `json:"host"`
	State   string       `json:"state" doc:"the power state of the host, if all of its fence devices report the same state"`
	Devices []DeviceTest `json:"devices"`
}

// DeviceTest is the result for one fence device in a [FenceTest].
type DeviceTest struct {
	Device string `json:"device"`
	// Level is the fencing level of the device. Levels are tried in ascending order.
	Level int  `json:"level"`
	Ready bool `json:"ready" doc:"whether a power-off through this device is expected to work"`
	// State is the power state that the device reported, or the blocklist state for a Ceph device.
	State       string   `json:"state"`
	Identity    string   `json:"found,omitempty" doc:"the identity that the device reported, such as its model and serial number"`
	Definitive  bool     `json:"permanent,omitempty" doc:"true if the fence device itself returned the error, so a retry would not help"`
	FollowsHost bool     `json:"tested" doc:"true if an earlier power-off has shown that the fence device controls this host"`
	Errors      []string `json:"errors" doc:"problems that prevent a power-off through this device"`
	Warnings    []string `json:"warnings" doc:"problems that do not prevent a power-off"`
	Duration    float64  `json:"duration" doc:"seconds that the check took"`
}
