package dnsfailover

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// ErrNoZone is returned for a zone that a view does not have.
var ErrNoZone = errors.New("no such zone")

// WriteZone writes one zone of the view as a zone file (RFC 1035), with the records that a witness
// with quorum contact serves. The cluster, epoch and policies of each managed set (one that follows
// a cluster or a pool) are written as comments. It returns ErrNoZone, a write error, or the errors
// of the zone.
func (v *View) WriteZone(w io.Writer, zone string) error {
	name := fqdn(zone)
	pos := slices.IndexFunc(v.Zones, func(z Zone) bool { return fqdn(z.Name) == name })
	if pos < 0 {
		return fmt.Errorf("cannot export zone %s: %w (as of Raft log index %d)", name, ErrNoZone, v.Index)
	}
	spec := &v.Zones[pos]
	z, compileErr := compileZone(spec, nil)
	if z == nil {
		return compileErr
	}
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "; zone %s at log index %d, serial %d\n$ORIGIN %s\n", name, v.Index, spec.Serial, name)
	soa := z.apexNode.findSet(dns.TypeSOA)
	fmt.Fprintln(out, soa.rrs[0]) // RFC 1035 section 5.2 puts the SOA record first.
	managed := make(map[setKey]*RRset)
	rememberManaged := func(sets []RRset) {
		for i := range sets {
			if rs := &sets[i]; rs.Managed {
				managed[setKey{fqdn(rs.Name), rs.Type}] = rs
			}
		}
	}
	rememberManaged(spec.Records)
	for n := range z.allNodes() {
		// The sets of a cluster are not in spec.Records. They are built when the cluster's first
		// name with records is reached.
		if c := spec.enclosingCluster(n.name); c != nil && c.firstOwner == n.name {
			sets, _ := c.buildSets()
			rememberManaged(sets)
		}
		for _, s := range n.sets {
			if key := (setKey{n.name, s.typ}); s != soa {
				writeSet(out, n.name, s, managed[key])
				delete(managed, key)
			}
		}
	}
	return errors.Join(out.Flush(), compileErr)
}

// setKey identifies a record set by its canonical name and its type.
type setKey struct {
	name string
	typ  uint16
}

// writeSet writes the records and signatures of s. For a managed set, rs is its source, and a
// comment with the set's origin and policies precedes the records. For other sets, rs is nil.
func writeSet(out *bufio.Writer, owner string, s *recordSet, rs *RRset) {
	rrs := s.rrs
	if rs != nil {
		if len(rrs) == 0 && s.whenEmpty == PolicyFixed {
			rrs = s.fallback
		}
		whenEmpty, whenStale := cmp.Or(rs.WhenEmpty, PolicyNoData), cmp.Or(rs.WhenStale, PolicyServFail)
		source := fmt.Sprintf("cluster %s (role %s, epoch %d)", rs.Cluster, rs.Role, rs.Epoch)
		if rs.Role == rolePool {
			source = "pool " + rs.Cluster
		}
		fmt.Fprintf(out, "; Quorate updates the following records automatically for %s.\n", source)
		// PolicyNoData replaces the configured policy while the name has addresses, so it does not
		// show what happens when no host is available.
		if whenEmpty != PolicyNoData {
			fmt.Fprintf(out, ";   If no host is available, DNS queries get %s (when_empty: %s).\n",
				describePolicy(whenEmpty), whenEmpty)
		} else if len(rrs) == 0 {
			fmt.Fprintf(out, ";   DNS queries for type %s currently get an empty answer.\n", typeName(s.typ))
		}
		fmt.Fprintf(out, ";   If a witness has had no quorum for %s, its DNS clients get %s (when_stale: %s).\n",
			s.maxStale, describePolicy(whenStale), whenStale)
		if len(rrs) == 0 {
			fmt.Fprintf(out, "; %s %s has no values\n", owner, typeName(s.typ))
		}
	}
	for _, rr := range slices.Concat(rrs, s.sigs) {
		fmt.Fprintln(out, rr)
	}
}

// describePolicy returns a noun phrase for the response that a DNS query gets under a policy.
func describePolicy(policy Policy) string {
	switch policy {
	case PolicyNoData:
		return "an empty answer"
	case PolicyServFail:
		return "an error"
	case PolicyDrop:
		return "no reply"
	case PolicyLastGood:
		return "the last known addresses"
	case PolicyFixed:
		return "the configured fallback addresses"
	case PolicyAll:
		return "all addresses, healthy or not"
	}
	return string(policy)
}

// compareNames compares two canonical names in the order of RFC 4034 section 6.1, which is label by
// label from the right. The result is negative, zero or positive. The NSEC records of a signed zone
// must link its names in this order.
func compareNames(a, b string) int {
	for len(a) > 1 && len(b) > 1 {
		var x, y string
		a, x = splitAtApex(a, "")
		b, y = splitAtApex(b, "")
		if x != y {
			return strings.Compare(unescapeLabel(x), unescapeLabel(y))
		}
	}
	return max(len(a), 1) - max(len(b), 1)
}

// unescapeLabel returns the raw bytes of a label from a canonical name.
func unescapeLabel(label string) string {
	if !strings.Contains(label, `\`) {
		return label
	}
	var b []byte
	for i := 0; i < len(label); i++ {
		c := label[i]
		if c == '\\' { // Every escape in a canonical name is \DDD.
			c = (label[i+1]-'0')*100 + (label[i+2]-'0')*10 + label[i+3] - '0'
			i += 3
		}
		b = append(b, c)
	}
	return string(b)
}
