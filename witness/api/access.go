package api

import "time"

// Grant gives a role to a principal, optionally limited to a cluster, a site or a tier.
type Grant struct {
	Role    string `json:"role" doc:"viewer, operator, approver, fencer, admin, etcd-reader, or cluster:NAME"`
	Cluster string `json:"cluster,omitempty" doc:"limits the role to this cluster and its hosts"`
	Site    string `json:"site,omitempty" doc:"limits the role to hosts at this site, and to clusters whose members are all at this site"`
	Tier    string `json:"tier,omitempty" doc:"limits the role to clusters of this tier"`
	As      string `json:"as,omitempty" doc:"allows fencing requests only on behalf of this host"`
	Member  string `json:"member,omitempty" doc:"for the role cluster:NAME: allows acting only as this member of the cluster"`
}

// Caller is the identity of the caller.
type Caller struct {
	Name                  string    `json:"name"`
	Kind                  string    `json:"kind"`
	TokenID               string    `json:"token,omitempty"`
	Roles                 []Grant   `json:"roles,omitempty"`
	BreakGlassUser        string    `json:"on_behalf_of,omitempty"`
	AccessControlDisabled bool      `json:"access_control_disabled,omitempty" doc:"access control is disabled"`
	ExpiresAt             time.Time `json:"until,omitzero" doc:"when the credential expires"`
}

// Certificate is a certificate that the witnesses have issued or use.
type Certificate struct {
	Serial         string    `json:"serial"`
	Kind           string    `json:"kind"`
	Name           string    `json:"name"`
	KeyFingerprint string    `json:"key,omitempty"`
	Issuer         string    `json:"issuer,omitempty"`
	By             string    `json:"by,omitempty"`
	WarningDays    int       `json:"expiry_warning_days,omitempty"`
	NotBefore      time.Time `json:"from,omitzero"`
	NotAfter       time.Time `json:"until,omitzero"`
}

// PendingWitness is a witness that may join the cluster.
type PendingWitness struct {
	Name       string    `json:"name,omitempty" doc:"the invited witness; absent if any witness may use the invitation"`
	Credential string    `json:"credential" enum:"invitation,certificate"`
	By         string    `json:"by,omitempty" doc:"the user who issued the invitation or certificate"`
	From       string    `json:"from,omitempty" doc:"the address from which the invitation was used"`
	ExpiresAt  time.Time `json:"until,omitzero"`
}

// FormerAddress is an address that a witness no longer uses.
type FormerAddress struct {
	Witness     string    `json:"witness"`
	Peer        string    `json:"old_address" doc:"the witness's previous host:port"`
	CurrentPeer string    `json:"new_address,omitempty" doc:"the witness's current host:port; absent if the witness was removed"`
	Reverted    bool      `json:"reverted,omitempty" doc:"the witness returned to its earlier address within an hour"`
	ChangedAt   time.Time `json:"changed,omitzero"`
}

// String formats the grant as the role followed by its limits, such as "operator cluster=demo".
func (g Grant) String() string {
	out := g.Role
	for _, f := range [...][2]string{{"cluster", g.Cluster}, {"site", g.Site}, {"tier", g.Tier}, {"as", g.As}, {"member", g.Member}} {
		if f[1] != "" {
			out += " " + f[0] + "=" + f[1]
		}
	}
	return out
}
