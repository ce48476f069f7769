package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Credential returns what [Directory.Reauthorize] needs to authorize the caller again later.
func (who Caller) Credential() entry.Credential {
	c := entry.Credential{Token: who.TokenID, AccessControlDisabled: who.AuthDisabled}
	if who.Name == AnonymousName { // Its roles follow from the clusters that are open at the time.
		return c
	}
	for _, g := range who.Roles {
		c.Roles = append(c.Roles, g.String())
	}
	return c
}

// TargetOf returns the target of a required permission.
func TargetOf(need entry.RequiredPermission) Target {
	return Target{Cluster: need.Cluster, Host: need.Host, Requester: need.Requester}
}

// Reauthorize returns a refusal unless a principal, with the credential that it presented earlier, has
// all the required permissions now. Work without a principal and without an open credential was
// started by the witnesses, and always passes.
//
// Recheck runs inside Apply, so a change to the table of roles needs a new feature level.
func (s *Directory) Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error {
	if principal == "" && !c.AccessControlDisabled {
		return nil
	}
	if s.tokenExpired(c.Token) {
		return entry.Refuse("access.expired", message.New("access.token-expired", "token", c.Token, "principal", principal))
	}
	who := s.restore(principal, c)
	for _, need := range needs {
		if permit := s.Authorize(who, Permission(need.Permission), TargetOf(need)); !permit.Allowed {
			return entry.Refuse(permit.Rule, message.New("access.permission-lost",
				"principal", principal, "permission", need.Permission, "host", need.Host,
				"cluster", need.Cluster))
		}
	}
	return nil
}

func (s *Directory) tokenExpired(id string) bool {
	if id == "" {
		return false
	}
	_, token := s.PrincipalByToken(id)
	return token != nil && token.ExpiresAt != 0 && s.Wall >= token.ExpiresAt
}

// restore returns the caller that a stored credential stands for in the current state.
func (s *Directory) restore(principal string, c entry.Credential) Caller {
	if principal == "" || principal == AnonymousName {
		who, _ := s.AnonymousCaller()
		return who
	}
	if p := s.Principal(principal); p != nil {
		return Caller{Name: p.Name, Kind: p.Kind, TokenID: c.Token}
	}
	who := Caller{Name: principal, Kind: KindUser}
	for _, text := range c.Roles {
		if g, err := ParseGrant(text); err == nil {
			who.Roles = append(who.Roles, g)
		}
	}
	return who
}
