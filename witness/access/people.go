package access

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// CheckPrincipalExists refuses an order of somebody whose access was taken away between
// the witness that checked it and the log.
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

// CanActForMember says whether a principal is believed who names a member as requester: a program, or somebody whose identity
// nobody could check.
func (s *Directory) CanActForMember(principal string) bool {
	p := s.Principal(principal)
	return principal == "" || principal == AnonymousName || p != nil && p.Kind == KindServiceAccount
}

// EventQuotaOwner returns whose budget pays for the events of a principal; "" for people and admins, which are all recorded.
func (s *Directory) EventQuotaOwner(name string) string {
	p := s.Principal(name)
	isProgram := p != nil && p.Kind == KindServiceAccount && !p.IsAdmin()
	if isProgram || name == AnonymousName {
		return "program " + name
	}
	return ""
}

// UserOf returns the person behind a principal, for whom two of them are one.
// What an identity provider calls anna@example.org is taken for the same as a
// principal anna: a wrong match asks for one more person, a missed one for none.
func (s *Directory) UserOf(name string) string {
	if p := s.Principal(name); p != nil && p.Owner != "" {
		name = p.Owner
	}
	name, _, _ = strings.Cut(strings.TrimPrefix(strings.TrimSpace(name), LoginPrefix), "@")
	return strings.ToLower(name)
}

// PermissionApprove returns the people who may approve for all of some clusters, each with the roles by which. open says that anybody
// may, since nobody is declared. Of those whom only an identity provider knows nothing is known here.
func (s *Directory) EligibleApprovers(clusters []string) (people map[string][]string, open bool) {
	people = map[string][]string{}
	for name, p := range s.Principals() {
		if roles := s.RolesAllowing(Caller{Name: name, Kind: p.Kind}, PermissionApprove, clusters); len(roles) > 0 {
			people[name] = roles
		}
	}
	return people, s.principals.Len() == 0
}

// RolesAllowing returns the roles each of which lets somebody do something to all of some clusters.
func (s *Directory) RolesAllowing(who Caller, p Permission, clusters []string) (roles []string) {
	grants, narrow, _ := s.grants(who)
	for _, role := range RolesWithPermission(p) {
		others := func(g Grant) bool { return g.Role != role }
		own, token := slices.DeleteFunc(slices.Clone(grants), others), slices.DeleteFunc(slices.Clone(narrow), others)
		if who.AuthDisabled || !slices.ContainsFunc(clusters, func(name string) bool {
			t := Target{Cluster: name}
			return !s.Authorize(who, p, t).Allowed || s.covering(own, p, t) < 0 || len(narrow) > 0 && s.covering(token, p, t) < 0
		}) {
			roles = append(roles, role)
		}
	}
	return roles
}

// LostKeyAccess says whether a principal has lost the keys of a cluster, and no other was given them in its place.
func (s *Directory) LostKeyAccess(owner, cluster string) bool {
	if s.Principal(owner) == nil || slices.Contains(s.openClusters, cluster) {
		return false
	}
	for name, p := range s.Principals() {
		if (name == owner || !p.IsAdmin()) && s.Authorize(Caller{Name: name, Kind: p.Kind}, PermissionKeys, Target{Cluster: cluster}).Allowed {
			return false
		}
	}
	return true
}

// RenameLosesAccess says whether somebody has the role of one name of a cluster and not that of the other.
func (s *Directory) RenameLosesAccess(has, lacks string) bool {
	for _, p := range s.principals.All() {
		if opens(p.Roles, has) && !opens(p.Roles, lacks) {
			return true
		}
	}
	return slices.Contains(s.openClusters, has)
}
