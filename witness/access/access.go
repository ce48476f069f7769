package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Principal is somebody who may ask the witnesses for something: a person or a
// program. What it may do is in its roles, and how it is known in its tokens,
// certificates and logins.
type Principal struct {
	Name  string  `json:"name"`
	Kind  string  `json:"kind" enum:"user,service-account"`
	Owner string  `json:"owner,omitempty"` // of a program: the person who answers for it, and cannot agree to what it asks
	Roles []Grant `json:"roles,omitempty"`

	Tokens       []Token  `json:"tokens,omitempty"`
	Certificates []string `json:"certificates,omitempty"` // common names by the user's own CA, beside the name itself
	Logins       []string `json:"logins,omitempty"`       // names at the identity provider
	Disabled     bool     `json:"disabled,omitempty"`

	LinkedLogins []LinkedLogin `json:"links,omitempty"` // the logins that an account has signed in with

	Version      uint64 `json:"version"`            // index of the entry that last changed it
	CreatedAt    int64  `json:"made"`               // Unix milliseconds
	LastUsedHour int64  `json:"used,omitempty"`     // Unix hour of the last login; for people
	ReviewedAt   int64  `json:"reviewed,omitempty"` // Unix milliseconds of the last re-certification
	Reviewer     string `json:"reviewer,omitempty"`
}

// The kinds of principal. Witnesses are known by their certificates and are
// never declared.
const (
	KindUser           = "user"
	KindServiceAccount = "service-account"
	KindWitness        = "witness"
)

// Token is a secret that a principal shows instead of a certificate. Only its
// hash is kept, which is enough: the secret has 256 random bits.
type Token struct {
	ID           string  `json:"id"`
	Hash         string  `json:"hash"`              // SHA-256 of the whole token, in hexadecimal
	Roles        []Grant `json:"roles,omitempty"`   // narrows what its principal may do; empty = all of that
	ExpiresAt    int64   `json:"expires,omitempty"` // Unix milliseconds; 0 = never
	CreatedBy    string  `json:"by"`
	CreatedAt    int64   `json:"made"`
	LastUsedHour int64   `json:"used,omitempty"` // Unix hour of the last login
	Description  string  `json:"text,omitempty"` // what it is for

	// Accounts could have created the token, and so may know its secret.
	Accounts entry.Accounts `json:"accounts,omitempty"`
}

// Grant is a role within a scope. What is not named does not limit it.
type Grant struct {
	Role    string `json:"role" doc:"viewer, operator, approver, fencer, admin, etcd-reader, or cluster:NAME"`
	Cluster string `json:"cluster,omitempty" doc:"limits the role to this cluster and its hosts"`
	Site    string `json:"site,omitempty" doc:"limits the role to hosts at this site, and to clusters that are entirely at this site"`
	Tier    string `json:"tier,omitempty" doc:"limits the role to clusters of this tier"`
	As      string `json:"as,omitempty" doc:"limits the role fencer to requests that name this host as the requester"`
	Member  string `json:"member,omitempty" doc:"limits the role cluster:NAME to this member of the cluster"`
}

// String returns the grant as `witnessctl access grant` takes it.
func (g Grant) String() string { return api.Grant(g).String() }

// Permission is a kind of thing that somebody may do.
type Permission string

// The permissions.
const (
	PermissionRead       Permission = "read"
	PermissionSwitchover Permission = entry.PermissionSwitchover
	PermissionFenceTest  Permission = "fence-test"
	PermissionFence      Permission = entry.PermissionFence
	PermissionConfirmOff Permission = entry.PermissionConfirmOff
	PermissionApprove    Permission = entry.PermissionApprove
	PermissionKeys       Permission = "keys"                 // of a cluster, over the etcd API
	PermissionConfigure  Permission = "configure"            // the declared configuration and its secrets
	PermissionWitnesses  Permission = "witnesses"            // who is a witness, and which one leads
	PermissionAccess     Permission = entry.PermissionAccess // who may do what

	PermissionAcknowledge Permission = "acknowledge" // an alert
	PermissionReadKeys    Permission = "read-keys"   // of a cluster, over the etcd API
)

// The roles. That of a cluster's own programs is written cluster:NAME.
const (
	RoleViewer   = "viewer"
	RoleOperator = "operator"
	RoleApprover = "approver"
	RoleFencer   = "fencer"
	RoleAdmin    = "admin"
	roleCluster  = "cluster:"

	// RoleEtcdReader is for clients such as vip-manager, which follow the keys of one cluster.
	RoleEtcdReader = "etcd-reader"
)

// roles is the one table of who may do what; an admin may do everything.
var roles = map[string][]Permission{
	RoleViewer:   {PermissionRead},
	RoleOperator: {PermissionRead, PermissionSwitchover, PermissionFenceTest, PermissionAcknowledge},
	RoleApprover: {PermissionRead, PermissionApprove, PermissionAcknowledge},
	RoleFencer:   {PermissionRead, PermissionFenceTest, PermissionFence, PermissionConfirmOff},
	roleCluster:  {PermissionRead, PermissionKeys, PermissionReadKeys},
	KindWitness:  {PermissionRead, PermissionWitnesses},

	RoleEtcdReader: {PermissionReadKeys},
}

// personal are the permissions that only people can use: a program has seen no
// machine that is off, and two programs are no second person.
var personal = []Permission{PermissionConfirmOff, PermissionApprove}

// Allows says whether the role of a grant has a permission at all.
func (g Grant) Allows(p Permission) bool {
	role := g.Role
	if strings.HasPrefix(role, roleCluster) {
		role = roleCluster
	}
	return role == RoleAdmin || slices.Contains(roles[role], p)
}

// unbounded says whether a grant holds everywhere.
func (g Grant) unbounded() bool {
	return g.Cluster == "" && g.Site == "" && g.Tier == "" && g.As == "" && !strings.HasPrefix(g.Role, roleCluster)
}

// Caller is somebody whose identity has been checked. Everything but Name is as the
// check found it; what a declared principal may do is always looked up.
type Caller struct {
	Name           string  `json:"name"`
	Kind           string  `json:"kind"`
	TokenID        string  `json:"token,omitempty"` // id of the token that was shown
	ExpiresAt      int64   `json:"until,omitempty"` // Unix milliseconds at which what was shown expires; 0 = never
	Roles          []Grant `json:"roles,omitempty"` // by an identity provider or for an open cluster, of somebody who is not declared
	BreakGlassUser string  `json:"for,omitempty"`   // of a break-glass session: the person, as they said
	AuthDisabled   bool    `json:"open,omitempty"`  // nobody is declared, and the port is in clear: everybody may do everything

	AuthMethod  string `json:"-"` // AuthCertificate, and so on
	SessionHash string `json:"-"` // hash of the cookie that was shown

	// Accounts has the account that signed in, or the accounts that created the token or certificate.
	Accounts entry.Accounts `json:"-"`
}

// Target is what somebody wants to do something to. Without a cluster, a host
// or a witness it is everything.
type Target struct {
	Cluster      string
	Host         string
	Requester    string // on whose behalf a fence order is
	Member       string // of Cluster, in whose name the caller acts; "" if the call is not in a member's name
	Witness      string
	RequestID    string // by which the host or cluster was found; a refusal names this, and not them
	AllowPartial bool   // whatever of it is in their scope will do: the answer leaves out the rest
}

// AnyMember, as [Target.Member], asks for a credential that is not limited to one member. No member
// can have this name.
const AnyMember = "*"

// Decision is the answer to a question of access.
type Decision struct {
	Allowed bool
	Rule    string
	Reason  string
}

func deny(rule, format string, args ...any) Decision {
	return Decision{Rule: rule, Reason: fmt.Sprintf(format, args...)}
}

// ParseGrant reads a role with its scope, such as "fencer cluster=demo site=north".
func ParseGrant(text string) (Grant, error) {
	fields := strings.Fields(text)
	if len(fields) == 0 {
		return Grant{}, entry.Errorf(entry.CodeInvalid, "a role is required")
	}
	g := Grant{Role: fields[0]}
	scopes := map[string]*string{"cluster": &g.Cluster, "site": &g.Site, "tier": &g.Tier, "as": &g.As, "member": &g.Member}
	for _, f := range fields[1:] {
		key, value, _ := strings.Cut(f, "=")
		at, known := scopes[key]
		if !known || value == "" || *at != "" {
			return Grant{}, entry.Errorf(entry.CodeInvalid, "%q is not a valid role scope. Use `cluster=`, `site=`, `tier=`, `as=` or `member=`, each at most once", f)
		}
		*at = value
	}
	if why := g.fault(); why != "" {
		return Grant{}, entry.Errorf(entry.CodeInvalid, "%s", why)
	}
	return g, nil
}

// RolesWithPermission returns the roles that people can be given for a permission, admin first.
func RolesWithPermission(p Permission) []string {
	out := []string{RoleAdmin}
	for _, role := range textutil.SortedKeys(roles) {
		if role != KindWitness && role != roleCluster && slices.Contains(roles[role], p) {
			out = append(out, role)
		}
	}
	return out
}
