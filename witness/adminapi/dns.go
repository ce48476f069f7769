package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone"
)

// ZonesBody lists the configured DNS zones.
type ZonesBody struct {
	api.Meta
	DNSIndex uint64          `json:"dns_index" doc:"the Raft log index at which the DNS answers of the witnesses last changed"`
	Zones    []zone.ZoneSpec `json:"zones"`
}

// ExternalRecord is a DNS record that the witnesses maintain at an external provider, with the
// status of its last update.
type ExternalRecord struct {
	zone.ExternalSpec
	Values []string `json:"values" doc:"the addresses that the record should have"`
	Done   bool     `json:"done" doc:"true if the addresses were written to the DNS provider and verified"`
	Index  uint64   `json:"index" doc:"the Raft log index at which the witnesses chose these addresses for the record"`
	Reason string   `json:"reason,omitempty" doc:"why the last attempt failed"`
}

// ExternalRecordsBody lists all records at external DNS providers.
type ExternalRecordsBody struct {
	api.Meta
	Records []ExternalRecord `json:"names"`
}
