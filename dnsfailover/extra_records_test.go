package dnsfailover

import (
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// richCluster returns a cluster whose members have extra records in addition to their addresses.
func richCluster() ClusterView {
	c := benchCluster()
	for i, name := range []string{"pg1", "pg2"} {
		c.Members[i].Records = map[string]string{
			"MX":                "10 " + name + ".pg",
			"_patroni._tcp SRV": "0 0 8008 " + name + ".pg\n1 0 8009 " + name + ".pg",
			"console CNAME":     name + ".console.other.test.",
			"HTTPS":             "1 . port=8008",
			"TXT":               `"rack of ` + name + `"`,
		}
	}
	primary := c.Members[0]
	c.Primary, c.Replicas = &primary, c.Members[1:3]
	return c
}

// The members' extra records follow the roles, as their addresses do.
func TestClusterData(t *testing.T) {
	view := mustBuild(t, benchZones(), richCluster())
	checkValues(t, view, "primary.pg.example.test.", dns.TypeMX, "10 pg1.pg")
	checkValues(t, view, "replica.pg.example.test.", dns.TypeMX, "10 pg2.pg")
	checkValues(t, view, "primary.pg.example.test.", dns.TypeTXT, `"epoch=7 primary=pg1"`, `"rack of pg1"`)
	checkValues(t, view, "_patroni._tcp.primary.pg.example.test.", dns.TypeSRV, "0 0 8008 pg1.pg", "1 0 8009 pg1.pg")
	ix := mustCompile(t, view)
	for _, c := range []testCase{
		{
			name:     "https",
			question: "primary.pg.example.test. HTTPS",
			answer:   []string{"primary.pg.example.test. 5 HTTPS 1 . port=8008"},
		},
		{
			name:     "alias",
			question: "console.replica.pg.example.test. A",
			answer:   []string{"console.replica.pg.example.test. 5 CNAME pg2.console.other.test."},
		},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, ix) })
	}
}

// Extra records follow the role's policy, and no policy brings back the records of a fenced host.
func TestExtraRecordsWithoutPrimary(t *testing.T) {
	for _, tt := range []struct {
		policy Policy
		fenced bool
		rcode  int
		want   string
	}{
		{"", false, dns.RcodeSuccess, ""},
		{PolicyServFail, false, dns.RcodeServerFailure, ""},
		{PolicyLastGood, false, dns.RcodeSuccess, "pg1.pg.example.test."},
		{PolicyLastGood, true, dns.RcodeSuccess, ""},
		{PolicyFixed, false, dns.RcodeSuccess, ""}, // A fallback has only addresses.
	} {
		c := richCluster()
		c.LastPrimary, c.Primary = c.Primary, nil
		c.Members[0].Fenced = tt.fenced
		c.PrimaryPolicy = RolePolicy{WhenEmpty: tt.policy, Fallback: parseAddrs("203.0.113.9")}
		got := resolve(mustIndex(t, benchZones(), c), 0, newQuestion("primary.pg.example.test.", dns.TypeMX), false)
		mx := ""
		for _, rr := range got.answer {
			if m, ok := rr.(*dns.MX); ok { // The answer may instead be the CNAME of a vacant role.
				mx = m.Mx
			}
		}
		if got.rcode != tt.rcode || mx != tt.want {
			t.Errorf("%q, fenced %t: rcode %d, %q; want %d, %q", tt.policy, tt.fenced, got.rcode, mx, tt.rcode, tt.want)
		}
	}
}

// CheckCluster reports all errors of all members at once.
func TestClusterDataErrors(t *testing.T) {
	if errs := CheckCluster(richCluster()); len(errs) > 0 {
		t.Error(errs)
	}
	c := richCluster()
	c.Primary = nil
	c.Members[0].Records = map[string]string{
		"NS":                   "a",
		"a b MX":               "1 a",
		"CNAME":                "x.other.test.",
		"MX":                   "mail",
		"_postgresql._tcp SRV": "0 0 1 x",
	}
	c.Members[1].Records = map[string]string{"WHAT": "1", "x CNAME": "b b", "x TXT": "y", "mx": "10 mail"}
	var all strings.Builder
	for _, f := range CheckCluster(c) {
		all.WriteString(f.Error() + "\n")
	}
	for _, want := range []string{
		`pg1: NS records are not supported`,
		"pg1: `dns_records` key \"a b MX\"",
		"CNAME cannot coexist with other records at primary.pg.example.test.",
		"pg1: invalid MX record in `dns_records`. Cause: value \"mail\" cannot be parsed: bad MX Pref: \"mail\"\n",
		"`dns_records` contains an SRV record that Quorate already generates. " +
			"Remove the record _postgresql._tcp.primary.pg.example.test. from `dns_records`",
		"pg2: `dns_records` key \"WHAT\"",
		"pg2: invalid x CNAME record in `dns_records`. Cause: value \"b b\"",
		"coexist with other records at x.primary.pg.example.test.",
	} {
		if strings.Count(all.String(), want) != 1 {
			t.Errorf("not once %q in\n%s", want, &all)
		}
	}
	if got := strings.Count(all.String(), "\n"); got != 8 {
		t.Errorf("%d faults:\n%s", got, &all)
	}
}

// The targets of a pool may spell a type differently, and a target that is not in the answer yet is
// checked too.
func TestPoolDataOfAllTargets(t *testing.T) {
	a, b := poolTarget("a", "198.51.100.1"), poolTarget("b", "198.51.100.2")
	a.Records, b.Records = map[string]string{"MX": "10 a"}, map[string]string{"mx": "10 b"}
	p := PoolView{
		Name:       "p",
		Zone:       "example.test",
		Record:     "p",
		Targets:    []PoolTarget{b},
		AllTargets: []PoolTarget{a, b},
	}
	view := buildAt(t, 1, benchZones(), nil, p)
	checkValues(t, view, "p.example.test.", dns.TypeMX, "10 b")
	p.AllTargets = []PoolTarget{
		{Name: "a", Records: map[string]string{"CNAME": "a", "NS": "x"}},
		{Name: "b", Records: map[string]string{"CNAME": "b b"}},
	}
	if errs := CheckPools(benchZones()[0], []PoolView{p})[0]; len(errs) != 2 ||
		!strings.Contains(errs[1].Error(), `value "b b"`) {
		t.Errorf("a target that is answered later: %v", errs)
	}
}

// TestBlankExtraRecordKey checks that a key without a record type is reported as invalid.
func TestBlankExtraRecordKey(t *testing.T) {
	for _, key := range []string{"", " ", "\t\n", "\u00a0"} {
		c := richCluster()
		c.Primary = nil
		c.Members[0].Records = map[string]string{key: "1"}
		if errs := CheckCluster(c); len(errs) != 1 || !strings.Contains(errs[0].Error(), "is invalid") {
			t.Errorf("key %q: %v", key, errs)
		}
	}
}
