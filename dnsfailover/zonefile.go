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

// WriteZone writes one zone of the view as RFC 1035 text: the records as they are
// served by a node in contact with a quorum. What state says beyond that stands in
// comments. It returns ErrNoZone, an error of w, or the faults of the zone.
func (v *View) WriteZone(w io.Writer, zone string) error {
	name := fqdn(zone)
	pos := slices.IndexFunc(v.Zones, func(z Zone) bool { return fqdn(z.Name) == name })
	if pos < 0 {
		return fmt.Errorf("cannot export zone %s: %w at Raft log index %d", name, ErrNoZone, v.Index)
	}
	spec := &v.Zones[pos]
	z, fault := compileZone(spec, nil)
	if z == nil {
		return fault
	}
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "; zone %s at log index %d, serial %d\n$ORIGIN %s\n", name, v.Index, spec.Serial, name)
	soa := z.top.find(dns.TypeSOA)
	fmt.Fprintln(out, soa.rrs[0]) // RFC 1035 section 5.2 puts it first
	managed := make(map[setKey]*RRset)
	note := func(sets []RRset) {
		for i := range sets {
			if rs := &sets[i]; rs.Managed {
				managed[setKey{fqdn(rs.Name), rs.Type}] = rs
			}
		}
	}
	note(spec.Records)
	for n := range z.all() {
		if c := spec.above(n.name); c != nil && c.first == n.name {
			sets, _ := c.sets()
			note(sets)
		}
		for _, s := range n.sets {
			if key := (setKey{n.name, s.typ}); s != soa {
				writeSet(out, n.name, s, managed[key])
				delete(managed, key)
			}
		}
	}
	return errors.Join(out.Flush(), fault)
}

type setKey struct {
	name string
	typ  uint16
}

func writeSet(out *bufio.Writer, owner string, s *set, rs *RRset) {
	rrs := s.rrs
	if rs != nil {
		if len(rrs) == 0 && s.whenEmpty == PolicyFixed {
			rrs = s.fallback
		}
		fmt.Fprintf(out, "; managed: cluster=%s role=%s epoch=%d when-empty=%s when-stale=%s max-stale=%s\n", rs.Cluster, rs.Role,
			rs.Epoch, cmp.Or(rs.WhenEmpty, PolicyNoData), cmp.Or(rs.WhenStale, PolicyServFail), s.maxStale)
		if len(rrs) == 0 {
			fmt.Fprintf(out, "; %s %s has no values\n", owner, typeName(s.typ))
		}
	}
	for _, rr := range slices.Concat(rrs, s.sigs) {
		fmt.Fprintln(out, rr)
	}
}

// compareNames orders names as RFC 4034 section 6.1 does: by label, from the right.
func compareNames(a, b string) int {
	for len(a) > 1 && len(b) > 1 {
		var x, y string
		a, x = split(a, "")
		b, y = split(b, "")
		if x != y {
			return strings.Compare(plainLabel(x), plainLabel(y))
		}
	}
	return max(len(a), 1) - max(len(b), 1)
}

// plainLabel returns a label of a canonical name as it is on the wire.
func plainLabel(label string) string {
	if !strings.Contains(label, `\`) {
		return label
	}
	var b []byte
	for i := 0; i < len(label); i++ {
		c := label[i]
		if c == '\\' { // fqdn has made it \DDD
			c = (label[i+1]-'0')*100 + (label[i+2]-'0')*10 + label[i+3] - '0'
			i += 3
		}
		b = append(b, c)
	}
	return string(b)
}
