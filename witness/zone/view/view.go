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

// Builder translates states into views for the DNS server. It derives each view from the previous
// one and the changes since then, so all states must come from the same Raft log. The zero value is
// ready to use.
type Builder struct {
	// Keys holds additional DNSSEC keys by zone name. They must be the same on all witnesses.
	Keys map[string][]dnsfailover.SigningKey
	// Catalog is the name of the catalog zone, which lists all other zones for secondary servers.
	// If it is empty, there is no catalog zone.
	Catalog string
	// SigningKeys returns the DNSSEC keys that the state has for a zone. If it is nil, the keys in
	// the state are not used.
	SigningKeys func(s *witness.State, zone string) ([]dnsfailover.SigningKey, error)

	mu          sync.Mutex
	recordCache map[string]parsedRecords // recordCache is indexed by zone name.
	tracker     *changeTracker
}

// ErrKeyUnavailable means that a DNSSEC key cannot be decrypted. Building the view again may
// succeed after the data keys have changed.
var ErrKeyUnavailable = errors.New("its DNSSEC keys cannot be decrypted yet")

// View translates a state into the zones that the DNS server answers from. The view is never nil.
// The error lists everything that cannot be served as configured.
func (b *Builder) View(s *witness.State) (*dnsfailover.View, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var zones []dnsfailover.ZoneSpec
	var keyErr error
	for i := range s.Config.Zones {
		z := convertZoneSpec(&s.Config.Zones[i])
		z.Serial = s.Serial()
		z.SignedAt = time.UnixMilli(s.DNSWall)
		z.Keys = b.Keys[absoluteName(z.Name)]
		z.Records = b.loadRecords(s, &s.Config.Zones[i])
		if b.SigningKeys != nil {
			keys, err := b.SigningKeys(s, absoluteName(z.Name))
			if err != nil {
				keyErr = errors.Join(keyErr,
					fmt.Errorf("zone %s is not served because %w. Cause: %w", z.Name, ErrKeyUnavailable, err))
			}
			z.Keys = append(slices.Clip(z.Keys), keys...)
		}
		zones = append(zones, z)
	}
	if b.Catalog != "" && len(zones) > 0 {
		zones = append(zones, dnsfailover.CatalogZone(b.Catalog, s.CatalogSerial(), zones))
	}
	if b.tracker == nil || !b.tracker.advanceTo(s) {
		b.tracker = newChangeTracker(s, zones)
	}
	view, err := b.tracker.viewBuilder.View(s.DNSIndex, zones, b.tracker.poolViews, b.tracker.fencedAddrs)
	return view, errors.Join(keyErr, err)
}

// parsedRecords caches the static records of a zone, with the texts that they were parsed from.
type parsedRecords struct {
	configuredText, dynamicText string
	records                     []dnsfailover.RRset
}

// loadRecords returns the static records of a zone: the configured ones and those from dynamic
// updates. It parses them again only if their text has changed.
func (b *Builder) loadRecords(s *witness.State, z *zone.ZoneSpec) []dnsfailover.RRset {
	name, dynamic := absoluteName(z.Name), s.DynamicRecordsText(z.Name)
	if t, ok := b.recordCache[name]; ok && t.configuredText == z.Records && t.dynamicText == dynamic {
		return t.records
	}
	// Invalid records were rejected before they reached the state. However, a later configuration
	// may conflict with dynamic records, and those are then left out.
	records, errs := dnsfailover.ParseRecords(convertZoneSpec(z), joinRecordTexts(z, dynamic))
	if len(errs) > 0 {
		configured, compatible := parseCompatibleRecords(z, dynamic)
		compatibleText := dnsfailover.FormatRecords(name, compatible)
		records, errs = dnsfailover.ParseRecords(convertZoneSpec(z), joinRecordTexts(z, compatibleText))
		if len(errs) > 0 {
			records = configured
		}
	}
	if b.recordCache == nil {
		b.recordCache = map[string]parsedRecords{}
	}
	b.recordCache[name] = parsedRecords{z.Records, dynamic, records}
	return records
}

// convertZoneSpec converts a configured zone for the DNS server, without its records. A name server
// may be configured once for each of its addresses, so entries with the same name are merged.
func convertZoneSpec(z *zone.ZoneSpec) dnsfailover.ZoneSpec {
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

// absoluteName returns a DNS name in lower case and with a final dot, so that names can be
// compared.
func absoluteName(zone string) string { return strings.ToLower(strings.TrimSuffix(zone, ".")) + "." }

// clusterView returns the DNS view of a cluster: its members, which of them are published as
// primary and as replicas, and the policies of these names. LastPrimary is the current or most
// recent primary while it is not writable, for the last-good policy.
func clusterView(s *witness.State, c *cluster.Cluster) dnsfailover.ClusterView {
	view := dnsfailover.ClusterView{
		Name: c.Name, Zone: c.Spec.Zone, Epoch: c.Epoch, NoService: c.Traits().DefaultPort == 0,
		PrimaryPolicy: rolePolicy(s, c, &c.Spec.PrimaryDNSPolicy, c.Spec.DNSWhenNoPrimary),
		ReplicaPolicy: rolePolicy(s, c, &c.Spec.ReplicaDNSPolicy, ""),
	}
	if c.Spec.SRVService != "" {
		view.NoService = false
		view.Service = "_" + c.Spec.SRVService + "._tcp"
		view.Port = c.Spec.Members[0].Port // This port is for fallback addresses, which are not members.
	}
	writablePrimary := s.WritablePrimary(c)
	isReadableReplica := s.ReplicaFilter(c)
	if view.PrimaryPolicy.WhenEmpty == "" {
		view.PrimaryPolicy.WhenEmpty = dnsfailover.PolicyLastGood // See docs/dev/dns.md for the reasons.
	}
	for _, m := range c.Spec.Members {
		t := memberTarget(s, c, m)
		view.Members = append(view.Members, t)
		if !c.Traits().SinglePrimary { // Several members can be primary at the same time.
			if s.IsServing(c, m.Name) {
				view.Primaries = append(view.Primaries, t)
			}
			continue
		}
		isLatestPrimary := m.Name == c.Primary || m.Name == c.LastPrimary && c.Primary == ""
		switch {
		case m.Name == writablePrimary:
			view.Primary = &t
			// A standby cluster replicates from another cluster, so none of its members accepts
			// writes.
		case isLatestPrimary && !s.IsStandbyCluster(c):
			view.LastPrimary = &t
		case isReadableReplica(m.Name):
			view.Replicas = append(view.Replicas, t)
		}
	}
	return view
}

// memberTarget returns a cluster member as a DNS target with the configured addresses of its host.
// If no port is configured, the port comes from the connection URL that the member reports.
func memberTarget(s *witness.State, c *cluster.Cluster, m cluster.MemberSpec) dnsfailover.Target {
	t := dnsfailover.Target{Name: m.Name, Port: m.Port, Fenced: s.Host(m.Host).Fenced, Records: m.DNSRecords}
	if h := s.HostSpec(m.Host); h != nil {
		t.Addrs = parseAddrs(h.Addresses)
	}
	if reported := c.MemberNamed(m.Name); reported != nil && t.Port == 0 {
		if u, err := url.Parse(reported.ConnURL); err == nil {
			t.Port = parsePort(u)
		}
	}
	return t
}

// parsePort returns the port of a URL, or 0 if it has none.
func parsePort(u *url.URL) uint16 {
	var port uint16
	for _, r := range u.Port() {
		port = port*10 + uint16(r-'0')
	}
	return port
}
