package access

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// checkPrincipal validates a principal, and returns one error that lists all problems. Its name,
// certificate names and logins must not identify another principal.
func (s *Directory) checkPrincipal(p *Principal) *entry.Error {
	var problems []string
	addProblem := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	if p.Name == AnonymousName || p.Name == BreakGlassName {
		addProblem("%q is reserved and cannot be the name of a user or service account. Choose another name", p.Name)
	} else if !textutil.IsValidName(p.Name) {
		addProblem("%q is not a valid name for a user or service account. Use at most 63 letters, digits, '-', "+
			"'_' and '.'", p.Name)
	}
	if p.Kind != KindUser && p.Kind != KindServiceAccount {
		addProblem("the kind of account must be `%s` or `%s`, not %q", KindUser, KindServiceAccount, p.Kind)
	}
	switch owner := s.Principal(p.Owner); {
	case p.Owner == "":
	case p.Kind != KindServiceAccount:
		addProblem("%q cannot be the owner of user %s. Only a service account can have an owner", p.Owner, p.Name)
	case owner == nil || owner.Kind != KindUser:
		addProblem("%q cannot be the owner of service account %s. "+
			"The owner must be an existing human user", p.Owner, p.Name)
	}
	if len(p.Roles) > maxGrants || len(p.Certificates) > maxAliases || len(p.Logins) > maxAliases {
		addProblem("a user or service account can have at most %d roles, %d certificates and %d logins",
			maxGrants, maxAliases, maxAliases)
	}
	for _, g := range p.Roles {
		if err := g.validate(); err != nil {
			addProblem("%s", err.Error())
		}
	}
	for _, name := range p.Certificates {
		if isInvalidAlias(name) {
			addProblem("cannot assign the certificate name %q to %s. "+
				"The name must have 1 to 300 bytes and not be blank", name, p.Name)
		} else if other := s.PrincipalByCertificate(name); other != nil && other.Name != p.Name {
			addProblem("cannot assign the certificate name %q to %s. "+
				"The name belongs to another user or service account",
				name, p.Name)
		}
	}
	if other, taken := s.Lookup.certificates.Get(p.Name); taken && other != p.Name {
		addProblem("the name %q is taken. Certificates with that name already identify the user or "+
			"service account %s. "+
			"Choose another name", p.Name, other)
	}
	for _, name := range p.Logins {
		if isInvalidAlias(name) {
			addProblem("cannot assign the SSO login %q to %s. The login must have 1 to 300 bytes and not be blank",
				name, p.Name)
		} else if other := s.PrincipalByLogin(name); other != nil && other.Name != p.Name {
			addProblem("cannot assign the SSO login %q to %s. The login belongs to another user or service account",
				name, p.Name)
		}
	}
	if len(problems) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(problems, "; "))
	}
	return nil
}

// isInvalidAlias reports whether a certificate name or a login is blank or too long.
func isInvalidAlias(name string) bool { return strings.TrimSpace(name) == "" || len(name) > 300 }

// validate returns an error if the grant has an unknown role, or a scope that is malformed or not
// allowed for its role.
func (g Grant) validate() error {
	cluster, isClusterRole := g.RoleCluster()
	_, isInTable := rolePermissions[g.Role]
	// These two entries of the table of roles cannot be granted. One is the role of the witnesses
	// themselves, and the other is the pattern for all cluster:NAME roles.
	isInternalRole := g.Role == KindWitness || g.Role == clusterRolePrefix
	isGrantable := g.Role == RoleAdmin || (isInTable && !isInternalRole)
	switch {
	case isClusterRole && !textutil.IsValidName(cluster):
		return fmt.Errorf("role %q does not contain a valid cluster name", g.Role)
	case isClusterRole && g != Grant{Role: g.Role, Member: g.Member}:
		return fmt.Errorf("role %s accepts only the scope `member=NAME`. The role is already limited to one "+
			"cluster", g.Role)
	case !isClusterRole && !isGrantable:
		return fmt.Errorf("unknown role %q. Use viewer, operator, approver, fencer, admin, etcd-reader, "+
			"storage-agent or cluster:NAME", g.Role)
	case g.Role == RoleEtcdReader && (g.Cluster == "" || g.Site+g.Tier != ""):
		return errors.New(
			"the role etcd-reader must be limited to one cluster with `cluster=NAME`, and accepts no other scope",
		)
	case g.Role == RoleStorageAgent && (g.As == "" || g != Grant{Role: g.Role, As: g.As}):
		return errors.New("the role storage-agent requires the scope `as=HOST`, and accepts no other scope. HOST is " +
			"the host on which the agent runs")
	case g.Member != "" && !isClusterRole:
		return fmt.Errorf("the scope `member=%s` is valid only for the role `cluster:NAME`",
			textutil.TruncateName(g.Member))
	case g.Member != "" && !textutil.IsValidName(g.Member):
		return fmt.Errorf("%q is not a valid member name", textutil.TruncateName(g.Member))
	case g.As != "" && g.Role != RoleFencer && g.Role != RoleStorageAgent:
		return fmt.Errorf("the scope `as=%s` is valid only for the role `fencer` or `storage-agent`", g.As)
	}
	for _, scope := range [...]string{g.Cluster, g.Site, g.Tier} {
		if scope != "" && !textutil.IsValidName(scope) {
			return fmt.Errorf("%q is not a valid cluster, site or tier name", scope)
		}
	}
	if len(g.As) > 200 {
		return errors.New("the host name in the role scope `as=HOST` must have at most 200 characters")
	}
	return nil
}

// checkToken returns an error if a new token is malformed, exceeds a size limit, or has the ID of
// an existing token.
func (s *Directory) checkToken(t *Token) *entry.Error {
	isHash := len(t.Hash) == 64 && strings.Trim(t.Hash, "0123456789abcdef") == ""
	switch {
	case !textutil.IsValidName(t.ID) || !isHash || t.ExpiresAt < 0:
		return entry.Errorf(entry.CodeInvalid,
			"the token was not created. Check that the lifetime you requested is valid. If it is, report this as a "+
				"bug: the token's expiry time, ID or hash is invalid")
	case len(t.CreatedBy)+len(t.Description) > maxTextBytes:
		return entry.Errorf(entry.CodeInvalid, "the token was not created, because its description is too long. "+
			"The description and the creator's name can have at most %d bytes together", maxTextBytes)
	case len(t.Roles) > maxGrants:
		return entry.Errorf(entry.CodeInvalid, "the token was not created, because it has more than %d roles",
			maxGrants)
	}
	for _, g := range t.Roles {
		if err := g.validate(); err != nil {
			return entry.Errorf(entry.CodeInvalid, "%s", err.Error())
		}
	}
	if len(t.Accounts) > maxAccountsBytes {
		return entry.Errorf(entry.CodeExhausted,
			"the token was not created, because its chain of issuers is too long. This can happen when one token "+
				"creates another, many times in a row. Sign in directly with SSO and try again")
	}
	if p, _ := s.PrincipalByToken(t.ID); p != nil {
		return entry.Errorf(entry.CodeConflict, "token %s already exists", t.ID)
	}
	return nil
}

// setBreakGlassCodes replaces all break-glass codes, which are single-use secrets for emergency
// admin access. Each code records the identity provider accounts of the command's author, who knows
// the codes.
func (tx Tx) setBreakGlassCodes(c SetBreakGlassCodes) *entry.Error {
	seen := map[string]bool{}
	for _, g := range c.Codes {
		if !textutil.IsValidName(g.ID) || len(g.Hash) != 64 || seen[g.ID] {
			return entry.Errorf(entry.CodeInvalid, "the new break-glass codes were not saved, because one is "+
				"malformed or a duplicate. Generate the codes again, and report this bug")
		}
		seen[g.ID] = true
	}
	if len(c.By) > maxTextBytes {
		return entry.Errorf(entry.CodeInvalid, "the user name must be at most %d bytes long", maxTextBytes)
	}
	if len(c.Codes) > maxBreakGlassCodes {
		return entry.Errorf(entry.CodeInvalid, "at most %d break-glass codes are allowed", maxBreakGlassCodes)
	}
	if !tx.State.HasPrincipals() {
		return entry.Refusedf("access.open",
			"break-glass codes are not needed while access control is disabled. To enable access control, create a "+
				"user with the admin role")
	}
	tx.State.breakGlass = slices.Clone(c.Codes)
	for i := range tx.State.breakGlass {
		tx.State.breakGlass[i].Accounts = tx.Hooks.IssuedAccounts()
	}
	tx.Emit(entry.Event{
		Kind: "break-glass-codes", Severity: entry.SeverityWarn,
		Message: message.New("access.break-glass-codes", "codes", len(c.Codes), "by", c.By),
	})
	return nil
}

// useBreakGlassCode consumes a break-glass code, and stores the command's token as a temporary
// admin session. All such sessions belong to one reserved principal, so that two codes do not count
// as two people for an approval. Only the most recent sessions are kept.
func (tx Tx) useBreakGlassCode(cmd UseBreakGlassCode) *entry.Error {
	i := slices.IndexFunc(tx.State.breakGlass, func(g BreakGlassCode) bool { return g.ID == cmd.ID })
	if i < 0 {
		return entry.Refusedf("access.break-glass", "the break-glass code is wrong or was already used")
	}
	if err := tx.State.checkToken(&cmd.Token); err != nil {
		return err
	}
	hasNameAndReason := strings.TrimSpace(cmd.By) != "" && strings.TrimSpace(cmd.Reason) != ""
	textBytes := len(cmd.By) + len(cmd.Reason) + len(cmd.Witness) + len(cmd.Address)
	if !hasNameAndReason || textBytes > maxTextBytes || cmd.Token.ExpiresAt == 0 {
		return entry.Errorf(entry.CodeInvalid, "your name and a short reason are required to use a break-glass code")
	}
	cmd.Token.Accounts = tx.State.breakGlass[i].Accounts
	tx.State.breakGlass = slices.Delete(slices.Clone(tx.State.breakGlass), i, i+1)
	principal := Principal{
		Name:      BreakGlassName,
		Kind:      KindUser,
		Roles:     []Grant{{Role: RoleAdmin}},
		CreatedAt: tx.State.Wall,
	}
	if old := tx.State.Principal(BreakGlassName); old != nil {
		principal.Tokens = old.Tokens[max(0, len(old.Tokens)-maxBreakGlassSessions+1):]
		principal.CreatedAt = old.CreatedAt
	}
	cmd.Token.CreatedAt = tx.State.Wall
	cmd.Token.LastUsedHour = 0
	principal.Tokens = append(slices.Clone(principal.Tokens), cmd.Token)
	principal.Version = tx.Entry.Index
	tx.State.storePrincipal(principal.Name, &principal)
	tx.Emit(entry.Event{
		Kind: "break-glass", Severity: entry.SeverityAlert,
		Message: message.New("access.break-glass",
			"by", cmd.By, "witness", cmd.Witness, "address", cmd.Address, "reason", cmd.Reason,
			"codes_left", len(tx.State.breakGlass)),
	})
	return nil
}
