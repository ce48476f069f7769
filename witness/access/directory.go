package access

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Directory is the replicated access control state: the principals with their roles and
// credentials, the break-glass codes, and the sessions that were signed out.
type Directory struct {
	*host.Inventory
	Scopes ScopeResolver

	principals kv.Map[string, *Principal]
	// Lookup indexes the principals by credential. It is derived data, and is not stored in
	// snapshots.
	Lookup principalIndex
	// breakGlass holds the unused codes. The slice is replaced, and never modified in place.
	breakGlass []BreakGlassCode
	// openClusters lists the clusters that still allow anonymous access. The slice is replaced, and
	// never modified in place.
	openClusters []string
	// reports identifies the last activity report of each witness.
	reports kv.Map[string, ReportPosition]
	// signedOut holds the revoked sessions, by token or login.
	signedOut kv.Map[string, SignOut]
}

// ScopeResolver provides the facts that are needed to match a target against the scope of a role.
// Its methods are implemented by the packages that hold the clusters and the witnesses.
type ScopeResolver interface {
	// TierAllows reports whether the tier of a cluster lets a role use a permission.
	TierAllows(cluster, role string, p Permission) bool
	// TierAndSite returns the tier of a cluster, and its site if all its hosts are at one site.
	TierAndSite(cluster string) (tier, site string, declared bool)
	// ClusterKeyPrefix returns the etcd key prefix of a cluster, or "" if it has none.
	ClusterKeyPrefix(cluster string) (prefix string, declared bool)
	// AffectedClusterNames returns the clusters that an action on a host, or else on a cluster,
	// affects.
	AffectedClusterNames(cluster, host string) iter.Seq[string]
	// ClusterOfKey returns the configured cluster that owns an etcd key, and the key without the
	// cluster's prefix. Both are "" if no such cluster exists.
	ClusterOfKey(key string) (cluster, rest string)
	// RequesterHost resolves the requester of a fence request for the host target to a host name.
	RequesterHost(name, target string) (string, bool)
	// WitnessRemovalIndex returns the index of the log entry that removed a witness, or 0.
	WitnessRemovalIndex(witness string) uint64
	// ActiveClusterNames returns the names of the configured clusters in sorted order, followed by
	// up to maxUnsortedClusters names of clusters that run without being configured.
	ActiveClusterNames() []string
}

// maxUnsortedClusters is the longest unsorted tail of [ScopeResolver.ActiveClusterNames].
const maxUnsortedClusters = 100

// Tx is the transaction in which one log entry changes the access control state.
type Tx struct {
	host.Tx
	State *Directory
}

// Commands lists the handlers of the access control commands.
var Commands = []entry.Handler[Tx]{
	newFallibleHandler(Tx.setPrincipal),
	newFallibleHandler(Tx.removePrincipal),
	newFallibleHandler(Tx.addToken),
	newFallibleHandler(Tx.revokeToken),
	newFallibleHandler(Tx.setBreakGlassCodes),
	newFallibleHandler(Tx.useBreakGlassCode),
	newFallibleHandler(Tx.reviewAccess),
	newFallibleHandler(Tx.closeClusterAccess),
	newFallibleHandler(Tx.signOut),
	newFallibleHandler(Tx.linkLogin),
	entry.NewHandler(Tx.applyActivityReport),
}

// newFallibleHandler returns a command handler that calls apply, and stores the returned error as
// the result of the log entry.
func newFallibleHandler[C entry.Command](apply func(Tx, C) *entry.Error) entry.Handler[Tx] {
	return entry.NewHandler(func(a Tx, c C) { a.Err = apply(a, c) })
}

// Save returns the parts of the directory that a snapshot stores: the principals, the unused
// break-glass codes, the clusters with anonymous access, the report positions and the sign-outs.
func (s *Directory) Save() (_ []*Principal, _ []BreakGlassCode, open []string, _ []ReportPosition, _ []SignOut) {
	principals := textutil.CollectValues(s.principals.All())
	reports := textutil.CollectValues(s.reports.All())
	signOuts := textutil.CollectValues(s.signedOut.All())
	return principals, s.breakGlass, s.openClusters, reports, signOuts
}

// Load restores the directory from the values that [Directory.Save] returned, and rebuilds the
// index. It returns an error if a principal is nil.
func (s *Directory) Load(
	principals []*Principal, codes []BreakGlassCode, open []string, reports []ReportPosition, signedOut []SignOut,
) error {
	s.breakGlass = codes
	s.openClusters = open
	for _, o := range signedOut {
		s.signedOut = s.signedOut.Set(o.CredentialID, o)
	}
	for _, m := range reports {
		s.reports = s.reports.Set(m.Witness, m)
	}
	for _, p := range principals {
		if p == nil {
			return fmt.Errorf("the saved list of users is damaged, because one user record is empty")
		}
		s.storePrincipal(p.Name, p)
	}
	return nil
}

// principalIndex finds principals by their credentials. No two principals share a credential.
type principalIndex struct {
	// These map a token ID, a certificate name or a login to the name of the principal.
	tokens, certificates, Logins kv.Map[string, string]
	// accounts maps a linked identity provider account to the name of the principal.
	accounts kv.Map[string, string]
	// AdminCount is the number of enabled, unscoped admins, excluding the break-glass principal.
	AdminCount int
}

// Principal returns the principal with the given name, or nil. The caller must not modify it.
func (s *Directory) Principal(name string) *Principal { p, _ := s.principals.Get(name); return p }

// Principals returns all principals by name.
func (s *Directory) Principals() iter.Seq2[string, *Principal] { return s.principals.All() }

// HasPrincipals reports whether any principal is configured. Until then, every client of an
// unencrypted port may do everything.
func (s *Directory) HasPrincipals() bool { return s.principals.Len() > 0 }

// PrincipalByToken returns the token with the given ID and its principal. Both are nil if the token
// does not exist.
func (s *Directory) PrincipalByToken(id string) (*Principal, *Token) {
	name, _ := s.Lookup.tokens.Get(id)
	p := s.Principal(name)
	if p == nil {
		return nil, nil
	}
	return p, p.Token(id)
}

// PrincipalByCertificate returns the principal for the common name of a certificate, or nil. The
// common name is either one of the principal's configured certificate names or its own name.
func (s *Directory) PrincipalByCertificate(name string) *Principal {
	if other, ok := s.Lookup.certificates.Get(name); ok {
		return s.Principal(other)
	}
	return s.Principal(name)
}

// PrincipalByLogin returns the principal that has the given identity provider login, or nil. The
// login must be configured explicitly. A principal's own name does not match, because a user who
// can choose a name at the provider could then impersonate any principal.
func (s *Directory) PrincipalByLogin(login string) *Principal {
	name, _ := s.Lookup.Logins.Get(login)
	return s.Principal(name)
}

// Token returns the principal's token with the given ID, or nil.
func (p *Principal) Token(id string) *Token {
	for i := range p.Tokens {
		if p.Tokens[i].ID == id {
			return &p.Tokens[i]
		}
	}
	return nil
}

// IsAdmin reports whether the principal is enabled and has the admin role without a scope.
func (p *Principal) IsAdmin() bool {
	isUnscopedAdmin := func(g Grant) bool { return g.Role == RoleAdmin && g.isUnscoped() }
	return !p.Disabled && slices.ContainsFunc(p.Roles, isUnscopedAdmin)
}

// BreakGlassCodes returns the break-glass codes that were not used yet. The slice
// must not be changed.
func (s *Directory) BreakGlassCodes() []BreakGlassCode { return s.breakGlass }

// AnonymousAccessClusters returns the clusters whose clients need no credentials. These clusters
// existed before the first principal was created, and stay exempt until a [CloseClusterAccess]
// command. The caller must not modify the slice.
func (s *Directory) AnonymousAccessClusters() []string { return s.openClusters }

// AnonymousCaller returns the caller for a request without credentials on an unencrypted port.
// While no principal is configured, that caller may do everything. Afterward it has roles only for
// the clusters that still allow anonymous access. ok is false if no anonymous access remains.
func (s *Directory) AnonymousCaller() (caller Caller, ok bool) {
	if !s.HasPrincipals() {
		return Caller{AuthDisabled: true}, true
	}
	caller = Caller{Name: AnonymousName, Kind: KindServiceAccount}
	for _, name := range s.openClusters {
		caller.Roles = append(caller.Roles, anonymousGrants(name)...)
	}
	return caller, len(caller.Roles) > 0
}

// anonymousGrants returns the grants that anonymous clients have for a cluster that is exempt from
// access control: they may use its keys and fence its hosts.
func anonymousGrants(cluster string) []Grant {
	return []Grant{{Role: clusterRolePrefix + cluster}, {Role: RoleFencer, Cluster: cluster}}
}

// anonymousGrantsForTarget returns the anonymous caller's grants that matter for a target, so that
// authorization need not scan the grants for all exempt clusters. These are the grants for the
// target's cluster if that cluster is exempt, and otherwise those for the first exempt cluster.
// s.openClusters must not be empty.
func (s *Directory) anonymousGrantsForTarget(t Target) []Grant {
	name, open := t.Cluster, s.openClusters
	sorted := max(0, len(open)-maxUnsortedClusters)
	if _, found := slices.BinarySearch(open[:sorted], name); !found && !slices.Contains(open[sorted:], name) {
		name = open[0]
	}
	return anonymousGrants(name)
}

// These names are reserved, and cannot be given to a configured principal.
const (
	AnonymousName  = "anonymous"
	BreakGlassName = "break-glass"
)

// RoleCluster returns NAME if the grant's role is cluster:NAME, which gives access to that
// cluster's keys over the etcd API. ok is false for all other roles.
func (g Grant) RoleCluster() (name string, ok bool) {
	return strings.CutPrefix(g.Role, clusterRolePrefix)
}

// storePrincipal stores a principal, or removes it if p is nil, and updates the index. It modifies
// s, so s must not be visible to readers yet.
func (s *Directory) storePrincipal(name string, p *Principal) {
	if old := s.Principal(name); old != nil {
		s.Lookup.removePrincipal(old)
	}
	if p == nil {
		s.principals = s.principals.Delete(name)
		return
	}
	s.principals = s.principals.Set(name, p)
	s.Lookup.addPrincipal(name, p)
}

// addPrincipal maps all credentials of a principal to its name, and counts it if it is an admin.
func (d *principalIndex) addPrincipal(name string, p *Principal) {
	for i := range p.Tokens {
		d.tokens = d.tokens.Set(p.Tokens[i].ID, name)
	}
	for _, certificate := range p.Certificates {
		d.certificates = d.certificates.Set(certificate, name)
	}
	for _, login := range p.Logins {
		d.Logins = d.Logins.Set(login, name)
	}
	for _, link := range p.LinkedLogins {
		d.accounts = d.accounts.Set(link.Account, name)
	}
	if p.IsAdmin() && p.Name != BreakGlassName {
		d.AdminCount++
	}
}

// removePrincipal reverses addPrincipal.
func (d *principalIndex) removePrincipal(p *Principal) {
	for i := range p.Tokens {
		d.tokens = d.tokens.Delete(p.Tokens[i].ID)
	}
	for _, certificate := range p.Certificates {
		d.certificates = d.certificates.Delete(certificate)
	}
	for _, login := range p.Logins {
		d.Logins = d.Logins.Delete(login)
	}
	for _, link := range p.LinkedLogins {
		d.accounts = d.accounts.Delete(link.Account)
	}
	if p.IsAdmin() && p.Name != BreakGlassName {
		d.AdminCount--
	}
}

// WritableKeyPrefixes returns the prefixes of the keys that a caller may read and write over the
// etcd API. If the caller may use every key, all is true instead. A role for a cluster that is not
// configured gives access to Patroni's default prefix for that cluster name.
func (s *Directory) WritableKeyPrefixes(caller Caller) (prefixes []string, all bool) {
	if s.Authorize(caller, PermissionKeys, Target{}).Allowed {
		return nil, true
	}
	grants, tokenGrants, _ := s.lookupGrants(caller)
	for _, g := range slices.Concat(grants, tokenGrants) {
		name, isClusterRole := g.RoleCluster()
		if !isClusterRole {
			name = g.Cluster
		}
		prefix, configured := s.Scopes.ClusterKeyPrefix(name)
		if prefix == "" {
			continue
		}
		allowed := false
		if configured {
			allowed = s.Authorize(caller, PermissionKeys, Target{Cluster: name}).Allowed
		} else if isClusterRole && name != "" {
			// The cluster may be configured later, and its database must not stop in the meantime.
			tokenAllows := len(tokenGrants) == 0 || hasClusterRole(tokenGrants, name)
			allowed = hasClusterRole(grants, name) && tokenAllows
		}
		if allowed {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, false
}

// AllowedMembers returns, for each cluster in which a caller may act only as certain members, the
// names of those members. A cluster is omitted if the caller may act as any member there, which is
// tested with the special name AnyMember. The etcd API attaches the result to transactions, so that
// the state machine can check for which member a client acts.
func (s *Directory) AllowedMembers(caller Caller) map[string][]string {
	var limits map[string][]string
	grants, tokenGrants, _ := s.lookupGrants(caller)
	for _, g := range slices.Concat(grants, tokenGrants) {
		name, _ := g.RoleCluster()
		mayActAs := func(member string) bool {
			return s.Authorize(caller, PermissionKeys, Target{Cluster: name, Member: member}).Allowed
		}
		if g.Member == "" || mayActAs(AnyMember) {
			continue
		}
		if limits == nil {
			limits = map[string][]string{}
		}
		members := limits[name]
		if mayActAs(g.Member) && !slices.Contains(members, g.Member) {
			members = append(members, g.Member)
		}
		limits[name] = members
	}
	return limits
}

// ExplainKeyDenial returns a denial that says what the named principal needs in order to use a key
// of the etcd API. It does not check whether access is actually denied. The denial is recorded for
// the operator. The client never sees it, because etcd clients expect etcd's own error text.
func (s *Directory) ExplainKeyDenial(name, key string) Decision {
	const rule = "access.keys"
	if cluster, _ := s.Scopes.ClusterOfKey(key + "/"); cluster != "" {
		return newDenial(rule, "the client has no role that allows access to the etcd keys of cluster %s. Grant the "+
			"role with `witnessctl access grant %s cluster:%s`", cluster, name, cluster)
	}
	if parts := strings.SplitN(key, "/", 4); len(parts) == 4 && parts[0] == "" {
		return newDenial(rule, "the etcd keys under /%s/%s/ belong to no configured Patroni cluster. Use `witnessctl "+
			"cluster adopt` to add the cluster. That command also creates the cluster's certificate and role",
			textutil.TruncateName(parts[1]), textutil.TruncateName(parts[2]))
	}
	return newDenial(rule, "only an admin can use the etcd key %s, because it belongs to no configured cluster",
		textutil.TruncateName(key))
}

// hasClusterRole reports whether one of the grants is the role cluster:NAME for the given cluster.
func hasClusterRole(list []Grant, cluster string) bool {
	return slices.ContainsFunc(list, func(g Grant) bool {
		name, ok := g.RoleCluster()
		return ok && name == cluster
	})
}
