package api

// FenceRecord is one power action with the request that led to it, if any did.
type FenceRecord struct {
	Action  *Action  `json:"action"`
	Request *Request `json:"request,omitempty"`
}

// FenceHistoryBody has the power actions that are kept.
type FenceHistoryBody struct {
	Meta
	More
	Records []FenceRecord `json:"records" doc:"newest first; 100 without a limit"`
}

// FenceTest is what one witness found out about the fence devices of a host.
type FenceTest struct {
	Host    string       `json:"host"`
	State   string       `json:"state" doc:"power state of the host, as far as its devices agree"`
	Devices []DeviceTest `json:"devices"`
}

// DeviceTest is one device's part of it.
type DeviceTest struct {
	Device   string   `json:"device"`
	Level    int      `json:"level"`
	Ready    bool     `json:"ready" doc:"whether a power-off by it is expected to work"`
	State    string   `json:"state"`
	Found    string   `json:"found,omitempty" doc:"what answered: its model, serial number and the like, as far as it tells"`
	Certain  bool     `json:"certain,omitempty" doc:"the device itself says so: to ask again would be for nothing"`
	Follows  bool     `json:"follows" doc:"whether its off once came with the silence of the host: it is surely the right device"`
	Faults   []string `json:"faults" doc:"each keeps it from being ready"`
	Warnings []string `json:"warnings" doc:"each deserves attention"`
	Took     float64  `json:"took" doc:"seconds"`
}
