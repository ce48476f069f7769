package api

import "time"

// AuditBody reports up to which event the audit log is archived, signed and forwarded.
type AuditBody struct {
	Meta
	LastSeq     uint64            `json:"last" doc:"the sequence number of the newest event"`
	HeadHash    string            `json:"head" doc:"the hash of the newest audit event. The hashes are chained, so it also depends on all earlier events. It is the same on all witnesses"`
	FirstSeq    uint64            `json:"first" doc:"the sequence number of the oldest event in this witness's archive"`
	ArchivedSeq uint64            `json:"archived" doc:"the sequence number of the newest event in this witness's archive"`
	Signers     []AuditCheckpoint `json:"signers" doc:"for each witness, the newest audit event that the witness has signed"`
	Warnings    []string          `json:"warnings"`

	Collectors []*CollectorStatus `json:"collectors" doc:"the delivery status of each audit collector (syslog server), including the newest event that it has accepted"`
}

// AuditCheckpoint describes a witness's newest signature over the audit log.
type AuditCheckpoint struct {
	Witness string `json:"witness"`
	Key     string `json:"key,omitempty" doc:"the ID of the witness's current signing key"`
	Seq     uint64 `json:"seq" doc:"the sequence number of the newest audit event that the witness has archived and signed"`
	// Time is when the witness signed the event.
	Time time.Time `json:"time,omitzero"`
}

// AuditKeysBody lists the current and retired public keys with which the witnesses sign the audit
// log.
type AuditKeysBody struct {
	Meta
	Cluster string     `json:"cluster" doc:"the ID of the witness cluster"`
	Keys    []AuditKey `json:"keys"`
}

// AuditKey is a public key that verifies a witness's signatures.
type AuditKey struct {
	Witness string `json:"witness"`
	// ID is the first 16 hexadecimal digits of the SHA-256 hash of the public key.
	ID     string `json:"id"`
	Public string `json:"public" doc:"the Ed25519 public key, in base64"`
	Since  uint64 `json:"since" doc:"the Raft log index at which the key came into use"`
	Until  uint64 `json:"until,omitempty" doc:"the Raft log index at which the key was retired; absent while it is in use"`
}
