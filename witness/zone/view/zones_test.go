package view

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		records string
		want    []host.ValidationError
	}{
		{"", nil},
		{"www A 192.0.2.1\ndemo TXT x\nother.demo2 A 192.0.2.1", nil},
		{
			"\nwww A x\n  MX y",
			[]host.ValidationError{
				{Line: 2, Msg: `"x" is not an IPv4 address`},
				{Line: 3, Msg: `"y" is not valid for the preference number of this MX record`},
			},
		},
		{"x.demo A 192.0.2.1", []host.ValidationError{{Msg: "reserved for cluster demo"}}},
		{"demo DNAME x", []host.ValidationError{{Msg: "would hide the DNS names of cluster"}}},
		{"@ DNAME x.test.", []host.ValidationError{{Msg: "would hide the DNS names of cluster"}}},
	} {
		cfg := configWithRecords(tt.records)
		got := Validate(&cfg)
		if len(got) != len(tt.want) {
			t.Errorf("%q: %v", tt.records, got)
			continue
		}
		for i, f := range got {
			if f.Path != "zones[0].records" || f.Line != tt.want[i].Line || !strings.Contains(f.Msg, tt.want[i].Msg) {
				t.Errorf("%q: got %+v, want %+v", tt.records, f, tt.want[i])
			}
		}
	}
}

// Validation rejects a zone that cannot be served as configured.
func TestCheckOfTheZoneItself(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Zones = append(cfg.Zones, zone.ZoneSpec{Name: "no zone.test", NS: cfg.Zones[0].NS}, zone.ZoneSpec{
		Name:  "a.test",
		Admin: "no body",
		NS:    []zone.NameServer{{Name: "n s", Address: "10.0.0.1"}, {Name: "ns", Address: "0.0.0.0"}},
	})
	var all strings.Builder
	for _, f := range Validate(&cfg) {
		fmt.Fprintln(&all, f.Path, f.Msg)
	}
	wantAll(t, all.String(), "zones[1] zone \"no zone.test\" cannot be served",
		"zones[2] zone a.test.: the `admin` value",
		"zones[2] zone a.test.: a name server in `ns` is ignored", "has the wildcard address 0.0.0.0")
	if n := strings.Count(all.String(), "\n"); n != 4 {
		t.Errorf("%d faults:\n%s", n, &all)
	}
}

// The configured records are served, and are parsed once for each configuration.
func TestViewHasTheStaticRecords(t *testing.T) {
	s, res, _ := witness.New().Apply(entry.Entry{
		Index: 7,
		Term:  1,
		Cmd:   witness.Configure{Config: configWithRecords("db CNAME primary.demo\nx TYPE65400 \\# 1 00")},
	})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	b := new(Builder)
	for range 2 {
		wantAll(t, strings.ReplaceAll(zoneText(t, b, s, "db.test"), "65400\t", "65400"),
			"db.db.test.\t300\tIN\tCNAME\tprimary.demo.db.test.", `TYPE65400\# 1 00`,
			"ns1.db.test.\t3600\tIN\tA\t10.0.0.1", "ns1.db.test.\t3600\tIN\tA\t10.0.0.2", "AAAA\t2001:db8::1")
	}
	if len(b.recordCache) != 1 {
		t.Errorf("%d zones are kept", len(b.recordCache))
	}
}

// The catalog zone changes only with the configuration. Otherwise secondary servers would transfer
// it at each failover.
func TestCatalogFollowsTheConfiguration(t *testing.T) {
	s, _, _ := witness.New().Apply(entry.Entry{
		Index: 7,
		Term:  1,
		Cmd:   witness.Configure{Config: configWithRecords("")},
	})
	s, _, _ = s.Apply(entry.Entry{Index: 8, Term: 1, Cmd: zone.RefreshDNS{}})
	wantAll(t, zoneText(t, &Builder{Catalog: "catalog.test"}, s, "catalog.test"),
		" 7 1200 ", "NS\tinvalid.", "version.catalog.test.\t3600\tIN\tTXT\t\"2\"",
		".zones.catalog.test.\t3600\tIN\tPTR\tdb.test.")
}

// Cluster members can have their own records, which are validated with the rest of the
// configuration.
func TestDataOfMembers(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Clusters[0].Members[0].DNSRecords = map[string]string{"MX": "10 mail", "_http._tcp SRV": "0 0 8008 pg1.demo"}
	if errs := Validate(&cfg); len(errs) > 0 {
		t.Error(errs)
	}
	trace, err := newFixture(t, cfg).view().Trace("_http._tcp.primary.demo.db.test", "SRV", 0, netip.Addr{})
	if err != nil || trace.Rcode != "NOERROR" || trace.Steps[0].Cluster != "demo" {
		t.Errorf("got %+v (%v) for a cluster without a primary, want NOERROR", trace, err)
	}
	cfg.Clusters[0].Members[0].DNSRecords = map[string]string{"MX": "mail", "A": "192.0.2.1"}
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:    "inner",
		Members: []cluster.MemberSpec{{Name: "x", DNSRecords: map[string]string{"MX": "10 mail"}}},
	})
	if errs := Validate(&cfg); len(errs) != 3 || errs[0].Path != "clusters[0]" || errs[2].Path != "clusters[1]" {
		t.Errorf("%v", errs)
	}
}

// A target may have the address of a fenced host without referring to the host. Its other records
// are then withheld too.
func TestDataOfTargetThatIsOff(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Pools = []pool.PoolSpec{
		{Name: "web", Zone: "db.test", Check: pool.CheckSpec{Kind: pool.CheckNone}, Targets: []pool.TargetSpec{
			{Name: "x", Addresses: []string{"10.0.1.1"}, DNSRecords: map[string]string{"MX": "10 x"}},
			{Name: "y", Addresses: []string{"10.0.1.2"}, DNSRecords: map[string]string{"MX": "10 y"}},
		}},
	}
	f := newFixture(t, cfg)
	f.confirmOff("db1")
	trace, err := f.view().Trace("web.db.test", "MX", 0, netip.Addr{})
	if err != nil || len(trace.Answer) != 1 || !strings.Contains(trace.Answer[0], "10 y") {
		t.Errorf("%+v, %v", trace, err)
	}
}

// Validation parses the static records once, and not once for each pool.
func TestCheckOfManyPools(t *testing.T) {
	const n = 300
	var records strings.Builder
	for i := range n {
		fmt.Fprintf(&records, "r%d A 192.0.2.1\n", i)
	}
	cfg := configWithRecords(records.String())
	for i := range n {
		cfg.Pools = append(cfg.Pools, pool.PoolSpec{
			Name:    fmt.Sprint("p", i),
			Zone:    "db.test",
			Targets: []pool.TargetSpec{{Name: "x", Addresses: []string{"192.0.2.7"}}},
		})
	}
	cfg.Pools[7].Record, cfg.Pools[8].Record, cfg.Pools[9].Record = "r7", "p6.db.test.", "x.demo"
	var errs []host.ValidationError
	if per := testing.AllocsPerRun(1, func() { errs = Validate(&cfg) }) / n; per > 500 {
		t.Errorf("%.0f allocations for each pool", per)
	}
	hasExpectedPaths := len(errs) == 3 && errs[0].Path == "pools[7]" && errs[1].Path == "pools[8].record"
	if !hasExpectedPaths || !strings.Contains(errs[2].Msg, "reserved for cluster demo") {
		t.Errorf("%v", errs)
	}
}

// The names in a target's records must not collide with another pool, a cluster or a name server.
// Otherwise one of the two would not be answered, and secondary servers would reject the zone.
func TestPoolNamesMustNotCollide(t *testing.T) {
	p := func(name, record, data string) pool.PoolSpec {
		return pool.PoolSpec{
			Name:   name,
			Record: record,
			Zone:   "db.test",
			Targets: []pool.TargetSpec{
				{Name: "x", Addresses: []string{"192.0.2.7"}, DNSRecords: map[string]string{data: "x"}},
			},
		}
	}
	alias := p("root", "@", "CNAME")
	alias.Targets[0].Addresses = nil
	for _, tt := range []struct {
		pools []pool.PoolSpec
		want  string
	}{
		{[]pool.PoolSpec{p("web", "", "api TXT"), p("api", "", "web TXT"), p("demo", "", "TXT")}, ""},
		{
			[]pool.PoolSpec{p("web", "", "api CNAME"), p("api", "api.web", "TXT")},
			"pools[1].record pools web and api use the same DNS name api.web.db.test.",
		},
		{
			[]pool.PoolSpec{p("demo", "", "primary TXT")},
			"pools[0] primary.demo.db.test.: all DNS names under demo.db.test. are reserved for cluster demo. " +
				"Use a different name for the pool",
		},
		{[]pool.PoolSpec{p("root", "@", "TXT")}, ""},
		{
			[]pool.PoolSpec{alias},
			"pools[0] pool root cannot have the record db.test. CNAME: a CNAME is not allowed at the zone apex",
		},
		{
			[]pool.PoolSpec{p("ns1", "", "TXT")},
			"pools[0] pool ns1 cannot have the record ns1.db.test. " +
				"A: this name belongs to a name server of the zone. " +
				"Remove the record, and set the server's address in the zone's `ns` list\n" +
				"pools[0] pool ns1 cannot have the record ns1.db.test. " +
				"AAAA: this name belongs to a name server of the zone. " +
				"Remove the record, and set the server's address in the zone's `ns` list",
		},
	} {
		cfg := configWithRecords("")
		cfg.Pools = tt.pools
		var got []string
		for _, f := range Validate(&cfg) {
			got = append(got, f.Path+" "+f.Msg)
		}
		if strings.Join(got, "\n") != tt.want {
			t.Errorf("%q, want %q", got, tt.want)
		}
	}
}

// The address of a fenced host is never served, even if the host belongs to no pool and to no
// cluster with DNS names.
func TestFencedHostOutsideOfTheZones(t *testing.T) {
	cfg := configWithRecords("app A 10.0.9.1\napp A 10.0.9.2")
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "app1", Addresses: []string{"10.0.9.1"}})
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:    "inner",
		Kind:    patroni.Name,
		Fencing: cluster.FencingNone,
		Members: []cluster.MemberSpec{{Name: "app1", Host: "app1"}},
	})
	f := newFixture(t, cfg)
	f.confirmOff("app1")
	text := zoneText(t, &f.builder, f.State(), "db.test")
	if !f.State().Host("app1").Fenced || strings.Contains(text, "10.0.9.1") || !strings.Contains(text, "10.0.9.2") {
		t.Errorf("app1 is off: %t, and the zone is\n%s", f.State().Host("app1").Fenced, text)
	}
}

// A record that points to a missing name in a configured zone causes a warning, because it is
// usually misspelled.
func TestWarnings(t *testing.T) {
	for records, want := range map[string]string{
		"":                         "",
		"app CNAME primary.demo":   "",
		"app CNAME replica.demo":   "",
		"app CNAME pg1.demo":       "",
		"app CNAME www":            "", // This name is a pool.
		"app CNAME ns1":            "",
		"app CNAME @":              "",
		"app CNAME primary.pg":     "1 app.db.test. CNAME points to primary.pg.db.test.",
		"\n\napp CNAME pg2.demo":   "3 app.db.test. CNAME points to pg2.demo.db.test.",
		"app CNAME x.example.org.": "", // Names in other zones cannot be checked.
		"@ MX 10 mail\n  MX 20 mail2\nmail A 192.0.2.1": "1 db.test. MX points to mail2.db.test.",
		"@ MX 0 .\n_x._tcp SRV 0 0 0 .":                 "",
		"_x._tcp SRV 0 0 80 host":                       "1 _x._tcp.db.test. SRV points to host.db.test.",
		"app CNAME x.any\n*.any A 192.0.2.1":            "",
		"app CNAME x.sub\nsub NS ns.example.org.":       "",
		"app CNAME x.old\nold DNAME example.org.":       "",
		"app CNAME b\na.b A 192.0.2.1":                  "", // The name exists, although it has no records.
	} {
		cfg := configWithRecords(records)
		cfg.Pools = []pool.PoolSpec{
			{
				Name:    "www",
				Zone:    "db.test",
				Check:   pool.CheckSpec{Port: 80},
				Targets: []pool.TargetSpec{{Name: "a", Addresses: []string{"192.0.2.7"}}},
			},
		}
		if errs := Validate(&cfg); len(errs) > 0 || len(cfg.Validate(nil)) > 0 {
			t.Fatalf("%q: %v %v", records, errs, cfg.Validate(nil))
		}
		var got []string
		for _, f := range Warnings(&cfg) {
			if f.Path != "zones[0].records" {
				t.Errorf("%q: %+v", records, f)
			}
			got = append(got, fmt.Sprint(f.Line, " ", f.Msg))
		}
		if text := strings.Join(got, "\n"); !strings.HasPrefix(text, want) || (want == "") != (text == "") ||
			len(got) > 1 {
			t.Errorf("%q: %q, want %q", records, text, want)
		}
	}
}
