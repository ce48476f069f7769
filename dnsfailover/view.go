package dnsfailover

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// These defaults apply to settings that are zero. The TTLs are in seconds.
const (
	DefaultTTL         = 5                // DefaultTTL applies to records and to the SOA.
	DefaultNegativeTTL = 5                // DefaultNegativeTTL is the SOA MINIMUM (RFC 2308).
	DefaultNSTTL       = 3600             // DefaultNSTTL applies to the apex NS and name server addresses.
	DefaultMaxStale    = 10 * time.Second // DefaultMaxStale applies to managed names.
)

// Policy selects the answer for a managed name (one that follows a cluster or a pool) when no
// target is left, or when the witness has had no quorum contact for too long.
type Policy string

// These are the policies. The empty Policy selects the default of the field that holds it.
const (
	// PolicyNoData answers that the name exists but has no such record. It is the only answer that
	// withdraws a target, because it makes resolvers drop what they have cached.
	PolicyNoData Policy = "nodata"
	// PolicyServFail answers SERVFAIL, which makes resolvers ask another name server.
	PolicyServFail Policy = "servfail"
	// PolicyDrop sends no reply over UDP, like a dead server. It is useful because forwarders pass
	// a SERVFAIL on instead of asking the next server. Over TCP, the answer is SERVFAIL with the
	// reason. It applies only to a witness without quorum contact.
	PolicyDrop Policy = "drop"
	// PolicyLastGood answers the last known values. A fenced (powered off) target is still omitted.
	PolicyLastGood Policy = "last-good"
	// PolicyFixed answers the fallback values of the record.
	PolicyFixed Policy = "fixed"
	// PolicyAll answers all targets of a pool, healthy or not.
	PolicyAll Policy = "all"
)

// isKnown reports whether p is valid for a cluster's role. That excludes PolicyAll, which only
// pools support.
func (p Policy) isKnown() bool {
	return slices.Contains([]Policy{"", PolicyNoData, PolicyServFail, PolicyDrop, PolicyLastGood, PolicyFixed}, p)
}

// View is an immutable snapshot of the DNS data, built from the state at one Raft log index. It
// must not be modified after a Source has returned it.
type View struct {
	Index uint64
	Zones []Zone
}

// Zone is one zone of a View. Names are fully qualified and lower case.
type Zone struct {
	Name string
	// Serial is the SOA serial. It comes from the Raft log, so it is the same on every witness.
	Serial      uint32
	NS          []NameServer
	Admin       string // Admin is the SOA RNAME, as a domain name.
	TTL         uint32 // TTL is the TTL of the SOA record, in seconds.
	NegativeTTL uint32 // NegativeTTL is the SOA MINIMUM, in seconds.
	NSTTL       uint32 // NSTTL is the TTL of NS records and name server addresses, in seconds.
	// Records are the static sets and those of pools. RRsets also yields those of clusters.
	Records []RRset
	Keys    []SigningKey // Keys are the DNSSEC keys. A zone without keys is not signed.
	// SignedAt is about when the signatures become valid. Like Serial, it comes from the Raft log.
	SignedAt time.Time
	clusterList
}

// NameServer is one name server of a zone. Addrs are published only when Name
// lies inside the zone.
type NameServer struct {
	Name  string
	Addrs []netip.Addr
}

// RRset holds all records of one name and type. It is either static or computed from the state.
type RRset struct {
	// Name is fully qualified in a View. In a ZoneSpec, it may also be relative to the zone, or
	// "@".
	Name   string
	Type   uint16 // Type is the TYPE number of RFC 1035.
	TTL    uint32 // TTL is in seconds.
	Values []string
	// rrs holds the parsed Values, if they have already been parsed and validated.
	rrs []dns.RR
	// Managed marks a set that follows the state of a cluster or a pool. The remaining fields apply
	// only to managed sets.
	Managed  bool
	Epoch    uint64
	Cluster  string
	Role     string
	Fallback []string // Fallback holds the values for PolicyFixed.
	Variants []Variant
	// WhenEmpty applies when Values is empty. It is nodata (the default), servfail or fixed.
	WhenEmpty Policy
	// MaxStale is how long after the last quorum contact the values may still be answered. Zero
	// selects DefaultMaxStale.
	MaxStale time.Duration
	// WhenStale applies after MaxStale. It is servfail (the default), drop, nodata, last-good or
	// fixed.
	WhenStale Policy
}

// Source provides the server's views, and the age of its quorum contact.
type Source interface {
	// View returns the newest view. It returns nil while there is none, and the server then answers
	// SERVFAIL. It never blocks.
	View() *View
	// Changed returns a channel that is closed as soon as there is a newer view than at the time of
	// the call.
	Changed() <-chan struct{}
	// QuorumContactAge returns the time since this witness last confirmed contact with a quorum, or
	// a very large value if it never has. It is called for each query.
	QuorumContactAge() (age time.Duration)
}

// StaticSource is a Source whose view and contact age are set by the caller. It is for tests,
// demonstrations and zones without a cluster. The zero value has no view.
type StaticSource struct {
	mu      sync.Mutex
	view    *View
	changed chan struct{}
	age     time.Duration
}

var _ Source = (*StaticSource)(nil)

// Set publishes v.
func (s *StaticSource) Set(v *View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view = v
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// SetQuorumContactAge sets the age that QuorumContactAge returns.
func (s *StaticSource) SetQuorumContactAge(age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.age = age
}

// View implements Source.
func (s *StaticSource) View() *View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view
}

// Changed implements Source.
func (s *StaticSource) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// QuorumContactAge implements Source.
func (s *StaticSource) QuorumContactAge() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.age
}
