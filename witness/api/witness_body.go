package api

import "time"

// BackupStatus is what a witness knows of its own backups.
type BackupStatus struct {
	Recipients int       `json:"recipients" doc:"keys that open the backups; 0 = none are made"`
	Dir        string    `json:"dir,omitempty" doc:"on the disk of this witness"`
	Copies     int       `json:"copies"`
	Last       time.Time `json:"last,omitzero" doc:"when the newest copy was last known to hold everything"`
	LastAge    float64   `json:"last_age,omitempty" doc:"seconds since then"`
	Late       bool      `json:"late" doc:"it is older than the configuration allows"`
	Fault      string    `json:"fault,omitempty" doc:"why the last attempt failed"`
}

// BackupBody is the answer of GET /v1/backup.
type BackupBody struct {
	Meta
	BackupStatus
}

// UpdatePiece is how many bytes of an update go into one request: a slow line takes
// them in time, and a witness never holds more.
const UpdatePiece = 1 << 20

// UpdateBody says what became of an update.
type UpdateBody struct {
	Meta
	Version string `json:"version,omitempty" doc:"that is installed, and starts now"`
}

// SettingsOrder changes them.
type SettingsOrder struct {
	Settings map[string]string `json:"settings" maxProperties:"20" doc:"what is not named stays; an empty text brings the default back"`
	Limit    float64           `json:"limit,omitempty" minimum:"30" maximum:"1800" doc:"seconds in which the change has to be confirmed; default 180"`
	Force    bool              `json:"force,omitempty" doc:"also if this witness cannot be spared"`
	DryRun   bool              `json:"dry_run,omitempty"`
}

// TrialOrder confirms a change. That it arrives shows that the witness can still be reached.
type TrialOrder struct {
	ID    string `json:"id" maxLength:"64"`
	Force bool   `json:"force,omitempty" doc:"a majority of the witnesses is enough; otherwise it has to hear all"`
}

// MemberOrder says who wants a change of membership, and how.
type MemberOrder struct {
	By       string   `json:"by,omitempty" maxLength:"200"`
	Reason   string   `json:"reason,omitempty" maxLength:"200" doc:"why, for the record"`
	Override []string `json:"override,omitempty" maxItems:"10" doc:"ids of the rules to override; those that protect the quorum cannot be"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"say what would be done and change nothing"`
}

// NewMember names a witness to take in.
type NewMember struct {
	Name string `json:"name" minLength:"1" maxLength:"63" doc:"a name that no witness ever had: not that of one whose disk was lost"`
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"host:port of its peer port"`
	MemberOrder
}

// VoteOrder gives a vote to a witness, or takes it.
type VoteOrder struct {
	Vote bool `json:"vote"`
	MemberOrder
}

// AddressOrder says where a witness is now.
type AddressOrder struct {
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"host:port of its peer port; it has to answer there"`
	MemberOrder
}

// InviteOrder asks for an invitation.
type InviteOrder struct {
	Name    string  `json:"name,omitempty" maxLength:"63" doc:"whom it is for; anybody without it"`
	Address string  `json:"address,omitempty" maxLength:"255" doc:"where it will be; that of a member is refused"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which it is good; default an hour"`
	By      string  `json:"by,omitempty" maxLength:"200"`
}

// InviteAnswer is an invitation. The token is told once and kept nowhere.
type InviteAnswer struct {
	Meta
	Token string  `json:"token" doc:"for witnessctl join; whoever has it can become a witness"`
	TTL   float64 `json:"ttl" doc:"seconds"`
}

// CertOrder asks for the certificate of a client.
type CertOrder struct {
	Kind    string  `json:"kind,omitempty" enum:"principal,qdevice" default:"principal" doc:"qdevice: for the nodes of a corosync cluster, which are no principal"`
	Name    string  `json:"name" minLength:"1" maxLength:"63" doc:"of the principal, or of the cluster in corosync.conf"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which it is good; default a year, for a corosync cluster ten"`
	Request string  `json:"request" maxLength:"10000" doc:"PKCS#10, PEM"`
	By      string  `json:"by,omitempty" maxLength:"200"`
}

// CertAnswer is a new certificate.
type CertAnswer struct {
	Meta
	Cert    string   `json:"cert" doc:"PEM"`
	CA      string   `json:"ca" doc:"that of the authority, PEM"`
	Servers []string `json:"servers" doc:"URLs of the witnesses"`
}

// CertsBody lists certificates.
type CertsBody struct {
	Meta
	HasCA        bool              `json:"has_ca" doc:"the witnesses have their own certificate authority, and can issue certificates"`
	Certificates []*Certificate    `json:"certificates"`
	Standing     map[string]string `json:"standing" doc:"of the owner, by serial number: has come, has not come yet, not declared, disabled or removed"`
	Entrants     []Entrant         `json:"entrants,omitempty" doc:"who could come in as a witness and has not yet"`
}
