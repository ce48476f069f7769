package view

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/zone"
)

// Builder makes views, and makes each of the one before and what has changed since. Its states
// are those of one log. The zero value is ready.
type Builder struct {
	Keys map[string][]dnsfailover.SigningKey // by zone; the same on all witnesses
	// Catalog is the name of a zone that lists all others for secondaries; "" = none.
	Catalog string
	// SigningKeys returns the keys that the state has for a zone; nil knows of none.
	SigningKeys func(s *witness.State, zone string) ([]dnsfailover.SigningKey, error)

	mu    sync.Mutex
	texts map[string]text // by zone
	last  *follower
}

// ErrKeyUnavailable says that a key cannot be opened: the view is worth another try with other data keys.
var ErrKeyUnavailable = errors.New("its DNSSEC keys cannot be decrypted yet")

// View translates a state into what is answered for it. The error joins what is not
// served as declared; the view is never nil.
func (b *Builder) View(s *witness.State) (*dnsfailover.View, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var zones []dnsfailover.ZoneSpec
	var fault error
	for i := range s.Config.Zones {
		z := spec(&s.Config.Zones[i])
		z.Serial, z.SignedAt = s.Serial(), time.UnixMilli(s.DNSWall)
		z.Keys, z.Records = b.Keys[absolute(z.Name)], b.read(s, &s.Config.Zones[i])
		if b.SigningKeys != nil {
			keys, err := b.SigningKeys(s, absolute(z.Name))
			if err != nil {
				fault = errors.Join(fault, fmt.Errorf("zone %s is not served because %w. Cause: %w", z.Name, ErrKeyUnavailable, err))
			}
			z.Keys = append(slices.Clip(z.Keys), keys...)
		}
		zones = append(zones, z)
	}
	if b.Catalog != "" && len(zones) > 0 {
		zones = append(zones, dnsfailover.CatalogZone(b.Catalog, s.CatalogSerial(), zones))
	}
	if b.last == nil || !b.last.follow(s) {
		b.last = newFollower(s, zones)
	}
	view, err := b.last.editor.View(s.DNSIndex, zones, b.last.views, b.last.off)
	return view, errors.Join(fault, err)
}

// text is what the static records of a zone were read from.
type text struct {
	declared, written string
	records           []dnsfailover.RRset
}

// read returns the static records of a zone. It reads them when they have changed.
func (b *Builder) read(s *witness.State, z *zone.ZoneSpec) []dnsfailover.RRset {
	name, written := absolute(z.Name), s.DynamicRecordsText(z.Name)
	if t, ok := b.texts[name]; ok && t.declared == z.Records && t.written == written {
		return t.records
	}
	// Faults were refused before it was applied. What a later configuration has no room
	// for beside its own records is left out.
	records, faults := dnsfailover.ParseRecords(spec(z), together(z, written))
	if len(faults) > 0 {
		declared, left := apart(z, written)
		records, faults = dnsfailover.ParseRecords(spec(z), together(z, dnsfailover.FormatRecords(name, left)))
		if len(faults) > 0 {
			records = declared
		}
	}
	if b.texts == nil {
		b.texts = map[string]text{}
	}
	b.texts[name] = text{z.Records, written, records}
	return records
}

// spec is a declared zone without its records. A name server may be declared once for
// each of its addresses.
func spec(z *zone.ZoneSpec) dnsfailover.ZoneSpec {
	out := dnsfailover.ZoneSpec{Name: z.Name, Admin: z.Admin, TTL: z.TTL, NegativeTTL: z.NegativeTTL}
	for _, ns := range z.NS {
		addr, err := netip.ParseAddr(ns.Address)
		if err != nil {
			continue
		}
		same := func(o dnsfailover.NameServer) bool { return strings.EqualFold(o.Name, ns.Name) }
		if i := slices.IndexFunc(out.NS, same); i >= 0 {
			out.NS[i].Addrs = append(out.NS[i].Addrs, addr)
		} else {
			out.NS = append(out.NS, dnsfailover.NameServer{Name: ns.Name, Addrs: []netip.Addr{addr}})
		}
	}
	return out
}

// absolute returns the name of a zone as it is compared.
func absolute(zone string) string { return strings.ToLower(strings.TrimSuffix(zone, ".")) + "." }

func clusterView(s *witness.State, c *cluster.Cluster) dnsfailover.ClusterView {
	view := dnsfailover.ClusterView{
		Name: c.Name, Zone: c.Spec.Zone, Epoch: c.Epoch, NoService: c.Traits().DefaultPort == 0,
		PrimaryPolicy: rolePolicy(s, c, &c.Spec.PrimaryDNSPolicy, c.Spec.DNSWhenNoPrimary),
		ReplicaPolicy: rolePolicy(s, c, &c.Spec.ReplicaDNSPolicy, ""),
	}
	if c.Spec.SRVService != "" { // the port is that of a fallback, which is no member
		view.NoService, view.Service, view.Port = false, "_"+c.Spec.SRVService+"._tcp", c.Spec.Members[0].Port
	}
	writes, reads := s.WritablePrimary(c), s.ReplicaFilter(c)
	if view.PrimaryPolicy.WhenEmpty == "" {
		view.PrimaryPolicy.WhenEmpty = dnsfailover.PolicyLastGood // docs/dev/dns.md compares the policies.
	}
	for _, m := range c.Spec.Members {
		t := target(s, c, m)
		view.Members = append(view.Members, t)
		if !c.Traits().SinglePrimary { // several hold it together
			if s.IsServing(c, m.Name) {
				view.Primaries = append(view.Primaries, t)
			}
			continue
		}
		switch {
		case m.Name == writes:
			view.Primary = &t
		case (m.Name == c.Primary || m.Name == c.LastPrimary && c.Primary == "") && !s.IsStandbyCluster(c):
			view.LastPrimary = &t
		case reads(m.Name):
			view.Replicas = append(view.Replicas, t)
		}
	}
	return view
}

// target gives a member its addresses: those declared for its host, or what
// the member itself reports.
func target(s *witness.State, c *cluster.Cluster, m cluster.MemberSpec) dnsfailover.Target {
	t := dnsfailover.Target{Name: m.Name, Port: m.Port, Fenced: s.Host(m.Host).Fenced, Records: m.DNSRecords}
	if h := s.HostSpec(m.Host); h != nil {
		t.Addrs = addrs(h.Addresses)
	}
	if reported := c.MemberNamed(m.Name); reported != nil && t.Port == 0 {
		if u, err := url.Parse(reported.ConnURL); err == nil {
			t.Port = portOf(u)
		}
	}
	return t
}

func portOf(u *url.URL) uint16 {
	var port uint16
	for _, r := range u.Port() {
		port = port*10 + uint16(r-'0')
	}
	return port
}
