package api

import "time"

// LiveEvent is the data of one event in a stream that follows API reads, which the web UI uses. It
// contains the current response to one of those reads. An event without Read is a heartbeat.
type LiveEvent struct {
	Meta
	Time   time.Time `json:"time" doc:"the current time on this witness"`
	Read   string    `json:"read,omitempty" doc:"the path and query as the client requested them; absent in a heartbeat"`
	Status int       `json:"status,omitempty" doc:"the HTTP status of the response"`
	Body   any       `json:"body,omitempty" doc:"the JSON body or the error of the response; a string if the response is not JSON"`
}
