package manifest_test

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone"
)

func readTestdata(t testing.TB, name string) []byte {
	return must.ReadFile(t, filepath.Join("testdata", name))
}

func loadDemoConfig(t *testing.T) *witness.Config {
	t.Helper()
	cfg, errs := manifest.Load("demo.yaml", readTestdata(t, "demo.yaml"), map[string]bool{"redfish": true})
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return cfg
}

func TestLoad(t *testing.T) {
	cfg := loadDemoConfig(t)
	c := cfg.Cluster("demo")
	if c == nil {
		t.Fatal("the cluster demo is missing")
	}
	if c.FastFailover != "on" || time.Duration(c.SelfFencingMargin) != 90*time.Second || c.Members[1].Port != 5433 {
		t.Errorf("cluster demo is %+v", c)
	}
	want := map[string]string{
		"address":  "https://10.0.9.2",
		"user":     "quorate",
		"password": "hunter2",
		"insecure": "true",
		"port":     "0443",
	}
	if got := cfg.Device("bmc2").Settings; !reflect.DeepEqual(got, want) {
		t.Errorf("settings of bmc2 are %v", got)
	}
}

// One run reports all errors of a file, each with its line.
func TestLoadReportsEveryError(t *testing.T) {
	cfg, errs := manifest.Load("faulty.yaml", readTestdata(t, "faulty.yaml"), map[string]bool{"redfish": true})
	if cfg != nil {
		t.Error("a faulty file gave a configuration")
	}
	golden.Equal(t, "testdata/faulty.golden", errs.Error()+"\n")
}

func TestLoadRefuses(t *testing.T) {
	for name, tc := range map[string]struct{ in, want string }{
		"nothing":       {"", "f: the file is empty"},
		"only comments": {"# to do\n", "f: the file is empty"},
		"syntax":        {"sites:\n  - name: a\n bad indent: [\n", "f:2: invalid YAML: did not find expected key"},
		"a list":        {"\n- a\n", "f:2: the file must be a mapping, not a list"},
		"text":          {"hello", `f:1: the file must be a mapping, not "hello"`},
		"twice": {
			"sites: [{name: a}]\n---\nsites:\n- {name: a, region: x}\n",
			`f:4: site "a" is also defined in f:1`,
		},
		"other format": {
			"format: 2\nclusters: {new: thing}\n",
			`f:1: the file has format "2", but this version reads only format 1`,
		},
		"bad second":    {"sites: []\n---\n[", "invalid YAML"},
		"unknown alias": {"sites: *x\n", "f: invalid YAML"},
		"list as key":   {"[a]: b\n", "f:1: a key must be text"},
		"null bytes":    {"\x00\x01", "invalid YAML"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, errs := manifest.Load("f", []byte(tc.in), nil)
			if cfg != nil || !strings.Contains(errs.Error(), tc.want) {
				t.Errorf("got %v, %q; want a fault with %q", cfg, errs.Error(), tc.want)
			}
		})
	}
}

func TestLoadBoundsAliases(t *testing.T) {
	var b strings.Builder
	b.WriteString("hosts:\n")
	b.WriteString("  - {name: h0, addresses: &a [" + strings.Repeat("x,", 5000) + "x]}\n")
	for range 100 {
		b.WriteString("  - {name: h, addresses: *a}\n")
	}
	_, errs := manifest.Load("f", []byte(b.String()), nil)
	if !strings.Contains(errs.Error(), "aliases expand the file") || len(errs) != 1 {
		t.Errorf("got %d faults, the first: %v", len(errs), errs[0])
	}
}

func TestLoadReadsJSON(t *testing.T) {
	cfg := loadDemoConfig(t)
	for _, indent := range []string{"", "\t"} {
		raw := must.Get(json.MarshalIndent(cfg, "", indent))(t)
		got, errs := manifest.Load("demo.json", raw, nil)
		if len(errs) > 0 || !reflect.DeepEqual(got, cfg) {
			t.Errorf("JSON with indent %q gave %+v, %v", indent, got, errs)
		}
	}
}

func TestRenderRoundTrip(t *testing.T) {
	cfg := loadDemoConfig(t)
	raw := must.Get(manifest.Render(cfg))(t)
	golden.Equal(t, "testdata/demo.golden.yaml", string(raw))
	again, errs := manifest.Load("again", raw, nil)
	if len(errs) > 0 || !reflect.DeepEqual(again, cfg) {
		t.Errorf("rendered and read again: %+v, %v", again, errs)
	}
}

func FuzzLoad(f *testing.F) {
	for _, name := range []string{"demo.yaml", "faulty.yaml"} {
		f.Add(readTestdata(f, name))
	}
	f.Add([]byte("a: &a [*a]\nsites: *a\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		cfg, errs := manifest.Load("f", raw, nil)
		if (cfg == nil) == (len(errs) == 0) {
			t.Errorf("configuration %v with faults %v", cfg, errs)
		}
	})
}

func TestLongFileWithoutAliasesIsAccepted(t *testing.T) {
	long := "sites: [{name: a, networks: [" + strings.Repeat("x,", 500_000) + "]}]"
	if errs := manifest.Read(newSource("long.yaml", long)).ValidateStandalone(manifest.Checks{}); len(errs) > 0 {
		t.Error(errs[0])
	}
}

func TestLongListsAreRenderedAsOneDocument(t *testing.T) {
	cfg := &witness.Config{Backup: witness.BackupSpec{Recipients: []string{"r"}}}
	for i := range 45 {
		cfg.Zones = append(cfg.Zones, zone.ZoneSpec{
			Name:    strings.Repeat("z", i+1),
			NS:      []zone.NameServer{},
			Records: "a\nb" + strings.Repeat("\n", i%3),
		})
	}
	raw, err := manifest.Render(cfg)
	if got := manifest.Read(newSource("all.yaml", string(raw))).Config; err != nil || !reflect.DeepEqual(got, cfg) {
		t.Errorf("%v:\n%s", err, raw)
	}
}

// YAML 1.1 treated an unquoted "no" as false. In a configuration, it is ordinary text.
func TestUnquotedNo(t *testing.T) {
	cfg, errs := manifest.Load("x.yaml", []byte(`hosts: [{name: h1, addresses: [10.0.0.1]}]
clusters:
- name: c
  kind: corosync
  wait_for_all: no
  strict_lms: yes
  members: [{name: n1, host: h1, node_id: 1}]
`), nil)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	if c := cfg.Clusters[0]; c.WaitForAll != "no" || c.StrictLMS != "yes" || c.Members[0].NodeID != 1 {
		t.Errorf("the cluster is %+v", c)
	}
}

func TestBackupIsPartOfTheFile(t *testing.T) {
	const text = `backup:
  recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj]
  interval: 12h
  keep: 3
`
	cfg, errs := manifest.Load("x.yaml", []byte(text), nil)
	if len(errs) > 0 || cfg.Backup.Keep != 3 || len(cfg.Backup.Recipients) != 1 {
		t.Fatalf("%+v, %v", cfg, errs)
	}
	changes := manifest.Diff(&witness.Config{}, cfg)
	if len(changes) != 3 || changes[1].String() != "~ backup: interval: (default) → 12h0m0s" {
		t.Errorf("changes %v", changes)
	}
}

func TestExternalRecords(t *testing.T) {
	const providers = "providers: [{name: cf, driver: cloudflare, settings: {token: x}}]\n"
	const records = "external_records: [{name: corp, zone: corp.example, record: db, provider: cf, cluster: demo}]\n"
	cfg, errs := manifest.Read(newSource("f", providers+records)).MergeInto(loadDemoConfig(t), manifest.Checks{})
	must.Equal(t, len(errs), 0, errs)
	must.Contain(t, string(must.Get(manifest.Render(cfg))(t)), "\nexternal_records:\n  - name: corp")

	_, errs = manifest.RemoveObjects(cfg, []string{"external_record/corp"}, manifest.Checks{})
	must.Equal(t, len(errs), 0, errs)
	_, errs = manifest.Load("f", []byte("sites: []\n"+records), nil)
	must.Contain(t, errs.Error(), `f:2: external record "corp"`)
}

func TestLoadReadsEachSettingOfALease(t *testing.T) {
	cfg, errs := manifest.Load("lease.yaml", []byte(`
sites: [{name: north}]
hosts: [{name: h1, site: north, addresses: [10.0.0.1]}]
clusters: [{name: db, kind: lease, fencing: self, ttl: 4s, self_fencing: software, preferred_site: north, colocation_group: g, max_lag: 5000000000, members: [{name: a, host: h1}]}]`),
		nil)
	if len(errs) > 0 || cfg.Clusters[0].MaxLag != 5e9 {
		t.Errorf("%+v, %v", cfg, errs)
	}
}

// An explicit zero is either preserved or rejected. It never silently becomes the default.
func TestZeroIsNeverDropped(t *testing.T) {
	cfg, errs := manifest.Load("t.yaml", []byte("tiers: [{name: gold, rpo: 0s}, {name: none}]"), nil)
	if len(errs) > 0 || cfg.Tiers[0].RPO == nil || cfg.Tiers[1].RPO != nil {
		t.Fatalf("%+v: %v", cfg, errs)
	}
	must.Contain(t, string(must.Get(manifest.Render(cfg))(t)), "rpo: 0s")

	const zeros = "tiers: [{name: gold, rto: 0s}]\n" +
		"clusters: [{name: c, kind: lease, max_lag: 0, fence_limit: 0, grace_period: 0s}]"
	_, errs = manifest.Load("t.yaml", []byte(zeros), nil)
	must.Contain(t, errs.Error(), "rto cannot be 0s", "max_lag cannot be 0", "fence_limit cannot be 0")
	if strings.Contains(errs.Error(), "grace_period cannot") {
		t.Errorf("0 is the default of grace: %v", errs)
	}
}
