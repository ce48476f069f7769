package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// checkPrincipal returns all faults of a principal at once.
func (s *Directory) checkPrincipal(p *Principal) *entry.Error {
	var faults []string
	add := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	if p.Name == AnonymousName || p.Name == BreakGlassName {
		add("%q is reserved and cannot be the name of a principal. Choose another name", p.Name)
	} else if !textutil.IsValidName(p.Name) {
		add("%q is not a valid principal name. Use at most 63 letters, digits, '-', '_' and '.'", p.Name)
	}
	if p.Kind != KindUser && p.Kind != KindServiceAccount {
		add("the kind of a principal must be `%s` or `%s`, not %q", KindUser, KindServiceAccount, p.Kind)
	}
	switch owner := s.Principal(p.Owner); {
	case p.Owner == "":
	case p.Kind != KindServiceAccount:
		add("%q cannot be the owner of %s, because only a service account has an owner", p.Owner, p.Name)
	case owner == nil || owner.Kind != KindUser:
		add("%q cannot be the owner of %s, because the owner must be a configured user", p.Owner, p.Name)
	}
	if len(p.Roles) > maxGrants || len(p.Certificates) > maxAliases || len(p.Logins) > maxAliases {
		add("a principal can have at most %d roles, %d certificates and %d logins", maxGrants, maxAliases, maxAliases)
	}
	for _, g := range p.Roles {
		if why := g.fault(); why != "" {
			add("%s", why)
		}
	}
	for _, name := range p.Certificates {
		if badAlias(name) {
			add("cannot assign the certificate name %q to %s. The name must have 1 to 300 bytes and not be blank", name, p.Name)
		} else if other := s.PrincipalByCertificate(name); other != nil && other.Name != p.Name {
			add("cannot assign the certificate name %q to %s. The name belongs to another principal", name, p.Name)
		}
	}
	if other, taken := s.Lookup.certificates.Get(p.Name); taken && other != p.Name {
		add("the name %q is taken. Certificates with that name already identify principal %s. Choose another name", p.Name, other)
	}
	for _, name := range p.Logins {
		if badAlias(name) {
			add("cannot assign the SSO login %q to %s. The login must have 1 to 300 bytes and not be blank", name, p.Name)
		} else if other := s.PrincipalByLogin(name); other != nil && other.Name != p.Name {
			add("cannot assign the SSO login %q to %s. The login belongs to another principal", name, p.Name)
		}
	}
	if len(faults) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(faults, "; "))
	}
	return nil
}

func badAlias(name string) bool { return strings.TrimSpace(name) == "" || len(name) > 300 }

// fault says what is wrong with a grant, or "".
func (g Grant) fault() string {
	own, ofCluster := g.RoleCluster()
	_, known := roles[g.Role]
	switch {
	case ofCluster && !textutil.IsValidName(own):
		return fmt.Sprintf("role %q does not contain a valid cluster name", g.Role)
	case ofCluster && g != Grant{Role: g.Role, Member: g.Member}:
		return fmt.Sprintf("role %s is already limited to its cluster. The only further limit that it accepts is `member=NAME`", g.Role)
	case !ofCluster && g.Role != RoleAdmin && (!known || g.Role == KindWitness || g.Role == roleCluster):
		return fmt.Sprintf("unknown role %q. Use viewer, operator, approver, fencer, admin, etcd-reader or cluster:NAME", g.Role)
	case g.Role == RoleEtcdReader && (g.Cluster == "" || g.Site+g.Tier != ""):
		return "the role etcd-reader must be limited to one cluster with `cluster=NAME`, and accepts no other scope"
	case g.Member != "" && !ofCluster:
		return fmt.Sprintf("the scope `member=%s` is valid only for the role `cluster:NAME`", textutil.TruncateName(g.Member))
	case g.Member != "" && !textutil.IsValidName(g.Member):
		return fmt.Sprintf("%q is not a valid member name", textutil.TruncateName(g.Member))
	case g.As != "" && g.Role != RoleFencer:
		return fmt.Sprintf("the scope `as=%s` is valid only for the role `fencer`", g.As)
	}
	for _, scope := range [...]string{g.Cluster, g.Site, g.Tier} {
		if scope != "" && !textutil.IsValidName(scope) {
			return fmt.Sprintf("%q is not a valid cluster, site or tier name", scope)
		}
	}
	if len(g.As) > 200 {
		return "the host name in the role scope `as=` must have at most 200 characters"
	}
	return ""
}

func (s *Directory) checkToken(t *Token) *entry.Error {
	isHash := len(t.Hash) == 64 && strings.Trim(t.Hash, "0123456789abcdef") == ""
	switch {
	case !textutil.IsValidName(t.ID) || !isHash || t.ExpiresAt < 0:
		return entry.Errorf(entry.CodeInvalid, "the token was not created, because its ID, hash or expiry time is invalid")
	case len(t.CreatedBy)+len(t.Description) > maxAccessText:
		return entry.Errorf(entry.CodeInvalid, "the token was not created. "+
			"Its description and the name of its creator must have at most %d bytes together", maxAccessText)
	case len(t.Roles) > maxGrants:
		return entry.Errorf(entry.CodeInvalid, "the token was not created, because it has more than %d roles", maxGrants)
	}
	for _, g := range t.Roles {
		if why := g.fault(); why != "" {
			return entry.Errorf(entry.CodeInvalid, "%s", why)
		}
	}
	if len(t.Accounts) > maxAccountsText {
		return entry.Errorf(entry.CodeExhausted, "the token was not created, because too many SSO accounts were involved in creating your credential. "+
			"Every token must record these accounts. Sign in directly with the identity provider and try again")
	}
	if p, _ := s.PrincipalByToken(t.ID); p != nil {
		return entry.Errorf(entry.CodeConflict, "token %s already exists", t.ID)
	}
	return nil
}

func (tx Tx) setBreakGlass(c SetBreakGlassCodes) *entry.Error {
	seen := map[string]bool{}
	for _, g := range c.Codes {
		if !textutil.IsValidName(g.ID) || len(g.Hash) != 64 || seen[g.ID] {
			return entry.Errorf(entry.CodeInvalid, "the list of break-glass codes is invalid")
		}
		seen[g.ID] = true
	}
	if len(c.Codes) > maxBreakGlass || len(c.By) > maxAccessText {
		return entry.Errorf(entry.CodeInvalid, "at most %d break-glass codes are allowed", maxBreakGlass)
	}
	if !tx.State.HasPrincipals() {
		return entry.Refusedf("access.open", "break-glass codes are not needed while access control is disabled. Create an admin first")
	}
	tx.State.breakGlass = slices.Clone(c.Codes)
	for i := range tx.State.breakGlass {
		tx.State.breakGlass[i].Accounts = tx.Accounts()
	}
	tx.Emit(entry.Event{
		Kind: "break-glass-codes", Severity: entry.SeverityWarn,
		Message: message.New("access.break-glass-codes", "codes", len(c.Codes), "by", c.By),
	})
	return nil
}

// useBreakGlass uses up a code and opens the session that it stands for, as a
// principal of its own: two codes are no two persons.
func (tx Tx) useBreakGlass(c UseBreakGlassCode) *entry.Error {
	i := slices.IndexFunc(tx.State.breakGlass, func(g BreakGlassCode) bool { return g.ID == c.ID })
	if i < 0 {
		return entry.Refusedf("access.break-glass", "the break-glass code is wrong or was already used")
	}
	if err := tx.State.checkToken(&c.Token); err != nil {
		return err
	}
	if strings.TrimSpace(c.By) == "" || strings.TrimSpace(c.Reason) == "" || len(c.By)+len(c.Reason)+len(c.Witness)+len(c.Address) > maxAccessText || c.Token.ExpiresAt == 0 {
		return entry.Errorf(entry.CodeInvalid, "your name and a short reason are required to use a break-glass code")
	}
	c.Token.Accounts = tx.State.breakGlass[i].Accounts
	tx.State.breakGlass = slices.Delete(slices.Clone(tx.State.breakGlass), i, i+1)
	p := Principal{Name: BreakGlassName, Kind: KindUser, Roles: []Grant{{Role: RoleAdmin}}, CreatedAt: tx.State.Wall}
	if old := tx.State.Principal(BreakGlassName); old != nil {
		p.Tokens, p.CreatedAt = old.Tokens[max(0, len(old.Tokens)-glassSessions+1):], old.CreatedAt
	}
	c.Token.CreatedAt, c.Token.LastUsedHour = tx.State.Wall, 0
	p.Tokens, p.Version = append(slices.Clone(p.Tokens), c.Token), tx.Entry.Index
	tx.State.storePrincipal(p.Name, &p)
	tx.Emit(entry.Event{
		Kind: "break-glass", Severity: entry.SeverityAlert,
		Message: message.New("access.break-glass",
			"by", c.By, "witness", c.Witness, "address", c.Address, "reason", c.Reason,
			"codes_left", len(tx.State.breakGlass)),
	})
	return nil
}
