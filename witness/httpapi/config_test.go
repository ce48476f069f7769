package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone/view"
)

// Several people declare things at once, and each finds theirs.
func TestNobodyLosesTheChangeOfAnother(t *testing.T) {
	d := newDemo(t)
	const people = 20
	var all sync.WaitGroup
	for i := range people {
		all.Go(func() {
			d.expect(http.StatusOK, "PATCH", "/v1/config?by=anna", fmt.Sprintf("sites: [{name: s%d}]", i))
		})
	}
	all.Wait()
	if n := len(d.mem.State().Config.Sites); n < people {
		t.Errorf("%d sites are left of %d", n, people)
	}
}

// What an old client sends as the whole configuration takes nothing away that runs, and a word for
// something else does not count.
func TestWholeConfigurationNeedsTheWord(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State().ConfigVersion
	for _, query := range []string{"", "?confirm=other"} {
		if got := want[httpapi.Error](d, 422, "PUT", "/v1/config"+query, "sites: [{name: x}]"); got.Rule != "config.confirm" || len(got.Losses) == 0 || got.Losses[0].Name != "demo" {
			t.Errorf("%+v", got)
		}
	}
	if got := want[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?dry_run=1", "sites: [{name: x}]"); got.Applied || len(got.Losses) == 0 || got.Changes[0].Effect == "" {
		t.Errorf("%+v", got)
	}
	if now := d.mem.State().ConfigVersion; now != before {
		t.Errorf("configuration %d, was %d", now, before)
	}
	if got := want[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?confirm=demo", "sites: [{name: x}]"); !got.Applied || d.mem.State().Cluster("demo") != nil {
		t.Errorf("%+v", got)
	}
}

// faster is somebody else who changes the configuration just before others do.
type faster struct {
	*memapi.Backend
	first func()
}

func (f *faster) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	if first := f.first; first != nil {
		f.first = nil
		first()
	}
	return f.Backend.Propose(ctx, c)
}

// A name confirms what was to be lost when it was said. What somebody else has changed since, in the
// same moment or after the plan was shown, is refused with the plan as it is now.
func TestTheWordIsForThePlanThatWasShown(t *testing.T) {
	d := newDemo(t)
	f := &faster{Backend: d.mem}
	d.serve(httpapi.Options{Backend: f})
	put := func(status int, query string, args ...any) string {
		t.Helper()
		return d.expect(status, "PUT", "/v1/config?"+fmt.Sprintf(query, args...), "sites: [{name: x}]")
	}
	shown := d.mem.State().ConfigVersion
	f.first = func() { // the names of the cluster end: it has less to lose
		cfg := *d.mem.State().Config
		cfg.Clusters = append([]cluster.ClusterSpec(nil), cfg.Clusters...)
		for i := range cfg.Clusters {
			cfg.Clusters[i].Zone = ""
		}
		d.apply(witness.Configure{Config: cfg, By: "bob", ConfirmedLosses: []string{"demo", "db.example.org"}})
	}

	has(t, put(422, "confirm=demo"), "has changed since") // bob was faster
	now := d.mem.State().ConfigVersion
	has(t, put(422, "confirm=demo&base=%d", shown), fmt.Sprintf("--yes demo --base-version %d", now))
	if got := put(200, "confirm=demo&base=%d", now); d.mem.State().Cluster("demo") != nil {
		t.Errorf("the plan of now: %s", got)
	}
}

// many declares n clusters, each on two hosts with a fence device, in a document each.
func many(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `---
devices: [{name: a%[1]d, driver: redfish, settings: {url: 'https://a%[1]d', password: x}}, {name: b%[1]d, driver: redfish, settings: {url: 'https://b%[1]d', password: x}}]
hosts: [{name: a%[1]d, addresses: ['fd00::a:%[1]x'], fence: [{level: 1, device: a%[1]d}]}, {name: b%[1]d, addresses: ['fd00::b:%[1]x'], fence: [{level: 1, device: b%[1]d}]}]
clusters: [{name: c%[1]d, kind: patroni, members: [{name: a, host: a%[1]d}, {name: b, host: b%[1]d}]}]
`, i)
	}
	return b.String()
}

func answered(t testing.TB, api *httpapi.API, status int, method, path, body string) string {
	t.Helper()
	w := httptest.NewRecorder()
	if api.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body))); w.Code != status {
		t.Fatalf("%s %s: %d %.500s", method, path, w.Code, w.Body)
	}
	return w.Body.String()
}

func emptyMemory() *memapi.Backend {
	m := memapi.New(httpapi.NodeInfo{Name: "w1", HasQuorum: true})
	_, _ = m.Propose(context.Background(), entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return m
}

// lossy loses each command once, and then its answer once.
type lossy struct {
	*memapi.Backend
	calls int
}

func (l *lossy) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	switch l.calls++; l.calls % 3 {
	case 0:
		return l.Backend.Propose(ctx, c)
	case 2:
		_, _ = l.Backend.Propose(ctx, c)
	}
	return witness.Result{}, entry.ErrNoQuorum
}

func TestTheAnswerKnowsTheOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{Backend: emptyMemory()}
		got := answered(t, httpapi.New(httpapi.Options{Backend: l}), 200, "PUT", "/v1/config", many(1000))
		s := l.State()
		if !strings.Contains(got, fmt.Sprintf(`"applied":true,"version":%d,`, s.Index-1)) || s.ConfigVersion != s.Index-1 || len(s.Config.Clusters) != 1000 {
			t.Errorf("version %d at entry %d: %.200s", s.ConfigVersion, s.Index, got)
		}
		for n, want := range map[int]string{1: "may or may not have been applied", 1000: "nothing was applied"} {
			api := httpapi.New(httpapi.Options{Backend: lostBackend{emptyMemory()}})
			if got := answered(t, api, 503, "PUT", "/v1/config", many(n)); !strings.Contains(got, want) {
				t.Errorf("%d clusters without a majority: %s", n, got)
			}
		}
	})
}

func BenchmarkTenThousand(b *testing.B) {
	api, all := httpapi.New(httpapi.Options{Backend: emptyMemory()}), many(10000)
	answered(b, api, 200, "PUT", "/v1/config", all)
	for _, c := range [][3]string{{"PUT", "config", all}, {"PATCH", "config"}, {"POST", "config/validate", all}, {"GET", "status"}, {"GET", "clusters"}} {
		b.Run(c[0]+" "+c[1], func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				answered(b, api, 200, c[0], "/v1/"+c[1], fmt.Sprintf("%ssites: [{name: %s%d}]", c[2], c[0], i))
			}
		})
	}
}

// Faults in records are told together with all others, and a record that leads nowhere is a warning.
func TestRecordsAreChecked(t *testing.T) {
	d := newDemo(t)
	d.serve(httpapi.Options{ConfigChecks: manifest.Checks{Zones: view.Validate, Records: view.ValidateRecords}, ZoneWarnings: view.Warnings})
	const zone = "zones:\n- name: db.test\n  ns: [{name: ns, address: 10.0.0.1}]\n  records: |\n    www A 192.0.2.1\n"
	got := want[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", "sites: [{nom: a}]\n"+zone+"    mail MX here\n").Errors.Error()
	has(t, got, `my.yaml:1: unknown key "nom"`, `my.yaml:7: "here" is not valid for the field Pref of this MX record`)
	good := want[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate?file=my.yaml", zone+"    app CNAME primary.pg\n")
	if !good.Valid || len(good.Warnings) != 1 || !strings.HasPrefix(good.Warnings.Error(), "my.yaml:6: app.db.test. CNAME points to primary.pg.db.test.") {
		t.Errorf("%+v", good)
	}
}

// sealer seals passwords as the real one does: the present one keeps its form.
type sealer struct{ httpapi.SecretSealer }

func (sealer) Seal(_ context.Context, cfg *witness.Config) (*witness.Config, error) {
	out := *cfg
	out.Devices = append([]host.Device(nil), cfg.Devices...)
	for i := range out.Devices {
		out.Devices[i].Settings = maps.Clone(out.Devices[i].Settings)
		for k, v := range out.Devices[i].Settings {
			if entry.IsSecretSetting(k) {
				out.Devices[i].Settings[k] = entry.SealedPrefix + "1:" + strings.ToUpper(v)
			}
		}
	}
	return &out, nil
}

// Whoever may read the configuration could try one password after the other on the
// validation, which says whether anything would change.
func TestValidationIsNoOracle(t *testing.T) {
	d, door := guarded(t)
	d.serve(httpapi.Options{Authenticator: door, Secrets: sealer{}})
	file := func(password string) string {
		return "devices: [{name: bmc, driver: redfish, settings: {address: 'https://10.0.0.1', password: " + password + "}}]"
	}
	d.expect(http.StatusOK, "PATCH", "/v1/config", file("hunter2"), "Who", "admin")
	for who, told := range map[string]bool{"admin": true, "viewer": false} {
		changes := func(password string) int {
			out := want[adminapi.ConfigCheckResponse](d, http.StatusOK, "POST", "/v1/config/validate", file(password), "Who", who)
			if !out.Valid {
				t.Fatal(out.Errors)
			}
			return len(out.Changes)
		}
		if right, wrong := changes("hunter2"), changes("guess"); (right != wrong) != told {
			t.Errorf("%s: %d changes with the right password, %d with a wrong one", who, right, wrong)
		}
	}
}

func TestConfig(t *testing.T) {
	d := newDemo(t)
	type configBody struct {
		Version uint64
		Config  json.RawMessage
	}
	old := call[configBody](d, "/v1/config")
	next := strings.Replace(string(old.Config), `"port":0`, `"port":5433`, 1)
	next = strings.Replace(next, `"kind":"patroni"`, `"kind":"patroni","fast_failover":"observe"`, 1)

	dry := want[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?dry_run=1&by=anna", next)
	if dry.Applied || dry.Version != old.Version || len(dry.Changes) != 1 || dry.Changes[0].String() != "~ cluster demo: fast_failover: (default) → observe" {
		t.Errorf("dry run: %+v", dry)
	}
	if d.mem.State().ConfigVersion != old.Version {
		t.Error("the dry run changed something")
	}
	done := want[adminapi.ConfigApplyResponse](d, 200, "PUT", fmt.Sprintf("/v1/config?by=anna&base=%d", old.Version), next)
	if !done.Applied || done.Version <= old.Version || d.mem.State().Config.Cluster("demo").FastFailover != "observe" {
		t.Errorf("applied: %+v", done)
	}
	if got := d.mem.State().Config.Device("bmc1").Settings["password"]; got != "hunter2" {
		t.Errorf("the masked secret became %q", got)
	}
	// The same again changes nothing and makes no entry.
	before := d.mem.State().Index
	if again := want[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config", next); again.Applied || d.mem.State().Index != before {
		t.Errorf("again: %+v", again)
	}
	// A secret does not follow its device to another address.
	moved := strings.Replace(next, "https://10.0.9.2", "https://evil.example", 1)
	if got := want[httpapi.Error](d, 400, "PUT", "/v1/config", moved); len(got.Errors) != 1 || got.Errors[0].Path != "devices[1].settings.password" {
		t.Errorf("got %+v", got)
	}
}

func TestConfigFaults(t *testing.T) {
	d := newDemo(t)
	const bad = "sites: [{nom: a}]\ndevices:\n  - {name: x, driver: telepathy}\n"
	got := want[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", bad)
	parts := []string{`my.yaml:1: unknown key "nom"`, `my.yaml:1: site has no name`, `my.yaml:3: unknown driver "telepathy". This witness supports redfish`}
	has(t, got.Errors.Error(), parts...)
	has(t, got.Message, parts...)
	checked := want[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", bad)
	if checked.Valid || len(checked.Errors) != len(got.Errors) {
		t.Errorf("validate: %+v", checked)
	}
	raw := must.Get(manifest.Render(d.mem.State().Config))(t)
	good := want[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", string(raw))
	if !good.Valid || len(good.Changes) != 0 {
		t.Errorf("validate: %+v", good)
	}
}

// TestDeviceSettingsAreChecked: the drivers' faults of all devices come at once, with their lines, and nothing is applied.
func TestDeviceSettingsAreChecked(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State().ConfigVersion
	const bad = `devices:
- {name: x, driver: redfish, settings: {colour: blue, weight: heavy}}
- {name: y, driver: redfish}
- {name: z, driver: redfish, settings: {weight: light}}
`
	got := want[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", bad)
	has(t, got.Errors.Error(),
		`my.yaml:2: device "x": colour: no such setting`, `my.yaml:2: device "x": weight: no such setting`, `my.yaml:4: device "z": weight: no such setting`,
	)
	if len(got.Errors) != 3 || d.mem.State().ConfigVersion != before {
		t.Errorf("%d faults, configuration %d, was %d", len(got.Errors), d.mem.State().ConfigVersion, before)
	}
	if checked := want[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", bad); checked.Valid || len(checked.Errors) != 3 {
		t.Errorf("%+v", checked)
	}
}
