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
	maxClaim = 255             // bytes; the limit of a subject in OpenID Connect Core 1.0, section 2
	linkWait = 3 * time.Second // for a quorum, at the first sign-in with a login
)

// login is an account at the identity provider, as one ID token describes it.
type login struct {
	Subject string `json:"sub"`
	// Name is the value of the name claim if the provider has verified it.
	Name string `json:"name,omitempty"`
	// UnverifiedNames are names that the account's owner may have chosen. They never grant anything.
	UnverifiedNames []string `json:"hints,omitempty"`
	Groups          []string `json:"groups,omitempty"` // only the groups that have roles
}

// subjectLogin returns the subject in a form that cannot be mistaken for an e-mail address.
func (l login) subjectLogin() string {
	if strings.ContainsAny(l.Subject, "@:") {
		return access.SubjectPrefix + l.Subject
	}
	return l.Subject
}

// String returns the name that events and messages show.
func (l login) String() string { return cmp.Or(l.Name, l.subjectLogin()) }

// login reads an account from the claims of a valid ID token.
func (p *Provider) login(claims map[string]any) (login, error) {
	text := func(claim string) string {
		value, _ := claims[claim].(string)
		if len(value) > maxClaim {
			return ""
		}
		return value
	}
	l := login{Subject: text("sub")}
	if l.Subject == "" {
		return login{}, fmt.Errorf("the `sub` claim of the ID token is missing or longer than %d bytes", maxClaim)
	}
	nameClaim := cmp.Or(p.cfg.UsernameClaim, "email")
	// An "address" without @ could be mistaken for the subject of another account.
	wellFormed := nameClaim != "email" || strings.Contains(text("email"), "@")
	if name := text(nameClaim); wellFormed && verified(claims, nameClaim) && !strings.Contains(name, ":") {
		l.Name = name
	}
	for _, hint := range []string{text(nameClaim), text("email"), text("preferred_username")} {
		if hint != "" && !slices.Contains(l.UnverifiedNames, hint) {
			l.UnverifiedNames = append(l.UnverifiedNames, hint)
		}
	}
	groups, _ := claims[p.cfg.GroupsClaim].([]any)
	for _, g := range groups {
		if group, ok := g.(string); ok && len(p.cfg.GroupRoles[group]) > 0 {
			l.Groups = append(l.Groups, group)
		}
	}
	return l, nil
}

// verificationClaims returns the claims in which providers state that they verified another claim.
func verificationClaims(claim string) []string {
	if claim == "email" {
		// Microsoft Entra ID sends xms_edov, and older Google endpoints send verified_email.
		return []string{"email_verified", "xms_edov", "verified_email"}
	}
	return []string{claim + "_verified"}
}

// verified reports whether the provider states that it verified a claim, and nowhere states
// otherwise. Some providers, such as Amazon Cognito, encode the boolean as a string.
func verified(claims map[string]any, claim string) bool {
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

// principal returns the configured principal of an account, or nil. If the account is not linked
// yet, unlinked is the login by which it was found.
func (p *Provider) principal(l login, s *witness.State) (found *access.Principal, unlinked string) {
	if found = s.PrincipalByAccount(access.AccountID(p.cfg.Issuer, l.Subject)); found != nil {
		return found, ""
	}
	for _, name := range []string{access.SubjectPrefix + l.Subject, l.subjectLogin(), l.Name} {
		if found = s.PrincipalByLogin(name); found != nil && found.LinkedAccount(name) == "" {
			return found, name
		}
	}
	return nil, ""
}

// who returns the configured principal of an account, or a person with the roles of the account's
// groups. A nil provider accepts no account.
func (p *Provider) who(l login, s *witness.State) (access.Caller, bool) {
	if p == nil || l.Subject == "" {
		return access.Caller{}, false
	}
	who := access.Caller{AuthMethod: access.AuthProvider, Accounts: entry.Accounts(access.AccountID(p.cfg.Issuer, l.Subject))}
	if found, _ := p.principal(l, s); found != nil {
		who.Name = found.Name
		who.Kind = found.Kind
		return who, true
	}
	who.Name = access.LoginPrefix + l.String()
	who.Kind = access.KindUser
	// The account may belong to a principal that uses a token and has never signed in.
	for _, hint := range l.UnverifiedNames {
		for _, named := range []*access.Principal{s.PrincipalByLogin(hint), s.Principal(s.UserOf(hint))} {
			if named != nil && len(named.LinkedLogins) == 0 {
				who.Accounts = who.Accounts.With(access.ClaimedAccountID(named.Name))
			}
		}
	}
	for _, group := range l.Groups {
		who.Roles = append(who.Roles, p.cfg.GroupRoles[group]...)
	}
	return who, len(who.Roles) > 0 && s.HasPrincipals()
}

// unknownAccount explains why an account with a valid ID token has no access.
func unknownAccount(l login, s *witness.State) error {
	text := fmt.Sprintf("%s is not the login of any principal, and none of the user's groups has a role", l)
	if s.PrincipalByLogin(l.Name) != nil {
		text = fmt.Sprintf("the login %s is linked to another account at the identity provider", l)
	}
	return errors.New(text + ". An admin can add the login " + access.SubjectPrefix + l.Subject + " to a principal")
}

// link records the first sign-in of an account with a login of a principal. Without a quorum the
// sign-in continues, and a later one records the link.
func (g *Authenticator) link(ctx context.Context, l login) {
	p := g.opts.OIDC
	_, unlinked := p.principal(l, g.opts.Node.State())
	if unlinked == "" || g.opts.IsStale() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, linkWait)
	defer cancel()
	link := access.LinkedLogin{Login: unlinked, Account: access.AccountID(p.cfg.Issuer, l.Subject)}
	res, _ := g.opts.Node.Propose(ctx, access.LinkLogin{LinkedLogin: link, Issuer: p.cfg.Issuer, Subject: l.Subject})
	g.catchUp(ctx, res.Index) // also after a refusal, because another account may have been linked first
}
