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

// A person at an identity provider is the pair of issuer and subject (OpenID Connect Core 1.0,
// section 5.7). Every other claim can change, or can pass to another account. This file links such
// accounts to principals, and decides whether two actors may be the same person.

// SubjectPrefix marks a login that is the subject of an account, and not an e-mail address.
const SubjectPrefix = "sub:"

// claimedPrefix marks an element of [entry.Accounts] that names a principal. See [Claimed].
const claimedPrefix = "as:"

// maxAccountsText limits the accounts that a token inherits, in bytes.
const maxAccountsText = 2000

// AccountID returns the identifier of an account, as an element of [entry.Accounts].
func AccountID(issuer, subject string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", issuer, subject))
	return hex.EncodeToString(sum[:16])
}

// ClaimedAccountID returns the element of [entry.Accounts] for an account whose unverified claims name a
// principal. It grants nothing. It only stops the two from counting as two people.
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
	Issuer  string `json:"issuer"`  // for the event
	Subject string `json:"subject"` // for the event
}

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

func (tx Tx) linkLogin(c LinkLogin) *entry.Error {
	old := tx.State.PrincipalByLogin(c.Login)
	switch {
	case old == nil || !textutil.IsValidName(c.Account):
		return entry.Errorf(entry.CodeNotFound, "no principal has the SSO login %q", textutil.TruncateName(c.Login))
	case old.LinkedAccount(c.Login) == c.Account:
		return nil
	case old.LinkedAccount(c.Login) != "":
		return entry.Errorf(entry.CodeConflict, "cannot link the SSO login %q to this identity provider account. "+
			"The login is already linked to another account", c.Login)
	case tx.State.PrincipalByAccount(c.Account) != nil:
		return entry.Errorf(entry.CodeConflict, "cannot link the SSO login %q to this identity provider account. "+
			"The account is already linked to another login", c.Login)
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

// linksFor returns the links of p whose logins are in a new list of logins.
func (p *Principal) linksFor(logins []string) (kept []LinkedLogin) {
	for _, link := range p.LinkedLogins {
		if slices.Contains(logins, link.Login) {
			kept = append(kept, link)
		}
	}
	return kept
}

// WithLinkedAccounts returns a set of accounts together with the accounts that are linked to a principal.
func (s *Directory) WithLinkedAccounts(accounts entry.Accounts, principal string) entry.Accounts {
	if p := s.Principal(principal); p != nil {
		for _, link := range p.LinkedLogins {
			accounts = accounts.With(link.Account)
		}
	}
	return accounts
}

// MayBeSameUser reports whether two actors may be one person. If the names of the actors do not make
// that obvious, why explains it. A wrong match only requires another approver, whereas a missed
// match lets one person power off a primary alone, so doubt counts as a match.
func (s *Directory) MayBeSameUser(a, b entry.Actor) (same bool, why message.Message) {
	if a.Principal == BreakGlassName || b.Principal == BreakGlassName {
		return true, message.New("approval.break-glass")
	}
	namesA, accountsA := s.identities(a)
	namesB, accountsB := s.identities(b)
	if overlap(accountsA, accountsB) {
		return true, message.New("approval.same-account")
	}
	// Two accounts with similar addresses, such as ann@a.example and ann@b.example, are two people.
	if strings.HasPrefix(a.Principal, LoginPrefix) && strings.HasPrefix(b.Principal, LoginPrefix) {
		return strings.EqualFold(a.Principal, b.Principal), message.None
	}
	return overlap(namesA, namesB), message.None
}

// identities returns the names of the people that an actor may be, and their accounts.
func (s *Directory) identities(a entry.Actor) (names, accounts []string) {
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
			names = append(names, s.UserOf(name))
			all = s.WithLinkedAccounts(all, name)
		}
	}
	for _, element := range all.List() {
		if name, claimed := strings.CutPrefix(element, claimedPrefix); claimed {
			names = append(names, s.UserOf(name))
		} else {
			accounts = append(accounts, element)
		}
	}
	return names, accounts
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(element string) bool { return slices.Contains(b, element) })
}
