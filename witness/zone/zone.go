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

// ZoneSpec configures a DNS zone that the witnesses serve.
type ZoneSpec struct {
	Name  string `json:"name" yaml:"name"`
	Admin string `json:"admin,omitempty" yaml:"admin,omitempty"`
	// TTL applies to the names of clusters and pools. It is in seconds, and the default is 5.
	TTL         uint32       `json:"ttl,omitempty" yaml:"ttl,omitempty"`
	NegativeTTL uint32       `json:"negative_ttl,omitempty" yaml:"negative_ttl,omitempty"`
	NS          []NameServer `json:"ns" yaml:"ns"`

	// ParentServers lists all name servers of the parent zone, as ip or ip:port. The leader queries
	// them for the DS record of a new key. If the list is empty, the servers are looked up.
	ParentServers []string `json:"parent_servers,omitempty" yaml:"parent_servers,omitempty"`

	// Records holds the static records as zone file text (RFC 1035). The DNS server parses and
	// validates them. See dnsfailover.ParseRecords.
	Records string `json:"records,omitempty" yaml:"records,omitempty"`
}

// NameServer is one NS record of a zone with its address.
type NameServer struct {
	Name    string `json:"name" yaml:"name"`
	Address string `json:"address" yaml:"address"`
}

// Zones is the replicated DNS state that is not part of the configuration: serials, DNSSEC keys,
// records from dynamic updates, and the status of external records.
type Zones struct {
	*host.Inventory
	Config  Config
	Sources AddressSources
	Serials Serials

	// zoneKeys is in the order in which the keys were added. Older states share the slice, so it is
	// replaced and never modified.
	zoneKeys       []ZoneKey
	dynamicRecords kv.Map[string, []DynamicRecords] // dynamicRecords is indexed by zone name.
	external       kv.Map[string, *ExternalRecord]
}

// Config is the part of the configuration that this package needs.
type Config interface {
	// HasZone reports whether a zone is configured. The name is in lower case, with a final dot.
	HasZone(name string) bool
	Provider(name string) *Provider
}

// AddressSources provides the addresses that an external record can follow. The packages pool and
// cluster implement it. Each method returns the current addresses, and the fallback addresses of
// the DNS policy for when there are none.
type AddressSources interface {
	PoolAddresses(name string) (now, otherwise []string)
	PrimaryAddresses(name string) (now, otherwise []string)
}

// Tx is the transaction in which one Raft log entry changes [Zones].
type Tx struct {
	host.Tx
	State *Zones
}

// Commands lists the handlers for the commands of this package.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(func(a Tx, _ RefreshDNS) { a.State.DNSIndex = a.Entry.Index }),
	entry.NewHandler(Tx.writeRecords),
	entry.NewHandler(Tx.planExternalUpdate),
	entry.NewHandler(Tx.recordExternalResult),
	entry.NewHandler(Tx.addZoneKey),
	entry.NewHandler(Tx.advanceZoneKey),
}

// Configure adapts the state to a new configuration. before is the previous configuration, and
// specs are the external records of the new one.
func (tx Tx) Configure(before Config, specs []ExternalSpec) {
	tx.rebindExternalRecords(before, specs)
	tx.updateOrphanedKeys()
	tx.dropOrphanedDynamicRecords()
}

// Restore adapts the state after a restore from a backup. DNS providers, parent zones and secondary
// servers may have received newer data since the backup. Restore therefore marks all external
// records to be written again, rewinds the DNSSEC keys and raises the serials.
func (tx Tx) Restore() {
	for name, record := range tx.State.external.All() {
		next := *record
		next.Index = 0
		next.Written = false
		tx.State.external = tx.State.external.Set(name, &next)
	}
	tx.rewindKeysAfterRestore()
	tx.State.Serials.resetAfterRestore(tx.State.Serial(), tx.Entry.Index)
	tx.State.DNSIndex = tx.Entry.Index
}

// Save returns the data that a snapshot stores in addition to the serials.
func (s *Zones) Save() ([]ZoneKey, []DynamicRecords, []*ExternalRecord) {
	dynamic := slices.Concat(textutil.CollectValues(s.dynamicRecords.All())...)
	external := textutil.CollectValues(s.external.All())
	return s.zoneKeys, dynamic, external
}

// Load restores the data that [Zones.Save] returned, and links each external record to its entry in
// specs. It returns an error if an external record is not configured.
func (s *Zones) Load(keys []ZoneKey, written []DynamicRecords, external []*ExternalRecord, specs []ExternalSpec) error {
	s.zoneKeys = keys
	for _, w := range written {
		s.setDynamicRecords(w)
	}
	for _, record := range external {
		at := slices.IndexFunc(specs, func(spec ExternalSpec) bool { return record != nil && spec.Name == record.Name })
		if at < 0 {
			return fmt.Errorf("an entry for an external DNS record is damaged. Replace this witness, or restore from " +
				"a backup")
		}
		record.Spec = &specs[at]
		s.external = s.external.Set(record.Name, record)
	}
	return nil
}

// RefreshDNS is the command that makes all witnesses sign their zones again, with a new serial,
// before the current signatures expire. It changes no other records.
type RefreshDNS struct{}

// CommandName returns the name of the command in the Raft log.
func (RefreshDNS) CommandName() string { return "refresh-dns" }

// Validate adds the errors in the configured zones to v. It does not check their records, which the
// DNS server validates.
func Validate(v *host.Validator, list []ZoneSpec) {
	for i, spec := range list {
		path := fmt.Sprintf("zones[%d]", i)
		name := textutil.FQDN(spec.Name)
		if spec.Name == "" || name == "." {
			v.Add(path+".name", "zone has no name")
			continue
		}
		for _, other := range textutil.SortedKeys(v.DefinedNames("zone")) {
			if other == name {
				v.Add(path+".name", "zone %s is defined twice", displayName(name))
			} else if strings.HasSuffix(name, "."+other) || strings.HasSuffix(other, "."+name) {
				v.Add(path+".name", "zone %s overlaps zone %s, which is not allowed. "+
					"A zone must not be a subdomain of another configured zone", displayName(name), displayName(other))
			}
		}
		v.DefinedNames("zone")[name] = true
		if len(spec.NS) == 0 {
			v.Add(path+".ns",
				"zone %s has no name servers. List the witnesses that serve the zone in `ns: [{name: …, address: …}]`",
				displayName(name))
		}
		for j, ns := range spec.NS {
			if ns.Name == "" {
				v.Add(fmt.Sprintf("%s.ns[%d].name", path, j), "name server has no name")
			}
			if ns.Address == "" {
				v.Add(fmt.Sprintf("%s.ns[%d]", path, j),
					"name server %s has no address. Set `address` to the IP address of the witness", ns.Name)
			} else if _, err := netip.ParseAddr(ns.Address); err != nil {
				v.Add(fmt.Sprintf("%s.ns[%d].address", path, j), "%q is not an IP address", ns.Address)
			}
		}
		for j, address := range spec.ParentServers {
			_, addrErr := netip.ParseAddr(address)
			if _, err := netip.ParseAddrPort(address); err != nil && addrErr != nil {
				v.Add(fmt.Sprintf("%s.parent_servers[%d]", path, j), "%q is neither an IP address nor ip:port", address)
			}
		}
	}
}

// displayName returns the name of a zone for a message. It omits the final dot, which would look
// like the end of a sentence.
func displayName(zone string) string { return strings.TrimSuffix(zone, ".") }
