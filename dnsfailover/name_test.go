package dnsfailover

import (
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// Unusual names that DNS allows, and that real zones have, can be imported, answered, formatted and
// parsed again.
func TestNamesThatDNSAllows(t *testing.T) {
	raw := must.ReadFile(t, "testdata/names.zone")
	zone := ZoneSpec{Name: "corp.example", NS: []NameServer{{Name: "ns1", Addrs: parseAddrs("192.0.2.53")}}}
	more := "Dr\\.\\ Who TXT a\n\\@ TXT at\n\\$x TXT b\nx\\;\\(y TXT c\n\\* .corp.example. TXT d\n"
	records, _, errs := ImportZone(zone, string(raw)+strings.Replace(more, "\\* .", "\\*.", 1))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	text := FormatRecords(zone.Name, records)
	again, errs := ParseRecords(zone, text)
	if len(errs) > 0 || len(again) != len(records) || FormatRecords(zone.Name, again) != text {
		t.Fatalf("%v, read again:\n%s\nfrom\n%s", errs, FormatRecords(zone.Name, again), text)
	}
	zone.Records = again
	ix := mustIndex(t, []ZoneSpec{zone})
	for question, want := range map[string]string{
		`Front\032Desk._ipp._tcp TXT`: `"txtvers=1"`,
		`front\ desk._ipp._tcp TXT`:   `"txtvers=1"`,
		`_ipp._tcp PTR`:               `Front\032Desk._ipp._tcp.corp.example.`,
		`a-*.apps TXT`:                `"heritage=external-dns,external-dns/owner=default"`,
		`WKS$01 A`:                    "192.0.2.78",
		`Dr\.\032Who TXT`:             `"a"`,
		`\064 TXT`:                    `"at"`,
		`$x TXT`:                      `"b"`,
		`x\;\(y TXT`:                  `"c"`,
		`1 CNAME`:                     "1.0/26.corp.example.",
		`anything TXT`:                `"d"`,
	} {
		at := strings.LastIndex(question, " ")
		query := new(dns.Msg).SetQuestion(question[:at]+".corp.example.", dns.StringToType[question[at+1:]])
		raw, _ := new(responder).respond(ix, 0, mustPack(t, query), transportTCP)
		reply := mustUnpack(t, raw)
		isWanted := func(rr dns.RR) bool {
			sameName := strings.EqualFold(fqdn(rr.Header().Name), fqdn(query.Question[0].Name))
			return sameName && strings.ReplaceAll(formatRdata(rr), `\ `, `\032`) == want
		}
		if len(reply.Answer) != 1 || !isWanted(reply.Answer[0]) {
			t.Errorf("%s: %v, want %s", question, reply, want)
		}
	}
	if names := []string{"a.test.", `\000.a.test.`, `!.a.test.`, `b.a.test.`, `\200.a.test.`}; !slices.IsSortedFunc(
		names, compareNames,
	) {
		t.Error("names are not in the order of RFC 4034")
	}
	if _, errs := ParseRecords(zone, strings.Repeat("x", 64)+" A 192.0.2.1\n"); len(errs) == 0 {
		t.Error("a label of 64 characters was accepted, want an error")
	}
}
