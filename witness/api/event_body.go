package api

import "time"

// AuditBody tells how far the history is archived and signed.
type AuditBody struct {
	Meta
	LastSeq     uint64            `json:"last" doc:"the sequence number of the newest event"`
	HeadHash    string            `json:"head" doc:"the hash of the newest event, which also covers all earlier events; it is the same on all witnesses"`
	FirstSeq    uint64            `json:"first" doc:"the sequence number of the oldest event in this witness's archive"`
	ArchivedSeq uint64            `json:"archived" doc:"the sequence number of the newest event in this witness's archive"`
	Signers     []AuditCheckpoint `json:"signers" doc:"the newest event that each witness has signed"`
	Warnings    []string          `json:"warnings"`

	Collectors []*CollectorStatus `json:"collectors" doc:"the newest event that each collector has accepted"`
}

// AuditCheckpoint is the newest signed checkpoint of a witness.
type AuditCheckpoint struct {
	Witness string    `json:"witness"`
	Key     string    `json:"key,omitempty" doc:"the ID of the witness's current signing key"`
	Seq     uint64    `json:"seq" doc:"the newest event that the witness has archived and signed"`
	Time    time.Time `json:"time,omitzero"`
}

// AuditKeysBody has every public key with which a witness signs or has signed.
type AuditKeysBody struct {
	Meta
	Cluster string     `json:"cluster" doc:"the ID of the witness cluster"`
	Keys    []AuditKey `json:"keys"`
}

// AuditKey is one public key.
type AuditKey struct {
	Witness string `json:"witness"`
	ID      string `json:"id"`
	Public  string `json:"public" doc:"the Ed25519 public key, in base64"`
	Since   uint64 `json:"since" doc:"the Raft log index at which the key came into use"`
	Until   uint64 `json:"until,omitempty" doc:"the Raft log index at which the key was retired; absent while it is in use"`
}
