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

// The labels below a cluster's name that are roles: no member may use them.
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

// targets yields every target that the view of a cluster mentions.
func (c *ClusterView) targets() iter.Seq[*Target] {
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

// clusterBuild makes the records of one cluster.
type clusterBuild struct {
	c      *ClusterView
	zone   *Zone
	origin string          // <cluster>.<zone>
	banned addrSet         // addresses of fenced targets of all clusters
	fenced map[string]bool // by target name: one that is fenced anywhere is fenced
	named  map[string]bool // targets that have a name of their own
	faults []error
}

func (b *clusterBuild) build() []RRset {
	b.fenced = make(map[string]bool)
	for t := range b.c.targets() {
		if t.Fenced {
			b.fenced[fold(t.Name)] = true
		}
	}
	primaryPolicy := b.policy(rolePrimary, b.c.PrimaryPolicy)
	replicaPolicy := b.policy(roleReplica, b.c.ReplicaPolicy)
	sets := b.members(primaryPolicy)
	of := len(sets)

	primary := b.alive(append(listOf(b.c.Primary), b.c.Primaries...))
	txt := fmt.Sprintf("epoch=%d primary=", b.c.Epoch)
	for i, t := range primary {
		if i > 0 {
			txt += ","
		}
		txt += t.Name
	}
	sets = append(sets, b.role(rolePrimary, primary, b.alive(listOf(b.c.LastPrimary)), primaryPolicy)...)
	holder := b.set(rolePrimary+"."+b.origin, dns.TypeTXT, rolePrimary, primaryPolicy)
	holder.Values = []string{quoted(txt)}
	sets = append(sets, holder)
	sets = b.further(sets, rolePrimary, primary, b.alive(listOf(b.c.LastPrimary)), primaryPolicy)
	sets = b.vacant(sets, of, rolePrimary, primaryPolicy)
	of = len(sets)

	replicas, last := b.alive(b.c.Replicas), b.alive(b.c.LastReplicas)
	if b.c.Primary != nil { // the holder may still be listed as what it was
		holds := func(t Target) bool { return fold(t.Name) == fold(b.c.Primary.Name) }
		replicas, last = slices.DeleteFunc(replicas, holds), slices.DeleteFunc(last, holds)
	}
	sets = append(sets, b.role(roleReplica, replicas, last, replicaPolicy)...)
	sets = b.further(sets, roleReplica, replicas, last, replicaPolicy)
	return b.vacant(sets, of, roleReplica, replicaPolicy)
}

// vacant makes the name of a role that nobody has an alias of a name without addresses. It means the same as an empty
// answer, but has a TTL that everybody reads: c-ares before 1.35, which PgBouncer uses, keeps an answer without any
// record for an hour, and asks nobody in that time. The sets of the role begin at from.
func (b *clusterBuild) vacant(sets []RRset, from int, role string, p RolePolicy) []RRset {
	owner := role + "." + b.origin
	target := "none." + owner
	if p.WhenStale == PolicyFixed || slices.ContainsFunc(sets[from:], func(rs RRset) bool {
		address := rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA
		return rs.Name == target || rs.Name == owner && address && (len(rs.Values) > 0 || rs.WhenEmpty != PolicyNoData)
	}) {
		return sets
	}
	for i := from; i < len(sets); i++ {
		if sets[i].Name == owner {
			sets[i].Name = target
		}
	}
	alias := b.set(owner, dns.TypeCNAME, role, p)
	alias.Values = []string{target}
	return append(sets, alias)
}

// policy returns p without what cannot be followed.
func (b *clusterBuild) policy(role string, p RolePolicy) RolePolicy {
	for i, value := range []*Policy{&p.WhenEmpty, &p.WhenStale} {
		field := [...]string{"when_empty", "when_stale"}[i]
		if !value.known() {
			b.faults = append(b.faults, fmt.Errorf("cluster %q: `%s` has the unknown value %q. The DNS name of the %s uses the default policy instead", b.c.Name, field, *value, role))
			*value = ""
		}
		if *value == PolicyFixed && len(p.Fallback) == 0 {
			b.faults = append(b.faults, fmt.Errorf("cluster %q: `%s` is `fixed`, but no fixed address is set. "+
				"The DNS name of the %s uses the default policy instead", b.c.Name, field, role))
			*value = ""
		}
	}
	return p
}

// members makes one name for each member, and for a holder or replica that is not
// listed as one. A fenced member keeps its name, without addresses.
func (b *clusterBuild) members(primary RolePolicy) []RRset {
	sets := make([]RRset, 0, 2*len(b.c.Members)+9) // with room for the roles
	b.named = make(map[string]bool)
	policy := RolePolicy{TTL: primary.TTL, WhenStale: primary.WhenStale, MaxStale: primary.MaxStale}
	if policy.WhenStale == PolicyFixed {
		policy.WhenStale = PolicyServFail // a fallback is no address of this member
	}
	for t := range b.c.targets() {
		label := fold(t.Name)
		if b.named[label] {
			continue
		}
		owner := label + "." + b.origin
		err := cmp.Or(checkLabel(label), checkName(owner, false))
		if label == rolePrimary || label == roleReplica || strings.HasPrefix(label, "_") {
			err = fmt.Errorf("the name %q is reserved for the DNS names that Quorate generates", label)
		}
		if err != nil {
			b.faults = append(b.faults, fmt.Errorf("cluster %q: member %q gets no DNS name: %w", b.c.Name, t.Name, err))
			continue
		}
		b.named[label] = true
		sets = append(sets, b.addresses(owner, roleMember, b.alive([]Target{*t}), policy)...)
	}
	return sets
}

// role makes the address and SRV records of one role.
func (b *clusterBuild) role(role string, now, last []Target, p RolePolicy) []RRset {
	homeless := func(t Target) bool { return len(t.Addrs) == 0 }
	now, last = slices.DeleteFunc(slices.Clone(now), homeless), slices.DeleteFunc(slices.Clone(last), homeless)
	if len(now) == 0 && p.WhenEmpty == PolicyLastGood {
		now = last
	}
	owner := role + "." + b.origin
	if b.c.NoService {
		return b.addresses(owner, role, now, p)
	}
	srv := b.set(fqdn(cmp.Or(b.c.Service, defaultService))+owner, dns.TypeSRV, role, p)
	if err := checkName(srv.Name, false); err != nil {
		b.faults = append(b.faults, fmt.Errorf("cluster %q: cannot publish the SRV record for the %s name: %w", b.c.Name, role, err))
		return b.addresses(owner, role, now, p)
	}
	port := cmp.Or(b.c.Port, defaultPort)
	weight := 1 // RFC 2782 gives 0 for a lone server, but HAProxy takes it for one that is drained
	fixed := fmt.Sprintf("0 %d %d %s", weight, port, owner)
	if p.WhenStale == PolicyFixed {
		srv.Fallback = []string{fixed}
	}
	if len(now) == 0 && p.WhenEmpty == PolicyFixed {
		srv.Values = []string{fixed}
	}
	for _, t := range now {
		host := owner
		if label := fold(t.Name); b.named[label] {
			host = label + "." + b.origin
		}
		srv.Values = appendNew(srv.Values, fmt.Sprintf("0 %d %d %s", weight, cmp.Or(t.Port, port), host))
	}
	return append(b.addresses(owner, role, now, p), srv)
}

// addresses makes the A and the AAAA set of a managed name. Both always exist, so
// that each carries the policies.
func (b *clusterBuild) addresses(owner, role string, targets []Target, p RolePolicy) []RRset {
	sets := []RRset{b.set(owner, dns.TypeA, role, p), b.set(owner, dns.TypeAAAA, role, p)}
	a, aaaa := &sets[0], &sets[1]
	for _, addr := range p.Fallback {
		addToFamily(&a.Fallback, &aaaa.Fallback, addr)
	}
	for _, t := range targets {
		for _, addr := range t.Addrs {
			addToFamily(&a.Values, &aaaa.Values, addr)
		}
	}
	if len(a.Values)+len(aaaa.Values) > 0 {
		// A target without an address of one family is not a missing target.
		a.WhenEmpty, aaaa.WhenEmpty = PolicyNoData, PolicyNoData
	} else if p.WhenEmpty == PolicyFixed {
		a.Values, aaaa.Values = a.Fallback, aaaa.Fallback
	}
	return sets
}

func addToFamily(v4, v6 *[]string, addr netip.Addr) {
	list := v6
	if family(addr) == dns.TypeA {
		list = v4
	}
	*list = appendNew(*list, plain(addr).String())
}

// set returns an empty managed set.
func (b *clusterBuild) set(owner string, typ uint16, role string, p RolePolicy) RRset {
	rs := RRset{
		Name: owner, Type: typ, TTL: cmp.Or(p.TTL, b.c.TTL, b.zone.TTL), Managed: true,
		Epoch: b.c.Epoch, Cluster: b.c.Name, Role: role,
		WhenEmpty: p.WhenEmpty, MaxStale: p.MaxStale, WhenStale: cmp.Or(p.WhenStale, PolicyServFail),
	}
	if rs.WhenEmpty == "" || rs.WhenEmpty == PolicyLastGood {
		rs.WhenEmpty = PolicyNoData // last-good has been looked up by now
	}
	if rs.MaxStale <= 0 {
		rs.MaxStale = DefaultMaxStale
	}
	return rs
}

// alive returns the targets that are not fenced, in the order given. A host that
// another cluster calls fenced is recognised by its addresses.
func (b *clusterBuild) alive(targets []Target) []Target {
	var out []Target
	for _, t := range targets {
		if b.fenced[fold(t.Name)] {
			continue
		}
		addrs := slices.DeleteFunc(slices.Clone(t.Addrs), func(a netip.Addr) bool { return b.banned[plain(a)] })
		if len(addrs) == 0 && len(t.Addrs) > 0 {
			continue
		}
		t.Addrs = addrs
		out = append(out, t)
	}
	return out
}

func listOf(t *Target) []Target {
	if t == nil {
		return nil
	}
	return []Target{*t}
}

// fold makes names that DNS takes for equal equal (RFC 4343).
func fold(name string) string {
	return strings.ToLower(name)
}

// quoted writes text as one character-string of presentation rdata, RFC 1035
// section 5.1.
func quoted(text string) string {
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
