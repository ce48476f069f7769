package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// ZoneSpec is the configuration of a zone. Zero TTLs mean the defaults.
type ZoneSpec struct {
	Name   string
	Serial uint32 // 0 means the low 32 bits of the index given to Build
	NS     []NameServer
	Admin  string // mailbox as a domain name or as user@domain; default hostmaster.<zone>
	TTL    uint32 // seconds; default DefaultTTL
	// NegativeTTL is how long resolvers keep a negative answer, in seconds.
	NegativeTTL uint32
	NSTTL       uint32  // seconds; default DefaultNSTTL
	Records     []RRset // static records; a TTL of 0 means that of the zone
	// Keys sign the zone (DNSSEC), from about SignedAt on for SignatureValidity.
	Keys     []SigningKey
	SignedAt time.Time
}

// Target is one host of a cluster.
type Target struct {
	Name  string // one label; a name that is none gets no name of its own
	Addrs []netip.Addr
	Port  uint16 // default ClusterView.Port
	// Fenced means powered off, or about to be, by the state that the view shows.
	// No answer names a fenced target or one of its addresses.
	Fenced bool
	// Records are further records, as those of PoolTarget. The names of the roles that it has show them.
	Records map[string]string
}

// RolePolicy says what the names of one role answer when there is nothing good to
// answer.
type RolePolicy struct {
	TTL       uint32        // seconds; default that of the cluster or the zone
	WhenEmpty Policy        // no target: default nodata
	WhenStale Policy        // no quorum contact for MaxStale: default servfail
	MaxStale  time.Duration // default DefaultMaxStale
	Fallback  []netip.Addr  // for PolicyFixed
}

// ClusterView is what the state says of one cluster.
type ClusterView struct {
	Name  string // one label
	Zone  string
	Epoch uint64
	// Primary is the holder; nil while there is none.
	Primary     *Target
	LastPrimary *Target // for PolicyLastGood
	// Primaries are further holders, where several share the role.
	Primaries []Target
	Replicas  []Target // all that are healthy
	// LastReplicas is for PolicyLastGood.
	LastReplicas []Target
	// Members are all configured members: one that is left out gets NXDOMAIN.
	Members       []Target
	Service       string // of the SRV names; default _postgresql._tcp
	NoService     bool   // no SRV names: nobody says what runs there
	Port          uint16 // default 5432
	TTL           uint32 // seconds; default that of the zone
	PrimaryPolicy RolePolicy
	ReplicaPolicy RolePolicy
}

// Build makes the view of the state at one log index. It is a pure function: all
// nodes get the same view. It publishes, below each zone,
//
//	primary.<cluster>                 A, AAAA, TXT "epoch=N primary=<member>"
//	replica.<cluster>                 A, AAAA of all healthy replicas
//	<member>.<cluster>                A, AAAA
//	<service>.primary.<cluster>       SRV, and the same for replica
//
// and what the members have as Data, for the roles that they have; and the names of the pools.
//
// No host that is fenced in that state is named anywhere in the view, its
// addresses are withheld from static records too, and a managed name never
// disappears: without a target it follows its policy.
//
// The view is never nil. The error joins the faults that Build found; each names
// what it left out of the view.
func Build(index uint64, zones []ZoneSpec, clusters []ClusterView, pools ...PoolView) (*View, error) {
	return NewViewBuilder(zones, clusters).View(index, zones, pools, nil)
}

// addPools publishes the records of all pools; at has the place of each zone.
func addPools(zones []Zone, at map[string]int, pools []PoolView) []error {
	var faults []error
	static, answers := make([]*staticRecords, len(zones)), make([][]RRset, len(zones))
	for i := range pools {
		p := &pools[i]
		pos, ok := at[fqdn(p.Zone)]
		if !ok {
			faults = append(faults, fmt.Errorf("pool %q is not published because zone %q does not exist", p.Name, p.Zone))
			continue
		}
		if static[pos] == nil {
			static[pos] = newStaticRecords(&zones[pos])
		}
		sets, err := poolSets(&zones[pos], p)
		if err = errors.Join(err, static[pos].claim(p.Name, sets)); err != nil {
			faults = append(faults, err)
		}
		answers[pos] = append(answers[pos], sets...)
	}
	for i, s := range static {
		if s != nil {
			s.with(answers[i])
		}
	}
	return faults
}

// buildZone normalises a zone and drops its faulty records. The zone is nil if
// nothing of it can be served.
func buildZone(index uint64, spec *ZoneSpec) (*Zone, []error) {
	apex := fqdn(spec.Name)
	if err := checkName(apex, false); err != nil {
		return nil, []error{fmt.Errorf("zone %q is not served: %w", spec.Name, err)}
	}
	zone := &Zone{
		Name: apex, Admin: adminName(spec.Admin, apex),
		TTL: cmp.Or(spec.TTL, DefaultTTL), NegativeTTL: cmp.Or(spec.NegativeTTL, DefaultNegativeTTL), NSTTL: cmp.Or(spec.NSTTL, DefaultNSTTL),
	}
	zone.stamp(index, spec)
	var faults []error
	if _, ok := dns.IsDomainName(zone.Admin); !ok || strings.ContainsAny(zone.Admin, " \t\r\n;()\"") {
		faults = append(faults, fmt.Errorf("zone %s: admin %q is not a valid email address, so %s is used instead", apex, spec.Admin, adminName("", apex)))
		zone.Admin = adminName("", apex)
	}
	for _, ns := range spec.NS {
		name := absolute(ns.Name, apex)
		if err := checkName(name, false); err != nil {
			faults = append(faults, fmt.Errorf("zone %s: a name server in `ns` is ignored because its name is invalid: %w", apex, err))
			continue
		}
		zone.NS = append(zone.NS, NameServer{Name: name, Addrs: ns.Addrs})
	}
	if len(zone.NS) == 0 {
		faults = append(faults, fmt.Errorf("zone %s has no name server, so resolvers cannot find the zone. Add name servers to its `ns` list", apex))
	}
	records, errs := staticSets(zone, spec.Records)
	zone.Records = records
	return zone, append(faults, errs...)
}

// stamp gives a zone what may differ from view to view while its records stay.
func (z *Zone) stamp(index uint64, spec *ZoneSpec) {
	z.Serial, z.Keys, z.SignedAt = cmp.Or(spec.Serial, uint32(index)), spec.Keys, spec.SignedAt
}

// lasting returns a spec without what stamp takes from it.
func (spec ZoneSpec) lasting() ZoneSpec {
	spec.Serial, spec.Keys, spec.SignedAt = 0, nil, time.Time{}
	return spec
}
