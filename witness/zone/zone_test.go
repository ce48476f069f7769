package zone_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// A configuration that removes a record set is a loss that the operator must confirm, like the
// removal of a zone. A changed value, another notation and a new record are not losses.
func TestRemovedRecordsAreReportedAsLosses(t *testing.T) {
	const before = "@ MX 10 mail\nmail 300 IN A 192.0.2.1\n     AAAA 2001:db8::1\nwww A 192.0.2.2 ; old\n" +
		"www A 192.0.2.3\nmany TXT \"a (b ; c\"\nlast ( TXT\n  \"x\" )\n"
	for _, c := range []struct{ after, gone string }{
		{before, ""},
		{strings.Replace(before, "www A 192.0.2.2 ; old\n", "", 1), ""},
		{strings.Replace(before, "192.0.2.1", "192.0.2.9", 1), ""},
		{strings.Replace(before, "www A", "WWW.Example.Org. 60 A", 1), ""},
		{before + "new A 192.0.2.4\n", ""},
		{strings.Replace(before, "     AAAA 2001:db8::1\n", "", 1), "mail AAAA"},
		{strings.Replace(before, "@ MX 10 mail\n", "", 1), "@ MX"},
		{"www CNAME other\n", "@ MX, mail A, mail AAAA, www A, many TXT and 1 more"},
	} {
		s := witness.New()
		s.Config = &witness.Config{Zones: []zone.ZoneSpec{{Name: "example.org", Records: before}}}
		got := ""
		for _, l := range s.ConfigLosses(&witness.Config{
			Zones: []zone.ZoneSpec{{Name: "example.org", Records: c.after}},
		}) {
			got += l.Name + ": " + l.Text
		}
		if want := "example.org: these records will be removed: " + c.gone; got != want && (c.gone != "" || got != "") {
			t.Errorf("%q\nafter %q", got, c.after)
		}
	}
}

// An invalid DNS policy or parent server address gives a validation error that explains the
// problem.
func TestValidatesDNSPolicyAndParentServers(t *testing.T) {
	cfg := witness.Config{
		Zones: []zone.ZoneSpec{
			{
				Name:          "a.test",
				NS:            []zone.NameServer{{Name: "ns", Address: "10.0.0.1"}},
				ParentServers: []string{"10.0.0.2", "[2001:db8::1]:53", "ns.test"},
			},
		},
		Clusters: []cluster.ClusterSpec{
			{
				Name:             "a",
				Kind:             patroni.Name,
				ReplicaDNSPolicy: host.DNSPolicy{WhenEmpty: "last-good", WhenStale: "never"},
			},
		},
	}
	got := map[string]string{}
	for _, f := range cfg.Validate(nil) {
		got[f.Path] = f.Msg
	}
	for path, want := range map[string]string{
		"zones[0].parent_servers[2]":                `"ns.test" is neither`,
		"clusters[0].replica_dns_policy.when_empty": "Use `when_empty: fixed` instead. Under `fixed`, list only",
		"clusters[0].replica_dns_policy.when_stale": `"never" is not one of`,
	} {
		if !strings.Contains(got[path], want) {
			t.Errorf("%s: %q, want %q", path, got[path], want)
		}
	}
	if got["zones[0].parent_servers[0]"]+got["zones[0].parent_servers[1]"] != "" {
		t.Errorf("good addresses are refused: %v", got)
	}
}
