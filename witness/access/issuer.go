package access

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Only admins change the configuration, and an admin can also issue credentials in any other name.
// An approval of a configuration change would therefore be worthless if only the names of the author
// and the approver had to differ. So each credential records its issuers: the user who issued it,
// and the issuers of the credential which that user presented. An issuer may have kept a copy.

// These prefixes mark the elements of [entry.Accounts] that name an issuer.
const (
	issuerPrefix = "issuer:"
	// lateIssuerPrefix marks, in addition, an issuer who acted while changes required approval.
	lateIssuerPrefix = "late-issuer:"
)

// IssuedAccounts returns the accounts to record in a credential that the sender of a command issues.
// who may be nil. requiresApproval is true if configuration changes currently require approval.
func (s *Directory) IssuedAccounts(who *entry.Attribution, requiresApproval bool) entry.Accounts {
	if who == nil {
		return ""
	}
	issuers := []string{who.Principal}
	if who.Principal == BreakGlassName {
		issuers = append(issuers, who.By)
	}
	accounts := who.Accounts
	for _, name := range issuers {
		if name == "" {
			continue
		}
		accounts = accounts.With(issuerPrefix + toElement(s.UserOf(name)))
		if requiresApproval {
			accounts = accounts.With(lateIssuerPrefix + toElement(s.UserOf(name)))
		}
	}
	return accounts
}

// toElement removes the white space from a name, because spaces separate the elements of a set.
func toElement(name string) string { return strings.Join(strings.Fields(name), "") }

// isIssuer reports whether an element of [entry.Accounts] names an issuer.
func isIssuer(element string) bool {
	return strings.HasPrefix(element, issuerPrefix) || strings.HasPrefix(element, lateIssuerPrefix)
}

// issuersAfterUpdate returns [Principal.Issuers] for a principal that the current entry creates or
// updates. old is nil for a new principal.
//
// While changes require approval, the author of the update becomes an issuer if the update determines
// who can act as the principal. For example, the author could add a login of their own.
func (tx Tx) issuersAfterUpdate(old, next *Principal) entry.Accounts {
	var issuers entry.Accounts
	if old != nil {
		issuers = old.Issuers
	}
	if !tx.Hooks.RequiresChangeApproval() || old != nil && !changesIdentity(old, next) {
		return issuers
	}
	isAccount := func(element string) bool { return !isIssuer(element) }
	return issuers.With(slices.DeleteFunc(tx.Hooks.IssuedAccounts().List(), isAccount)...)
}

// changesIdentity reports whether an update gives a principal another kind or owner, or a new login
// or certificate name.
func changesIdentity(old, next *Principal) bool {
	gains := func(before, after []string) bool {
		return slices.ContainsFunc(after, func(name string) bool { return !slices.Contains(before, name) })
	}
	gainsAlias := gains(old.Logins, next.Logins) || gains(old.Certificates, next.Certificates)
	return gainsAlias || old.Kind != next.Kind || old.Owner != next.Owner
}

// MayBeControlledByOneUser is a stricter form of [Directory.MayBeSameUser] for configuration changes.
// It also reports a match if one actor is an issuer of the other's credential, or if one user has
// issued both credentials while changes required approval.
//
// A common issuer from before that time is no match. Otherwise the first admin of an installation,
// from whom all credentials descend, would make every approval impossible.
func (s *Directory) MayBeControlledByOneUser(a, b entry.Actor) (same bool, why message.Message) {
	if same, why = s.MayBeSameUser(a, b); same {
		return true, why
	}
	namesA, _ := s.possibleIdentities(a)
	namesB, _ := s.possibleIdentities(b)
	accountsA := s.WithLinkedAccounts(a.Accounts, a.Principal).List()
	accountsB := s.WithLinkedAccounts(b.Accounts, b.Principal).List()
	if name, found := findIssuer(namesA, accountsB); found {
		return true, message.New("approval.issued-credential", "issuer", name, "principal", b.Principal)
	}
	if name, found := findIssuer(namesB, accountsA); found {
		return true, message.New("approval.issued-credential", "issuer", name, "principal", a.Principal)
	}
	for _, element := range accountsA {
		if name, isLate := strings.CutPrefix(element, lateIssuerPrefix); isLate && slices.Contains(accountsB, element) {
			return true, message.New("approval.common-issuer", "issuer", name)
		}
	}
	return false, message.None
}

// findIssuer returns the first of the users who is an issuer in accounts.
func findIssuer(users, accounts []string) (name string, found bool) {
	for _, user := range users {
		if slices.Contains(accounts, issuerPrefix+toElement(user)) {
			return user, true
		}
	}
	return "", false
}
