package access

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// An account at an identity provider is identified by its issuer and subject (OpenID Connect Core
// 1.0, section 5.7). Every other claim can change, or can pass to another account. This file links
// such accounts to principals, and decides whether two actors may be the same person.

// SubjectPrefix marks a login that is the subject of an account, and not an e-mail address.
const SubjectPrefix = "sub:"

// claimedPrefix marks an element of [entry.Accounts] that names a principal. See
// [ClaimedAccountID].
const claimedPrefix = "as:"

// maxAccountsBytes limits the size of the list of accounts that a token inherits.
const maxAccountsBytes = 2000

// AccountID returns the identifier of an account, as an element of [entry.Accounts].
func AccountID(issuer, subject string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", issuer, subject))
	return hex.EncodeToString(sum[:16])
}

// ClaimedAccountID returns the element of [entry.Accounts] for an account whose unverified claims
// name a principal. The element grants nothing. It only prevents the account and the principal from
// counting as two people for an approval.
func ClaimedAccountID(principal string) string { return claimedPrefix + principal }

// LinkedLogin records which account first signed in with a login of a principal.
type LinkedLogin struct {
	Login   string `json:"login"`
	Account string `json:"account"` // see AccountID
}

// LinkLogin links a login of a principal to an account. From then on the account is that principal
// whatever its e-mail address is, and no other account can use the login.
type LinkLogin struct {
	LinkedLogin
	// Issuer is used only in the event.
	Issuer string `json:"issuer"`
	// Subject is used only in the event.
	Subject string `json:"subject"`
}

// CommandName implements [entry.Command].
func (LinkLogin) CommandName() string { return "link-login" }

// LinkedAccount returns the account that a login is linked to, or "".
func (p *Principal) LinkedAccount(login string) string {
	for _, link := range p.LinkedLogins {
		if link.Login == login {
			return link.Account
		}
	}
	return ""
}

// PrincipalByAccount returns the principal that an account is linked to, or nil.
func (s *Directory) PrincipalByAccount(account string) *Principal {
	name, _ := s.Lookup.accounts.Get(account)
	return s.Principal(name)
}

// linkLogin applies a [LinkLogin] command. Repeating an existing link has no effect. The command
// fails if the login or the account already has another link.
func (tx Tx) linkLogin(c LinkLogin) *entry.Error {
	old := tx.State.PrincipalByLogin(c.Login)
	switch {
	case old == nil || !textutil.IsValidName(c.Account):
		return entry.Errorf(entry.CodeNotFound,
			"no Quorate user has the SSO login %q. Ask an admin to grant access to this login",
			textutil.TruncateName(c.Login))
	case old.LinkedAccount(c.Login) == c.Account:
		return nil
	case old.LinkedAccount(c.Login) != "":
		return entry.Errorf(entry.CodeConflict, "the login %q is already linked to a different SSO account. Someone "+
			"else may have had this login before you. Ask an admin to check who owns the login",
			c.Login)
	case tx.State.PrincipalByAccount(c.Account) != nil:
		return entry.Errorf(entry.CodeConflict, "cannot sign in as %q. Your identity provider account is already "+
			"linked to another login name in Quorate. If your account was renamed, ask an admin to update the SSO "+
			"login of your Quorate user",
			c.Login)
	}
	p := *old
	p.LinkedLogins = append(slices.Clone(old.LinkedLogins), c.LinkedLogin)
	tx.State.storePrincipal(p.Name, &p)
	tx.Emit(entry.Event{
		Kind: "login-linked",
		Message: message.New("access.login-linked",
			"login", c.Login, "principal", p.Name, "subject", textutil.TruncateName(c.Subject),
			"issuer", textutil.TruncateName(c.Issuer), "account", c.Account),
	})
	return nil
}

// linksForLogins returns the principal's links whose login is in logins. It is used to drop the
// links of removed logins when a principal is updated.
func (p *Principal) linksForLogins(logins []string) (kept []LinkedLogin) {
	for _, link := range p.LinkedLogins {
		if slices.Contains(logins, link.Login) {
			kept = append(kept, link)
		}
	}
	return kept
}

// WithLinkedAccounts returns a set of accounts together with the accounts that are linked to a
// principal, and with the principal's issuers.
func (s *Directory) WithLinkedAccounts(accounts entry.Accounts, principal string) entry.Accounts {
	if p := s.Principal(principal); p != nil {
		for _, link := range p.LinkedLogins {
			accounts = accounts.With(link.Account)
		}
		if p.Issuers != "" {
			accounts = accounts.With(p.Issuers.List()...)
		}
	}
	return accounts
}

// MayBeSameUser reports whether two actors may be one person, for the rule that an approval needs a
// second person. If the names of the actors do not make a match obvious, the message explains it.
//
// Doubt counts as a match. A wrong match only requires another approver, whereas a missed match
// lets one person power off a primary alone. The user of an emergency (break-glass) code could be
// anyone, and so matches every actor.
func (s *Directory) MayBeSameUser(a, b entry.Actor) (same bool, why message.Message) {
	if a.Principal == BreakGlassName || b.Principal == BreakGlassName {
		return true, message.New("approval.break-glass")
	}
	namesA, accountsA := s.possibleIdentities(a)
	namesB, accountsB := s.possibleIdentities(b)
	if haveCommonElement(accountsA, accountsB) {
		return true, message.New("approval.same-account")
	}
	// LoginPrefix marks a user who is known only to the identity provider. Two such users with
	// similar addresses, such as ann@a.example and ann@b.example, are two people.
	if strings.HasPrefix(a.Principal, LoginPrefix) && strings.HasPrefix(b.Principal, LoginPrefix) {
		return strings.EqualFold(a.Principal, b.Principal), message.None
	}
	return haveCommonElement(namesA, namesB), message.None
}

// possibleIdentities returns the names of the users that an actor may be, and their identity
// provider accounts. It considers the actor's principal, the owner of that principal, the user on
// whose behalf the actor acts, and the principals that the actor's unverified claims name.
func (s *Directory) possibleIdentities(a entry.Actor) (names, accounts []string) {
	principals := []string{a.Principal, a.OnBehalfOf}
	if p := s.Principal(a.Principal); p != nil {
		principals = append(principals, p.Owner)
	}
	if p := s.PrincipalByLogin(a.OnBehalfOf); p != nil {
		principals = append(principals, p.Name)
	}
	all := a.Accounts
	for _, name := range principals {
		if name != "" {
			// UserOf reduces the name to that of the person: it maps a service account to its
			// owner, and drops the domain of an e-mail address.
			names = append(names, s.UserOf(name))
			all = s.WithLinkedAccounts(all, name)
		}
	}
	for _, element := range all.List() {
		if name, claimed := strings.CutPrefix(element, claimedPrefix); claimed {
			names = append(names, s.UserOf(name))
		} else if !isIssuer(element) {
			accounts = append(accounts, element)
		}
	}
	return names, accounts
}

func haveCommonElement(a, b []string) bool {
	return slices.ContainsFunc(a, func(element string) bool { return slices.Contains(b, element) })
}
