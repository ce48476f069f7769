package authn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// maxClaimBytes is the limit for a subject in OpenID Connect Core 1.0, section 2.
	maxClaimBytes = 255
	// linkQuorumTimeout is how long the first sign-in with a login waits for a quorum.
	linkQuorumTimeout = 3 * time.Second
)

// oidcAccount is an account at the identity provider, as one ID token describes it.
type oidcAccount struct {
	Subject string `json:"sub"`
	// Name is the value of the name claim if the provider has verified it.
	Name string `json:"name,omitempty"`
	// UnverifiedNames are names that the account's owner may have chosen. They never grant
	// anything.
	UnverifiedNames []string `json:"hints,omitempty"`
	// Groups lists only those of the account's groups that have roles.
	Groups []string `json:"groups,omitempty"`
}

// subjectLogin returns the subject in a form that cannot be mistaken for an e-mail address.
func (account oidcAccount) subjectLogin() string {
	if strings.ContainsAny(account.Subject, "@:") {
		return access.SubjectPrefix + account.Subject
	}
	return account.Subject
}

// String returns the name that events and messages show.
func (account oidcAccount) String() string {
	if account.Name != "" {
		return account.Name
	}
	return account.subjectLogin()
}

// accountFromClaims builds an account from the claims of a valid ID token. It sets Name only if the
// provider has verified the name claim. It returns an error if the subject is missing or too long.
func (p *Provider) accountFromClaims(claims map[string]any) (oidcAccount, error) {
	stringClaim := func(claim string) string {
		value, _ := claims[claim].(string)
		if len(value) > maxClaimBytes {
			return ""
		}
		return value
	}
	account := oidcAccount{Subject: stringClaim("sub")}
	if account.Subject == "" {
		return oidcAccount{}, fmt.Errorf("the `sub` claim of the ID token is missing or longer than %d bytes",
			maxClaimBytes)
	}
	nameClaim := cmp.Or(p.cfg.UsernameClaim, "email")
	// An "address" without @ could be mistaken for the subject of another account.
	wellFormed := nameClaim != "email" || strings.Contains(stringClaim("email"), "@")
	name := stringClaim(nameClaim)
	if wellFormed && isClaimVerified(claims, nameClaim) && !strings.Contains(name, ":") {
		account.Name = name
	}
	for _, hint := range []string{stringClaim(nameClaim), stringClaim("email"), stringClaim("preferred_username")} {
		if hint != "" && !slices.Contains(account.UnverifiedNames, hint) {
			account.UnverifiedNames = append(account.UnverifiedNames, hint)
		}
	}
	groups, _ := claims[p.cfg.GroupsClaim].([]any)
	for _, g := range groups {
		if group, ok := g.(string); ok && len(p.cfg.GroupRoles[group]) > 0 {
			account.Groups = append(account.Groups, group)
		}
	}
	return account, nil
}

// verificationClaims returns the claims in which providers state that they verified another claim.
func verificationClaims(claim string) []string {
	if claim == "email" {
		// Microsoft Entra ID sends xms_edov, and older Google endpoints send verified_email.
		return []string{"email_verified", "xms_edov", "verified_email"}
	}
	return []string{claim + "_verified"}
}

// isClaimVerified reports whether the provider states that it verified a claim, and nowhere states
// otherwise. Some providers, such as Amazon Cognito, encode the boolean as a string.
func isClaimVerified(claims map[string]any, claim string) bool {
	stated := false
	for _, name := range verificationClaims(claim) {
		value, present := claims[name]
		if !present {
			continue
		}
		switch v := value.(type) {
		case bool:
			stated = v
		case string:
			stated = strings.EqualFold(v, "true") || v == "1"
		case float64:
			stated = v == 1
		default:
			stated = false
		}
		if !stated {
			return false
		}
	}
	return stated
}

// findPrincipal returns the configured principal of an account, or nil. It looks for a principal
// that is linked to the account, and then for one that has the account's subject or verified name
// as a login that is not linked yet. In the second case, unlinked is that login.
func (p *Provider) findPrincipal(account oidcAccount, s *witness.State) (found *access.Principal, unlinked string) {
	if found = s.PrincipalByAccount(access.AccountID(p.cfg.Issuer, account.Subject)); found != nil {
		return found, ""
	}
	for _, name := range []string{access.SubjectPrefix + account.Subject, account.subjectLogin(), account.Name} {
		if found = s.PrincipalByLogin(name); found != nil && found.LinkedAccount(name) == "" {
			return found, name
		}
	}
	return nil, ""
}

// callerForAccount returns the caller for an account: its configured principal, or else a user with
// the roles of the account's groups. It returns false if the account has neither. Group roles count
// only once a principal is configured. A nil Provider accepts no account.
func (p *Provider) callerForAccount(account oidcAccount, s *witness.State) (access.Caller, bool) {
	if p == nil || account.Subject == "" {
		return access.Caller{}, false
	}
	caller := access.Caller{
		AuthMethod: access.AuthProvider,
		Accounts:   entry.Accounts(access.AccountID(p.cfg.Issuer, account.Subject)),
	}
	if found, _ := p.findPrincipal(account, s); found != nil {
		caller.Name = found.Name
		caller.Kind = found.Kind
		return caller, true
	}
	caller.Name = access.LoginPrefix + account.String()
	caller.Kind = access.KindUser
	// The account may belong to a principal that uses a token and has never signed in. Record that
	// possibility, so that the two do not count as two people for an approval. These additional
	// elements of Accounts grant no access.
	for _, hint := range account.UnverifiedNames {
		for _, named := range []*access.Principal{s.PrincipalByLogin(hint), s.Principal(s.UserOf(hint))} {
			if named != nil && len(named.LinkedLogins) == 0 {
				caller.Accounts = caller.Accounts.With(access.ClaimedAccountID(named.Name))
			}
		}
	}
	for _, group := range account.Groups {
		caller.Roles = append(caller.Roles, p.cfg.GroupRoles[group]...)
	}
	return caller, len(caller.Roles) > 0 && s.HasPrincipals()
}

// newUnknownAccountError explains why an account with a valid ID token has no access.
func newUnknownAccountError(account oidcAccount, s *witness.State) error {
	text := fmt.Sprintf("%s is not the login of any Quorate user. None of your SSO groups has a role in "+
		"Quorate either", account)
	if s.PrincipalByLogin(account.Name) != nil {
		text = fmt.Sprintf("the login %s is already linked to a different SSO account. Your account may have "+
			"been recreated, or someone else may have had this login before you", account)
	}
	return errors.New(
		text + ". To grant access, an admin can add your SSO account " +
			"ID " + access.SubjectPrefix + account.Subject + " to the logins of a Quorate user",
	)
}

// linkAccount links an account to a principal's login at the account's first sign-in, so that no
// other account can use that login. Without a quorum the sign-in continues, and a later sign-in
// records the link.
func (g *Authenticator) linkAccount(ctx context.Context, account oidcAccount) {
	p := g.opts.OIDC
	_, unlinked := p.findPrincipal(account, g.opts.Node.State())
	if unlinked == "" || g.opts.IsStale() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, linkQuorumTimeout)
	defer cancel()
	link := access.LinkedLogin{Login: unlinked, Account: access.AccountID(p.cfg.Issuer, account.Subject)}
	res, _ := g.opts.Node.Propose(ctx, access.LinkLogin{
		LinkedLogin: link,
		Issuer:      p.cfg.Issuer,
		Subject:     account.Subject,
	})
	// Wait after a rejection too, because another account may have been linked first.
	g.waitForApply(ctx, res.Index)
}
