package dnsfailover

import (
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// These are the values of RRset.Role. The first two are also labels below a cluster's name, so no
// member may use them as its name.
const (
	rolePrimary = "primary"
	roleReplica = "replica"
	roleMember  = "member"
	rolePool    = "pool"
)

const (
	defaultService = "_postgresql._tcp"
	defaultPort    = 5432
)

// allTargets yields every target that the cluster's view mentions. A host can occur more than once.
func (c *ClusterView) allTargets() iter.Seq[*Target] {
	return func(yield func(*Target) bool) {
		for _, t := range []*Target{c.Primary, c.LastPrimary} {
			if t != nil && !yield(t) {
				return
			}
		}
		for _, list := range [][]Target{c.Members, c.Replicas, c.LastReplicas, c.Primaries} {
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
}

// clusterBuilder builds the DNS records of one cluster. A target is fenced if its host is powered
// off, or is about to be. No record may name a fenced target, because clients would be sent to a
// former primary or a dead host.
type clusterBuilder struct {
	view   *ClusterView
	zone   *Zone
	origin string  // origin is <cluster>.<zone>.
	banned addrSet // banned holds the addresses of fenced targets of all clusters.
	// fenced holds the names of the targets that any list of the view marks as fenced.
	fenced  map[string]bool
	hasName map[string]bool // hasName holds the targets that have a DNS name of their own.
	errs    []error
}

// buildSets returns all record sets of the cluster: those of the members, of the primary role and
// of the replica role. The primary's name also gets a TXT record with the epoch, which counts
// promotions. Configuration errors are collected in b.errs.
func (b *clusterBuilder) buildSets() []RRset {
	b.fenced = make(map[string]bool)
	for t := range b.view.allTargets() {
		if t.Fenced {
			b.fenced[foldCase(t.Name)] = true
		}
	}
	primaryPolicy := b.sanitizePolicy(rolePrimary, b.view.PrimaryPolicy)
	replicaPolicy := b.sanitizePolicy(roleReplica, b.view.ReplicaPolicy)
	sets := b.memberSets(primaryPolicy)
	roleStart := len(sets)

	primary := b.unfencedTargets(append(listOf(b.view.Primary), b.view.Primaries...))
	txt := fmt.Sprintf("epoch=%d primary=", b.view.Epoch)
	for i, t := range primary {
		if i > 0 {
			txt += ","
		}
		txt += t.Name
	}
	lastPrimary := b.unfencedTargets(listOf(b.view.LastPrimary))
	sets = append(sets, b.roleSets(rolePrimary, primary, lastPrimary, primaryPolicy)...)
	epochTXT := b.newSet(rolePrimary+"."+b.origin, dns.TypeTXT, rolePrimary, primaryPolicy)
	epochTXT.Values = []string{quoteText(txt)}
	sets = append(sets, epochTXT)
	sets = b.addExtraRecords(sets, rolePrimary, primary, lastPrimary, primaryPolicy)
	sets = b.aliasVacantRole(sets, roleStart, rolePrimary, primaryPolicy)
	roleStart = len(sets)

	replicas, last := b.unfencedTargets(b.view.Replicas), b.unfencedTargets(b.view.LastReplicas)
	if b.view.Primary != nil { // A new primary may still be listed as a replica.
		isPrimary := func(t Target) bool { return foldCase(t.Name) == foldCase(b.view.Primary.Name) }
		replicas, last = slices.DeleteFunc(replicas, isPrimary), slices.DeleteFunc(last, isPrimary)
	}
	sets = append(sets, b.roleSets(roleReplica, replicas, last, replicaPolicy)...)
	sets = b.addExtraRecords(sets, roleReplica, replicas, last, replicaPolicy)
	return b.aliasVacantRole(sets, roleStart, roleReplica, replicaPolicy)
}

// aliasVacantRole turns the name of a role without addresses into a CNAME for
// none.<role>.<cluster>, and moves the name's sets there. The role's sets start at position from.
// It changes nothing if the role has addresses, if a policy requires another answer, or if the
// alias target is in use.
//
// The CNAME means the same as an empty answer, but it has a TTL that every client reads. Before
// version 1.35, c-ares (which PgBouncer uses) caches an answer without records for an hour, and
// sends no query during that time.
func (b *clusterBuilder) aliasVacantRole(sets []RRset, from int, role string, policy RolePolicy) []RRset {
	owner := role + "." + b.origin
	target := "none." + owner
	preventsAlias := func(rs RRset) bool {
		if rs.Name == target {
			return true
		}
		isAddressSet := rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA
		answersNoData := len(rs.Values) == 0 && rs.WhenEmpty == PolicyNoData
		return rs.Name == owner && isAddressSet && !answersNoData
	}
	if policy.WhenStale == PolicyFixed || slices.ContainsFunc(sets[from:], preventsAlias) {
		return sets
	}
	for i := from; i < len(sets); i++ {
		if sets[i].Name == owner {
			sets[i].Name = target
		}
	}
	alias := b.newSet(owner, dns.TypeCNAME, role, policy)
	alias.Values = []string{target}
	return append(sets, alias)
}

// sanitizePolicy returns policy with each unusable setting reset to its default, and records an
// error for each. A setting is unusable if its value is unknown, or if it is fixed and there is no
// fallback address.
func (b *clusterBuilder) sanitizePolicy(role string, policy RolePolicy) RolePolicy {
	for i, value := range []*Policy{&policy.WhenEmpty, &policy.WhenStale} {
		field := [...]string{"when_empty", "when_stale"}[i]
		if !value.isKnown() {
			b.errs = append(b.errs, fmt.Errorf("cluster %q: `%s` has the unknown value %q. The setting is ignored "+
				"for the DNS name of the %s", b.view.Name, field, *value, role))
			*value = ""
		}
		if *value == PolicyFixed && len(policy.Fallback) == 0 {
			b.errs = append(b.errs, fmt.Errorf("cluster %q: `%s: fixed` requires a fallback address, but the %[3]s "+
				"DNS name has none. The setting is ignored until you add one",
				b.view.Name, field, role))
			*value = ""
		}
	}
	return policy
}

// memberSets returns the address sets of each member's own name, including a primary or replica
// that is not listed as a member. A fenced member keeps its name, but without addresses. The names
// use the TTL and the staleness settings of the primary's policy.
func (b *clusterBuilder) memberSets(primary RolePolicy) []RRset {
	sets := make([]RRset, 0, 2*len(b.view.Members)+9) // The extra capacity is for the sets of the roles.
	b.hasName = make(map[string]bool)
	policy := RolePolicy{TTL: primary.TTL, WhenStale: primary.WhenStale, MaxStale: primary.MaxStale}
	if policy.WhenStale == PolicyFixed {
		policy.WhenStale = PolicyServFail // A fallback address does not belong to this member.
	}
	for t := range b.view.allTargets() {
		label := foldCase(t.Name)
		if b.hasName[label] {
			continue
		}
		owner := label + "." + b.origin
		err := checkLabel(label)
		if err == nil {
			err = checkName(owner, false)
		}
		if label == rolePrimary || label == roleReplica || strings.HasPrefix(label, "_") {
			err = fmt.Errorf("the name %q is reserved. "+
				"Quorate uses `primary`, `replica` and names that start with an underscore for its own records", label)
		}
		if err != nil {
			b.errs = append(b.errs, fmt.Errorf("cluster %q: member %q gets no DNS name: %w", b.view.Name, t.Name, err))
			continue
		}
		b.hasName[label] = true
		sets = append(sets, b.addressSets(owner, roleMember, b.unfencedTargets([]Target{*t}), policy)...)
	}
	return sets
}

// roleSets returns the A, AAAA and SRV sets of one role. The sets name the current targets that
// have an address. If there are none and the policy is last-good, they name the last targets
// instead.
func (b *clusterBuilder) roleSets(role string, current, last []Target, policy RolePolicy) []RRset {
	hasNoAddress := func(t Target) bool { return len(t.Addrs) == 0 }
	current = slices.DeleteFunc(slices.Clone(current), hasNoAddress)
	last = slices.DeleteFunc(slices.Clone(last), hasNoAddress)
	if len(current) == 0 && policy.WhenEmpty == PolicyLastGood {
		current = last
	}
	owner := role + "." + b.origin
	if b.view.NoService {
		return b.addressSets(owner, role, current, policy)
	}
	srv := b.newSet(fqdn(cmp.Or(b.view.Service, defaultService))+owner, dns.TypeSRV, role, policy)
	if err := checkName(srv.Name, false); err != nil {
		b.errs = append(b.errs,
			fmt.Errorf("cluster %q: no SRV record is published for the %s. The record's name is invalid. "+
				"Cause: %w", b.view.Name, role, err))
		return b.addressSets(owner, role, current, policy)
	}
	port := cmp.Or(b.view.Port, defaultPort)
	// RFC 2782 suggests 0 for a single server, but HAProxy treats a server with weight 0 as
	// drained.
	weight := 1
	// With the policy "fixed", the SRV record points to the role's own name, which then has the
	// configured fallback addresses. WhenStale applies after a long time without quorum contact,
	// and WhenEmpty if the role has no target.
	fixed := fmt.Sprintf("0 %d %d %s", weight, port, owner)
	if policy.WhenStale == PolicyFixed {
		srv.Fallback = []string{fixed}
	}
	if len(current) == 0 && policy.WhenEmpty == PolicyFixed {
		srv.Values = []string{fixed}
	}
	for _, t := range current {
		host := owner
		if label := foldCase(t.Name); b.hasName[label] {
			host = label + "." + b.origin
		}
		srv.Values = appendNew(srv.Values, fmt.Sprintf("0 %d %d %s", weight, cmp.Or(t.Port, port), host))
	}
	return append(b.addressSets(owner, role, current, policy), srv)
}

// addressSets returns the A set and the AAAA set of a name, with the addresses of targets. Both
// sets always exist, even if empty, so that each carries the policies.
func (b *clusterBuilder) addressSets(owner, role string, targets []Target, policy RolePolicy) []RRset {
	sets := []RRset{b.newSet(owner, dns.TypeA, role, policy), b.newSet(owner, dns.TypeAAAA, role, policy)}
	a, aaaa := &sets[0], &sets[1]
	for _, addr := range policy.Fallback {
		addToFamily(&a.Fallback, &aaaa.Fallback, addr)
	}
	for _, t := range targets {
		for _, addr := range t.Addrs {
			addToFamily(&a.Values, &aaaa.Values, addr)
		}
	}
	if len(a.Values)+len(aaaa.Values) > 0 {
		// A target that lacks an address of one family does not count as a missing target.
		a.WhenEmpty, aaaa.WhenEmpty = PolicyNoData, PolicyNoData
	} else if policy.WhenEmpty == PolicyFixed {
		a.Values, aaaa.Values = a.Fallback, aaaa.Fallback
	}
	return sets
}

// addToFamily appends addr as text to v4 or v6, depending on its family, unless it is already
// there.
func addToFamily(v4, v6 *[]string, addr netip.Addr) {
	list := v6
	if addressType(addr) == dns.TypeA {
		list = v4
	}
	*list = appendNew(*list, normalizeAddr(addr).String())
}

// newSet returns an empty managed set (one that follows the cluster's state), with the defaults of
// the policy filled in.
func (b *clusterBuilder) newSet(owner string, typ uint16, role string, policy RolePolicy) RRset {
	rs := RRset{
		Name: owner, Type: typ, TTL: cmp.Or(policy.TTL, b.view.TTL, b.zone.TTL), Managed: true,
		Epoch: b.view.Epoch, Cluster: b.view.Name, Role: role,
		WhenEmpty: policy.WhenEmpty, MaxStale: policy.MaxStale, WhenStale: cmp.Or(policy.WhenStale, PolicyServFail),
	}
	if rs.WhenEmpty == "" || rs.WhenEmpty == PolicyLastGood {
		rs.WhenEmpty = PolicyNoData // The caller substitutes the last good targets itself.
	}
	if rs.MaxStale <= 0 {
		rs.MaxStale = DefaultMaxStale
	}
	return rs
}

// unfencedTargets returns the targets that are not fenced, in the given order and without their
// banned addresses. A target whose addresses are all banned is omitted, which covers a host that
// another cluster has fenced.
func (b *clusterBuilder) unfencedTargets(targets []Target) []Target {
	var out []Target
	for _, t := range targets {
		if b.fenced[foldCase(t.Name)] {
			continue
		}
		addrs := slices.DeleteFunc(slices.Clone(t.Addrs), func(a netip.Addr) bool { return b.banned[normalizeAddr(a)] })
		if len(addrs) == 0 && len(t.Addrs) > 0 {
			continue
		}
		t.Addrs = addrs
		out = append(out, t)
	}
	return out
}

// listOf returns a slice that contains *t, or nil if t is nil.
func listOf(t *Target) []Target {
	if t == nil {
		return nil
	}
	return []Target{*t}
}

// foldCase lowercases a name, because DNS compares names without regard to case (RFC 4343).
func foldCase(name string) string {
	return strings.ToLower(name)
}

// quoteText formats the first 255 bytes of text as one quoted character-string of a zone file (RFC
// 1035 section 5.1).
func quoteText(text string) string {
	var b strings.Builder
	b.WriteByte('"')
	for i := range min(len(text), 255) {
		switch c := text[i]; {
		case c == '"' || c == '\\':
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c > '~':
			fmt.Fprintf(&b, "\\%03d", c)
		default:
			b.WriteByte(c)
		}
	}
	b.WriteByte('"')
	return b.String()
}
