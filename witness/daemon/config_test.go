package daemon

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func loadConfigText(t *testing.T, text string) (*Config, error) {
	t.Helper()
	return loadConfigTextIn(t, t.TempDir(), text)
}

func loadConfigTextIn(t *testing.T, dir, text string) (*Config, error) {
	t.Helper()
	return LoadConfig(must.WriteFile(t, filepath.Join(dir, "witnessd.yaml"), text))
}

func TestConfigDefaults(t *testing.T) {
	cfg, err := loadConfigText(t, `
plaintext_ports: [peer, http, etcd]
name: w1
data_dir: state
peers: {w1: 10.0.0.1:7400, w2: 10.0.0.2:7400, w3: 10.0.0.3:7400}
peer: {listen: 0.0.0.0:7400}
etcd: {listen: 10.0.0.1:2379}
http: {listen: 10.0.0.1:8080}
`)
	must.NoError(t, err)
	hasDefaultAddresses := cfg.Peer.Advertise == "10.0.0.1:7400" && cfg.Etcd.Advertise == "http://10.0.0.1:2379"
	hasOtherDefaults := cfg.Cluster == "quorate" && cfg.Timing.Election == cfg.Timing.Heartbeat
	if !hasDefaultAddresses || !hasOtherDefaults || !filepath.IsAbs(cfg.DataDir) {
		t.Errorf("defaults: %+v", cfg)
	}
}

func TestConfigErrorsAreReportedTogether(t *testing.T) {
	_, err := loadConfigText(t, "peer: {listen: here}\netcd: {advertise: nowhere}\n")
	wantErrorContaining(t, err, "name:", "data_dir:", "peers:", "peer.listen:", "http.listen:", "etcd.advertise:")
}

func TestConfigUnknownKeys(t *testing.T) {
	_, err := loadConfigText(t, "name: w1\nnodes: w2\npeer: {lisen: x}\n")
	wantErrorContaining(t, err, "line 2", "line 3")
}

func TestInstallPageExample(t *testing.T) {
	raw := must.ReadFile(t, "../../docs/getting-started/install.md")
	_, rest, _ := strings.Cut(string(raw), "```yaml\n")
	example, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("docs/getting-started/install.md has no example")
	}
	dir := t.TempDir()
	writeIdentity(t, dir, "quorate", "w1")
	if _, err := loadConfigTextIn(t, dir, example); err != nil {
		t.Errorf("the example in docs/getting-started/install.md does not load: %v", err)
	}
}

func TestDNSTransferConfig(t *testing.T) {
	load := func(dns string) (*Config, error) {
		return loadConfigText(t, "plaintext_ports: [peer, http]\nname: w1\ndata_dir: d\npeers: {w1: 127.0.0.1:1}\n"+
			"peer: {listen: 127.0.0.1:1}\nhttp: {listen: 127.0.0.1:2}\ndns:\n  listen: 127.0.0.1:53\n"+dns)
	}
	cfg, err := load("  rate_limit: 0\n  transfer:\n    keys: [{name: xfr.test, " +
		"secret: c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0}]\n    allow: [10.0.0.0/8]\n" +
		"    notify: [{address: \"10.0.0.1:53\", key: xfr.test}]\n")
	must.NoError(t, err)
	if got := cfg.DNS.Transfer.toServerConfig(); len(got.Keys) != 1 || len(got.Allow) != 1 || len(got.Notify) != 1 {
		t.Errorf("want one key, one allowed network and one NOTIFY target: %+v", got)
	}
	if limit := cfg.DNS.rateLimit(); limit != 0 {
		t.Errorf("the rate limit is %d, want 0", limit)
	}
	if cfg, err = load(""); err != nil || cfg.DNS.rateLimit() != defaultRateLimit {
		t.Errorf("default: %v, %v", cfg, err)
	}
	_, err = load("  transfer:\n    keys: [{name: a, secret: xx}]\n    notify: [{address: \"10.0.0.1:53\", key: b}]\n")
	wantErrorContaining(t, err, "dns.transfer", `"b"`)
}

// All invalid values are reported together, with their lines and without Go type names.
func TestConfigErrorsIncludeLineNumbers(t *testing.T) {
	_, err := loadConfigText(t, `plaintext_ports: [peer, http]
nod: w1
data_dir: d
peers: {w1: "127.0.0.1:1", w2: 127.0.0.2}
peer: {listen: "127.0.0.1:1"}
http: {listen: "127.0.0.1:2"}
hardware: {watchdog_timeout: 15}
dns:
  listen: 127.0.0.1:53
  rate_limit: many
  transfer:
    allow: [10.0.9.0/33, 10.0.9.7]
    notify: [{address: 10.0.9.53}, {address: nowhere}]
  update:
    keys: [{name: acme.test, secret: short}]
`)
	wantErrorContaining(t, err,
		"line 2: unknown setting nod", "name: a witness name is required",
		`"127.0.0.2" of w2 must have the form host:port`, `line 7: "15" must be a duration with a unit`,
		`line 10: "many" must be a number`,
		`line 12: "10.0.9.0/33" must be an IP address or a network`, `line 13: "nowhere" must be an IP address with `+
			`an optional port`, "dns.update: TSIG key acme.test.",
	)
}

// TestPackagedExample loads the example configuration that the installation packages contain.
func TestPackagedExample(t *testing.T) {
	must.Get(LoadConfig("../../image/package/witnessd.yaml"))(t)
}

// TestLoadFallbackRoots parses every certificate in the bundled list.
func TestLoadFallbackRoots(t *testing.T) {
	loadFallbackRoots()
	loadFallbackRoots() // A second call would panic without sync.OnceFunc.
}

// A replacement machine has no certificates. The CA comes with the backup.
func TestRestoreNeedsNoCertificates(t *testing.T) {
	text := "name: w1\ndata_dir: data\npeers: {w1: 127.0.0.1:7400}\npeer: {listen: 127.0.0.1:7400}\n" +
		"qnetd: {listen: 127.0.0.1:5403}\nhttp: {listen: 127.0.0.1:8080}\n"
	path := must.WriteFile(t, filepath.Join(t.TempDir(), "witnessd.yaml"), text)
	must.Get(readConfig(path, &Config{restoring: true}))(t)
}
