package api

import "time"

// BackupStatus is the status of the backups of the witness cluster that this witness writes to its
// own disk.
type BackupStatus struct {
	Recipients int    `json:"recipients" doc:"the number of keys that can decrypt the backups; 0 means that backups are disabled"`
	Dir        string `json:"dir,omitempty" doc:"the backup directory on this witness"`
	// Copies is the number of backup files in Dir.
	Copies  int       `json:"copies"`
	Last    time.Time `json:"last,omitzero" doc:"the time of the last successful backup run. A run writes no new file if nothing has changed"`
	LastAge float64   `json:"last_age,omitempty" doc:"seconds since the last successful backup run"`
	Overdue bool      `json:"late" doc:"true if the newest backup is older than the configuration allows"`
	Error   string    `json:"error,omitempty" doc:"why the last backup attempt failed"`
}

// BackupBody is the response to GET /v1/backup.
type BackupBody struct {
	Meta
	BackupStatus
}

// UpdateChunkSize is the maximum number of bytes of a software update in one request. It is small
// enough that a request finishes in time on a slow link, and it limits the memory that a witness
// needs.
const UpdateChunkSize = 1 << 20

// UpdateBody is the response to the upload of a software update.
type UpdateBody struct {
	Meta
	Version string `json:"version,omitempty" doc:"the version that was installed and is starting now"`
}

// SettingsRequest changes the settings of a witness appliance. The change must be confirmed with a
// [ConfirmSettingsRequest].
type SettingsRequest struct {
	// Settings holds the settings to change; omitted settings keep their values, and an empty
	// string restores the default.
	Settings map[string]string `json:"settings" maxProperties:"20"`
	// ConfirmTimeout is the number of seconds within which the change must be confirmed; the
	// default is 180.
	ConfirmTimeout float64 `json:"limit,omitempty" minimum:"30" maximum:"1800"`
	Force          bool    `json:"force,omitempty" doc:"apply the change even if the other witnesses have no quorum without this one. Quorum is then lost if the change makes this witness unreachable"`
	// DryRun checks the request without changing anything.
	DryRun bool `json:"dry_run,omitempty"`
}

// ConfirmSettingsRequest confirms a [SettingsRequest]. Its arrival shows that the witness is still
// reachable with the new settings.
type ConfirmSettingsRequest struct {
	// ID identifies the change to confirm.
	ID    string `json:"id" maxLength:"64"`
	Force bool   `json:"force,omitempty" doc:"confirm the new settings even if some witnesses are unreachable. A majority must still be reachable"`
}

// MembershipRequest has the fields that are common to all changes of the witness cluster's
// membership.
type MembershipRequest struct {
	// By is the author of the request, for the audit log.
	By       string   `json:"by,omitempty" maxLength:"200"`
	Reason   string   `json:"reason,omitempty" maxLength:"200" doc:"the reason for the request, which is recorded in the audit log"`
	Override []string `json:"override,omitempty" maxItems:"10" doc:"the IDs of the safety rules to override; rules that protect the quorum cannot be overridden"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"show the steps without changing anything"`
}

// AddWitnessRequest adds a witness to the witness cluster.
type AddWitnessRequest struct {
	Name string `json:"name" minLength:"1" maxLength:"63" doc:"the name of the new witness. Never reuse a name, even when you replace a witness that has lost its disk"`
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"the address (host:port) at which the other witnesses reach the new witness"`
	MembershipRequest
}

// WitnessVoteRequest makes a witness a Raft voter if Vote is true, and a non-voter otherwise.
type WitnessVoteRequest struct {
	Vote bool `json:"vote"`
	MembershipRequest
}

// WitnessAddressRequest records the new peer address of a witness.
type WitnessAddressRequest struct {
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"the new address (host:port) of the witness, used for traffic between witnesses. The witness must be reachable at that address"`
	MembershipRequest
}

// InviteRequest creates an invitation, with which a new witness can join the witness cluster.
type InviteRequest struct {
	Name    string  `json:"name,omitempty" maxLength:"63" doc:"the name of the new witness; if omitted, any witness can use the invitation"`
	Address string  `json:"address,omitempty" maxLength:"255" doc:"the address of the new witness, which must differ from the addresses of the existing witnesses"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which the invitation is valid; the default is one hour"`
	// By is the author of the request, for the audit log.
	By string `json:"by,omitempty" maxLength:"200"`
}

// InviteResult contains a new invitation. The token is not stored, so it cannot be retrieved
// again.
type InviteResult struct {
	Meta
	Token string  `json:"token" doc:"the token for witnessctl join. Keep it secret, because it lets any machine become a witness"`
	TTL   float64 `json:"ttl" doc:"seconds for which the invitation is valid"`
}

// CertRequest asks the witnesses' certificate authority to issue a client certificate.
type CertRequest struct {
	// Kind is the kind of certificate. The value qdevice issues a certificate for the nodes of a
	// corosync cluster, which are not principals.
	Kind string `json:"kind,omitempty" enum:"principal,qdevice" default:"principal"`
	Name string `json:"name" minLength:"1" maxLength:"63" doc:"the name of the user or service account that gets the certificate. For a qdevice certificate, use the cluster_name from corosync.conf"`
	// TTL is the number of seconds for which the certificate is valid; the default is one year, or
	// ten years for a corosync cluster.
	TTL float64 `json:"ttl,omitempty" minimum:"1"`
	CSR string  `json:"request" maxLength:"10000" doc:"a PKCS#10 certificate signing request, in PEM format"`
	// By is the author of the request, for the audit log.
	By string `json:"by,omitempty" maxLength:"200"`
}

// CertResponse contains the certificate that was issued for a [CertRequest].
type CertResponse struct {
	Meta
	Cert    string   `json:"cert" doc:"the certificate, in PEM format"`
	CA      string   `json:"ca" doc:"the CA certificate, in PEM format"`
	Servers []string `json:"servers" doc:"the URLs of the witnesses"`
}

// CertsBody lists the certificates that the witnesses have issued or use.
type CertsBody struct {
	Meta
	HasCA            bool              `json:"has_ca" doc:"true if the witnesses have their own certificate authority, and can issue certificates"`
	Certificates     []*Certificate    `json:"certificates"`
	OwnerStatus      map[string]string `json:"owner_status" doc:"the status of each certificate's owner, such as 'disabled' or 'removed'. The keys are the serial numbers of the certificates"`
	PendingWitnesses []PendingWitness  `json:"pending_witnesses,omitempty" doc:"witnesses that may join but have not joined yet"`
}
