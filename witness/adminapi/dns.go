package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone"
)

// ZonesBody has the zones as they are declared.
type ZonesBody struct {
	api.Meta
	Serial uint64          `json:"dns_index" doc:"log index of the last change of an answer"`
	Zones  []zone.ZoneSpec `json:"zones"`
}

// ExternalRecord is a name in a zone of another name server.
type ExternalRecord struct {
	zone.ExternalSpec
	Values []string `json:"values" doc:"addresses that it shall have"`
	Done   bool     `json:"done" doc:"they were written, and read back"`
	Index  uint64   `json:"index" doc:"log index of the plan"`
	Reason string   `json:"reason,omitempty" doc:"why not, as last tried"`
}

// ExternalRecordsBody has all external records.
type ExternalRecordsBody struct {
	api.Meta
	Names []ExternalRecord `json:"names"`
}
