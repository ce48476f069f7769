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
)

const childZone = "child." + Apex

// TestDisablingDNSSEC turns DNSSEC off for a zone in the order that `witnessctl dns key remove`
// uses. delv must validate the records that ask the parent to delete the DS record, and Unbound
// must resolve the zone at each step. Resolution must fail if the zone is unsigned while its parent
// still has the DS record.
func TestDisablingDNSSEC(t *testing.T) {
	var keys [2]dnsfailover.SigningKey
	var ds [2]string
	for i, zone := range []string{Apex, childZone} {
		var err error
		if keys[i], err = dnsfailover.NewSigningKey(zone, true); err == nil {
			ds[i], err = keys[i].DS(zone)
		}
		must.NoError(t, err)
	}
	record := func(name string, typ uint16, value string) dnsfailover.RRset {
		return dnsfailover.RRset{Name: name, Type: typ, TTL: 5, Values: []string{value}}
	}
	serve := func(zone string, keys []dnsfailover.SigningKey, records ...dnsfailover.RRset) netip.AddrPort {
		t.Helper()
		view, err := dnsfailover.Build(1, []dnsfailover.ZoneSpec{{
			Name:     zone,
			Keys:     keys,
			SignedAt: time.Now(),
			Records:  append(records, record("h1", dns.TypeA, "192.0.2.11")),
			NS: []dnsfailover.NameServer{
				{Name: "ns." + zone, Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}},
			},
		}}, nil)
		must.NoError(t, err)
		source := new(dnsfailover.StaticSource)
		source.Set(view)
		return runServer(t, dnsfailover.Config{Source: source})
	}
	removedKey := keys[1]
	removedKey.DeleteDS = true
	glue := []dnsfailover.RRset{record("child", dns.TypeNS, "ns.child"), record("ns.child", dns.TypeA, "127.0.0.1")}
	dsRecord := record("child", dns.TypeDS, strings.SplitN(ds[1], "DS\t", 2)[1])
	parentWithDS, parentWithoutDS := serve(Apex, keys[:1], append(glue, dsRecord)...), serve(Apex, keys[:1], glue...)
	signed, unsigned := serve(childZone, []dnsfailover.SigningKey{removedKey}), serve(childZone, nil)

	// The fields are name, TTL, class, "DS", key tag, algorithm, digest type and digest.
	parts := strings.Fields(ds[1])
	anchor := lab.WriteFile(t, t.TempDir(), "anchor", fmt.Sprintf("trust-anchors { %s static-ds %s %s %s %q; };\n",
		childZone, parts[4], parts[5], parts[6], parts[7]))
	// These values are from RFC 8078, section 4, with its errata.
	for typ, want := range map[string]string{"CDS": "0 0 0 00", "CDNSKEY": "0 3 0 AA=="} {
		out, err := exec.Command("delv", "@127.0.0.1", "-p", fmt.Sprint(signed.Port()), "-a", anchor,
			"+root="+childZone, childZone, typ).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "fully validated") ||
			!strings.Contains(string(out), typ+"\t"+want) {
			t.Errorf("delv %s: %v\n%s", typ, err, out)
		}
	}
	for _, step := range []struct {
		what          string
		parent, child netip.AddrPort
		rcode         int
		secure        bool
	}{
		{"the parent zone is asked", parentWithDS, signed, dns.RcodeSuccess, true},
		{"it has no DS record any more", parentWithoutDS, signed, dns.RcodeSuccess, false},
		{"the zone is signed no more", parentWithoutDS, unsigned, dns.RcodeSuccess, false},
		{"too early", parentWithDS, unsigned, dns.RcodeServerFailure, false},
	} {
		resolver := startUnbound(t, step.parent, ds[0],
			fmt.Sprintf("stub-zone:\n\tname: %q\n\tstub-addr: 127.0.0.1@%d\n", childZone, step.child.Port()))
		m := new(dns.Msg).SetQuestion("h1."+childZone, dns.TypeA)
		m.SetEdns0(1232, true)
		reply, _, err := (&dns.Client{Timeout: 30 * time.Second}).Exchange(m, resolver.String())
		if err != nil || reply.Rcode != step.rcode || reply.AuthenticatedData != step.secure {
			t.Errorf("%s: %v, want %s, validated: %t\n%s",
				step.what, err, dns.RcodeToString[step.rcode], step.secure, reply)
		}
	}
}
