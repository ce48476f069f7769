package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Credential returns the data that [Directory.Reauthorize] needs to authorize the caller again
// later.
func (caller Caller) Credential() entry.Credential {
	c := entry.Credential{Token: caller.TokenID, AccessControlDisabled: caller.AuthDisabled}
	// The anonymous caller's roles are not stored. They depend on which clusters allow anonymous
	// access at the time of the later check.
	if caller.Name == AnonymousName {
		return c
	}
	for _, g := range caller.Roles {
		c.Roles = append(c.Roles, g.String())
	}
	return c
}

// TargetOf returns the target of a required permission.
func TargetOf(need entry.RequiredPermission) Target {
	return Target{Cluster: need.Cluster, Host: need.Host, Requester: need.Requester}
}

// Reauthorize returns an error unless a principal, with the credential that it presented earlier,
// still has all the required permissions. This prevents a pending request or plan step from
// starting after its author's access was revoked or has expired. Work that has no principal, and
// was not requested while access control was disabled, was started by the witnesses and always
// passes.
//
// Reauthorize runs inside Apply, where all witnesses must get the same result. A change to the
// table of roles therefore needs a new feature level (the version of the state machine's rules).
func (s *Directory) Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error {
	if principal == "" && !c.AccessControlDisabled {
		return nil
	}
	if s.isTokenExpired(c.Token) {
		return entry.Refuse("access.expired",
			message.New("access.token-expired", "token", c.Token, "principal", principal))
	}
	caller := s.restoreCaller(principal, c)
	for _, need := range needs {
		if decision := s.Authorize(caller, Permission(need.Permission), TargetOf(need)); !decision.Allowed {
			return entry.Refuse(decision.Rule, message.New("access.permission-lost",
				"principal", principal, "permission", need.Permission, "host", need.Host,
				"cluster", need.Cluster))
		}
	}
	return nil
}

// isTokenExpired reports whether the token with the given ID has expired by the replicated wall
// clock. It returns false for an unknown token, which Authorize rejects as revoked.
func (s *Directory) isTokenExpired(id string) bool {
	if id == "" {
		return false
	}
	_, token := s.PrincipalByToken(id)
	return token != nil && token.ExpiresAt != 0 && s.Wall >= token.ExpiresAt
}

// restoreCaller rebuilds the caller from a stored credential and the current state. A configured
// principal gets its current roles. Any other named caller keeps the roles that were stored in the
// credential.
func (s *Directory) restoreCaller(principal string, c entry.Credential) Caller {
	if principal == "" || principal == AnonymousName {
		caller, _ := s.AnonymousCaller()
		return caller
	}
	if p := s.Principal(principal); p != nil {
		return Caller{Name: p.Name, Kind: p.Kind, TokenID: c.Token}
	}
	caller := Caller{Name: principal, Kind: KindUser}
	for _, text := range c.Roles {
		if g, err := ParseGrant(text); err == nil {
			caller.Roles = append(caller.Roles, g)
		}
	}
	return caller
}
