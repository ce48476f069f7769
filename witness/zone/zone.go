package zone

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// ZoneSpec declares a DNS zone that the witnesses serve.
type ZoneSpec struct {
	Name        string       `json:"name" yaml:"name"`
	Admin       string       `json:"admin,omitempty" yaml:"admin,omitempty"`
	TTL         uint32       `json:"ttl,omitempty" yaml:"ttl,omitempty"` // seconds, of managed names; default 5
	NegativeTTL uint32       `json:"negative_ttl,omitempty" yaml:"negative_ttl,omitempty"`
	NS          []NameServer `json:"ns" yaml:"ns"`

	// ParentServers are the addresses, ip or ip:port, of all name servers of the parent zone, which are
	// asked whether they name a new key. Without any they are looked up.
	ParentServers []string `json:"parent_servers,omitempty" yaml:"parent_servers,omitempty"`

	// Records are static records as RFC 1035 text. The DNS server reads and checks
	// them; see dnsfailover.ParseRecords.
	Records string `json:"records,omitempty" yaml:"records,omitempty"`
}

// NameServer is one NS record of a zone with its address.
type NameServer struct {
	Name    string `json:"name" yaml:"name"`
	Address string `json:"address" yaml:"address"`
}

// Zones is what the witnesses keep for DNS beside what is declared: keys, records that programs wrote, external records.
type Zones struct {
	*host.Inventory
	Config  Config
	Sources AddressSources
	Serials Serials

	zoneKeys []ZoneKey                        // in the order in which they came; replaced, never changed
	written  kv.Map[string, []DynamicRecords] // by zone
	external kv.Map[string, *ExternalRecord]
}

// Config is what zones have to know of the configuration.
type Config interface {
	HasZone(name string) bool // in lower case, with a final dot
	Provider(name string) *Provider
}

// AddressSources are what an external record can follow. Their rooms answer.
type AddressSources interface {
	PoolAddresses(name string) (now, otherwise []string)
	PrimaryAddresses(name string) (now, otherwise []string)
}

// Tx is an entry that changes zones.
type Tx struct {
	host.Tx
	State *Zones
}

// Commands are those about zones.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(func(a Tx, _ RefreshDNS) { a.State.DNSIndex = a.Entry.Index }),
	entry.NewHandler(Tx.writeRecords),
	entry.NewHandler(Tx.planExternal),
	entry.NewHandler(Tx.externalDone),
	entry.NewHandler(Tx.addZoneKey),
	entry.NewHandler(Tx.moveZoneKey),
}

// Configure follows a new configuration, which has these external records.
func (tx Tx) Configure(before Config, specs []ExternalSpec) {
	tx.rebindExternal(before, specs)
	tx.restZoneKeys()
	tx.dropWritten()
}

// Restore doubts all that is known of the world outside, which may have been told something newer since.
func (tx Tx) Restore() {
	for name, f := range tx.State.external.All() {
		next := *f
		next.Index, next.Written = 0, false
		tx.State.external = tx.State.external.Set(name, &next)
	}
	tx.doubtZoneKeys()
	tx.State.Serials.begin(tx.State.Serial(), tx.Entry.Index)
	tx.State.DNSIndex = tx.Entry.Index
}

// Save returns what a snapshot keeps beside the serials.
func (s *Zones) Save() ([]ZoneKey, []DynamicRecords, []*ExternalRecord) {
	return s.zoneKeys, slices.Concat(textutil.CollectValues(s.written.All())...), textutil.CollectValues(s.external.All())
}

// Load takes back what Save returned, for the external records that are declared.
func (s *Zones) Load(keys []ZoneKey, written []DynamicRecords, external []*ExternalRecord, specs []ExternalSpec) error {
	s.zoneKeys = keys
	for _, w := range written {
		s.setWritten(w)
	}
	for _, f := range external {
		at := slices.IndexFunc(specs, func(spec ExternalSpec) bool { return f != nil && spec.Name == f.Name })
		if at < 0 {
			return fmt.Errorf("cannot load the Raft snapshot, because it is inconsistent. " +
				"The snapshot has the status of an external DNS record, but no configuration for that record")
		}
		f.Spec = &specs[at]
		s.external = s.external.Set(f.Name, f)
	}
	return nil
}

// RefreshDNS changes no answer, but lets all witnesses sign their zones anew, with
// a new serial, before the present signatures end.
type RefreshDNS struct{}

func (RefreshDNS) CommandName() string { return "refresh-dns" }

// Validate checks the declared zones, but not their records: those are for the DNS server.
func Validate(v *host.Validator, list []ZoneSpec) {
	for i, z := range list {
		p := fmt.Sprintf("zones[%d]", i)
		name := textutil.FQDN(z.Name)
		if z.Name == "" || name == "." {
			v.Add(p+".name", "zone has no name")
			continue
		}
		for _, other := range textutil.SortedKeys(v.DefinedNames("zone")) {
			if other == name {
				v.Add(p+".name", "zone %s is defined twice", name)
			} else if strings.HasSuffix(name, "."+other) || strings.HasSuffix(other, "."+name) {
				v.Add(p+".name", "zone %s overlaps zone %s, but one zone cannot be inside another", name, other)
			}
		}
		v.DefinedNames("zone")[name] = true
		if len(z.NS) == 0 {
			v.Add(p+".ns", "zone %s has no name servers. List the witnesses that serve the zone in `ns: [{name: …, address: …}]`", name)
		}
		for j, ns := range z.NS {
			if ns.Name == "" {
				v.Add(fmt.Sprintf("%s.ns[%d].name", p, j), "name server has no name")
			}
			if ns.Address == "" {
				v.Add(fmt.Sprintf("%s.ns[%d]", p, j), "name server %s has no address. Set `address` to the IP address of the witness", ns.Name)
			} else if _, err := netip.ParseAddr(ns.Address); err != nil {
				v.Add(fmt.Sprintf("%s.ns[%d].address", p, j), "%q is not an IP address", ns.Address)
			}
		}
		for j, address := range z.ParentServers {
			_, plain := netip.ParseAddr(address)
			if _, err := netip.ParseAddrPort(address); err != nil && plain != nil {
				v.Add(fmt.Sprintf("%s.parent_servers[%d]", p, j), "%q is neither an IP address nor ip:port", address)
			}
		}
	}
}
