package access

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// CheckPrincipalExists returns an error if a principal was removed, was disabled, or has no roles.
// It catches access that was revoked after a witness authorized a request, but before the request
// reached the log. Callers that are not configured principals always pass: the empty name, the
// anonymous caller, and users who are known only to the identity provider.
func (s *Directory) CheckPrincipalExists(principal string) *entry.Error {
	p := s.Principal(principal)
	switch {
	case principal == "", principal == AnonymousName, strings.HasPrefix(principal, LoginPrefix):
		return nil
	case p == nil:
		return entry.Refuse("access.unknown", message.New("access.principal-gone", "principal", principal))
	case p.Disabled:
		return entry.Refuse("access.disabled", message.New("access.disabled", "principal", principal))
	case len(p.Roles) == 0:
		return entry.Refuse("access.role", message.New("access.roles-removed", "principal", principal))
	}
	return nil
}

// CanActForMember reports whether a principal is trusted when it names a cluster member as the
// requester of an action. That applies to service accounts and to unauthenticated callers, but not
// to users, who could name any member.
func (s *Directory) CanActForMember(principal string) bool {
	if principal == "" || principal == AnonymousName {
		return true
	}
	p := s.Principal(principal)
	return p != nil && p.Kind == KindServiceAccount
}

// EventQuotaOwner returns the name of the quota that a principal's events count against. It returns
// "" for users and admins, whose events are always recorded.
func (s *Directory) EventQuotaOwner(name string) string {
	p := s.Principal(name)
	isProgram := p != nil && p.Kind == KindServiceAccount && !p.IsAdmin()
	if isProgram || name == AnonymousName {
		return "program " + name
	}
	return ""
}

// UserOf returns the normalized name of the user behind a principal, so that two principals of one
// person count as one for approvals. A service account maps to its owner. The identity provider
// login anna@example.org maps to the same name as the principal anna. A wrong match only requires
// one more approver, whereas a missed match would require no second person at all.
func (s *Directory) UserOf(name string) string {
	if p := s.Principal(name); p != nil && p.Owner != "" {
		name = p.Owner
	}
	name, _, _ = strings.Cut(strings.TrimPrefix(strings.TrimSpace(name), LoginPrefix), "@")
	return strings.ToLower(name)
}

// EligibleApprovers returns the users who may approve an action on all the given clusters, each
// with the roles that allow it. Users who are known only to the identity provider are not included.
// open is true if no principal is configured, so that any caller may approve.
func (s *Directory) EligibleApprovers(clusters []string) (people map[string][]string, open bool) {
	people = map[string][]string{}
	for name, p := range s.Principals() {
		if roles := s.RolesAllowing(Caller{Name: name, Kind: p.Kind}, PermissionApprove, clusters); len(roles) > 0 {
			people[name] = roles
		}
	}
	return people, s.principals.Len() == 0
}

// RolesAllowing returns those of the caller's roles that are each sufficient for a permission on
// all the given clusters. If the caller's token is restricted, the token must have the role too. If
// access control is disabled, it returns every role that includes the permission.
func (s *Directory) RolesAllowing(caller Caller, p Permission, clusters []string) (roles []string) {
	grants, tokenGrants, _ := s.lookupGrants(caller)
	for _, role := range RolesWithPermission(p) {
		isOtherRole := func(g Grant) bool { return g.Role != role }
		roleGrants := slices.DeleteFunc(slices.Clone(grants), isOtherRole)
		tokenRoleGrants := slices.DeleteFunc(slices.Clone(tokenGrants), isOtherRole)
		isDeniedFor := func(cluster string) bool {
			target := Target{Cluster: cluster}
			if !s.Authorize(caller, p, target).Allowed || s.indexOfCoveringGrant(roleGrants, p, target) < 0 {
				return true
			}
			return len(tokenGrants) > 0 && s.indexOfCoveringGrant(tokenRoleGrants, p, target) < 0
		}
		if caller.AuthDisabled || !slices.ContainsFunc(clusters, isDeniedFor) {
			roles = append(roles, role)
		}
	}
	return roles
}

// LostKeyAccess reports whether the principal owner may no longer write a cluster's etcd keys, and
// no other principal has that access in its place. Other admins do not count as a replacement. It
// returns false if owner does not exist or the cluster allows anonymous access.
func (s *Directory) LostKeyAccess(owner, cluster string) bool {
	if s.Principal(owner) == nil || slices.Contains(s.openClusters, cluster) {
		return false
	}
	for name, p := range s.Principals() {
		if name != owner && p.IsAdmin() {
			continue
		}
		if s.Authorize(Caller{Name: name, Kind: p.Kind}, PermissionKeys, Target{Cluster: cluster}).Allowed {
			return false
		}
	}
	return true
}

// RenameLosesAccess reports whether a client would lose access to a cluster's etcd keys if the
// cluster were renamed from oldName to newName. That is the case if a principal has the cluster
// role only for the old name, or if the old name allows anonymous access.
func (s *Directory) RenameLosesAccess(oldName, newName string) bool {
	for _, p := range s.principals.All() {
		if hasClusterRole(p.Roles, oldName) && !hasClusterRole(p.Roles, newName) {
			return true
		}
	}
	return slices.Contains(s.openClusters, oldName)
}
