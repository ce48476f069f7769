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

// RoutingPolicy says how the answers of a pool differ by client.
type RoutingPolicy string

// The choices.
const (
	RoutingUniform  RoutingPolicy = ""         // they do not
	RoutingWeighted RoutingPolicy = "weighted" // each client network gets one target
	RoutingNetwork  RoutingPolicy = "network"  // by the networks of the targets
)

// DefaultPoolMaxStale is how long the names of a pool are answered without a quorum: there
// is no writer that has to be alone.
const DefaultPoolMaxStale = time.Hour

// PoolView is what the state says of one pool of targets.
type PoolView struct {
	Name          string
	Zone          string
	Record        string // name in the zone
	Index         uint64 // of the entry that chose the targets
	RoutingPolicy RoutingPolicy
	// Targets are answered. Without any the policy applies: Last are those for last-good,
	// and All those for all; All also says which types exist.
	Targets, LastTargets, AllTargets []PoolTarget
	Policy                           RolePolicy
}

// PoolTarget is one target of a pool.
type PoolTarget struct {
	Name     string
	Addrs    []netip.Addr
	Fenced   bool
	Weight   uint32 // default 1
	Networks []netip.Prefix
	// Records are further records: "MX" or, below the name of the pool, "_http._tcp SRV", with
	// one value in each line.
	Records map[string]string
}

// Variant is what some clients get instead of the values of a set.
type Variant struct {
	Network netip.Prefix // of RoutingNetwork
	Target  string       // of RoutingWeighted
	Weight  uint32       // of Target
	Values  []string
}

// poolBuild makes the records of one pool.
type poolBuild struct {
	p       *PoolView
	zone    *Zone
	owner   string
	further map[string]further // by target
}

// CheckPools reports every fault in the records of pools whose targets are all healthy, pool by pool. zone
// is the one that they are named in, with its static records; its own faults are those of CheckZone.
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
		clear(static.gone) // each pool hears of all records in its way
		if err = errors.Join(err, static.claim(p.Name, sets)); err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				out[i] = append(out[i], errors.New(line))
			}
		}
		for _, t := range p.AllTargets {
			out[i] = append(out[i], checkData(z.Name, absolute(p.Record, z.Name), "pool "+p.Name+", target "+t.Name, t.Records)...)
		}
	}
	return out
}

// Names returns every name that the pool has records of, its own first.
func (p *PoolView) Names() []string {
	out := []string{absolute(p.Record, fqdn(p.Zone))}
	for _, t := range p.AllTargets {
		for _, declared := range slices.Sorted(maps.Keys(t.Records)) {
			if key, err := dataKey(out[0], declared); err == nil && !slices.Contains(out, key.name) {
				out = append(out, key.name)
			}
		}
	}
	return out
}

// poolSets makes the records of a pool.
func poolSets(zone *Zone, p *PoolView) ([]RRset, error) {
	b := poolBuild{p: p, zone: zone, owner: absolute(p.Record, zone.Name), further: map[string]further{}}
	if err := checkName(b.owner, true); err != nil {
		return nil, fmt.Errorf("pool %q is not published: %w", p.Name, err)
	}
	if !within(b.owner, zone.Name) {
		return nil, fmt.Errorf("pool %q is not published because its name %s is outside zone %s", p.Name, b.owner, zone.Name)
	}
	keys, err := b.keys()
	var sets []RRset
	for _, key := range keys {
		rs := b.set(key)
		if fault := checkType(zone, &rs); fault != nil {
			err = errors.Join(err, fmt.Errorf("pool %s cannot have the record %s %s: %w", p.Name, rs.Name, typeName(rs.Type), fault))
			continue
		}
		sets = append(sets, rs)
	}
	return sets, err
}

// keys reads what is declared for the targets, and returns the sets that one of them has records for.
func (b *poolBuild) keys() ([]setKey, error) {
	var all []further
	var faults []error
	located := false
	for _, targets := range [][]PoolTarget{b.p.AllTargets, b.p.Targets} {
		for i := range targets {
			t := &targets[i]
			located = located || len(t.Addrs) > 0
			if len(t.Records) == 0 || b.further[t.Name] != nil {
				continue
			}
			f, err := readData(b.owner, t.Records)
			if err != nil {
				faults = append(faults, named("pool "+b.p.Name+", target "+t.Name, err))
			}
			b.further[t.Name] = f
			all = append(all, f)
		}
	}
	if located {
		all = append(all, addressKeys(b.owner))
	}
	keys, err := beside(keysOf(all...))
	if err != nil {
		faults = append(faults, named("pool "+b.p.Name, err))
	}
	return keys, errors.Join(faults...)
}

// values returns what targets have for a set.
func (b *poolBuild) values(key setKey, targets []PoolTarget) []string {
	var out []string
	for _, t := range targets {
		if t.Fenced {
			continue
		}
		out = appendNew(out, b.further[t.Name][key]...)
		for _, addr := range t.Addrs {
			if key.name == b.owner && key.typ == family(addr) {
				out = appendNew(out, plain(addr).String())
			}
		}
	}
	return only(key, out)
}

// family is the type of the records that have an address.
func family(addr netip.Addr) uint16 {
	if plain(addr).Is4() {
		return dns.TypeA
	}
	return dns.TypeAAAA
}

func (b *poolBuild) set(key setKey) RRset {
	p := &b.p.Policy
	rs := RRset{
		Name: key.name, Type: key.typ, TTL: cmp.Or(p.TTL, b.zone.TTL), Managed: true, Epoch: b.p.Index, Cluster: b.p.Name, Role: rolePool,
		WhenEmpty: PolicyNoData, WhenStale: cmp.Or(p.WhenStale, PolicyServFail), MaxStale: cmp.Or(p.MaxStale, DefaultPoolMaxStale),
	}
	for _, addr := range p.Fallback {
		if key.typ == family(addr) {
			rs.Fallback = append(rs.Fallback, plain(addr).String())
		}
	}
	targets := b.p.Targets
	if len(targets) == 0 {
		switch p.WhenEmpty {
		case PolicyLastGood:
			targets = b.p.LastTargets
		case PolicyAll:
			targets = b.p.AllTargets
		case PolicyServFail, PolicyFixed:
			rs.WhenEmpty = p.WhenEmpty
		}
	}
	rs.Values = b.values(key, targets)
	if len(rs.Values) > 0 {
		rs.WhenEmpty = PolicyNoData
	}
	switch b.p.RoutingPolicy {
	case RoutingWeighted:
		for i := range targets {
			if values := b.values(key, targets[i:i+1]); len(values) > 0 && len(targets) > 1 {
				rs.Variants = append(rs.Variants, Variant{Target: targets[i].Name, Weight: cmp.Or(targets[i].Weight, 1), Values: values})
			}
		}
	case RoutingNetwork:
		b.networks(&rs, key, targets)
	}
	return rs
}

// networks gives each network the values of its targets, and everybody else those of the
// targets without networks, or of all if there are none.
func (b *poolBuild) networks(rs *RRset, key setKey, targets []PoolTarget) {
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
	for n, of := range members {
		if values := b.values(key, of); len(values) > 0 {
			rs.Variants = append(rs.Variants, Variant{Network: n, Values: values})
		}
	}
	slices.SortFunc(rs.Variants, func(x, y Variant) int {
		return cmp.Or(x.Network.Addr().Compare(y.Network.Addr()), x.Network.Bits()-y.Network.Bits())
	})
	if values := b.values(key, rest); len(values) > 0 {
		rs.Values = values
	}
}
