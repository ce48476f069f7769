package access

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// These constants limit the size of the replicated access control state.
const (
	// maxPrincipals allows one principal for each cluster that can be configured, plus users.
	maxPrincipals = 25000
	maxTokens     = 50 // per principal
	maxGrants     = 100
	// maxAliases limits the certificate names, and also the logins, of one principal.
	maxAliases         = 20
	maxBreakGlassCodes = 50
	maxTextBytes       = 500
	// maxReportItems limits the logins, and also the denials, that are applied from one activity
	// report.
	maxReportItems        = 100
	maxBreakGlassSessions = 10 // Older sessions are forgotten.
)

// setPrincipal creates or updates a principal. The command's base version must match the stored
// version, so that a concurrent change is not overwritten. An update keeps the principal's tokens
// and history. Creating the first principal enables access control.
func (tx Tx) setPrincipal(cmd SetPrincipal) *entry.Error {
	principal := cmd.Principal
	old := tx.State.Principal(cmd.Principal.Name)
	if err := tx.State.checkPrincipal(&principal); err != nil {
		return err
	}
	switch {
	case old == nil && cmd.BaseVersion != 0:
		return entry.Errorf(entry.CodeConflict, "the user or service account %s no longer exists", principal.Name)
	case old != nil && cmd.BaseVersion != old.Version:
		return entry.Errorf(entry.CodeConflict, "the user or service account %s was changed by another request. "+
			"Review its current settings and try again",
			principal.Name)
	case old == nil && tx.State.principals.Len() >= maxPrincipals:
		return entry.Errorf(entry.CodeExhausted,
			"cannot create another user or service account, because the limit of %d is reached", maxPrincipals)
	}
	isFirstPrincipal := !tx.State.HasPrincipals()
	// The state machine maintains these fields, so the values in the command are ignored.
	principal.Version = tx.Entry.Index
	principal.CreatedAt = tx.State.Wall
	principal.Tokens = nil
	principal.LastUsedHour = 0
	principal.ReviewedAt = 0
	principal.Reviewer = ""
	principal.LinkedLogins = nil
	principal.Issuers = tx.issuersAfterUpdate(old, &principal)
	if cmd.Token != nil && old == nil {
		if err := tx.State.checkToken(cmd.Token); err != nil {
			return err
		}
		token := *cmd.Token
		token.CreatedAt = tx.State.Wall
		token.LastUsedHour = 0
		principal.Tokens = []Token{token}
	}
	var oldRoles message.Message
	if old != nil {
		principal.CreatedAt = old.CreatedAt
		principal.Tokens = old.Tokens
		principal.LastUsedHour = old.LastUsedHour
		principal.ReviewedAt = old.ReviewedAt
		principal.Reviewer = old.Reviewer
		principal.LinkedLogins = old.linksForLogins(principal.Logins)
		oldRoles = old.describeRoles()
	}
	if err := tx.putPrincipal(principal.Name, &principal); err != nil {
		return err
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "principal", Severity: entry.SeverityWarn,
		Message: message.New("access.principal-set",
			"principal", principal.Name, "old_roles", oldRoles, "roles", principal.describeRoles(), "by", cmd.By,
			"reason", tx.ReasonSuffix(cmd.Reason)),
	})
	if isFirstPrincipal {
		tx.exemptActiveClusters()
	}
	return nil
}

// exemptActiveClusters allows anonymous access to the clusters that exist when the first principal
// is created. Their clients have no credentials yet, so rejecting them now would take every
// database down.
func (tx Tx) exemptActiveClusters() {
	open := tx.State.Scopes.ActiveClusterNames()
	tx.State.openClusters = open
	if len(open) > 0 {
		tx.Emit(entry.Event{
			Kind: "access-disabled", Severity: entry.SeverityWarn,
			Message: message.New("access.enabled", "open_clusters", message.JoinFirst(open, 10)),
		})
	}
}

// putPrincipal stores a principal, or removes it if p is nil. It refuses a change that would leave
// no enabled admin, because no user could undo that change.
func (tx Tx) putPrincipal(name string, p *Principal) *entry.Error {
	next := *tx.State
	next.storePrincipal(name, p)
	if next.Lookup.AdminCount == 0 && !tx.State.HasPrincipals() {
		return entry.Refusedf("access.last-admin",
			"the first user or service account must be an admin, because only an admin can create more of them")
	}
	if next.Lookup.AdminCount == 0 {
		return entry.Refusedf("access.last-admin",
			"%s is the last admin and must keep that role. Create another admin first", name)
	}
	tx.State.principals = next.principals
	tx.State.Lookup = next.Lookup
	return nil
}

// removePrincipal removes a principal and its tokens. It refuses to remove the owner of a service
// account, or the last admin.
func (tx Tx) removePrincipal(c RemovePrincipal) *entry.Error {
	if tx.State.Principal(c.Name) == nil {
		return entry.Errorf(entry.CodeNotFound,
			"there is no user or service account %q. List the existing ones with `witnessctl access list`", c.Name)
	}
	for name, p := range tx.State.Principals() {
		if p.Owner == c.Name {
			return entry.Refusedf("access.owner",
				"cannot remove %s, who owns the service account %s. "+
					"Give that service account another owner first", c.Name, name)
		}
	}
	if err := tx.putPrincipal(c.Name, nil); err != nil {
		return err
	}
	tx.Emit(entry.Event{
		Kind: "principal-removed", Severity: entry.SeverityWarn,
		Message: message.New("access.principal-removed",
			"principal", c.Name, "by", c.By, "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

// addToken adds a token to a principal. The token records the identity provider accounts of the
// command's author, who knows its secret. The break-glass principal is reserved for emergency admin
// access, and gets tokens only in exchange for single-use codes.
func (tx Tx) addToken(c AddToken) *entry.Error {
	old := tx.State.Principal(c.Principal)
	if old == nil || c.Principal == BreakGlassName {
		return entry.Errorf(entry.CodeNotFound,
			"there is no user or service account %q. List the existing ones with `witnessctl access list`", c.Principal)
	}
	c.Token.Accounts = tx.Hooks.IssuedAccounts()
	if err := tx.State.checkToken(&c.Token); err != nil {
		return err
	}
	if len(old.Tokens) >= maxTokens {
		return entry.Errorf(entry.CodeExhausted, "account %s has reached the limit of %d tokens. "+
			"Revoke unused tokens first",
			old.Name, maxTokens)
	}
	p := *old
	c.Token.CreatedAt = tx.State.Wall
	c.Token.LastUsedHour = 0
	p.Tokens = append(slices.Clone(old.Tokens), c.Token)
	if err := tx.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	text := message.New("access.token-issued",
		"principal", p.Name, "token", c.Token.ID, "by", c.Token.CreatedBy, "roles", grantNames(c.Token.Roles),
		"reason", tx.ReasonSuffix(c.Token.Description))
	tx.Emit(entry.Event{Kind: "token", Severity: entry.SeverityWarn, Message: text})
	return nil
}

// revokeToken removes a token from the principal that owns it.
func (tx Tx) revokeToken(c RevokeToken) *entry.Error {
	old, _ := tx.State.PrincipalByToken(c.ID)
	if old == nil {
		return entry.Errorf(entry.CodeNotFound,
			"there is no token %q. List the tokens with `witnessctl access token list`", c.ID)
	}
	p := *old
	p.Tokens = slices.DeleteFunc(slices.Clone(old.Tokens), func(t Token) bool { return t.ID == c.ID })
	if err := tx.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	tx.Emit(entry.Event{
		Kind: "token-revoked", Severity: entry.SeverityWarn,
		Message: message.New("access.token-revoked",
			"token", c.ID, "principal", p.Name, "by", c.By, "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

// reviewAccess records the reviewer and the time of an access review in each listed principal. It
// changes nothing if one of the principals does not exist.
func (tx Tx) reviewAccess(c ReviewAccess) *entry.Error {
	switch {
	case len(c.Principals) == 0 || c.By == "":
		return entry.Errorf(entry.CodeInvalid, "the access review was not recorded. "+
			"It must name the reviewer (--by) and at least one reviewed user or service account")
	case len(c.Principals) > maxPrincipals:
		return entry.Errorf(entry.CodeInvalid, "an access review can cover at most %d users and service accounts",
			maxPrincipals)
	case len(c.By)+len(c.Reason) > maxTextBytes:
		return entry.Errorf(entry.CodeInvalid,
			"the reviewer's name and the reason for an access review must not exceed %d bytes in total", maxTextBytes)
	}
	for _, name := range c.Principals {
		if tx.State.Principal(name) == nil {
			return entry.Errorf(entry.CodeNotFound,
				"the user or service account %q does not exist or was removed. Correct or omit the name, and "+
					"repeat the access review", name)
		}
	}
	for _, name := range c.Principals {
		p := *tx.State.Principal(name)
		p.ReviewedAt = tx.State.Wall
		p.Reviewer = c.By
		tx.State.principals = tx.State.principals.Set(name, &p)
	}
	tx.Emit(entry.Event{
		Kind: "access-review",
		Message: message.New("access.reviewed",
			"by", c.By, "principals", message.JoinFirst(c.Principals, 10), "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

// closeClusterAccess ends a cluster's exemption from access control, so that its clients need
// credentials from now on.
func (tx Tx) closeClusterAccess(c CloseClusterAccess) *entry.Error {
	i := slices.Index(tx.State.openClusters, c.Cluster)
	if i < 0 && !tx.State.HasPrincipals() {
		return entry.Errorf(entry.CodeConflict,
			"access control cannot be enforced yet, so nothing was changed. Create an admin with `witnessctl access "+
				"grant` first")
	}
	if i < 0 && slices.Contains(tx.State.Scopes.ActiveClusterNames(), c.Cluster) {
		return entry.Errorf(entry.CodeConflict,
			"nothing was changed, because cluster %q already requires credentials", c.Cluster)
	}
	if i < 0 {
		return entry.Errorf(entry.CodeNotFound, "nothing was changed, because cluster %q was not found", c.Cluster)
	}
	tx.State.openClusters = slices.Delete(slices.Clone(tx.State.openClusters), i, i+1)
	tx.Emit(entry.Event{
		Kind: "access-enforced", Severity: entry.SeverityWarn, Cluster: c.Cluster,
		Message: message.New("access.cluster-closed",
			"cluster", c.Cluster, "by", c.By, "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

// describeRoles returns the principal's roles, and whether it is disabled, for use in events.
func (p *Principal) describeRoles() message.Message {
	return message.New("access.principal-roles", "roles", grantNames(p.Roles), "disabled", p.Disabled)
}
