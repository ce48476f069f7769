package witness

import (
	"iter"
	"slices"
	"strings"

	"quorate/witness/kv"
)

// directory finds principals by what they show.
type directory struct {
	tokens, certificates, logins kv.Map[string, string] // → name of the principal
	admins                       int                    // enabled ones that may do everything
}

// Principal returns the principal called name, or nil. It must not be changed.
func (s *State) Principal(name string) *Principal { p, _ := s.principals.Get(name); return p }

// Principals returns all principals by name.
func (s *State) Principals() iter.Seq2[string, *Principal] { return s.principals.All() }

// HasPrincipals says whether anybody is declared. Until then a port in clear
// lets everybody do everything.
func (s *State) HasPrincipals() bool { return s.principals.Len() > 0 }

// PrincipalOfToken returns the principal that a token belongs to, and the token,
// or nil twice.
func (s *State) PrincipalOfToken(id string) (*Principal, *Token) {
	name, _ := s.known.tokens.Get(id)
	p := s.Principal(name)
	if p == nil {
		return nil, nil
	}
	return p, p.Token(id)
}

// PrincipalOfCertificate returns the principal that is known by this common
// name: its own name, or one that was declared for it; or nil.
func (s *State) PrincipalOfCertificate(name string) *Principal {
	if other, ok := s.known.certificates.Get(name); ok {
		return s.Principal(other)
	}
	return s.Principal(name)
}

// PrincipalOfLogin returns the principal that an identity provider knows by this
// name, or nil. It has to be declared: a principal's own name is not enough,
// since who may choose their name at the provider could choose any.
func (s *State) PrincipalOfLogin(login string) *Principal {
	name, _ := s.known.logins.Get(login)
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

// Admin says whether a principal may do everything, everywhere.
func (p *Principal) Admin() bool {
	return !p.Disabled && slices.ContainsFunc(p.Roles, func(g Grant) bool { return g.Role == RoleAdmin && g.unbounded() })
}

// GlassCodes returns the break-glass codes that were not used yet. The slice
// must not be changed.
func (s *State) GlassCodes() []GlassCode { return s.glass }

// OpenClusters returns the clusters that ran before the first principal was
// declared, and whose programs need none until somebody closes them. The slice
// must not be changed.
func (s *State) OpenClusters() []string { return s.openClusters }

// Anonymous is who has no credentials on a port in clear: whoever may do
// everything while nobody is declared, and afterwards the programs of clusters
// that are still open. ok is false if nobody may be anonymous.
func (s *State) Anonymous() (who Who, ok bool) {
	if !s.HasPrincipals() {
		return Who{Open: true}, true
	}
	who = Who{Name: AnonymousName, Kind: Program}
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
func (s *State) openGrantsFor(t Target) []Grant {
	name, open := t.Cluster, s.openClusters
	if t.Host != "" {
		name = s.members[t.Host].cluster
	}
	sorted := max(0, len(open)-maxUndeclared) // see firstPrincipal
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

// ClusterOf returns the cluster whose keys a grant opens over the etcd API.
func (g Grant) ClusterOf() (name string, ok bool) { return strings.CutPrefix(g.Role, roleCluster) }

// storePrincipal replaces a principal, or drops it if p is nil, in a state that nobody sees yet.
func (s *State) storePrincipal(name string, p *Principal) {
	if old := s.Principal(name); old != nil {
		s.known.note(old, -1, kv.Map[string, string].Delete)
	}
	if p == nil {
		s.principals = s.principals.Delete(name)
		return
	}
	s.principals = s.principals.Set(name, p)
	s.known.note(p, 1, func(m kv.Map[string, string], shown string) kv.Map[string, string] { return m.Set(shown, name) })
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
		d.logins = edit(d.logins, l)
	}
	if p.Admin() && p.Name != BreakGlassName {
		d.admins += count
	}
}

// KeysOf returns the prefixes of the keys that somebody may read and write over
// the etcd API, or that it is all of them. A role for a cluster that is not declared
// opens the keys that Patroni has by default for that name.
func (s *State) KeysOf(who Who) (prefixes []string, all bool) {
	if Authorize(s, who, MayUseKeys, Target{}).OK {
		return nil, true
	}
	grants, narrow, _ := s.grants(who)
	for _, g := range slices.Concat(grants, narrow) {
		name, ofCluster := g.ClusterOf()
		if !ofCluster {
			name = g.Cluster
		}
		c := s.Config.Cluster(name)
		if own := (&ClusterSpec{Name: name}).Prefix(); c == nil && ofCluster && name != "" && opens(grants, name) && (len(narrow) == 0 || opens(narrow, name)) && !s.declaredBelow(own) {
			// It may be declared later, and no database may stop for want of that.
			prefixes = append(prefixes, own)
		}
		if c != nil && c.Kind != KindCorosync && Authorize(s, who, MayUseKeys, Target{Cluster: name}).OK {
			prefixes = append(prefixes, c.Prefix())
		}
	}
	return prefixes, false
}

// declaredBelow says whether a declared cluster has keys below prefix: one whose scope is
// the name of another, or whose namespace ends there.
func (s *State) declaredBelow(prefix string) bool {
	return s.bind[prefix] != "" || s.above[prefix]
}

// RefusedKey says what somebody lacks who may not use a key of the etcd API.
func (s *State) RefusedKey(name, key string) Permit {
	const rule = "access.keys"
	if cluster, _ := s.bound(key + "/"); cluster != "" {
		return deny(rule, "its role does not open the keys of cluster %s: `witnessctl access grant %s cluster:%s`", cluster, name, cluster)
	}
	if parts := strings.SplitN(key, "/", 4); len(parts) == 4 && parts[0] == "" {
		return deny(rule, "it asked for the keys /%s/%s/, and no such Patroni cluster is declared: `witnessctl cluster adopt` declares it, and makes its certificate and role", short(parts[1]), short(parts[2]))
	}
	return deny(rule, "it asked for the key %s, which only an admin may use", short(key))
}

// opens says whether one of the grants is the role of a cluster.
func opens(list []Grant, cluster string) bool {
	return slices.ContainsFunc(list, func(g Grant) bool {
		name, ok := g.ClusterOf()
		return ok && name == cluster
	})
}
