package api

import "time"

// AuditBody tells how far the history is archived and signed.
type AuditBody struct {
	Meta
	Last     uint64       `json:"last" doc:"sequence number of the newest event"`
	Head     string       `json:"head" doc:"its hash, which covers all events before; equal on all witnesses"`
	First    uint64       `json:"first" doc:"oldest event in the archive of the witness that answers"`
	Archived uint64       `json:"archived" doc:"newest one"`
	Signers  []AuditProof `json:"signers" doc:"up to where each witness has signed"`
	Warnings []string     `json:"warnings"`

	Collectors []*CollectorStatus `json:"collectors" doc:"up to where each has taken the events"`
}

// AuditProof is the newest signed checkpoint of a witness.
type AuditProof struct {
	Witness string    `json:"witness"`
	Key     string    `json:"key,omitempty" doc:"id of the key that it signs with now"`
	Seq     uint64    `json:"seq" doc:"newest event that it has archived and signed"`
	Time    time.Time `json:"time,omitzero"`
}

// KeysBody has every public key with which a witness signs or has signed.
type KeysBody struct {
	Meta
	Cluster string     `json:"cluster" doc:"identity of the witness cluster"`
	Keys    []AuditKey `json:"keys"`
}

// AuditKey is one public key.
type AuditKey struct {
	Witness string `json:"witness"`
	ID      string `json:"id"`
	Public  string `json:"public" doc:"Ed25519, in base64"`
	Since   uint64 `json:"since" doc:"log index from which it was used"`
	Until   uint64 `json:"until,omitempty" doc:"log index from which it was not; absent while it is in use"`
}
