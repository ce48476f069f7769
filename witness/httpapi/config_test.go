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

// Concurrent changes of the configuration do not overwrite each other.
func TestConcurrentConfigChangesAreNotLost(t *testing.T) {
	d := newDemo(t)
	const people = 20
	var all sync.WaitGroup
	for i := range people {
		all.Go(func() {
			d.expectStatus(http.StatusOK, "PATCH", "/v1/config?by=anna", fmt.Sprintf("sites: [{name: s%d}]", i))
		})
	}
	all.Wait()
	if n := len(d.mem.State().Config.Sites); n < people {
		t.Errorf("%d sites are left of %d", n, people)
	}
}

// Replacing the entire configuration, as an old client does, removes no running cluster unless that
// cluster is confirmed by name.
func TestReplacingConfigurationNeedsConfirmation(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State().ConfigVersion
	for _, query := range []string{"", "?confirm=other"} {
		got := expectJSON[httpapi.Error](d, 422, "PUT", "/v1/config"+query, "sites: [{name: x}]")
		if got.Rule != "config.confirm" || len(got.Losses) == 0 || got.Losses[0].Name != "demo" {
			t.Errorf("%+v", got)
		}
	}
	got := expectJSON[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?dry_run=1", "sites: [{name: x}]")
	if got.Applied || len(got.Losses) == 0 || got.Changes[0].Effect == "" {
		t.Errorf("%+v", got)
	}
	if now := d.mem.State().ConfigVersion; now != before {
		t.Errorf("configuration %d, was %d", now, before)
	}
	got = expectJSON[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?confirm=demo", "sites: [{name: x}]")
	if !got.Applied || d.mem.State().Cluster("demo") != nil {
		t.Errorf("%+v", got)
	}
}

// racingBackend calls beforePropose once, just before the next proposal, to simulate a concurrent
// change.
type racingBackend struct {
	*memapi.Backend
	beforePropose func()
}

func (f *racingBackend) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	if first := f.beforePropose; first != nil {
		f.beforePropose = nil
		first()
	}
	return f.Backend.Propose(ctx, c)
}

// A confirmation covers only the losses that the client has reviewed. If another user changes the
// configuration concurrently or after the review, the request is refused with the current losses.
func TestConfirmationCoversOnlyReviewedLosses(t *testing.T) {
	d := newDemo(t)
	f := &racingBackend{Backend: d.mem}
	d.rebuildAPI(httpapi.Options{Backend: f})
	put := func(status int, query string, args ...any) string {
		t.Helper()
		return d.expectStatus(status, "PUT", "/v1/config?"+fmt.Sprintf(query, args...), "sites: [{name: x}]")
	}
	shown := d.mem.State().ConfigVersion
	f.beforePropose = func() { // Bob removes the DNS names of the cluster, which changes what it can lose.
		cfg := *d.mem.State().Config
		cfg.Clusters = append([]cluster.ClusterSpec(nil), cfg.Clusters...)
		for i := range cfg.Clusters {
			cfg.Clusters[i].Zone = ""
		}
		d.mustApply(witness.Configure{Config: cfg, By: "bob", ConfirmedLosses: []string{"demo", "db.example.org"}})
	}

	assertContains(t, put(422, "confirm=demo"), "has changed since") // Bob's change came first.
	now := d.mem.State().ConfigVersion
	assertContains(t, put(422, "confirm=demo&base=%d", shown), fmt.Sprintf("--yes demo --base-version %d", now))
	if got := put(200, "confirm=demo&base=%d", now); d.mem.State().Cluster("demo") != nil {
		t.Errorf("the plan of now: %s", got)
	}
}

// manyClustersYAML returns n YAML documents. Each defines a cluster on two hosts that have fence
// devices.
func manyClustersYAML(n int) string {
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

// requireResponse sends a request, requires a status, and returns the response body.
func requireResponse(t testing.TB, api *httpapi.API, status int, method, path, body string) string {
	t.Helper()
	w := httptest.NewRecorder()
	if api.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body))); w.Code != status {
		t.Fatalf("%s %s: %d %.500s", method, path, w.Code, w.Body)
	}
	return w.Body.String()
}

func newEmptyBackend() *memapi.Backend {
	m := memapi.New(httpapi.NodeInfo{Name: "w1", HasQuorum: true})
	_, _ = m.Propose(context.Background(), entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return m
}

// lossyBackend repeats a cycle of three proposals: it drops the command, then drops the result, and
// then succeeds.
type lossyBackend struct {
	*memapi.Backend
	calls int
}

func (l *lossyBackend) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	switch l.calls++; l.calls % 3 {
	case 0:
		return l.Backend.Propose(ctx, c)
	case 2:
		_, _ = l.Backend.Propose(ctx, c)
	}
	return witness.Result{}, entry.ErrNoQuorum
}

// A configuration change is retried until its outcome is known. If that fails, the error says
// whether it may have been applied.
func TestConfigChangeIsRetriedUntilItsOutcomeIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossyBackend{Backend: newEmptyBackend()}
		got := requireResponse(t, httpapi.New(httpapi.Options{Backend: l}), 200, "PUT", "/v1/config",
			manyClustersYAML(1000))
		s := l.State()
		reportsVersion := strings.Contains(got, fmt.Sprintf(`"applied":true,"version":%d,`, s.Index-1))
		if !reportsVersion || s.ConfigVersion != s.Index-1 || len(s.Config.Clusters) != 1000 {
			t.Errorf("version %d at entry %d: %.200s", s.ConfigVersion, s.Index, got)
		}
		for n, want := range map[int]string{1: "may or may not have been applied", 1000: "nothing was applied"} {
			api := httpapi.New(httpapi.Options{Backend: timeoutBackend{newEmptyBackend()}})
			if got := requireResponse(t, api, 503, "PUT", "/v1/config", manyClustersYAML(n)); !strings.Contains(got,
				want) {
				t.Errorf("%d clusters without a majority: %s", n, got)
			}
		}
	})
}

// BenchmarkTenThousand measures changes and reads with 10,000 clusters.
func BenchmarkTenThousand(b *testing.B) {
	api, all := httpapi.New(httpapi.Options{Backend: newEmptyBackend()}), manyClustersYAML(10000)
	requireResponse(b, api, 200, "PUT", "/v1/config", all)
	for _, c := range [][3]string{
		{"PUT", "config", all},
		{"PATCH", "config"},
		{"POST", "config/validate", all},
		{"GET", "status"},
		{"GET", "clusters"},
	} {
		b.Run(c[0]+" "+c[1], func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				requireResponse(b, api, 200, c[0], "/v1/"+c[1], fmt.Sprintf("%ssites: [{name: %s%d}]", c[2], c[0], i))
			}
		})
	}
}

// Errors in DNS records are reported together with all other errors, and a dangling CNAME is a
// warning.
func TestRecordsAreChecked(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{
		ConfigChecks: manifest.Checks{Zones: view.Validate, Records: view.ValidateRecords},
		ZoneWarnings: view.Warnings,
	})
	const zone = "zones:\n- name: db.test\n  ns: [{name: ns, address: 10.0.0.1}]\n  records: |\n    www A 192.0.2.1\n"
	got := expectJSON[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml",
		"sites: [{nom: a}]\n"+zone+"    mail MX here\n").Errors.Error()
	assertContains(t, got, `my.yaml:1: unknown key "nom"`,
		`my.yaml:7: "here" is not valid for the preference number of this MX record`)
	good := expectJSON[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate?file=my.yaml",
		zone+"    app CNAME primary.pg\n")
	const warning = "my.yaml:6: app.db.test. CNAME points to primary.pg.db.test."
	if !good.Valid || len(good.Warnings) != 1 || !strings.HasPrefix(good.Warnings.Error(), warning) {
		t.Errorf("%+v", good)
	}
}

// fakeSealer has the relevant property of the real sealer: an unchanged password keeps its sealed
// form.
type fakeSealer struct{ httpapi.SecretSealer }

func (fakeSealer) Seal(_ context.Context, cfg *witness.Config) (*witness.Config, error) {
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

// Validation reports whether anything would change. A reader must not be able to guess a stored
// password from that.
func TestValidationIsNoOracle(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Secrets: fakeSealer{}})
	file := func(password string) string {
		return "devices: [{name: bmc, driver: redfish, settings: {address: 'https://10.0.0.1', password: " + password +
			"}}]"
	}
	d.expectStatus(http.StatusOK, "PATCH", "/v1/config", file("hunter2"), "Who", "admin")
	for who, told := range map[string]bool{"admin": true, "viewer": false} {
		changes := func(password string) int {
			out := expectJSON[adminapi.ConfigCheckResponse](d, http.StatusOK, "POST", "/v1/config/validate",
				file(password), "Who", who)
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
	old := getJSON[configBody](d, "/v1/config")
	next := strings.Replace(string(old.Config), `"port":0`, `"port":5433`, 1)
	next = strings.Replace(next, `"kind":"patroni"`, `"kind":"patroni","fast_failover":"observe"`, 1)

	dry := expectJSON[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config?dry_run=1&by=anna", next)
	const change = "~ cluster demo: fast_failover: (default) → observe"
	isUnapplied := !dry.Applied && dry.Version == old.Version
	if !isUnapplied || len(dry.Changes) != 1 || dry.Changes[0].String() != change {
		t.Errorf("dry run: %+v", dry)
	}
	if d.mem.State().ConfigVersion != old.Version {
		t.Error("the dry run changed something")
	}
	done := expectJSON[adminapi.ConfigApplyResponse](d, 200, "PUT",
		fmt.Sprintf("/v1/config?by=anna&base=%d", old.Version), next)
	if !done.Applied || done.Version <= old.Version || d.mem.State().Config.Cluster("demo").FastFailover != "observe" {
		t.Errorf("applied: %+v", done)
	}
	if got := d.mem.State().Config.Device("bmc1").Settings["password"]; got != "hunter2" {
		t.Errorf("the masked secret became %q", got)
	}
	// Applying the same configuration again changes nothing and adds no entry.
	before := d.mem.State().Index
	if again := expectJSON[adminapi.ConfigApplyResponse](d, 200, "PUT", "/v1/config", next); again.Applied ||
		d.mem.State().Index != before {
		t.Errorf("again: %+v", again)
	}
	// A secret does not follow its device to another address.
	moved := strings.Replace(next, "https://10.0.9.2", "https://evil.example", 1)
	got := expectJSON[httpapi.Error](d, 400, "PUT", "/v1/config", moved)
	if len(got.Errors) != 1 || got.Errors[0].Path != "devices[1].settings.password" {
		t.Errorf("got %+v", got)
	}
}

// All errors of an invalid configuration are reported with their file and line.
func TestConfigErrorsIncludeFileAndLine(t *testing.T) {
	d := newDemo(t)
	const bad = "sites: [{nom: a}]\ndevices:\n  - {name: x, driver: telepathy}\n"
	got := expectJSON[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", bad)
	parts := []string{
		`my.yaml:1: unknown key "nom"`,
		`my.yaml:1: site has no name`,
		`my.yaml:3: unknown driver "telepathy". This witness supports redfish`,
	}
	assertContains(t, got.Errors.Error(), parts...)
	assertContains(t, got.Message, parts...)
	checked := expectJSON[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", bad)
	if checked.Valid || len(checked.Errors) != len(got.Errors) {
		t.Errorf("validate: %+v", checked)
	}
	raw := must.Get(manifest.Render(d.mem.State().Config))(t)
	good := expectJSON[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", string(raw))
	if !good.Valid || len(good.Changes) != 0 {
		t.Errorf("validate: %+v", good)
	}
}

// The drivers' errors for all devices are reported at once with their lines, and nothing is
// applied.
func TestDeviceSettingsAreChecked(t *testing.T) {
	d := newDemo(t)
	before := d.mem.State().ConfigVersion
	const bad = `devices:
- {name: x, driver: redfish, settings: {colour: blue, weight: heavy}}
- {name: y, driver: redfish}
- {name: z, driver: redfish, settings: {weight: light}}
`
	got := expectJSON[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", bad)
	assertContains(t, got.Errors.Error(),
		`my.yaml:2: device "x": colour: no such setting`, `my.yaml:2: device "x": weight: no such setting`,
		`my.yaml:4: device "z": weight: no such setting`,
	)
	if len(got.Errors) != 3 || d.mem.State().ConfigVersion != before {
		t.Errorf("%d faults, configuration %d, was %d", len(got.Errors), d.mem.State().ConfigVersion, before)
	}
	if checked := expectJSON[adminapi.ConfigCheckResponse](d, 200, "POST", "/v1/config/validate", bad); checked.Valid ||
		len(checked.Errors) != 3 {
		t.Errorf("%+v", checked)
	}
}
