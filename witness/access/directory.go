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

// Directory is who may ask the witnesses for what.
type Directory struct {
	*host.Inventory
	Scopes ScopeResolver

	principals   kv.Map[string, *Principal]
	Lookup       directory                      // finds them; in no snapshot
	breakGlass   []BreakGlassCode               // not used yet; replaced, never changed
	openClusters []string                       // whose programs need no principal yet; replaced, never changed
	reports      kv.Map[string, ReportPosition] // the last access report of each witness
	signedOut    kv.Map[string, SignOut]        // by token or login
}

// ScopeResolver says what lies within the scope of a role. The rooms of the clusters and of the witnesses answer.
type ScopeResolver interface {
	TierAllows(cluster, role string, p Permission) bool
	TierAndSite(cluster string) (tier, site string, declared bool)
	ClusterKeyPrefix(cluster string) (prefix string, declared bool)
	// AffectedClusterNames returns the clusters that an action on a host, or else on a cluster, affects.
	AffectedClusterNames(cluster, host string) iter.Seq[string]
	ClusterOfKey(key string) (cluster, rest string)
	RequesterHost(name, target string) (string, bool)
	// WitnessRemovalIndex returns the entry with which a witness was removed, or 0.
	WitnessRemovalIndex(witness string) uint64
	// ActiveClusterNames is sorted, but for up to maxUnsorted at its end.
	ActiveClusterNames() []string
}

const maxUnsorted = 100

// Tx is an entry that changes who may do what.
type Tx struct {
	host.Tx
	State *Directory
}

// Commands are those about access.
var Commands = []entry.Handler[Tx]{
	answered(Tx.setPrincipal),
	answered(Tx.dropPrincipal),
	answered(Tx.addToken),
	answered(Tx.dropToken),
	answered(Tx.setBreakGlass),
	answered(Tx.useBreakGlass),
	answered(Tx.reviewAccess),
	answered(Tx.closeCluster),
	answered(Tx.signOut),
	answered(Tx.linkLogin),
	entry.NewHandler(Tx.accessReport),
}

// answered makes the row of a function that returns its refusal.
func answered[C entry.Command](apply func(Tx, C) *entry.Error) entry.Handler[Tx] {
	return entry.NewHandler(func(a Tx, c C) { a.Err = apply(a, c) })
}

// Save returns what a snapshot keeps.
func (s *Directory) Save() (_ []*Principal, _ []BreakGlassCode, open []string, _ []ReportPosition, _ []SignOut) {
	return textutil.CollectValues(s.principals.All()), s.breakGlass, s.openClusters, textutil.CollectValues(s.reports.All()), textutil.CollectValues(s.signedOut.All())
}

// Load takes back what Save returned.
func (s *Directory) Load(principals []*Principal, codes []BreakGlassCode, open []string, reports []ReportPosition, signedOut []SignOut) error {
	s.breakGlass, s.openClusters = codes, open
	for _, o := range signedOut {
		s.signedOut = s.signedOut.Set(o.CredentialID, o)
	}
	for _, m := range reports {
		s.reports = s.reports.Set(m.Witness, m)
	}
	for _, p := range principals {
		if p == nil {
			return fmt.Errorf("the snapshot contains an empty principal")
		}
		s.storePrincipal(p.Name, p)
	}
	return nil
}

// directory finds principals by what they show.
type directory struct {
	tokens, certificates, Logins kv.Map[string, string] // → name of the principal
	accounts                     kv.Map[string, string] // linked account → name of the principal
	AdminCount                   int                    // enabled ones that may do everything
}

// Principal returns the principal called name, or nil. It must not be changed.
func (s *Directory) Principal(name string) *Principal { p, _ := s.principals.Get(name); return p }

// Principals returns all principals by name.
func (s *Directory) Principals() iter.Seq2[string, *Principal] { return s.principals.All() }

// HasPrincipals says whether anybody is declared. Until then a port in clear
// lets everybody do everything.
func (s *Directory) HasPrincipals() bool { return s.principals.Len() > 0 }

// PrincipalByToken returns the principal that a token belongs to, and the token,
// or nil twice.
func (s *Directory) PrincipalByToken(id string) (*Principal, *Token) {
	name, _ := s.Lookup.tokens.Get(id)
	p := s.Principal(name)
	if p == nil {
		return nil, nil
	}
	return p, p.Token(id)
}

// PrincipalByCertificate returns the principal that is known by this common
// name: its own name, or one that was declared for it; or nil.
func (s *Directory) PrincipalByCertificate(name string) *Principal {
	if other, ok := s.Lookup.certificates.Get(name); ok {
		return s.Principal(other)
	}
	return s.Principal(name)
}

// PrincipalByLogin returns the principal that an identity provider knows by this
// name, or nil. It has to be declared: a principal's own name is not enough,
// since who may choose their name at the provider could choose any.
func (s *Directory) PrincipalByLogin(login string) *Principal {
	name, _ := s.Lookup.Logins.Get(login)
	return s.Principal(name)
}

// Token returns the token with this id, or nil.
func (p *Principal) Token(id string) *Token {
	for i := range p.Tokens {
		if p.Tokens[i].ID == id {
			return &p.Tokens[i]
		}
	}
	return nil
}

// IsAdmin says whether a principal may do everything, everywhere.
func (p *Principal) IsAdmin() bool {
	return !p.Disabled && slices.ContainsFunc(p.Roles, func(g Grant) bool { return g.Role == RoleAdmin && g.unbounded() })
}

// BreakGlassCodes returns the break-glass codes that were not used yet. The slice
// must not be changed.
func (s *Directory) BreakGlassCodes() []BreakGlassCode { return s.breakGlass }

// AnonymousAccessClusters returns the clusters that ran before the first principal was
// declared, and whose programs need none until somebody closes them. The slice
// must not be changed.
func (s *Directory) AnonymousAccessClusters() []string { return s.openClusters }

// AnonymousCaller is who has no credentials on a port in clear: whoever may do
// everything while nobody is declared, and afterwards the programs of clusters
// that are still open. ok is false if nobody may be anonymous.
func (s *Directory) AnonymousCaller() (who Caller, ok bool) {
	if !s.HasPrincipals() {
		return Caller{AuthDisabled: true}, true
	}
	who = Caller{Name: AnonymousName, Kind: KindServiceAccount}
	for _, name := range s.openClusters {
		who.Roles = append(who.Roles, openGrants(name)...)
	}
	return who, len(who.Roles) > 0
}

func openGrants(cluster string) []Grant {
	return []Grant{{Role: roleCluster + cluster}, {Role: RoleFencer, Cluster: cluster}}
}

// openGrantsFor returns those of the many grants of the anonymous that decide about a target: the ones
// of its cluster if that is open, or else of any that is.
func (s *Directory) openGrantsFor(t Target) []Grant {
	name, open := t.Cluster, s.openClusters
	sorted := max(0, len(open)-maxUnsorted)
	if _, found := slices.BinarySearch(open[:sorted], name); !found && !slices.Contains(open[sorted:], name) {
		name = open[0]
	}
	return openGrants(name)
}

// The names that nobody can be given.
const (
	AnonymousName  = "anonymous"
	BreakGlassName = "break-glass"
)

// RoleCluster returns the cluster whose keys a grant opens over the etcd API.
func (g Grant) RoleCluster() (name string, ok bool) { return strings.CutPrefix(g.Role, roleCluster) }

// storePrincipal replaces a principal, or drops it if p is nil, in a state that nobody sees yet.
func (s *Directory) storePrincipal(name string, p *Principal) {
	if old := s.Principal(name); old != nil {
		s.Lookup.note(old, -1, kv.Map[string, string].Delete)
	}
	if p == nil {
		s.principals = s.principals.Delete(name)
		return
	}
	s.principals = s.principals.Set(name, p)
	s.Lookup.note(p, 1, func(m kv.Map[string, string], shown string) kv.Map[string, string] { return m.Set(shown, name) })
}

// note counts a principal in or out, and edits the entry of all that it shows. No two show the same.
func (d *directory) note(p *Principal, count int, edit func(kv.Map[string, string], string) kv.Map[string, string]) {
	for i := range p.Tokens {
		d.tokens = edit(d.tokens, p.Tokens[i].ID)
	}
	for _, c := range p.Certificates {
		d.certificates = edit(d.certificates, c)
	}
	for _, l := range p.Logins {
		d.Logins = edit(d.Logins, l)
	}
	for _, link := range p.LinkedLogins {
		d.accounts = edit(d.accounts, link.Account)
	}
	if p.IsAdmin() && p.Name != BreakGlassName {
		d.AdminCount += count
	}
}

// WritableKeyPrefixes returns the prefixes of the keys that somebody may read and write over
// the etcd API, or that it is all of them. A role for a cluster that is not declared
// opens the keys that Patroni has by default for that name.
func (s *Directory) WritableKeyPrefixes(who Caller) (prefixes []string, all bool) {
	if s.Authorize(who, PermissionKeys, Target{}).Allowed {
		return nil, true
	}
	grants, narrow, _ := s.grants(who)
	for _, g := range slices.Concat(grants, narrow) {
		name, ofCluster := g.RoleCluster()
		if !ofCluster {
			name = g.Cluster
		}
		switch prefix, declared := s.Scopes.ClusterKeyPrefix(name); {
		case prefix == "":
		case declared && s.Authorize(who, PermissionKeys, Target{Cluster: name}).Allowed,
			// It may be declared later, and no database may stop for want of that.
			!declared && ofCluster && name != "" && opens(grants, name) && (len(narrow) == 0 || opens(narrow, name)):
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, false
}

// AllowedMembers returns, for each cluster in which a caller may act only as certain members, the
// names of those members.
func (s *Directory) AllowedMembers(who Caller) map[string][]string {
	var limits map[string][]string
	grants, narrow, _ := s.grants(who)
	for _, g := range slices.Concat(grants, narrow) {
		name, _ := g.RoleCluster()
		mayActAs := func(member string) bool {
			return s.Authorize(who, PermissionKeys, Target{Cluster: name, Member: member}).Allowed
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

// ExplainKeyDenial says what somebody lacks who may not use a key of the etcd API.
func (s *Directory) ExplainKeyDenial(name, key string) Decision {
	const rule = "access.keys"
	if cluster, _ := s.Scopes.ClusterOfKey(key + "/"); cluster != "" {
		return deny(rule, "the client has no role for the keys of cluster %s. Grant the role with `witnessctl access grant %s cluster:%s`", cluster, name, cluster)
	}
	if parts := strings.SplitN(key, "/", 4); len(parts) == 4 && parts[0] == "" {
		return deny(rule, "the etcd keys /%s/%s/ belong to no configured Patroni cluster. "+
			"Use `witnessctl cluster adopt` to configure the cluster and create its certificate and role", textutil.TruncateName(parts[1]), textutil.TruncateName(parts[2]))
	}
	return deny(rule, "only an admin can use the etcd key %s, because it belongs to no configured cluster", textutil.TruncateName(key))
}

// opens says whether one of the grants is the role of a cluster.
func opens(list []Grant, cluster string) bool {
	return slices.ContainsFunc(list, func(g Grant) bool {
		name, ok := g.RoleCluster()
		return ok && name == cluster
	})
}
