package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Principal is a user or a service account that may send requests to the witnesses. Its roles
// determine what it may do. Its tokens, certificates and logins are the ways to authenticate as it.
type Principal struct {
	Name string `json:"name"`
	Kind string `json:"kind" enum:"user,service-account"`
	// Owner is the user who is responsible for a service account. The owner cannot approve the
	// service account's requests.
	Owner string  `json:"owner,omitempty"`
	Roles []Grant `json:"roles,omitempty"`

	Tokens []Token `json:"tokens,omitempty"`
	// Certificates lists the common names, in addition to Name, that identify the principal in
	// certificates from the operator's own CA.
	Certificates []string `json:"certificates,omitempty"`
	// Logins lists the principal's names at the identity provider.
	Logins   []string `json:"logins,omitempty"`
	Disabled bool     `json:"disabled,omitempty"`

	// LinkedLogins lists the logins with which an identity provider account has signed in.
	LinkedLogins []LinkedLogin `json:"links,omitempty"`
	// Issuers lists the admins who created the principal, or changed who can act as it, while
	// configuration changes required approval. See [Directory.MayBeControlledByOneUser].
	Issuers entry.Accounts `json:"issuers,omitempty"`

	// Version is the index of the log entry that last changed the principal.
	Version   uint64 `json:"version"`
	CreatedAt int64  `json:"made"` // Unix milliseconds
	// LastUsedHour is the time of a user's last login, in hours since the Unix epoch.
	LastUsedHour int64 `json:"used,omitempty"`
	// ReviewedAt is the time of the last access review, in Unix milliseconds.
	ReviewedAt int64  `json:"reviewed,omitempty"`
	Reviewer   string `json:"reviewer,omitempty"`
}

// These are the kinds of principal. Witnesses are identified by their certificates, and are never
// configured as principals.
const (
	KindUser           = "user"
	KindServiceAccount = "service-account"
	KindWitness        = "witness"
)

// Token is a secret that a principal presents instead of a certificate. Only its hash is stored. A
// plain hash is sufficient, because the secret has 256 random bits.
type Token struct {
	ID string `json:"id"`
	// Hash is the SHA-256 of the whole token, in hexadecimal.
	Hash string `json:"hash"`
	// Roles restricts the token to a part of the principal's permissions. If Roles is empty, the
	// token has all of them.
	Roles []Grant `json:"roles,omitempty"`
	// ExpiresAt is the expiry time in Unix milliseconds. Zero means that the token never expires.
	ExpiresAt int64  `json:"expires,omitempty"`
	CreatedBy string `json:"by"`
	CreatedAt int64  `json:"made"`
	// LastUsedHour is the time of the last login with the token, in hours since the Unix epoch.
	LastUsedHour int64 `json:"used,omitempty"`
	// Description states the purpose of the token.
	Description string `json:"text,omitempty"`

	// Accounts lists the issuers of the token, and the identity provider accounts that could have
	// created it. They may know its secret.
	Accounts entry.Accounts `json:"accounts,omitempty"`
}

// Grant is a role together with the scope in which it applies. An empty scope field does not
// restrict the role.
type Grant struct {
	Role    string `json:"role" doc:"the name of the role: viewer, operator, approver, fencer, admin, etcd-reader, storage-agent, or cluster:NAME"`
	Cluster string `json:"cluster,omitempty" doc:"limits the role to this cluster and its hosts"`
	Site    string `json:"site,omitempty" doc:"limits the role to hosts at this site, and to clusters that are entirely at this site"`
	Tier    string `json:"tier,omitempty" doc:"limits the role to clusters of this tier"`
	As      string `json:"as,omitempty" doc:"the only host on whose behalf the client may send requests; applies only to the roles fencer and storage-agent"`
	Member  string `json:"member,omitempty" doc:"the name of the only cluster member that the client may act as; used only with a cluster role"`
}

// String formats the grant in the syntax that `witnessctl access grant` accepts.
func (g Grant) String() string { return api.Grant(g).String() }

// Permission is a kind of action that a caller may be allowed to perform.
type Permission string

// These are the permissions that roles can include.
const (
	PermissionRead       Permission = "read"
	PermissionSwitchover Permission = entry.PermissionSwitchover
	PermissionFenceTest  Permission = "fence-test"
	PermissionFence      Permission = entry.PermissionFence
	PermissionConfirmOff Permission = entry.PermissionConfirmOff
	PermissionApprove    Permission = entry.PermissionApprove
	// PermissionKeys allows reading and writing a cluster's keys over the etcd API.
	PermissionKeys Permission = "keys"
	// PermissionConfigure allows changing the configuration and its secrets.
	PermissionConfigure Permission = "configure"
	// PermissionWitnesses allows changing the set of witnesses and their leader.
	PermissionWitnesses Permission = "witnesses"
	// PermissionAccess allows managing principals and their roles.
	PermissionAccess Permission = entry.PermissionAccess

	// PermissionAcknowledge allows acknowledging an alert.
	PermissionAcknowledge Permission = "acknowledge"
	// PermissionReadKeys allows reading a cluster's keys over the etcd API.
	PermissionReadKeys Permission = "read-keys"
	// PermissionReportStorage allows reporting the state of GlusterFS or Ceph for a host.
	PermissionReportStorage Permission = "report-storage"
)

// These are the role names. The role for a cluster's own clients is written cluster:NAME.
const (
	RoleViewer        = "viewer"
	RoleOperator      = "operator"
	RoleApprover      = "approver"
	RoleFencer        = "fencer"
	RoleAdmin         = "admin"
	clusterRolePrefix = "cluster:"

	// RoleEtcdReader is for clients such as vip-manager, which follow the keys of one cluster.
	RoleEtcdReader = "etcd-reader"
	// RoleStorageAgent is for witness-agent on one GlusterFS or Ceph host.
	RoleStorageAgent = "storage-agent"
)

// rolePermissions lists the permissions of each role. The admin role is not listed, because it has
// all permissions.
var rolePermissions = map[string][]Permission{
	RoleViewer:        {PermissionRead},
	RoleOperator:      {PermissionRead, PermissionSwitchover, PermissionFenceTest, PermissionAcknowledge},
	RoleApprover:      {PermissionRead, PermissionApprove, PermissionAcknowledge},
	RoleFencer:        {PermissionRead, PermissionFenceTest, PermissionFence, PermissionConfirmOff},
	clusterRolePrefix: {PermissionRead, PermissionKeys, PermissionReadKeys},
	KindWitness:       {PermissionRead, PermissionWitnesses},

	RoleEtcdReader:   {PermissionReadKeys},
	RoleStorageAgent: {PermissionReportStorage},
}

// userOnlyPermissions are never given to service accounts. A program cannot have seen that a
// machine is off, and a second program does not count as a second person for an approval.
var userOnlyPermissions = []Permission{PermissionConfirmOff, PermissionApprove}

// Allows reports whether the grant's role includes a permission, regardless of the grant's scope.
func (g Grant) Allows(p Permission) bool {
	role := g.Role
	if strings.HasPrefix(role, clusterRolePrefix) {
		role = clusterRolePrefix
	}
	return role == RoleAdmin || slices.Contains(rolePermissions[role], p)
}

// isUnscoped reports whether the grant applies to all clusters and hosts. Only such a grant makes a
// principal a full admin, or lets a caller learn that a host does not exist.
func (g Grant) isUnscoped() bool {
	if strings.HasPrefix(g.Role, clusterRolePrefix) {
		return false
	}
	isLimitedToTargets := g.Cluster != "" || g.Site != "" || g.Tier != ""
	return !isLimitedToTargets && g.As == ""
}

// Caller is the authenticated sender of a request. Its fields record the result of the
// authentication. The roles of a configured principal are not among them, but are looked up by Name
// for every decision.
type Caller struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// TokenID is the ID of the token that was presented.
	TokenID string `json:"token,omitempty"`
	// ExpiresAt is when the presented credential expires, in Unix milliseconds. Zero means never.
	ExpiresAt int64 `json:"until,omitempty"`
	// Roles is set for a caller that is not a configured principal. The roles come from identity
	// provider groups, or from the clusters that allow anonymous access.
	Roles []Grant `json:"roles,omitempty"`
	// BreakGlassUser is the unverified name that the user of a break-glass session gave.
	BreakGlassUser string `json:"for,omitempty"`
	// AuthDisabled is true if no principal is configured and the port is unencrypted. Every action
	// is then allowed.
	AuthDisabled bool `json:"open,omitempty"`

	// AuthMethod is one of the Auth constants, such as [AuthCertificate].
	AuthMethod string `json:"-"`
	// SessionHash is the hash of the session cookie that was presented.
	SessionHash string `json:"-"`

	// Accounts has the account that signed in, or the accounts that created the token or
	// certificate.
	Accounts entry.Accounts `json:"-"`
}

// Target is the object of an action. A Target without a cluster, a host or a witness stands for
// everything.
type Target struct {
	Cluster   string
	Host      string
	Requester string // Requester is the host or member on whose behalf a fence request is made.
	// Member is the member of Cluster in whose name the caller acts, or "" if the call is not made
	// in a member's name.
	Member  string
	Witness string
	// RequestID is the request through which Host or Cluster was found. A denial names the request
	// instead of the host or the cluster.
	RequestID string
	// AllowPartial accepts a role with any scope, because the response omits everything that is
	// outside the caller's scope.
	AllowPartial bool
}

// AnyMember, as [Target.Member], asks for a credential that is not limited to one member. No member
// can have this name.
const AnyMember = "*"

// Decision is the result of an authorization check. Rule identifies the rule that decided, and
// Reason explains the decision to the caller.
type Decision struct {
	Allowed bool
	Rule    string
	Reason  string
}

// newDenial returns a Decision that denies access under a rule, with a formatted reason.
func newDenial(rule, format string, args ...any) Decision {
	return Decision{Rule: rule, Reason: fmt.Sprintf(format, args...)}
}

// ParseGrant parses a role with its scope, such as "fencer cluster=demo site=north". It returns an
// error with [entry.CodeInvalid] if the role or the scope is not valid.
func ParseGrant(text string) (Grant, error) {
	fields := strings.Fields(text)
	if len(fields) == 0 {
		return Grant{}, entry.Errorf(entry.CodeInvalid, "a role is required")
	}
	g := Grant{Role: fields[0]}
	scopes := map[string]*string{
		"cluster": &g.Cluster,
		"site":    &g.Site,
		"tier":    &g.Tier,
		"as":      &g.As,
		"member":  &g.Member,
	}
	for _, field := range fields[1:] {
		key, value, _ := strings.Cut(field, "=")
		scopeField, known := scopes[key]
		if !known || value == "" || *scopeField != "" {
			return Grant{}, entry.Errorf(entry.CodeInvalid, "%q is not a valid role scope. Write KEY=VALUE, such "+
				"as `cluster=demo`. The keys are `cluster`, `site`, `tier`, `as` and `member`. "+
				"Use each key at most once",
				field)
		}
		*scopeField = value
	}
	if err := g.validate(); err != nil {
		return Grant{}, entry.Errorf(entry.CodeInvalid, "%s", err.Error())
	}
	return g, nil
}

// RolesWithPermission returns the roles that include a permission and can be granted to users. The
// admin role comes first, and the others are sorted. Error messages and the OpenAPI document use
// the list to tell users which role they need.
func RolesWithPermission(p Permission) []string {
	out := []string{RoleAdmin}
	for _, role := range textutil.SortedKeys(rolePermissions) {
		if role != KindWitness && role != clusterRolePrefix && slices.Contains(rolePermissions[role], p) {
			out = append(out, role)
		}
	}
	return out
}
