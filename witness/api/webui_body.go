package api

import "time"

// LiveEvent is the data of an event in the stream of reads: what one of them answers now, or without read a pulse.
type LiveEvent struct {
	Meta
	Time   time.Time `json:"time" doc:"the time, by the clock of this witness"`
	Read   string    `json:"read,omitempty" doc:"as it was asked for"`
	Status int       `json:"status,omitempty" doc:"of its answer"`
	Body   any       `json:"body,omitempty" doc:"its JSON or its problem; a string for what is no JSON"`
}
