package api

import "time"

// Grant gives a role to a principal, optionally limited to a cluster, a site or a tier.
type Grant struct {
	Role    string `json:"role" doc:"viewer, operator, approver, fencer, admin, etcd-reader, or cluster:NAME"`
	Cluster string `json:"cluster,omitempty" doc:"only for this cluster and its hosts"`
	Site    string `json:"site,omitempty" doc:"only for hosts at this site, and clusters that are wholly there"`
	Tier    string `json:"tier,omitempty" doc:"only for clusters of this tier"`
	As      string `json:"as,omitempty" doc:"fence orders only on behalf of this host"`
	Member  string `json:"member,omitempty" doc:"of the role cluster:NAME: act only as this member of the cluster"`
}

// Who is the identity of the caller.
type Who struct {
	Name  string    `json:"name"`
	Kind  string    `json:"kind"`
	Token string    `json:"token,omitempty"`
	Roles []Grant   `json:"roles,omitempty"`
	For   string    `json:"for,omitempty"`
	Open  bool      `json:"open,omitempty" doc:"access control is disabled"`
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
	Left   int       `json:"left,omitempty"`
	From   time.Time `json:"from,omitzero"`
	Until  time.Time `json:"until,omitzero"`
}

// Entrant is a witness that may join the cluster.
type Entrant struct {
	Name  string    `json:"name,omitempty" doc:"without it, whoever has the invitation"`
	Has   string    `json:"has" enum:"invitation,certificate"`
	By    string    `json:"by,omitempty" doc:"who gave it"`
	From  string    `json:"from,omitempty" doc:"address from which the invitation was used"`
	Until time.Time `json:"until,omitzero"`
}

// FormerAddress is an address that a witness no longer uses.
type FormerAddress struct {
	Witness string    `json:"witness"`
	Peer    string    `json:"peer" doc:"host:port that it had"`
	Now     string    `json:"now,omitempty" doc:"host:port that it has; without it, it was removed"`
	Tried   bool      `json:"tried,omitempty" doc:"it went back within an hour"`
	Left    time.Time `json:"left,omitzero"`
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
