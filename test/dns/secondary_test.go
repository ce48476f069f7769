//go:build integration

package dns

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

const (
	waitTimeout = 2 * time.Minute
	keyName     = "xfr.bench.test"
	keySecret   = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"
)

// TestSecondaries lets Debian's Knot, NSD and BIND follow a zone through many random changes, by
// NOTIFY, IXFR and AXFR with TSIG. They must end up serving the same records as Quorate.
func TestSecondaries(t *testing.T) {
	knotPort, nsdPort, bindPort := ports.Port(t), ports.Port(t), ports.Port(t)
	source := new(dnsfailover.StaticSource)
	rnd := rand.New(rand.NewPCG(7, 8))
	index := uint64(1)
	source.Set(randomView(t, index, rnd))
	master := runServer(t, dnsfailover.Config{
		Source: source,
		Transfer: dnsfailover.TransferConfig{
			Keys: []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}},
			Notify: []dnsfailover.Secondary{
				{Addr: loopbackAddr(knotPort), Key: keyName},
				{Addr: loopbackAddr(nsdPort), Key: keyName},
				{Addr: loopbackAddr(bindPort), Key: keyName},
			},
		},
	})
	secondaries := []*server{
		startKnotSecondary(t, knotPort, master), startNSDSecondary(t, nsdPort, master),
		startBINDSecondary(t, bindPort, master),
	}
	const changes = 1000
	for index < changes {
		index++
		source.Set(randomView(t, index, rnd))
		if index%50 == 0 {
			for _, s := range secondaries {
				waitZone(t, s, Apex, uint32(index))
			}
		}
	}
	ours := transferZone(t, master, true)
	for _, s := range secondaries {
		waitZone(t, s, Apex, changes)
		if got := transferZone(t, s.addr, false); !slices.Equal(got, ours) {
			t.Errorf("%s serves\n%s\nwe serve\n%s", s.name, strings.Join(got, "\n"), strings.Join(ours, "\n"))
		}
		compareZones(t, s, ours)
	}
}

func loopbackAddr(port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(port))
}

// randomView returns a view of the zone with the serial index and a random selection of records.
func randomView(t *testing.T, index uint64, rnd *rand.Rand) *dnsfailover.View {
	t.Helper()
	zone := dnsfailover.ZoneSpec{
		Name:   Apex,
		Serial: uint32(index),
		NS:     []dnsfailover.NameServer{{Name: "ns1." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
	}
	zone.Records = append(zone.Records, dnsfailover.RRset{
		Name:   "h1." + Apex,
		Type:   dns.TypeA,
		TTL:    5,
		Values: []string{"192.0.2.11"},
	})
	for i := range 30 {
		if rnd.IntN(4) > 0 {
			zone.Records = append(zone.Records, dnsfailover.RRset{
				Name:   fmt.Sprintf("r%d.%s", i, Apex),
				Type:   dns.TypeA,
				TTL:    uint32(5 + rnd.IntN(2)),
				Values: []string{fmt.Sprintf("10.0.0.%d", rnd.IntN(250))},
			})
		}
		if rnd.IntN(4) == 0 {
			zone.Records = append(zone.Records, dnsfailover.RRset{
				Name:   fmt.Sprintf("r%d.%s", i, Apex),
				Type:   dns.TypeTXT,
				TTL:    5,
				Values: []string{fmt.Sprintf("%q", fmt.Sprintf("state %d; \\ \"", rnd.IntN(9)))},
			})
		}
	}
	view := must.Get(dnsfailover.Build(index, []dnsfailover.ZoneSpec{zone}, nil))(t)
	return view
}

// runServer runs Quorate's DNS server in this process until the test ends, and returns its address.
func runServer(t *testing.T, cfg dnsfailover.Config) netip.AddrPort {
	t.Helper()
	cfg.Addrs = []string{"127.0.0.1:0"}
	s := must.Get(dnsfailover.NewServer(cfg))(t)
	must.Run(t, s.Run)
	<-s.Ready()
	return s.Addrs()[0]
}

// knotSecondaryConfig returns the sections of Knot's configuration that define master as its
// primary server.
func knotSecondaryConfig(master netip.AddrPort) string {
	return fmt.Sprintf(`key:
  - id: %[1]s
    algorithm: hmac-sha256
    secret: %[2]s
remote:
  - id: quorate
    address: 127.0.0.1@%[3]d
    key: %[1]s
acl:
  - id: notify
    address: 127.0.0.1
    key: %[1]s
    action: notify
  - id: look
    address: 127.0.0.1
    action: transfer
`, keyName, keySecret, master.Port())
}

// startKnotSecondary runs Knot as a secondary of the given zones, or of Apex.
func startKnotSecondary(t *testing.T, port int, master netip.AddrPort, zones ...string) *server {
	conf := knotSecondaryConfig(master) + "zone:\n"
	for _, zone := range zonesOrApex(zones) {
		conf += fmt.Sprintf("  - domain: %s\n    storage: DIR\n    master: quorate\n    acl: [notify, look]\n", zone)
	}
	return waitUntilServing(t, "knot", port, lab.StartKnot(t, port, conf, nil))
}

// startNSDSecondary runs NSD as a secondary of the given zones, or of Apex.
func startNSDSecondary(t *testing.T, port int, master netip.AddrPort, zones ...string) *server {
	conf := fmt.Sprintf(`	verbosity: 1
	minimal-responses: yes
	xfrd-reload-timeout: 0
key:
	name: %q
	algorithm: hmac-sha256
	secret: %q
`, keyName, keySecret)
	for _, zone := range zonesOrApex(zones) {
		conf += fmt.Sprintf("zone:\n\tname: %q\n\trequest-xfr: 127.0.0.1@%d %s\n\tallow-notify: 127.0.0.1 %[3]s\n"+
			"\tprovide-xfr: 127.0.0.1 NOKEY\n",
			strings.TrimSuffix(zone, "."), master.Port(), keyName)
	}
	return waitUntilServing(t, "nsd", port, lab.StartNSD(t, port, conf, nil))
}

// startBINDSecondary runs BIND as a secondary of Apex.
func startBINDSecondary(t *testing.T, port int, master netip.AddrPort) *server {
	return waitUntilServing(t, "bind", port,
		lab.StartBIND(t, port, fmt.Sprintf(`key %[1]q { algorithm hmac-sha256; secret %[2]q; };
zone %[3]q {
	type secondary;
	file "zone";
	primaries { 127.0.0.1 port %[4]d key %[1]q; };
	allow-notify { key %[1]q; };
};
`, keyName, keySecret, Apex, master.Port())))
}

func zonesOrApex(zones []string) []string {
	if len(zones) == 0 {
		return []string{Apex}
	}
	return zones
}

// waitZone waits until a server has a zone with at least the given serial.
func waitZone(t *testing.T, s *server, zone string, serial uint32) {
	t.Helper()
	s.waitForReply(t, waitTimeout, zone, dns.TypeSOA, func(reply *dns.Msg) bool {
		return len(reply.Answer) == 1 && reply.Answer[0].(*dns.SOA).Serial >= serial
	})
}

// transferZone fetches the zone Apex from a server by AXFR, and returns its records as sorted text.
// If signed is true, the request is signed with TSIG.
func transferZone(t *testing.T, addr netip.AddrPort, signed bool) []string {
	t.Helper()
	m := new(dns.Msg).SetAxfr(Apex)
	tr := &dns.Transfer{ReadTimeout: waitTimeout}
	if signed {
		tr.TsigSecret = map[string]string{keyName + ".": keySecret}
		m.SetTsig(keyName+".", dns.HmacSHA256, 300, time.Now().Unix())
	}
	ch := must.Get(tr.In(m, addr.String()))(t)
	var out []string
	for envelope := range ch {
		if envelope.Error != nil {
			t.Fatal(envelope.Error)
		}
		for _, rr := range envelope.RR {
			out = append(out, rr.String())
		}
	}
	slices.Sort(out)
	return out
}

// compareZones checks with ldns-compare-zones that a secondary serves the records in ours.
func compareZones(t *testing.T, s *server, ours []string) {
	t.Helper()
	dir := t.TempDir()
	theirs := transferZone(t, s.addr, false)
	a := lab.WriteFile(t, dir, "ours", strings.Join(slices.Compact(slices.Clone(ours)), "\n")+"\n")
	b := lab.WriteFile(t, dir, s.name, strings.Join(slices.Compact(theirs), "\n")+"\n")
	out, err := exec.Command("ldns-compare-zones", "-a", "-e", a, b).CombinedOutput()
	if err != nil {
		t.Errorf("ldns-compare-zones of %s: %v\n%s", s.name, err, out)
	}
}

// TestThirdPartyClients checks transfers and TSIG-signed answers with the third-party clients kdig
// and drill.
func TestThirdPartyClients(t *testing.T) {
	source := new(dnsfailover.StaticSource)
	source.Set(randomView(t, 7, rand.New(rand.NewPCG(1, 1))))
	addr := runServer(t, dnsfailover.Config{
		Source:   source,
		ID:       "w1",
		Transfer: dnsfailover.TransferConfig{Keys: []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}}},
	})
	port := fmt.Sprint(addr.Port())
	for _, tt := range []struct {
		command string
		want    []string
	}{
		{
			"kdig @127.0.0.1 -p PORT -y hmac-sha256:" + keyName + ":" + keySecret + " " + Apex + " AXFR",
			[]string{"NOERROR", "Received", "h1.bench.test."},
		},
		{
			"kdig @127.0.0.1 -p PORT -y hmac-sha256:" + keyName + ":" + keySecret + " " + Apex + " IXFR=7",
			[]string{"1 record"},
		},
		{
			"kdig @127.0.0.1 -p PORT -y hmac-sha256:" + keyName + ":" + keySecret + " h1." + Apex + " A",
			[]string{"NOERROR", "192.0.2.11", "TSIG"},
		},
		{
			"kdig @127.0.0.1 -p PORT +cookie +nsid h1." + Apex + " A",
			[]string{"NOERROR", "192.0.2.11", "COOKIE", `"w1"`},
		},
		{"kdig @127.0.0.1 -p PORT " + Apex + " AXFR", []string{"REFUSED"}},
		{"drill -p PORT @127.0.0.1 h1." + Apex + " A", []string{"NOERROR", "192.0.2.11"}},
		{"drill -t -p PORT @127.0.0.1 nx." + Apex + " A", []string{"NXDOMAIN"}},
	} {
		args := strings.Fields(strings.ReplaceAll(tt.command, "PORT", port))
		// Some clients exit with an error for REFUSED.
		out, _ := exec.Command(args[0], args[1:]...).CombinedOutput()
		for _, want := range tt.want {
			if !strings.Contains(string(out), want) {
				t.Errorf("%s: no %q in\n%s", tt.command, want, out)
			}
		}
	}
}
