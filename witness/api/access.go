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

// Who is the identity of the caller.
type Who struct {
	Name  string    `json:"name"`
	Kind  string    `json:"kind"`
	Token string    `json:"token,omitempty"`
	Roles []Grant   `json:"roles,omitempty"`
	For   string    `json:"on_behalf_of,omitempty"`
	Open  bool      `json:"access_control_disabled,omitempty" doc:"access control is disabled"`
	Until time.Time `json:"until,omitzero" doc:"when the credential expires"`
}

// Certificate is a certificate that the witnesses have issued or use.
type Certificate struct {
	Serial string    `json:"serial"`
	Kind   string    `json:"kind"`
	Name   string    `json:"name"`
	Key    string    `json:"key,omitempty"`
	Issuer string    `json:"issuer,omitempty"`
	By     string    `json:"by,omitempty"`
	Left   int       `json:"expiry_warning_days,omitempty"`
	From   time.Time `json:"from,omitzero"`
	Until  time.Time `json:"until,omitzero"`
}

// Entrant is a witness that may join the cluster.
type Entrant struct {
	Name  string    `json:"name,omitempty" doc:"the invited witness; absent if any witness may use the invitation"`
	Has   string    `json:"credential" enum:"invitation,certificate"`
	By    string    `json:"by,omitempty" doc:"the user who issued the invitation or certificate"`
	From  string    `json:"from,omitempty" doc:"the address from which the invitation was used"`
	Until time.Time `json:"until,omitzero"`
}

// FormerAddress is an address that a witness no longer uses.
type FormerAddress struct {
	Witness string    `json:"witness"`
	Peer    string    `json:"old_address" doc:"the witness's previous host:port"`
	Now     string    `json:"new_address,omitempty" doc:"the witness's current host:port; absent if the witness was removed"`
	Tried   bool      `json:"reverted,omitempty" doc:"the witness returned to its earlier address within an hour"`
	Left    time.Time `json:"changed,omitzero"`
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
