package api

// Event is one record in the history of the witnesses.
type Event struct {
	Seq     uint64 `json:"seq"`   // It increases by one with each event, and is the same on every witness.
	Wall    int64  `json:"wall"`  // The time in Unix milliseconds.
	Kind    string `json:"kind"`  // For example, granted or fence-off-confirmed.
	Level   string `json:"level"` // One of info, warn and alert.
	Cluster string `json:"cluster,omitempty"`
	Host    string `json:"host,omitempty"`
	Epoch   uint64 `json:"epoch,omitempty"`
	Rule    string `json:"rule,omitempty"`
	Request uint64 `json:"request,omitempty"`
	By      string `json:"by,omitempty"`
	Text    string `json:"text"` // A sentence for operators. Its wording can change in any release.
}

// EventsBody is the response to GET /v1/events.
type EventsBody struct {
	Meta
	Last   uint64  `json:"last"`   // The sequence number of the newest event.
	Gap    bool    `json:"gap"`    // The events after the requested one are no longer kept, or it never existed.
	Events []Event `json:"events"` // The oldest comes first.
}
