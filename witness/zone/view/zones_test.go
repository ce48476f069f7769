package view

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"quorate/witness"
)

func config(records string) witness.Config {
	return witness.Config{
		Hosts: []witness.Host{{Name: "db1", Addresses: []string{"10.0.1.1"}}},
		Zones: []witness.ZoneSpec{{Name: "db.test", Records: records, NS: []witness.NameServer{
			{Name: "ns1", Address: "10.0.0.1"}, {Name: "NS1", Address: "10.0.0.2"}, {Name: "ns1", Address: "2001:db8::1"},
		}}},
		Clusters: []witness.ClusterSpec{{
			Name: "demo", Kind: witness.KindPatroni, Fencing: witness.FencingNone, Zone: "db.test.", Members: []witness.MemberSpec{{Name: "pg1", Host: "db1"}},
		}},
	}
}

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		records string
		want    []witness.Fault
	}{
		{"", nil},
		{"www A 192.0.2.1\ndemo TXT x\nother.demo2 A 192.0.2.1", nil},
		{"\nwww A x\n  MX y", []witness.Fault{{Line: 2, Msg: `"x" is no IPv4 address`}, {Line: 3, Msg: `MX: "y" stands where Pref`}}},
		{"x.demo A 192.0.2.1", []witness.Fault{{Msg: "belong to cluster demo"}}},
		{"demo DNAME x", []witness.Fault{{Msg: "would lie elsewhere"}}},
		{"@ DNAME x.test.", []witness.Fault{{Msg: "would lie elsewhere"}}},
	} {
		cfg := config(tt.records)
		got := Check(&cfg)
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

// A zone that could not be served, or not as it is declared, is not accepted.
func TestCheckOfTheZoneItself(t *testing.T) {
	cfg := config("")
	cfg.Zones = append(cfg.Zones, witness.ZoneSpec{Name: "no zone.test", NS: cfg.Zones[0].NS}, witness.ZoneSpec{
		Name: "a.test", Admin: "no body", NS: []witness.NameServer{{Name: "n s", Address: "10.0.0.1"}, {Name: "ns", Address: "0.0.0.0"}},
	})
	var all strings.Builder
	for _, f := range Check(&cfg) {
		fmt.Fprintln(&all, f.Path, f.Msg)
	}
	for _, want := range []string{"zones[1] zone \"no zone.test\" is not served", "zones[2] zone a.test.: admin", "zones[2] zone a.test.: name server left out", "has the address 0.0.0.0"} {
		if !strings.Contains(all.String(), want) {
			t.Errorf("no fault %q in\n%s", want, &all)
		}
	}
	if n := strings.Count(all.String(), "\n"); n != 4 {
		t.Errorf("%d faults:\n%s", n, &all)
	}
}

// What is declared is served, and read once for each configuration.
func TestViewHasTheStaticRecords(t *testing.T) {
	s, res, _ := witness.New().Apply(witness.Entry{Index: 7, Term: 1, Cmd: witness.Configure{Config: config("db CNAME primary.demo\nx TYPE65400 \\# 1 00")}})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	b := new(Builder)
	for range 2 {
		v, err := b.View(s)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := v.WriteZone(&text, "db.test"); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{
			"db.db.test.\t300\tIN\tCNAME\tprimary.demo.db.test.", `TYPE65400\# 1 00`, "ns1.db.test.\t3600\tIN\tA\t10.0.0.1", "ns1.db.test.\t3600\tIN\tA\t10.0.0.2", "AAAA\t2001:db8::1",
		} {
			if !strings.Contains(strings.ReplaceAll(text.String(), "65400\t", "65400"), want) {
				t.Errorf("no %q in\n%s", want, &text)
			}
		}
	}
	if len(b.texts) != 1 {
		t.Errorf("%d zones are kept", len(b.texts))
	}
}

// The catalog changes with the configuration only, or secondaries would take it at each failover.
func TestCatalogFollowsTheConfiguration(t *testing.T) {
	s, _, _ := witness.New().Apply(witness.Entry{Index: 7, Term: 1, Cmd: witness.Configure{Config: config("")}})
	s, _, _ = s.Apply(witness.Entry{Index: 8, Term: 1, Cmd: witness.RefreshDNS{}})
	v, err := (&Builder{Catalog: "catalog.test"}).View(s)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := v.WriteZone(&text, "catalog.test"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{" 7 1200 ", "NS\tinvalid.", "version.catalog.test.\t3600\tIN\tTXT\t\"2\"", ".zones.catalog.test.\t3600\tIN\tPTR\tdb.test."} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}
}

func TestStaticRecordsNeedTheNextLevel(t *testing.T) {
	if got := witness.Needs(witness.Configure{Config: config("x A 192.0.2.1")}); got != 2 {
		t.Errorf("level %d", got)
	}
	if got := witness.Needs(witness.Configure{Config: config("")}); got != 0 {
		t.Errorf("level %d without records", got)
	}
}

// Members of clusters have records of their own, which are checked with the rest, and no older version knows of them.
func TestDataOfMembers(t *testing.T) {
	cfg := config("")
	cfg.Clusters[0].Members[0].Data = map[string]string{"MX": "10 mail", "_http._tcp SRV": "0 0 8008 pg1.demo"}
	if faults := Check(&cfg); len(faults) > 0 || witness.Needs(witness.Configure{Config: cfg}) != 2 {
		t.Errorf("%v, level %d", faults, witness.Needs(witness.Configure{Config: cfg}))
	}
	s, _, _ := witness.New().Apply(witness.Entry{Index: 7, Term: 1, Cmd: witness.Configure{Config: cfg}})
	v, err := new(Builder).View(s)
	if err != nil {
		t.Fatal(err)
	}
	trace, err := v.Trace("_http._tcp.primary.demo.db.test", "SRV", 0, netip.Addr{})
	if err != nil || trace.Rcode != "NOERROR" || trace.Steps[0].Cluster != "demo" {
		t.Errorf("there is no holder, and the name does not exist: %+v, %v", trace, err)
	}
	cfg.Clusters[0].Members[0].Data = map[string]string{"MX": "mail", "A": "192.0.2.1"}
	cfg.Clusters = append(cfg.Clusters, witness.ClusterSpec{Name: "inner", Members: []witness.MemberSpec{{Name: "x", Data: map[string]string{"MX": "10 mail"}}}})
	if faults := Check(&cfg); len(faults) != 3 || faults[0].Path != "clusters[0]" || faults[2].Path != "clusters[1]" {
		t.Errorf("%v", faults)
	}
}

// A target may have the address of a host that is off without naming it. What else it has names that host, too.
func TestDataOfTargetThatIsOff(t *testing.T) {
	cfg := config("")
	cfg.Pools = []witness.PoolSpec{{Name: "web", Zone: "db.test", Check: witness.CheckSpec{Kind: witness.CheckNone}, Targets: []witness.TargetSpec{
		{Name: "x", Addresses: []string{"10.0.1.1"}, Data: map[string]string{"MX": "10 x"}}, {Name: "y", Addresses: []string{"10.0.1.2"}, Data: map[string]string{"MX": "10 y"}},
	}}}
	s := witness.New()
	for _, c := range []witness.Command{
		witness.Bootstrap{ClusterID: 1, Level: witness.Level},
		witness.Configure{Config: cfg},
		witness.RequestCmd{Request: witness.Request{Kind: witness.RequestConfirmOff, Host: "db1", By: "anna", Reason: "test"}},
	} {
		var res witness.Result
		if s, res, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: c}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	s, _, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: witness.PlanCmd{Plan: *witness.Decide(witness.View{State: s})}})
	v, _ := new(Builder).View(s)
	if trace, err := v.Trace("web.db.test", "MX", 0, netip.Addr{}); err != nil || len(trace.Answer) != 1 || !strings.Contains(trace.Answer[0], "10 y") {
		t.Errorf("%+v, %v", trace, err)
	}
}

// Checking pools beside static records reads these once, not for each pool.
func TestCheckOfManyPools(t *testing.T) {
	const n = 300
	var records strings.Builder
	for i := range n {
		fmt.Fprintf(&records, "r%d A 192.0.2.1\n", i)
	}
	cfg := config(records.String())
	for i := range n {
		cfg.Pools = append(cfg.Pools, witness.PoolSpec{Name: fmt.Sprint("p", i), Zone: "db.test", Targets: []witness.TargetSpec{{Name: "x", Addresses: []string{"192.0.2.7"}}}})
	}
	cfg.Pools[7].Record, cfg.Pools[8].Record, cfg.Pools[9].Record = "r7", "p6.db.test.", "x.demo"
	var faults []witness.Fault
	if per := testing.AllocsPerRun(1, func() { faults = Check(&cfg) }) / n; per > 500 {
		t.Errorf("%.0f allocations for each pool", per)
	}
	if len(faults) != 3 || faults[0].Path != "pools[7]" || faults[1].Path != "pools[8].record" || !strings.Contains(faults[2].Msg, "belong to cluster demo") {
		t.Errorf("%v", faults)
	}
}

// The data of a target has names of its own: no other pool, cluster or name server can have them as well, or one of
// the two would not be answered, and secondaries would not take the zone.
func TestNamesOfPoolsApart(t *testing.T) {
	pool := func(name, record, data string) witness.PoolSpec {
		return witness.PoolSpec{Name: name, Record: record, Zone: "db.test", Targets: []witness.TargetSpec{{Name: "x", Addresses: []string{"192.0.2.7"}, Data: map[string]string{data: "x"}}}}
	}
	alias := pool("root", "@", "CNAME")
	alias.Targets[0].Addresses = nil
	for _, tt := range []struct {
		pools []witness.PoolSpec
		want  string
	}{
		{[]witness.PoolSpec{pool("web", "", "api TXT"), pool("api", "", "web TXT"), pool("demo", "", "TXT")}, ""},
		{[]witness.PoolSpec{pool("web", "", "api CNAME"), pool("api", "api.web", "TXT")}, "pools[1].record pools web and api have the same name api.web.db.test."},
		{[]witness.PoolSpec{pool("demo", "", "primary TXT")}, "pools[0] primary.demo.db.test.: the names below demo.db.test. belong to cluster demo"},
		{[]witness.PoolSpec{pool("root", "@", "TXT")}, ""},
		{[]witness.PoolSpec{alias}, "pools[0] pool root: db.test. CNAME: a CNAME cannot stand at the apex, beside SOA and NS"},
		{[]witness.PoolSpec{pool("ns1", "", "TXT")}, "pools[0] pool ns1: ns1.db.test. A: the addresses of a name server are set with the name server\npools[0] pool ns1: ns1.db.test. AAAA: the addresses of a name server are set with the name server"},
	} {
		cfg := config("")
		cfg.Pools = tt.pools
		var got []string
		for _, f := range Check(&cfg) {
			got = append(got, f.Path+" "+f.Msg)
		}
		if strings.Join(got, "\n") != tt.want {
			t.Errorf("%q, want %q", got, tt.want)
		}
	}
}
