package api

import "time"

// Grant gives a role to a principal (a user or a service account), optionally limited to a cluster,
// a site or a tier.
type Grant struct {
	Role    string `json:"role" doc:"the name of the role: viewer, operator, approver, fencer, admin, etcd-reader, storage-agent, or cluster:NAME"`
	Cluster string `json:"cluster,omitempty" doc:"limits the role to this cluster and its hosts"`
	Site    string `json:"site,omitempty" doc:"limits the role to hosts at this site, and to clusters whose members are all at this site"`
	Tier    string `json:"tier,omitempty" doc:"limits the role to clusters of this tier"`
	As      string `json:"as,omitempty" doc:"the only host on whose behalf the client may send requests; applies only to the roles fencer and storage-agent"`
	Member  string `json:"member,omitempty" doc:"the only cluster member that the client may act as; applies only to the role cluster:NAME"`
}

// Caller is the identity under which the witness authenticated a request.
type Caller struct {
	Name string `json:"name"`
	// Kind is the type of identity, such as user or service-account.
	Kind string `json:"kind"`
	// TokenID is the ID of the token that the caller presented.
	TokenID string `json:"token,omitempty"`
	// Roles is set for a caller that is not a configured principal, such as a user whose roles come
	// from groups at the identity provider.
	Roles []Grant `json:"roles,omitempty"`
	// BreakGlassUser is the unverified name that the user of a break-glass (emergency) session
	// gave.
	BreakGlassUser        string    `json:"on_behalf_of,omitempty"`
	AccessControlDisabled bool      `json:"access_control_disabled,omitempty" doc:"true if access control is disabled"`
	ExpiresAt             time.Time `json:"until,omitzero" doc:"when the credential expires"`
}

// Certificate describes an X.509 certificate that the witnesses have issued or use.
type Certificate struct {
	// Serial is the serial number, which identifies the certificate.
	Serial string `json:"serial"`
	// Kind is the type of owner, such as witness or principal.
	Kind string `json:"kind"`
	// Name is the name of the owner.
	Name string `json:"name"`
	// KeyFingerprint is the SHA-256 hash of the public key.
	KeyFingerprint string `json:"key,omitempty"`
	Issuer         string `json:"issuer,omitempty"`
	// By is the user who requested the certificate.
	By string `json:"by,omitempty"`
	// WarningDays is the threshold of the last expiry warning, in days before NotAfter. It is 0 if
	// there was no warning, and negative once the certificate has expired.
	WarningDays int `json:"expiry_warning_days,omitempty"`
	// NotBefore and NotAfter are the start and the end of the validity period.
	NotBefore time.Time `json:"from,omitzero"`
	NotAfter  time.Time `json:"until,omitzero"`
}

// PendingWitness is a witness that may join the witness cluster but has not joined yet.
type PendingWitness struct {
	Name string `json:"name,omitempty" doc:"the name of the invited witness; absent if any witness may use the invitation"`
	// Credential is the kind of credential that allows the witness to join.
	Credential string `json:"credential" enum:"invitation,certificate"`
	By         string `json:"by,omitempty" doc:"the user who issued the invitation or certificate"`
	From       string `json:"from,omitempty" doc:"the address from which the invitation was used"`
	// ExpiresAt is when the credential expires.
	ExpiresAt time.Time `json:"until,omitzero"`
}

// FormerAddress is an address that a witness no longer uses.
type FormerAddress struct {
	Witness     string    `json:"witness"`
	Peer        string    `json:"old_address" doc:"the witness's previous host:port"`
	CurrentPeer string    `json:"new_address,omitempty" doc:"the witness's current host:port; absent if the witness was removed"`
	Reverted    bool      `json:"reverted,omitempty" doc:"true if the address change was undone: the witness returned to its earlier address within an hour"`
	ChangedAt   time.Time `json:"changed,omitzero"`
}

// String formats the grant as the role followed by its limits, such as "operator cluster=demo".
func (g Grant) String() string {
	out := g.Role
	for _, limit := range [...][2]string{
		{"cluster", g.Cluster},
		{"site", g.Site},
		{"tier", g.Tier},
		{"as", g.As},
		{"member", g.Member},
	} {
		if limit[1] != "" {
			out += " " + limit[0] + "=" + limit[1]
		}
	}
	return out
}
