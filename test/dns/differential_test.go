//go:build integration

package dns

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

var (
	seedFlag  = flag.Uint64("seed", 1, "seed of the random zones (0 picks a new seed)")
	zonesFlag = flag.Int("zones", 24, "how many random zones are compared")
)

// TestAnswersMatchKnotOrNSD transfers random zones to Knot and NSD, and sends the same queries to
// them and to Quorate. The queries cover wildcards, delegations, DNAMEs, alias chains and missing
// names, in signed and unsigned zones. Each answer of Quorate must equal that of Knot or that of
// NSD.
func TestAnswersMatchKnotOrNSD(t *testing.T) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("replay with -args -seed %d -zones %d", seed, *zonesFlag)
	rnd := rand.New(rand.NewPCG(seed, 0))
	specs, names := []dnsfailover.ZoneSpec{{
		Name:    Apex,
		NS:      nameServer,
		Records: []dnsfailover.RRset{{Name: "h1", Type: dns.TypeA, Values: []string{"192.0.2.11"}}},
	}}, []string{Apex}
	for i := range *zonesFlag {
		zone := randomZone(t, rnd, fmt.Sprintf("z%d.test.", i), i%2 == 1)
		specs = append(specs, zone)
		names = append(names, zone.Name)
	}
	view := must.Get(dnsfailover.Build(1, specs, nil))(t)
	source := new(dnsfailover.StaticSource)
	source.Set(view)
	knotPort, nsdPort := ports.Port(t), ports.Port(t)
	master := runServer(t, dnsfailover.Config{
		Source:   source,
		Transfer: dnsfailover.TransferConfig{Keys: []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}}},
	})
	peers := []*server{
		startKnotSecondary(t, knotPort, master, names...),
		startNSDSecondary(t, nsdPort, master, names...),
	}
	for _, peer := range peers {
		for _, name := range names {
			waitZone(t, peer, name, 1)
		}
	}
	ours, knot, nsd := dial(t, master), dial(t, peers[0].addr), dial(t, peers[1].addr)
	asked, loops := 0, 0
	for _, zone := range specs[1:] {
		for _, query := range buildQueries(rnd, &zone) {
			ourAnswer, knotAnswer, nsdAnswer := ours.queryNormalized(t, query), knot.queryNormalized(t, query),
				nsd.queryNormalized(t, query)
			asked++
			// Either match is enough, because each peer omits some of the proofs behind an alias.
			if ourAnswer == knotAnswer || ourAnswer == nsdAnswer {
				continue
			}
			// This is an alias loop. Each server gives up after a different number of aliases.
			if strings.Count(ourAnswer, " in cname ") >= 8 {
				loops++
				continue
			}
			t.Fatalf("%s %s of\n%s\nours:\n%s\nKnot:\n%s\nNSD:\n%s", query.Question[0].Name,
				dns.Type(query.Question[0].Qtype), formatRecords(&zone), ourAnswer, knotAnswer, nsdAnswer)
		}
	}
	t.Logf("%d questions, %d of them led around in circles", asked, loops)
	if asked < 100**zonesFlag || loops > asked/2 {
		t.Error("the questions are too few, or too many lead nowhere")
	}
}

var nameServer = []dnsfailover.NameServer{{Name: "ns1." + Apex, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}

// randomZone returns a valid zone with random records. It uses few labels, so that names often lie
// below each other and below wildcards, delegations and DNAMEs.
func randomZone(t *testing.T, rnd *rand.Rand, apex string, signed bool) dnsfailover.ZoneSpec {
	t.Helper()
	spec := dnsfailover.ZoneSpec{Name: apex, NS: nameServer}
	if signed {
		key := must.Get(dnsfailover.NewSigningKey(apex, true))(t)
		spec.Keys = []dnsfailover.SigningKey{key}
		spec.SignedAt = time.Now()
	}
	var lines []string
	for range 4 + rnd.IntN(14) {
		name, target := randomName(rnd, apex, true), randomName(rnd, apex, false)
		if rnd.IntN(8) == 0 {
			target = "host.elsewhere.example."
		}
		lines = append(lines, name+" "+[]string{
			fmt.Sprintf("A 192.0.2.%d", rnd.IntN(9)),
			fmt.Sprintf("AAAA 2001:db8::%d", rnd.IntN(9)),
			fmt.Sprintf("TXT %q", name),
			"MX 10 " + target,
			"SRV 0 0 80 " + target,
			"CNAME " + target,
			"CNAME " + target,
			"DNAME " + target,
			"NS " + target,
			"NS " + target,
			"DS 12345 13 2 " + strings.Repeat("AB", 32),
		}[rnd.IntN(11)])
	}
	for { // ParseRecords rejects conflicting records. Remove them one at a time until the zone is valid.
		records, problems := dnsfailover.ParseRecords(spec, strings.Join(lines, "\n"))
		if len(problems) == 0 {
			spec.Records = records
			return spec
		}
		at := problems[rnd.IntN(len(problems))].Line - 1
		lines = slices.Delete(lines, at, at+1)
	}
}

// randomName returns a name with up to three random labels below apex, and sometimes a wildcard
// label if that is allowed.
func randomName(rnd *rand.Rand, apex string, allowWildcard bool) string {
	name := apex
	for range rnd.IntN(4) {
		name = string("abc"[rnd.IntN(3)]) + "." + name
	}
	if allowWildcard && rnd.IntN(4) == 0 {
		name = "*." + name
	}
	return name
}

// buildQueries returns queries for each name of a zone and for nearby names. It omits names with an
// asterisk that are not in the zone, because Knot treats them as wildcards and sends no proof.
func buildQueries(rnd *rand.Rand, z *dnsfailover.ZoneSpec) []*dns.Msg {
	names := map[string]bool{z.Name: true}
	for _, rs := range z.Records {
		names[rs.Name], names["x."+rs.Name] = true, true
	}
	for range 30 {
		names[randomName(rnd, z.Name, false)] = true
	}
	var out []*dns.Msg
	for name := range names {
		for _, typ := range []uint16{
			dns.TypeA, dns.TypeTXT, dns.TypeMX, dns.TypeSRV, dns.TypeCNAME, dns.TypeDNAME, dns.TypeNS, dns.TypeDS,
			dns.TypeSOA,
		} {
			m := new(dns.Msg).SetQuestion(name, typ)
			m.RecursionDesired = false
			m.SetEdns0(4096, len(z.Keys) > 0)
			out = append(out, m)
		}
	}
	return out
}

// formatRecords lists the records of a zone, one per line, for a failure message.
func formatRecords(z *dnsfailover.ZoneSpec) string {
	var b strings.Builder
	for _, rs := range z.Records {
		for _, v := range rs.Values {
			fmt.Fprintf(&b, "%s %s %s\n", rs.Name, dns.Type(rs.Type), v)
		}
	}
	return b.String()
}

// client is one TCP connection to a DNS server.
type client struct {
	addr string
	conn *dns.Conn
}

func dial(t *testing.T, addr netip.AddrPort) *client {
	t.Helper()
	conn := must.Get(dns.DialTimeout("tcp", addr.String(), waitTimeout))(t)
	t.Cleanup(func() { _ = conn.Close() })
	return &client{addr.String(), conn}
}

// queryNormalized sends a query and returns the reply as text that can be compared between servers.
// The text omits what a server may choose freely: the order of records, and optional records.
func (c *client) queryNormalized(t *testing.T, q *dns.Msg) string {
	t.Helper()
	_ = c.conn.SetDeadline(time.Now().Add(waitTimeout))
	if err := c.conn.WriteMsg(q); err != nil {
		t.Fatalf("%s: %v", c.addr, err)
	}
	reply, err := c.conn.ReadMsg()
	if err != nil {
		t.Fatalf("%s: %v", c.addr, err)
	}
	var out []string
	add := func(section string, rrs []dns.RR) {
		for _, rr := range rrs {
			line := section + " " + strings.ToLower(strings.Join(strings.Fields(rr.String()), " "))
			if !slices.Contains(out, line) {
				out = append(out, line)
			}
		}
	}
	add("answer", reply.Answer)
	add("authority", reply.Ns)
	if !reply.Authoritative { // In a referral, the additional section has the glue records.
		add("additional", slices.DeleteFunc(reply.Extra, func(rr dns.RR) bool {
			return rr.Header().Rrtype == dns.TypeOPT
		}))
	}
	slices.Sort(out)
	return fmt.Sprintf("%s authoritative=%v\n%s",
		dns.RcodeToString[reply.Rcode], reply.Authoritative, strings.Join(out, "\n"))
}
