package adminapi

import "github.com/quorate/quorate/witness/api"

// EventsBody is one page of the event history.
type EventsBody struct {
	api.Meta
	api.Pagination
	LastSeq uint64       `json:"last" doc:"the sequence number of the newest event"`
	Gap     bool         `json:"gap" doc:"true if the client may have missed events: some events after the requested sequence number are no longer stored, or that number does not exist"`
	Events  []*api.Event `json:"events" doc:"the events, oldest first; by default, at most 1000 are returned"`
}
