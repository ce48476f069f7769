package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// RoutingPolicy selects how the answers of a pool differ by client.
type RoutingPolicy string

// These are the routing policies.
const (
	RoutingUniform  RoutingPolicy = ""         // All clients get the same answer.
	RoutingWeighted RoutingPolicy = "weighted" // Each client network gets one target, chosen by weight.
	RoutingNetwork  RoutingPolicy = "network"  // Clients get the targets that list their network.
)

// DefaultPoolMaxStale is how long a pool's names are answered without quorum contact. It is long
// because a pool, unlike a cluster, has no single writer to protect.
const DefaultPoolMaxStale = time.Hour

// PoolView is the part of one pool's replicated state that DNS publishes. A pool is a name that
// resolves to those of its targets that pass their health checks.
type PoolView struct {
	Name          string
	Zone          string
	Record        string // Record is the pool's name in the zone.
	Index         uint64 // Index is the Raft log index of the entry that chose the targets.
	RoutingPolicy RoutingPolicy
	// Targets are the targets in the answer. If there are none, Policy applies: last-good answers
	// LastTargets, and all answers AllTargets. AllTargets also determines which record types exist.
	Targets, LastTargets, AllTargets []PoolTarget
	Policy                           RolePolicy
}

// PoolTarget is one target of a pool.
type PoolTarget struct {
	Name  string
	Addrs []netip.Addr
	// Fenced means that the host is powered off, or is about to be. It is in no answer.
	Fenced bool
	Weight uint32 // Weight is for RoutingWeighted. The default is 1.
	// Networks are the client networks that get this target under RoutingNetwork.
	Networks []netip.Prefix
	// Records are extra records. A key is a type, such as "MX", or a name below the pool's name and
	// a type, such as "_http._tcp SRV". The text for a key has one value per line.
	Records map[string]string
}

// Variant holds the values that some clients get instead of a set's values.
type Variant struct {
	Network netip.Prefix // Network is the client network, for RoutingNetwork.
	Target  string       // Target is the target's name, for RoutingWeighted.
	Weight  uint32       // Weight is the weight of Target.
	Values  []string
}

// poolBuilder builds the DNS records of one pool.
type poolBuilder struct {
	view *PoolView
	zone *Zone
	// owner is the pool's fully qualified name.
	owner string
	extra map[string]extraRecords // extra is keyed by target name.
}

// CheckPools returns the errors in the records of each pool, in the order of pools, as if all
// targets were healthy. The zone is the one that contains the pools, including its static records.
// Errors of the zone itself are reported by [CheckZone].
func CheckPools(zone ZoneSpec, pools []PoolView) [][]error {
	out := make([][]error, len(pools))
	z, _ := buildZone(1, &zone)
	if z == nil {
		return out
	}
	static := newStaticRecords(z)
	for i, p := range pools {
		p.Targets = p.AllTargets
		sets, err := poolSets(z, &p)
		clear(static.displaced) // Each pool reports all static records that conflict with it.
		if err = errors.Join(err, static.displaceConflicts(p.Name, sets)); err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				out[i] = append(out[i], errors.New(line))
			}
		}
		for _, t := range p.AllTargets {
			out[i] = append(out[i],
				checkExtraValues(z.Name, absoluteName(p.Record, z.Name), "pool "+p.Name+", target "+t.Name,
					t.Records)...)
		}
	}
	return out
}

// Names returns every name at which the pool has records, starting with the pool's own name.
// Validation uses the names to reject a configuration in which two pools share a DNS name.
func (p *PoolView) Names() []string {
	out := []string{absoluteName(p.Record, fqdn(p.Zone))}
	for _, t := range p.AllTargets {
		for _, declared := range slices.Sorted(maps.Keys(t.Records)) {
			if key, err := parseExtraKey(out[0], declared); err == nil && !slices.Contains(out, key.name) {
				out = append(out, key.name)
			}
		}
	}
	return out
}

// poolSets builds the record sets of a pool. It omits invalid sets and reports them in the error,
// so it can return both sets and an error.
func poolSets(zone *Zone, p *PoolView) ([]RRset, error) {
	b := poolBuilder{view: p, zone: zone, owner: absoluteName(p.Record, zone.Name), extra: map[string]extraRecords{}}
	if err := checkName(b.owner, true); err != nil {
		return nil, fmt.Errorf("pool %q is not published in DNS: %w", p.Name, err)
	}
	if !isWithin(b.owner, zone.Name) {
		return nil, fmt.Errorf("pool %q is not published because its name %s is outside zone %s",
			p.Name, b.owner, zone.Name)
	}
	keys, err := b.collectKeys()
	var sets []RRset
	for _, key := range keys {
		rs := b.buildSet(key)
		if typeErr := checkType(zone, &rs); typeErr != nil {
			err = errors.Join(err,
				fmt.Errorf("pool %s cannot have the record %s %s: %w", p.Name, rs.Name, typeName(rs.Type), typeErr))
			continue
		}
		sets = append(sets, rs)
	}
	return sets, err
}

// collectKeys parses the extra records of all targets into b.extra. It returns the name and type of
// every set for which any target has records, including the address sets.
func (b *poolBuilder) collectKeys() ([]setKey, error) {
	var all []extraRecords
	var errs []error
	hasAddresses := false
	for _, targets := range [][]PoolTarget{b.view.AllTargets, b.view.Targets} {
		for i := range targets {
			t := &targets[i]
			hasAddresses = hasAddresses || len(t.Addrs) > 0
			if len(t.Records) == 0 || b.extra[t.Name] != nil {
				continue
			}
			f, err := parseExtraRecords(b.owner, t.Records)
			if err != nil {
				errs = append(errs, prefixErrorLines("pool "+b.view.Name+", target "+t.Name, err))
			}
			b.extra[t.Name] = f
			all = append(all, f)
		}
	}
	if hasAddresses {
		all = append(all, addressKeys(b.owner))
	}
	keys, err := dropConflictingCNAMEs(sortedSetKeys(all...))
	if err != nil {
		errs = append(errs, prefixErrorLines("pool "+b.view.Name, err))
	}
	return keys, errors.Join(errs...)
}

// valuesFor returns the distinct values that the unfenced targets have for the set key. For a CNAME
// it returns only the first value.
func (b *poolBuilder) valuesFor(key setKey, targets []PoolTarget) []string {
	var out []string
	for _, t := range targets {
		if t.Fenced {
			continue
		}
		out = appendNew(out, b.extra[t.Name][key]...)
		for _, addr := range t.Addrs {
			if key.name == b.owner && key.typ == addressType(addr) {
				out = appendNew(out, normalizeAddr(addr).String())
			}
		}
	}
	return limitToOneCNAME(key, out)
}

// addressType returns the record type for addr, which is A or AAAA.
func addressType(addr netip.Addr) uint16 {
	if normalizeAddr(addr).Is4() {
		return dns.TypeA
	}
	return dns.TypeAAAA
}

// buildSet builds the pool's set for one name and type. If the pool has no current targets, the
// WhenEmpty policy selects the targets or the fallback. The routing policy adds the per-client
// variants.
//
// The set is marked as managed, so a witness that has had no quorum contact for MaxStale answers it
// according to WhenStale. Pools reuse the fields Epoch and Cluster for their Raft log index and
// their name.
func (b *poolBuilder) buildSet(key setKey) RRset {
	policy := &b.view.Policy
	rs := RRset{
		Name:      key.name,
		Type:      key.typ,
		TTL:       cmp.Or(policy.TTL, b.zone.TTL),
		Managed:   true,
		Epoch:     b.view.Index,
		Cluster:   b.view.Name,
		Role:      rolePool,
		WhenEmpty: PolicyNoData,
		WhenStale: cmp.Or(policy.WhenStale, PolicyServFail),
		MaxStale:  cmp.Or(policy.MaxStale, DefaultPoolMaxStale),
	}
	for _, addr := range policy.Fallback {
		if key.typ == addressType(addr) {
			rs.Fallback = append(rs.Fallback, normalizeAddr(addr).String())
		}
	}
	targets := b.view.Targets
	if len(targets) == 0 {
		switch policy.WhenEmpty {
		case PolicyLastGood:
			targets = b.view.LastTargets
		case PolicyAll:
			targets = b.view.AllTargets
		case PolicyServFail, PolicyFixed:
			rs.WhenEmpty = policy.WhenEmpty
		}
	}
	rs.Values = b.valuesFor(key, targets)
	if len(rs.Values) > 0 {
		rs.WhenEmpty = PolicyNoData
	}
	switch b.view.RoutingPolicy {
	case RoutingWeighted:
		for i := range targets {
			if values := b.valuesFor(key, targets[i:i+1]); len(values) > 0 && len(targets) > 1 {
				rs.Variants = append(rs.Variants, Variant{
					Target: targets[i].Name,
					Weight: cmp.Or(targets[i].Weight, 1),
					Values: values,
				})
			}
		}
	case RoutingNetwork:
		b.addNetworkVariants(&rs, key, targets)
	}
	return rs
}

// addNetworkVariants adds one variant to rs for each client network, with the values of the targets
// that list the network. All other clients get the values of the targets without networks, or of
// all targets if the former have no values.
func (b *poolBuilder) addNetworkVariants(rs *RRset, key setKey, targets []PoolTarget) {
	var rest []PoolTarget
	members := map[netip.Prefix][]PoolTarget{}
	for _, t := range targets {
		if len(t.Networks) == 0 {
			rest = append(rest, t)
		}
		for _, n := range t.Networks {
			members[n.Masked()] = append(members[n.Masked()], t)
		}
	}
	for n, networkTargets := range members {
		if values := b.valuesFor(key, networkTargets); len(values) > 0 {
			rs.Variants = append(rs.Variants, Variant{Network: n, Values: values})
		}
	}
	slices.SortFunc(rs.Variants, func(x, y Variant) int {
		return cmp.Or(x.Network.Addr().Compare(y.Network.Addr()), x.Network.Bits()-y.Network.Bits())
	})
	if values := b.valuesFor(key, rest); len(values) > 0 {
		rs.Values = values
	}
}
