//go:build integration

package dns

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// signedView returns a signed zone with static records, a wildcard, an empty non-terminal and a
// cluster whose only replica is fenced. Each of them needs a different DNSSEC proof of
// nonexistence.
func signedView(t *testing.T, keys []dnsfailover.SigningKey) *dnsfailover.View {
	t.Helper()
	rs := func(name string, typ uint16, values ...string) dnsfailover.RRset {
		return dnsfailover.RRset{Name: name, Type: typ, TTL: 5, Values: values}
	}
	zone := dnsfailover.ZoneSpec{
		Name: Apex, Keys: keys, SignedAt: time.Now(),
		NS: []dnsfailover.NameServer{{Name: "ns1." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}},
		Records: []dnsfailover.RRset{
			rs("h1", dns.TypeA, "192.0.2.11"),
			rs("*.wild", dns.TypeA, "192.0.2.12"),
			rs("a.b.deep", dns.TypeTXT, `"far down"`),
			rs("alias", dns.TypeCNAME, "h1"),
			rs("dangling", dns.TypeCNAME, "nx"),
			rs("old", dns.TypeDNAME, "wild"),
			rs("sub", dns.TypeNS, "ns.sub"),
			rs("ns.sub", dns.TypeA, "192.0.2.53"),
			rs("sub", dns.TypeDS, "12345 13 2 "+strings.Repeat("AB", 32)),
			rs("plain.wild", dns.TypeNS, "ns.other.test."),
		},
	}
	member := func(name, addr string, fenced bool) dnsfailover.Target {
		return dnsfailover.Target{
			Name:   name,
			Addrs:  []netip.Addr{netip.MustParseAddr(addr)},
			Fenced: fenced,
			Records: map[string]string{
				"MX":                "10 " + name + ".pg",
				"HTTPS":             "1 . alpn=h2 port=8008",
				"_patroni._tcp SRV": "0 0 8008 " + name + ".pg",
				"console CNAME":     "h1",
			},
		}
	}
	pg1, pg2 := member("pg1", "192.0.2.21", false), member("pg2", "192.0.2.22", true)
	view, err := dnsfailover.Build(9, []dnsfailover.ZoneSpec{zone}, []dnsfailover.ClusterView{{
		Name: "pg", Zone: Apex, Epoch: 3, Primary: &pg1, Members: []dnsfailover.Target{pg1, pg2},
	}})
	must.NoError(t, err)
	return view
}

// TestValidators checks each kind of answer with delv and Unbound, and the whole zone with
// ldns-verify-zone. It does so with one signing key and with two.
func TestValidators(t *testing.T) {
	csk := must.Get(dnsfailover.NewSigningKey(Apex, true))(t)
	zsk := must.Get(dnsfailover.NewSigningKey(Apex, false))(t)
	for name, keys := range map[string][]dnsfailover.SigningKey{"one key": {csk}, "two keys": {csk, zsk}} {
		t.Run(name, func(t *testing.T) { checkWithValidators(t, csk, keys) })
	}
}

// checkWithValidators serves a zone that is signed with keys, and validates it with csk as the
// trust anchor.
func checkWithValidators(t *testing.T, csk dnsfailover.SigningKey, keys []dnsfailover.SigningKey) {
	source := new(dnsfailover.StaticSource)
	source.Set(signedView(t, keys))
	addr := runServer(t, dnsfailover.Config{
		Source:   source,
		Transfer: dnsfailover.TransferConfig{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
	})
	ds := must.Get(csk.DS(Apex))(t)
	dir := t.TempDir()
	// The fields are name, TTL, class, "DS", key tag, algorithm, digest type and digest.
	parts := strings.Fields(ds)
	anchor := lab.WriteFile(t, dir, "anchor",
		fmt.Sprintf("trust-anchors { %s static-ds %s %s %s %q; };\n", Apex, parts[4], parts[5], parts[6], parts[7]))
	resolver := startUnbound(t, addr, ds)
	for _, tt := range []struct {
		name  string
		typ   uint16
		rcode int
		count int // It is the number of answer records, without signatures.
	}{
		{"bench.test.", dns.TypeSOA, dns.RcodeSuccess, 1},
		{"bench.test.", dns.TypeDNSKEY, dns.RcodeSuccess, len(keys)},
		{"bench.test.", dns.TypeMX, dns.RcodeSuccess, 0},
		{"h1.bench.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"H1.bEnch.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"h1.bench.test.", dns.TypeAAAA, dns.RcodeSuccess, 0},
		{"alias.bench.test.", dns.TypeA, dns.RcodeSuccess, 2},
		{"dangling.bench.test.", dns.TypeA, dns.RcodeNameError, 1},
		{"nx.bench.test.", dns.TypeA, dns.RcodeNameError, 0},
		{"aa.bench.test.", dns.TypeA, dns.RcodeNameError, 0},
		{"zz.bench.test.", dns.TypeA, dns.RcodeNameError, 0},
		{"x.y.h1.bench.test.", dns.TypeA, dns.RcodeNameError, 0},
		{"x.wild.bench.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"x.y.wild.bench.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"x.wild.bench.test.", dns.TypeAAAA, dns.RcodeSuccess, 0},
		{"b.deep.bench.test.", dns.TypeA, dns.RcodeSuccess, 0}, // an empty non-terminal
		// The answer has a DNAME, a CNAME and the wildcard's record.
		{"a.old.bench.test.", dns.TypeA, dns.RcodeSuccess, 3},
		{"old.bench.test.", dns.TypeA, dns.RcodeSuccess, 0},
		{"sub.bench.test.", dns.TypeDS, dns.RcodeSuccess, 1},
		{"plain.wild.bench.test.", dns.TypeDS, dns.RcodeSuccess, 0}, // an insecure delegation
		{"primary.pg.bench.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"primary.pg.bench.test.", dns.TypeAAAA, dns.RcodeSuccess, 0},
		{"_postgresql._tcp.primary.pg.bench.test.", dns.TypeSRV, dns.RcodeSuccess, 1},
		{"primary.pg.bench.test.", dns.TypeMX, dns.RcodeSuccess, 1},
		{"primary.pg.bench.test.", dns.TypeHTTPS, dns.RcodeSuccess, 1},
		{"_patroni._tcp.primary.pg.bench.test.", dns.TypeSRV, dns.RcodeSuccess, 1},
		{"console.primary.pg.bench.test.", dns.TypeA, dns.RcodeSuccess, 2},
		{"console.replica.pg.bench.test.", dns.TypeA, dns.RcodeSuccess, 0}, // The only replica is fenced.
		{"replica.pg.bench.test.", dns.TypeMX, dns.RcodeSuccess, 1},
		// No replica is left, so this is an alias without addresses.
		{"replica.pg.bench.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"pg2.pg.bench.test.", dns.TypeA, dns.RcodeSuccess, 0}, // fenced
		{"_postgresql._tcp.replica.pg.bench.test.", dns.TypeSRV, dns.RcodeSuccess, 0},
	} {
		what := tt.name + " " + dns.TypeToString[tt.typ]
		out, err := exec.Command("delv", "@127.0.0.1", "-p", fmt.Sprint(addr.Port()), "-a", anchor, "+root="+Apex,
			tt.name, dns.TypeToString[tt.typ]).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "fully validated") {
			t.Errorf("delv %s: %v\n%s", what, err, out)
		}
		m := new(dns.Msg).SetQuestion(tt.name, tt.typ)
		m.SetEdns0(1232, true)
		reply, _, err := (&dns.Client{Timeout: 20 * time.Second}).Exchange(m, resolver.String())
		if err != nil {
			t.Errorf("unbound %s: %v", what, err)
			continue
		}
		count := 0
		for _, rr := range reply.Answer {
			if rr.Header().Rrtype != dns.TypeRRSIG {
				count++
			}
		}
		if reply.Rcode != tt.rcode || count != tt.count || !reply.AuthenticatedData {
			t.Errorf("unbound %s: want %s with %d records, validated; got\n%s",
				what, dns.RcodeToString[tt.rcode], tt.count, reply)
		}
	}
	zone := strings.Join(transferZone(t, addr, false), "\n") + "\n"
	file := lab.WriteFile(t, dir, "zone", zone)
	if out, err := exec.Command("ldns-verify-zone", file).CombinedOutput(); err != nil {
		t.Errorf("ldns-verify-zone: %v\n%s\n%s", err, out, zone)
	}
}

// startUnbound starts a validating resolver in front of a server and returns its address. ds is its
// trust anchor, and more is added to its configuration.
func startUnbound(t *testing.T, upstream netip.AddrPort, ds string, more ...string) netip.AddrPort {
	t.Helper()
	port, conf := ports.Port(t), "\tmodule-config: \"validator iterator\"\n\ttrust-anchor-file: ds\n"+
		"\tval-log-level: 2\n"+strings.Join(more, "")
	return waitUntilServing(t, "unbound", port,
		lab.StartUnbound(t, port, Apex, upstream.String(), conf, lab.Files{"ds": ds + "\n"})).addr
}
