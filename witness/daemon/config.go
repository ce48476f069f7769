package daemon

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/witness/audit/trail"
	"github.com/quorate/quorate/witness/cluster/corosync/qnetd"
	"github.com/quorate/quorate/witness/host/probe"
)

// Config is what one witness needs to know of itself. Everything that holds
// for the whole cluster is declared once, through the API, and is in the log.
type Config struct {
	Name    string            `yaml:"name"`    // name of this witness for its whole life
	Cluster string            `yaml:"cluster"` // name of the witness cluster; default "quorate"
	Site    string            `yaml:"site"`
	DataDir string            `yaml:"data_dir"` // directory of the log; created if missing
	Join    bool              `yaml:"join"`     // wait to be added by `witnessctl witness add`
	Peers   map[string]string `yaml:"peers"`
	Peer    PeerConfig        `yaml:"peer"`
	Etcd    EtcdConfig        `yaml:"etcd"`
	DNS     DNSConfig         `yaml:"dns"`
	HTTP    HTTPConfig        `yaml:"http"`
	Qnetd   QnetdConfig       `yaml:"qnetd"`
	Probe   probe.Timing      `yaml:"probe"`
	Fencing FencingConfig     `yaml:"fencing"`
	Audit   trail.Config      `yaml:"audit"`
	Timing  TimingConfig      `yaml:"timing"`
	Log     LogConfig         `yaml:"log"`
	Access  AccessConfig      `yaml:"access"`
	Backup  BackupConfig      `yaml:"backup"`
	Proxy   httpclient.Proxy  `yaml:"proxy"`

	Hardware supervise.Config `yaml:"hardware"`

	// TLS names the files of this witness's certificate, in PEM form. The default is the folder
	// "identity" beside the configuration, which `witnessctl init` and `witnessctl join` write.
	TLS            pki.Files `yaml:"tls"`
	PlaintextPorts []string  `yaml:"plaintext_ports"` // ports that speak plain text: peer, http, etcd

	file      string        // that it was read from
	identity  *pki.Identity // nil = none
	version   string        // The version of the program. Run sets it.
	restoring bool          // a backup brings the identity
}

// PeerConfig is the port on which witnesses talk to each other.
type PeerConfig struct {
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"` // default: this node's entry in peers
	Gossip    string `yaml:"gossip"`    // optional memberlist address; a hint only
}

// ListenConfig is a port for clients.
type ListenConfig struct {
	Listen    string `yaml:"listen"`    // host:port; empty turns the service off
	Advertise string `yaml:"advertise"` // URL that clients are told; default https://listen, http:// in clear
}

var originForm = regexp.MustCompile(`^https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]+)?$`)

// HTTPConfig is the port of the HTTP API.
type HTTPConfig struct {
	ListenConfig `yaml:",inline"`
	CORSOrigins  []string `yaml:"cors_origins"` // whose pages may read, such as https://status.example.org
}

// FencingConfig is how this witness looks after the fence devices.
type FencingConfig struct {
	CheckInterval time.Duration `yaml:"check_interval"` // how often the devices of a host are checked; default 5m
	// AllowLocal lets devices be at addresses of this machine, and at loopback,
	// link-local and metadata addresses: for tests.
	AllowLocal bool `yaml:"allow_local"`
}

// BackupConfig is where this witness keeps its copies.
type BackupConfig struct {
	Dir string `yaml:"dir"` // default: backups/ in the data directory; better another disk
}

// TimingConfig holds the Raft timeouts.
type TimingConfig struct {
	Heartbeat time.Duration `yaml:"heartbeat"` // default 1s; 300ms on a LAN
	Election  time.Duration `yaml:"election"`  // default heartbeat
}

// LogConfig says what is logged to standard error.
type LogConfig struct {
	Level string `yaml:"level"` // debug, info, warn, error; default info
	JSON  bool   `yaml:"json"`
}

// LoadConfig reads a node configuration. Every fault is reported at once.
func LoadConfig(path string) (*Config, error) { return readConfig(path, &Config{}) }

// LoadRestoreConfig is like [LoadConfig], but requires no certificates, because [Restore] creates them.
func LoadRestoreConfig(path string) (*Config, error) {
	return readConfig(path, &Config{restoring: true})
}

func readConfig(path string, cfg *Config) (*Config, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the witness configuration: %w", err)
	}
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	var misread error
	if err := dec.Decode(cfg); err != nil && !errors.Is(err, io.EOF) {
		misread = readable(err)
		if !errors.As(err, new(*yaml.TypeError)) {
			return nil, fmt.Errorf("%s:\n%w", path, misread) // nothing could be read
		}
	}
	for _, name := range cfg.paths() {
		if *name != "" && !filepath.IsAbs(*name) {
			*name = filepath.Join(filepath.Dir(path), *name)
		}
	}
	cfg.file = path
	cfg.SetDefaults()
	faults := errors.Join(misread, settings.CheckZeros(raw, cfg), cfg.loadIdentity(filepath.Dir(path)), cfg.Validate(), cfg.Etcd.load(),
		cfg.Qnetd.load(filepath.Dir(path), (cfg.identity != nil || cfg.restoring) && cfg.TLS == (pki.Files{}))) // a backup has an authority
	if faults != nil {
		return nil, fmt.Errorf("%s:\n%w", path, faults)
	}
	return cfg, nil
}

// paths are the settings that name files, relative to the configuration.
func (c *Config) paths() []*string {
	out := []*string{&c.Backup.Dir, &c.TLS.CA, &c.TLS.Cert, &c.TLS.Key, &c.DataDir, &c.DNS.TLS.Cert, &c.DNS.TLS.Key, &c.Qnetd.Cert, &c.Qnetd.Key, &c.Qnetd.ClientCA}
	for i := range c.DNS.Keys {
		out = append(out, &c.DNS.Keys[i].File)
	}
	if t := c.Etcd.TLS; t != nil {
		out = append(out, &t.Cert, &t.Key, &t.ClientCA)
	}
	return out
}

// SetDefaults fills in the settings that were left out. [LoadConfig] calls it.
func (c *Config) SetDefaults() {
	c.Cluster = cmp.Or(c.Cluster, "quorate")
	c.Timing.Heartbeat = cmp.Or(c.Timing.Heartbeat, time.Second)
	c.Timing.Election = cmp.Or(c.Timing.Election, c.Timing.Heartbeat)
	if c.Etcd.Advertise == "" && c.Etcd.Listen != "" {
		c.Etcd.Advertise = c.scheme(portEtcd) + c.Etcd.Listen
	}
	if c.HTTP.Advertise == "" && c.HTTP.Listen != "" {
		c.HTTP.Advertise = c.scheme(portHTTP) + c.HTTP.Listen
	}
	c.Peer.Advertise = cmp.Or(c.Peer.Advertise, c.Peers[c.Name])
	c.Qnetd.TLS = cmp.Or(c.Qnetd.TLS, qnetd.TLSRequired)
	c.Qnetd.ClientCert = cmp.Or(c.Qnetd.ClientCert, "required")
	c.Log.Level = cmp.Or(c.Log.Level, "info")
}

// Validate returns every fault of the configuration, joined, or nil.
func (c *Config) Validate() error {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("  "+format, args...)) }
	if c.Name == "" {
		add("name: a witness name is required, and it cannot be changed later")
	}
	if c.DataDir == "" {
		add("data_dir: a directory on persistent storage is required for the Raft log")
	}
	if c.Peer.Listen == "" {
		add("peer.listen: a listen address (host:port) is required for connections from the other witnesses")
	}
	if !c.Join && c.Peers[c.Name] == "" {
		add("peers: this witness (%q) is not listed. "+
			"List all initial witnesses with their peer addresses, identically on each witness. "+
			"To join an existing witness cluster instead, set `join: true`", c.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Peers)) {
		if _, _, err := net.SplitHostPort(c.Peers[name]); err != nil {
			add("peers: the address %q of %s must have the form host:port", c.Peers[name], name)
		}
	}
	for _, p := range c.ports() {
		if _, _, err := net.SplitHostPort(p.Addr); p.Addr != "" && p.Network == "tcp" && err != nil {
			add("%s: %q must have the form host:port", p.Setting, p.Addr)
		}
	}
	if c.HTTP.Listen == "" {
		add("http.listen: an address is required for the HTTP API, which witnessctl and the web UI use")
	}
	for _, origin := range c.HTTP.CORSOrigins {
		if !originForm.MatchString(origin) {
			add("http.cors_origins: %q is not a valid origin. "+
				"Use a scheme, a lowercase host name and an optional port, such as https://status.example.org", origin)
		}
	}
	if c.Etcd.MaxConnections < 0 {
		add("`etcd.max_connections` must not be negative. Omit it to use the default")
	}
	if c.Probe.ClustersPerSecond < 0 {
		add("`probe.clusters_per_second` must not be negative. Omit it to use the default")
	}
	for name, url := range map[string]string{"etcd.advertise": c.Etcd.Advertise, "http.advertise": c.HTTP.Advertise} {
		if url != "" && !strings.HasPrefix(url, "http://") && !strings.HasPrefix(url, "https://") {
			add("%s: %q must start with http:// or https://", name, url)
		}
	}
	if !c.inClear(portEtcd) && strings.HasPrefix(c.Etcd.Advertise, "http://") {
		add("etcd.advertise: %q must use https://, because the etcd port uses TLS and Patroni connects to this URL", c.Etcd.Advertise)
	}
	faults = append(faults, c.portFaults()...)
	_, keys := c.DNS.signingKeys()
	_, secure := c.DNS.TLS.load()
	for _, err := range []error{keys, secure, c.Access.validate(), c.Hardware.Validate(), c.Proxy.Validate()} {
		if err != nil {
			add("%w", err)
		}
	}
	if err := new(c.DNS.Transfer.transfer()).Validate(); err != nil {
		add("dns.transfer: %w", err)
	}
	if err := new(c.DNS.Update.TransferConfig()).Validate(); err != nil {
		add("dns.update: %w", err)
	}
	return errors.Join(faults...)
}

// misread is a fault that the parser collects with its own.
func misread(v *yaml.Node, format string, args ...any) error {
	return &yaml.TypeError{Errors: []string{fmt.Sprintf("line %d: ", v.Line) + fmt.Sprintf(format, args...)}}
}

var (
	unknownKey = regexp.MustCompile(`field (\S+) not found in type \S+`)
	wrongType  = regexp.MustCompile("cannot unmarshal !!\\S+ (?:`(.*)` )?into (\\S+)")
)

// typeWords are the types of Go that settings have, in words.
var typeWords = map[string]string{
	"time.Duration": "a duration with a unit, such as 15s", "bool": "true or false", "string": "a string", "int": "a number", "uint32": "a number", "[]string": "a list",
}

// readable words what the parser found for people who know the file and not the program.
func readable(err error) error {
	var found *yaml.TypeError
	if !errors.As(err, &found) {
		return errors.New("  " + strings.TrimPrefix(err.Error(), "yaml: "))
	}
	var out []error
	for _, text := range found.Errors {
		text = unknownKey.ReplaceAllString(text, "unknown setting $1")
		if m := wrongType.FindStringSubmatch(text); m != nil {
			want := cmp.Or(typeWords[m[2]], "a value of another type")
			at, _, _ := strings.Cut(text, ": ")
			text = fmt.Sprintf("%s: %q must be %s", at, m[1], want)
		}
		out = append(out, errors.New("  "+text))
	}
	return errors.Join(out...)
}

// NewLogger returns a logger that writes to standard error. The default level is info.
func (c LogConfig) NewLogger() *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Level)); err != nil {
		level = slog.LevelInfo
	}
	return escape.NewLogger(os.Stderr, level, c.JSON)
}
