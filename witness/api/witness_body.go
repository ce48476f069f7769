package api

import "time"

// BackupStatus is what a witness knows of its own backups.
type BackupStatus struct {
	Recipients int       `json:"recipients" doc:"the number of keys that can decrypt the backups; 0 means that backups are disabled"`
	Dir        string    `json:"dir,omitempty" doc:"the backup directory on this witness"`
	Copies     int       `json:"copies"`
	Last       time.Time `json:"last,omitzero" doc:"when the newest backup was last known to be up to date"`
	LastAge    float64   `json:"last_age,omitempty" doc:"seconds since that time"`
	Overdue    bool      `json:"late" doc:"the newest backup is older than the configuration allows"`
	Error      string    `json:"error,omitempty" doc:"why the last attempt failed"`
}

// BackupBody is the answer of GET /v1/backup.
type BackupBody struct {
	Meta
	BackupStatus
}

// UpdateChunkSize is how many bytes of an update go into one request: a slow line takes
// them in time, and a witness never holds more.
const UpdateChunkSize = 1 << 20

// UpdateBody says what became of an update.
type UpdateBody struct {
	Meta
	Version string `json:"version,omitempty" doc:"the version that was installed and is starting now"`
}

// SettingsRequest changes them.
type SettingsRequest struct {
	Settings       map[string]string `json:"settings" maxProperties:"20" doc:"the settings to change; omitted settings keep their values, and an empty string restores the default"`
	ConfirmTimeout float64           `json:"limit,omitempty" minimum:"30" maximum:"1800" doc:"seconds within which the change must be confirmed; the default is 180"`
	Force          bool              `json:"force,omitempty" doc:"apply the change even if the witness cluster would lose quorum without this witness"`
	DryRun         bool              `json:"dry_run,omitempty"`
}

// ConfirmSettingsRequest confirms a change. That it arrives shows that the witness can still be reached.
type ConfirmSettingsRequest struct {
	ID    string `json:"id" maxLength:"64"`
	Force bool   `json:"force,omitempty" doc:"confirm if this witness reaches a majority of the witnesses; by default it must reach all of them"`
}

// MembershipRequest says who wants a change of membership, and how.
type MembershipRequest struct {
	By       string   `json:"by,omitempty" maxLength:"200"`
	Reason   string   `json:"reason,omitempty" maxLength:"200" doc:"recorded in the audit log"`
	Override []string `json:"override,omitempty" maxItems:"10" doc:"the IDs of the rules to override; rules that protect the quorum cannot be overridden"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"show the steps without changing anything"`
}

// AddWitnessRequest names a witness to take in.
type AddWitnessRequest struct {
	Name string `json:"name" minLength:"1" maxLength:"63" doc:"a name that no witness has had before; do not reuse the name of a witness whose disk was lost"`
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"the host:port of the new witness's peer port"`
	MembershipRequest
}

// WitnessVoteRequest gives a vote to a witness, or takes it.
type WitnessVoteRequest struct {
	Vote bool `json:"vote"`
	MembershipRequest
}

// WitnessAddressRequest says where a witness is now.
type WitnessAddressRequest struct {
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"the new host:port of the witness's peer port; the witness must be reachable there"`
	MembershipRequest
}

// InviteRequest asks for an invitation.
type InviteRequest struct {
	Name    string  `json:"name,omitempty" maxLength:"63" doc:"the name of the new witness; if omitted, any witness can use the invitation"`
	Address string  `json:"address,omitempty" maxLength:"255" doc:"the address of the new witness; the address of an existing witness is refused"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which the invitation is valid; the default is one hour"`
	By      string  `json:"by,omitempty" maxLength:"200"`
}

// InviteResponse is an invitation. The token is told once and kept nowhere.
type InviteResponse struct {
	Meta
	Token string  `json:"token" doc:"the token for witnessctl join. Keep it secret, because it lets any machine become a witness"`
	TTL   float64 `json:"ttl" doc:"seconds for which the invitation is valid"`
}

// CertRequest asks for the certificate of a client.
type CertRequest struct {
	Kind string  `json:"kind,omitempty" enum:"principal,qdevice" default:"principal" doc:"qdevice issues a certificate for the nodes of a corosync cluster, which are not principals"`
	Name string  `json:"name" minLength:"1" maxLength:"63" doc:"the name of the principal, or the cluster_name in corosync.conf"`
	TTL  float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which the certificate is valid; the default is one year, or ten years for a corosync cluster"`
	CSR  string  `json:"request" maxLength:"10000" doc:"a PKCS#10 certificate signing request, in PEM format"`
	By   string  `json:"by,omitempty" maxLength:"200"`
}

// CertResponse is a new certificate.
type CertResponse struct {
	Meta
	Cert    string   `json:"cert" doc:"the certificate, in PEM format"`
	CA      string   `json:"ca" doc:"the CA certificate, in PEM format"`
	Servers []string `json:"servers" doc:"the URLs of the witnesses"`
}

// CertsBody lists certificates.
type CertsBody struct {
	Meta
	HasCA            bool              `json:"has_ca" doc:"the witnesses have their own certificate authority, and can issue certificates"`
	Certificates     []*Certificate    `json:"certificates"`
	OwnerStatus      map[string]string `json:"owner_status" doc:"the status of each certificate's owner, by serial number, such as disabled or removed"`
	PendingWitnesses []PendingWitness  `json:"pending_witnesses,omitempty" doc:"witnesses that may join but have not joined yet"`
}
