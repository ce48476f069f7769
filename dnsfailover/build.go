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

// ZoneSpec is the configuration of a zone. A TTL of zero selects the default.
type ZoneSpec struct {
	Name   string
	Serial uint32 // Serial is the SOA serial. Zero selects the low 32 bits of the index given to Build.
	NS     []NameServer
	// Admin is the administrator's mailbox, as a domain name or as user@domain. The default is
	// hostmaster.<zone>.
	Admin string
	TTL   uint32 // TTL is in seconds. The default is DefaultTTL.
	// NegativeTTL is how long resolvers keep a negative answer, in seconds.
	NegativeTTL uint32
	NSTTL       uint32  // NSTTL is in seconds. The default is DefaultNSTTL.
	Records     []RRset // Records are the static records. A record with a TTL of 0 gets the zone's TTL.
	// Keys sign the zone (DNSSEC). The signatures are valid for SignatureValidity, starting at
	// about SignedAt.
	Keys     []SigningKey
	SignedAt time.Time
}

// Target is one host of a cluster.
type Target struct {
	// Name is one DNS label. A target whose name is not a valid label gets no DNS name of its own.
	Name  string
	Addrs []netip.Addr
	Port  uint16 // Port defaults to ClusterView.Port.
	// Fenced means that the host is powered off, or is about to be, in the state that the view
	// shows. No answer names a fenced target or one of its addresses.
	Fenced bool
	// Records are extra records, in the format of PoolTarget.Records. They are published under the
	// name of each role that the target has.
	Records map[string]string
}

// RolePolicy configures the answers for the names of one role, in particular when the role has no
// target or the witness has lost contact with the quorum.
type RolePolicy struct {
	TTL       uint32        // TTL is in seconds. The default is the TTL of the cluster, or else of the zone.
	WhenEmpty Policy        // WhenEmpty applies if there is no target. The default is nodata.
	WhenStale Policy        // WhenStale applies after MaxStale without quorum contact. The default is servfail.
	MaxStale  time.Duration // MaxStale defaults to DefaultMaxStale.
	Fallback  []netip.Addr  // Fallback holds the addresses for PolicyFixed.
}

// ClusterView is the part of one cluster's replicated state that DNS publishes.
type ClusterView struct {
	Name string // Name is one DNS label.
	Zone string
	// Epoch is a counter that increases with every promotion in the cluster.
	Epoch uint64
	// Primary is the current primary, or nil while there is none.
	Primary     *Target
	LastPrimary *Target // LastPrimary is the answer for PolicyLastGood.
	// Primaries are additional primaries, for clusters in which several members share the role.
	Primaries []Target
	Replicas  []Target // Replicas are all healthy replicas.
	// LastReplicas is the answer for PolicyLastGood.
	LastReplicas []Target
	// Members are all configured members. The name of a member that is omitted gets NXDOMAIN.
	Members       []Target
	Service       string // Service is the prefix of the SRV names. The default is _postgresql._tcp.
	NoService     bool   // NoService omits the SRV names, because the cluster's service is unknown.
	Port          uint16 // Port defaults to 5432.
	TTL           uint32 // TTL is in seconds. The default is the zone's TTL.
	PrimaryPolicy RolePolicy
	ReplicaPolicy RolePolicy
}

// Build returns the view of the state at one Raft log index. It is a pure function, so all
// witnesses get the same view. It publishes these names below each zone:
//
//	primary.<cluster>                 A, AAAA, TXT "epoch=N primary=<member>"
//	replica.<cluster>                 A, AAAA of all healthy replicas
//	<member>.<cluster>                A, AAAA
//	<service>.primary.<cluster>       SRV, and the same for replica
//
// It also publishes each member's Target.Records under the roles that the member has, and the names
// of the pools.
//
// The view never names a host that is fenced in that state, and withholds its addresses from static
// records too. A managed name, which is one that follows the state, never disappears: without a
// target it follows its policy.
//
// The view is never nil. The error joins all errors that Build found, and each of them names what
// was left out of the view.
func Build(index uint64, zones []ZoneSpec, clusters []ClusterView, pools ...PoolView) (*View, error) {
	return NewViewBuilder(zones, clusters).View(index, zones, pools, nil)
}

// addPools adds the records of all pools to their zones, and removes the static records that
// conflict with them. zonePosition maps each zone name to its position in zones. It returns an
// error for each pool that is invalid or that displaces a static record.
func addPools(zones []Zone, zonePosition map[string]int, pools []PoolView) []error {
	var errs []error
	static, answers := make([]*staticRecords, len(zones)), make([][]RRset, len(zones))
	for i := range pools {
		p := &pools[i]
		pos, ok := zonePosition[fqdn(p.Zone)]
		if !ok {
			errs = append(errs, fmt.Errorf("pool %q is not published because zone %q does not exist", p.Name, p.Zone))
			continue
		}
		if static[pos] == nil {
			static[pos] = newStaticRecords(&zones[pos])
		}
		sets, err := poolSets(&zones[pos], p)
		if err = errors.Join(err, static[pos].displaceConflicts(p.Name, sets)); err != nil {
			errs = append(errs, err)
		}
		answers[pos] = append(answers[pos], sets...)
	}
	for i, s := range static {
		if s != nil {
			s.applyToZone(answers[i])
		}
	}
	return errs
}

// buildZone normalizes a zone specification, applies the defaults, and drops invalid name servers
// and records. It returns all errors that it found. The zone is nil if it cannot be served at all.
func buildZone(index uint64, spec *ZoneSpec) (*Zone, []error) {
	apex := fqdn(spec.Name)
	if err := checkName(apex, false); err != nil {
		return nil, []error{fmt.Errorf("zone %q cannot be served. Cause: %w", spec.Name, err)}
	}
	zone := &Zone{
		Name:        apex,
		Admin:       adminName(spec.Admin, apex),
		TTL:         cmp.Or(spec.TTL, DefaultTTL),
		NegativeTTL: cmp.Or(spec.NegativeTTL, DefaultNegativeTTL),
		NSTTL:       cmp.Or(spec.NSTTL, DefaultNSTTL),
	}
	zone.setSerialAndKeys(index, spec)
	var errs []error
	if _, ok := dns.IsDomainName(zone.Admin); !ok || strings.ContainsAny(zone.Admin, " \t\r\n;()\"") {
		errs = append(errs, fmt.Errorf("zone %s: the `admin` value %q is not a valid email address. "+
			"The SOA record uses %s instead",
			apex, spec.Admin, adminName("", apex)))
		zone.Admin = adminName("", apex)
	}
	for _, ns := range spec.NS {
		name := absoluteName(ns.Name, apex)
		if err := checkName(name, false); err != nil {
			errs = append(errs,
				fmt.Errorf("zone %s: a name server in `ns` is ignored because its name is invalid. "+
					"Cause: %w", apex, err))
			continue
		}
		zone.NS = append(zone.NS, NameServer{Name: name, Addrs: ns.Addrs})
	}
	if len(zone.NS) == 0 {
		errs = append(errs, fmt.Errorf("zone %s has no name server, so resolvers cannot find the zone. "+
			"Add name servers to its `ns` list", apex))
	}
	records, recordErrs := staticSets(zone, spec.Records)
	zone.Records = records
	return zone, append(errs, recordErrs...)
}

// setSerialAndKeys sets the fields that may differ between views while the zone's records stay the
// same.
func (z *Zone) setSerialAndKeys(index uint64, spec *ZoneSpec) {
	z.Serial = spec.Serial
	if z.Serial == 0 {
		z.Serial = uint32(index)
	}
	z.Keys = spec.Keys
	z.SignedAt = spec.SignedAt
}

// withoutSerialAndKeys returns a copy of spec without the fields that setSerialAndKeys reads, so
// that two specifications can be compared for changes to their records.
func (spec ZoneSpec) withoutSerialAndKeys() ZoneSpec {
	spec.Serial = 0
	spec.Keys = nil
	spec.SignedAt = time.Time{}
	return spec
}
