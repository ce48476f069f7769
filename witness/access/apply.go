package access

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Limits of what is kept about access.
const (
	maxPrincipals = 25000 // one for each cluster that may be declared, and people
	maxTokens     = 50    // of one principal
	maxGrants     = 100
	maxAliases    = 20 // certificates or logins of one principal
	maxBreakGlass = 50
	maxAccessText = 500
	maxReported   = 100 // items of a report
	glassSessions = 10  // that are remembered
)

func (tx Tx) setPrincipal(c SetPrincipal) *entry.Error {
	p, old := c.Principal, tx.State.Principal(c.Principal.Name)
	if err := tx.State.checkPrincipal(&p); err != nil {
		return err
	}
	switch {
	case old == nil && c.BaseVersion != 0:
		return entry.Errorf(entry.CodeConflict, "principal %s no longer exists", p.Name)
	case old != nil && c.BaseVersion != old.Version:
		return entry.Errorf(entry.CodeConflict, "principal %s was changed by another request. Check it and try again", p.Name)
	case old == nil && tx.State.principals.Len() >= maxPrincipals:
		return entry.Errorf(entry.CodeExhausted, "cannot create the principal, because the limit of %d principals is reached", maxPrincipals)
	}
	first := !tx.State.HasPrincipals()
	p.Version, p.CreatedAt, p.Tokens, p.LastUsedHour, p.ReviewedAt, p.Reviewer = tx.Entry.Index, tx.State.Wall, nil, 0, 0, ""
	p.LinkedLogins = nil
	if c.Token != nil && old == nil {
		if err := tx.State.checkToken(c.Token); err != nil {
			return err
		}
		t := *c.Token
		t.CreatedAt, t.LastUsedHour = tx.State.Wall, 0
		p.Tokens = []Token{t}
	}
	var before message.Message
	if old != nil {
		p.CreatedAt, p.Tokens, p.LastUsedHour, p.ReviewedAt, p.Reviewer = old.CreatedAt, old.Tokens, old.LastUsedHour, old.ReviewedAt, old.Reviewer
		p.LinkedLogins = old.linksFor(p.Logins)
		before = old.describe()
	}
	if err := tx.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "principal", Severity: entry.SeverityWarn,
		Message: message.New("access.principal-set",
			"principal", p.Name, "old_roles", before, "roles", p.describe(), "by", c.By,
			"reason", tx.ReasonSuffix(c.Reason)),
	})
	if first {
		tx.firstPrincipal()
	}
	return nil
}

// firstPrincipal keeps the clusters that run open: they were told of no
// principal, and to refuse their programs now would take every database down.
func (tx Tx) firstPrincipal() {
	open := tx.State.Scopes.ActiveClusterNames()
	tx.State.openClusters = open
	if len(open) > 0 {
		tx.Emit(entry.Event{
			Kind: "access-disabled", Severity: entry.SeverityWarn,
			Message: message.New("access.enabled", "open_clusters", message.JoinFirst(open, 10)),
		})
	}
}

// putPrincipal replaces a principal, or drops it if p is nil. The last admin
// stays: nobody could undo it.
func (tx Tx) putPrincipal(name string, p *Principal) *entry.Error {
	next := *tx.State
	next.storePrincipal(name, p)
	if next.Lookup.AdminCount == 0 && !tx.State.HasPrincipals() {
		return entry.Refusedf("access.last-admin", "the first principal must be an admin, because only an admin can create further principals")
	}
	if next.Lookup.AdminCount == 0 {
		return entry.Refusedf("access.last-admin", "%s is the last admin and must keep that role. Create another admin first", name)
	}
	tx.State.principals, tx.State.Lookup = next.principals, next.Lookup
	return nil
}

func (tx Tx) dropPrincipal(c RemovePrincipal) *entry.Error {
	if tx.State.Principal(c.Name) == nil {
		return entry.Errorf(entry.CodeNotFound, "there is no principal %q. List the principals with `witnessctl access list`", c.Name)
	}
	for name, p := range tx.State.Principals() {
		if p.Owner == c.Name {
			return entry.Refusedf("access.owner", "cannot remove %s, who owns the service account %s. Assign another owner first", c.Name, name)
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

func (tx Tx) addToken(c AddToken) *entry.Error {
	old := tx.State.Principal(c.Principal)
	if old == nil || c.Principal == BreakGlassName {
		return entry.Errorf(entry.CodeNotFound, "there is no principal %q. List the principals with `witnessctl access list`", c.Principal)
	}
	c.Token.Accounts = tx.Accounts()
	if err := tx.State.checkToken(&c.Token); err != nil {
		return err
	}
	if len(old.Tokens) >= maxTokens {
		return entry.Errorf(entry.CodeExhausted, "%s has reached the limit of %d tokens. Revoke unused tokens first", old.Name, maxTokens)
	}
	p := *old
	c.Token.CreatedAt, c.Token.LastUsedHour = tx.State.Wall, 0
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

func (tx Tx) dropToken(c RevokeToken) *entry.Error {
	old, _ := tx.State.PrincipalByToken(c.ID)
	if old == nil {
		return entry.Errorf(entry.CodeNotFound, "there is no token %q. List the tokens with `witnessctl access token list`", c.ID)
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

func (tx Tx) reviewAccess(c ReviewAccess) *entry.Error {
	switch {
	case len(c.Principals) == 0 || c.By == "":
		return entry.Errorf(entry.CodeInvalid, "an access review must name the reviewer and at least one principal")
	case len(c.Principals) > maxPrincipals:
		return entry.Errorf(entry.CodeInvalid, "an access review can cover at most %d principals", maxPrincipals)
	case len(c.By)+len(c.Reason) > maxAccessText:
		return entry.Errorf(entry.CodeInvalid,
			"the reviewer and the reason of an access review must have at most %d bytes together", maxAccessText)
	}
	for _, name := range c.Principals {
		if tx.State.Principal(name) == nil {
			return entry.Errorf(entry.CodeNotFound, "principal %q does not exist or was removed. Start the review again", name)
		}
	}
	for _, name := range c.Principals {
		p := *tx.State.Principal(name)
		p.ReviewedAt, p.Reviewer = tx.State.Wall, c.By
		tx.State.principals = tx.State.principals.Set(name, &p)
	}
	tx.Emit(entry.Event{
		Kind: "access-review",
		Message: message.New("access.reviewed",
			"by", c.By, "principals", message.JoinFirst(c.Principals, 10), "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

func (tx Tx) closeCluster(c CloseClusterAccess) *entry.Error {
	i := slices.Index(tx.State.openClusters, c.Cluster)
	if i < 0 {
		return entry.Errorf(entry.CodeNotFound, "cluster %q has no exemption from access control, so nothing was changed", c.Cluster)
	}
	tx.State.openClusters = slices.Delete(slices.Clone(tx.State.openClusters), i, i+1)
	tx.Emit(entry.Event{
		Kind: "access-enforced", Severity: entry.SeverityWarn, Cluster: c.Cluster,
		Message: message.New("access.cluster-closed",
			"cluster", c.Cluster, "by", c.By, "reason", tx.ReasonSuffix(c.Reason)),
	})
	return nil
}

func (p *Principal) describe() message.Message {
	return message.New("access.principal-roles", "roles", grantNames(p.Roles), "disabled", p.Disabled)
}
