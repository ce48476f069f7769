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
	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/internal/logqueue"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/witness/audit/trail"
	"github.com/quorate/quorate/witness/cluster/corosync/qnetd"
	"github.com/quorate/quorate/witness/host/probe"
)

// Config is the local configuration of one witness. Settings that apply to the whole witness
// cluster are configured once through the API, and are stored in the Raft log.
type Config struct {
	Name    string `yaml:"name"`    // The name of this witness. It can never be changed.
	Cluster string `yaml:"cluster"` // The name of the witness cluster. The default is "quorate".
	Site    string `yaml:"site"`
	// The directory of the Raft log. It is created if it is missing.
	DataDir string `yaml:"data_dir"`
	// Join makes the witness wait to be added by `witnessctl witness add`.
	Join    bool              `yaml:"join"`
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

	Sentinel SentinelConfig   `yaml:"sentinel"`
	Hardware supervise.Config `yaml:"hardware"`

	// TLS names the PEM files of this witness's certificate. The default is the directory
	// "identity" next to the configuration file, which `witnessctl init` and `witnessctl join`
	// write.
	TLS            pki.Files `yaml:"tls"`
	PlaintextPorts []string  `yaml:"plaintext_ports"` // The ports that do not use TLS.

	file      string        // The path of the configuration file.
	identity  *pki.Identity // The certificate and key of this witness, or nil.
	version   string        // The version of the program. Run sets it.
	restoring bool          // restoring is true if no identity is required yet, because a backup will provide the CA.
}

// PeerConfig configures the port on which the witnesses connect to each other.
type PeerConfig struct {
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"` // The default is the entry of this witness in peers.
	Gossip    string `yaml:"gossip"`    // An optional address for memberlist gossip, which provides only hints.
}

// ListenConfig configures a port for clients.
type ListenConfig struct {
	Listen string `yaml:"listen"` // The address as host:port. An empty address disables the service.
	// Advertise is the URL that clients are given. The default is Listen with the prefix https://,
	// or http:// for a plaintext port.
	Advertise string `yaml:"advertise"`
}

// originPattern matches a CORS origin: a scheme, a lowercase host and an optional port.
var originPattern = regexp.MustCompile(`^https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]+)?$`)

// HTTPConfig configures the port of the HTTP API.
type HTTPConfig struct {
	ListenConfig `yaml:",inline"`
	// CORSOrigins lists the origins whose web pages may read from the API, such as
	// https://status.example.org.
	CORSOrigins []string `yaml:"cors_origins"`
}

// FencingConfig configures how this witness uses the fence devices.
type FencingConfig struct {
	// CheckInterval is how often the devices of a host are checked. The default is 5m.
	CheckInterval time.Duration `yaml:"check_interval"`
	// AllowLocal permits devices at addresses of this machine, and at loopback, link-local and
	// cloud metadata addresses. It is meant for tests.
	AllowLocal bool `yaml:"allow_local"`
}

// BackupConfig configures where this witness stores its backups.
type BackupConfig struct {
	// Dir defaults to backups/ in the data directory. A directory on another disk is better.
	Dir string `yaml:"dir"`
}

// TimingConfig holds the Raft timeouts.
type TimingConfig struct {
	Heartbeat time.Duration `yaml:"heartbeat"` // The default is 1s. 300ms suits a LAN.
	Election  time.Duration `yaml:"election"`  // The default is the heartbeat timeout.
}

// LogConfig configures the log that is written to standard error.
type LogConfig struct {
	Level string `yaml:"level"` // One of debug, info (the default), warn and error.
	JSON  bool   `yaml:"json"`
}

// LoadConfig reads and validates the configuration file of a witness, and loads the certificates
// that it names. The error lists all problems at once.
func LoadConfig(path string) (*Config, error) { return readConfig(path, &Config{}) }

// LoadRestoreConfig is like [LoadConfig], but requires no certificates, because [Restore] creates
// them.
func LoadRestoreConfig(path string) (*Config, error) {
	return readConfig(path, &Config{restoring: true})
}

// readConfig decodes the file at path into cfg, resolves relative paths against the directory of
// the file, sets the defaults and validates the result. It continues after unknown keys and values
// of the wrong type, so that the error lists all problems at once.
func readConfig(path string, cfg *Config) (*Config, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the witness configuration: %w", err)
	}
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	var decodeErr error
	if err := dec.Decode(cfg); err != nil && !errors.Is(err, io.EOF) {
		decodeErr = explainYAMLError(err)
		if !errors.As(err, new(*yaml.TypeError)) {
			// After a syntax error, there is nothing to validate.
			return nil, fmt.Errorf("%s:\n%w", path, decodeErr)
		}
	}
	for _, name := range cfg.pathSettings() {
		if *name != "" && !filepath.IsAbs(*name) {
			*name = filepath.Join(filepath.Dir(path), *name)
		}
	}
	cfg.file = path
	cfg.SetDefaults()
	dir := filepath.Dir(path)
	zeroErr := settings.CheckZeros(raw, cfg)
	identityErr := cfg.loadIdentity(dir) // The steps below depend on cfg.identity.
	validationErr := cfg.Validate()
	etcdErr := cfg.Etcd.loadTLSFiles()
	// The witnesses have their own CA unless `tls` names other files. A backup contains that CA.
	hasWitnessCA := (cfg.identity != nil || cfg.restoring) && cfg.TLS == (pki.Files{})
	qnetdErr := cfg.Qnetd.loadTLSFiles(dir, hasWitnessCA)
	errs := errors.Join(decodeErr, zeroErr, identityErr, validationErr, etcdErr, qnetdErr, cfg.Sentinel.loadFiles())
	if errs != nil {
		return nil, fmt.Errorf("%s:\n%w", path, errs)
	}
	return cfg, nil
}

// pathSettings returns pointers to the settings that name a file or directory. These paths may be
// relative to the configuration file.
func (c *Config) pathSettings() []*string {
	out := []*string{
		&c.Backup.Dir, &c.TLS.CA, &c.TLS.Cert, &c.TLS.Key, &c.DataDir, &c.DNS.TLS.Cert, &c.DNS.TLS.Key, &c.Qnetd.Cert,
		&c.Qnetd.Key, &c.Qnetd.ClientCA, &c.Sentinel.PasswordFile,
	}
	for i := range c.DNS.Keys {
		out = append(out, &c.DNS.Keys[i].File)
	}
	for _, t := range []*TLSConfig{c.Etcd.TLS, c.Sentinel.TLS} {
		if t != nil {
			out = append(out, &t.Cert, &t.Key, &t.ClientCA)
		}
	}
	return out
}

// SetDefaults fills in the settings that were left out. [LoadConfig] calls it.
func (c *Config) SetDefaults() {
	c.Cluster = cmp.Or(c.Cluster, "quorate")
	c.Timing.Heartbeat = cmp.Or(c.Timing.Heartbeat, time.Second)
	c.Timing.Election = cmp.Or(c.Timing.Election, c.Timing.Heartbeat)
	if c.Etcd.Advertise == "" && c.Etcd.Listen != "" {
		c.Etcd.Advertise = c.urlScheme(portEtcd) + c.Etcd.Listen
	}
	if c.HTTP.Advertise == "" && c.HTTP.Listen != "" {
		c.HTTP.Advertise = c.urlScheme(portHTTP) + c.HTTP.Listen
	}
	c.Peer.Advertise = cmp.Or(c.Peer.Advertise, c.Peers[c.Name])
	c.Sentinel.Advertise = cmp.Or(c.Sentinel.Advertise, c.defaultSentinelAddress())
	c.Qnetd.TLS = cmp.Or(c.Qnetd.TLS, qnetd.TLSRequired)
	c.Qnetd.ClientCert = cmp.Or(c.Qnetd.ClientCert, "required")
	c.Log.Level = cmp.Or(c.Log.Level, "info")
}

// Validate returns all validation errors of the configuration, joined, or nil.
func (c *Config) Validate() error {
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf("  "+format, args...)) }
	if c.Name == "" {
		add("name: a witness name is required. The name cannot be changed later")
	}
	if c.DataDir == "" {
		add("data_dir: a directory on persistent storage is required for the Raft log")
	}
	if c.Peer.Listen == "" {
		add("peer.listen: a listen address (host:port) is required for connections from the other witnesses")
	}
	if !c.Join && c.Peers[c.Name] == "" {
		add("peers: this witness (%q) is not listed. "+
			"List all initial witnesses with their peer addresses, and use the same list on each witness. "+
			"To join an existing witness cluster instead, set `join: true`", c.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Peers)) {
		if _, _, err := net.SplitHostPort(c.Peers[name]); err != nil {
			add("peers: the address %q of %s must have the form host:port", c.Peers[name], name)
		}
	}
	for _, p := range c.listenPorts() {
		if _, _, err := net.SplitHostPort(p.Addr); p.Addr != "" && p.Network == "tcp" && err != nil {
			add("%s: %q must have the form host:port", p.Setting, p.Addr)
		}
	}
	if c.HTTP.Listen == "" {
		add("http.listen: an address is required for the HTTP API, which witnessctl and the web UI use")
	}
	for _, origin := range c.HTTP.CORSOrigins {
		if !originPattern.MatchString(origin) {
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
	if !c.isPlaintext(portEtcd) && strings.HasPrefix(c.Etcd.Advertise, "http://") {
		add("etcd.advertise: %q must use https://. The etcd port uses TLS, and Patroni connects to this URL",
			c.Etcd.Advertise)
	}
	errs = append(errs, c.checkPortEncryption()...)
	_, keysErr := c.DNS.loadSigningKeys()
	_, dnsTLSErr := c.DNS.TLS.loadTLSConfig()
	for _, err := range []error{keysErr, dnsTLSErr, c.Access.validate(), c.Hardware.Validate(), c.Proxy.Validate()} {
		if err != nil {
			add("%w", err)
		}
	}
	if err := new(c.DNS.Transfer.toServerConfig()).Validate(); err != nil {
		add("dns.transfer: %w", err)
	}
	if err := new(c.DNS.Update.TransferConfig()).Validate(); err != nil {
		add("dns.update: %w", err)
	}
	return errors.Join(errs...)
}

// newYAMLError returns an error for the value v with its line number. The error is a
// [yaml.TypeError], so the parser collects it with its own errors and continues.
func newYAMLError(v *yaml.Node, format string, args ...any) error {
	return &yaml.TypeError{Errors: []string{fmt.Sprintf("line %d: ", v.Line) + fmt.Sprintf(format, args...)}}
}

// These patterns match error messages of the YAML parser.
var (
	unknownKeyPattern = regexp.MustCompile(`field (\S+) not found in type \S+`)
	wrongTypePattern  = regexp.MustCompile("cannot unmarshal !!\\S+ (?:`(.*)` )?into (\\S+)")
)

// typeDescriptions describes the Go types of settings in terms that an operator understands.
var typeDescriptions = map[string]string{
	"time.Duration": "a duration with a unit, such as 15s",
	"bool":          "true or false",
	"string":        "a string",
	"int":           "a number",
	"uint32":        "a number",
	"[]string":      "a list",

	"map[string]string": "a block of `key: value` lines",
}

// explainYAMLError rewrites the errors of the YAML parser without Go type names, for operators who
// know the file but not the program.
func explainYAMLError(err error) error {
	var typeErr *yaml.TypeError
	if !errors.As(err, &typeErr) {
		return errors.New("  " + strings.TrimPrefix(err.Error(), "yaml: "))
	}
	var out []error
	for _, text := range typeErr.Errors {
		text = unknownKeyPattern.ReplaceAllString(text, "unknown setting $1")
		if match := wrongTypePattern.FindStringSubmatch(text); match != nil {
			want := cmp.Or(typeDescriptions[match[2]], "a different type of value, such as a block of `key: "+
				"value` lines. See docs/reference/configuration.md")
			location, _, _ := strings.Cut(text, ": ")
			text = fmt.Sprintf("%s: %q must be %s", location, match[1], want)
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
	return logqueue.NewLogger(os.Stderr, level, c.JSON)
}
