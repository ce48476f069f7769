package adminapi

import "github.com/quorate/quorate/witness/api"

// EventsBody is a part of the history.
type EventsBody struct {
	api.Meta
	api.More
	Last   uint64       `json:"last" doc:"sequence number of the newest event"`
	Gap    bool         `json:"gap" doc:"events after since are no longer kept, or there is no such event"`
	Events []*api.Event `json:"events" doc:"oldest first; 1000 without a limit"`
}
