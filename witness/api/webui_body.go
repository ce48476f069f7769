package api

import "time"

// LiveEvent is the data of one event in a stream that follows API reads, which the web UI uses. It
// contains the current response to one of those reads. An event without Read is a heartbeat.
type LiveEvent struct {
	Meta
	Time   time.Time `json:"time" doc:"the current time on this witness"`
	Read   string    `json:"read,omitempty" doc:"the API path and query string of the updated resource; absent in a heartbeat event"`
	Status int       `json:"status,omitempty" doc:"the HTTP status that a GET request for the path in 'read' returns"`
	Body   any       `json:"body,omitempty" doc:"the body of the API response, which can be an error. A body that is not JSON is sent as a string"`
}
