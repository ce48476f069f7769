package daemon

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/drift"
)

// localCredentials lists the keys, networks and groups to which the configuration file grants
// access. The Raft log does not contain them, so each witness has to report its own.
func (c *Config) localCredentials() []drift.LocalCredential {
	var out []drift.LocalCredential
	add := func(name, kind, grants string) {
		out = append(out, drift.LocalCredential{Name: name, Kind: kind, Grants: grants})
	}
	for _, k := range c.DNS.Update.Keys {
		add(k.Name, "DNS key", "DNS updates in "+cmp.Or(strings.Join(k.Zones, ", "), "all zones"))
	}
	for _, k := range c.DNS.Transfer.Keys {
		add(k.Name, "DNS key", "transfer of all DNS zones")
	}
	for _, n := range c.DNS.Transfer.Allow {
		add(n.String(), "network", "transfer of all DNS zones")
	}
	const sentinelGrants = "lookup of the addresses of all clusters that have a sentinel_name"
	if c.Sentinel.Anonymous {
		add("anonymous", "Sentinel client", sentinelGrants)
	}
	if c.Sentinel.PasswordFile != "" {
		add(cmp.Or(c.Sentinel.User, "default"), "Sentinel password", sentinelGrants)
	}
	if o := c.Access.OIDC; o != nil {
		for _, group := range slices.Sorted(maps.Keys(o.Roles)) {
			add(group, "group at "+o.Issuer, strings.Join(o.Roles[group], "; "))
		}
	}
	return out
}

// secretFiles returns the sorted paths of the files that contain a secret. They include the
// configuration file if it has an inline secret. Some of the files may not exist. Their permissions
// are checked at startup and by `witnessd doctor`.
func (c *Config) secretFiles() []string {
	files := []string{c.DNS.TLS.Key, c.Qnetd.Key, c.Sentinel.PasswordFile}
	dirs := []string{c.DataDir}
	hasClientSecret := c.Access.OIDC != nil && c.Access.OIDC.ClientSecret != ""
	if len(c.DNS.Update.Keys)+len(c.DNS.Transfer.Keys) > 0 || hasClientSecret || c.Proxy.HasPassword() {
		files = append(files, c.file)
	}
	if c.Etcd.TLS != nil {
		files = append(files, c.Etcd.TLS.Key)
	}
	if c.Sentinel.TLS != nil {
		files = append(files, c.Sentinel.TLS.Key)
	}
	for _, k := range c.DNS.Keys {
		files = append(files, k.File)
	}
	if c.identity != nil {
		own := c.identity.Files()
		certDir := filepath.Dir(own.Cert)
		files = append(files, own.Key, filepath.Join(certDir, pki.GossipKeyFile), filepath.Join(certDir, pki.CAKeyFile))
	}
	if c.file != "" {
		dirs = append(dirs, filepath.Join(filepath.Dir(c.file), qnetdDir))
	}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // The directory may not exist yet.
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".key" {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// sharedSettings returns the settings that should be the same on all witnesses, as text, so that
// package drift can compare them.
func (c *Config) sharedSettings() map[string]string {
	onOff := func(enabled bool) string {
		if enabled {
			return "on"
		}
		return "off"
	}
	return map[string]string{
		"timing.heartbeat":       c.Timing.Heartbeat.String(),
		"timing.election":        c.Timing.Election.String(),
		"etcd":                   onOff(c.Etcd.Listen != ""),
		"plaintext_ports":        strings.Join(slices.Sorted(slices.Values(c.PlaintextPorts)), "+"),
		"dns":                    onOff(c.DNS.Listen != ""),
		"dns.tls":                onOff(c.DNS.TLS.Listen != ""),
		"dns.rate_limit":         strconv.FormatUint(uint64(c.DNS.rateLimit()), 10),
		"dns.keys":               c.dnsKeysFingerprint(),
		"qnetd":                  onOff(c.Qnetd.Listen != ""),
		"probe":                  fmt.Sprintf("%s/%s/%d", c.Probe.Interval, c.Probe.Timeout, c.Probe.Fall),
		"fencing.check_interval": c.Fencing.CheckInterval.String(),
		"sentinel":               onOff(c.Sentinel.Listen != ""),
		"sentinel.tls":           onOff(c.Sentinel.TLS != nil),
		"sentinel.anonymous":     onOff(c.Sentinel.Anonymous),
		"sentinel.user":          c.Sentinel.User,
		// A fingerprint would let any viewer guess the password, which often also protects the data.
		"sentinel.password_file": onOff(c.Sentinel.PasswordFile != ""),
	}
}

// dnsKeysFingerprint returns a fingerprint of all DNSSEC keys and their settings, regardless of
// their order, or "" if there are none. Witnesses can compare it without revealing the keys.
func (c *Config) dnsKeysFingerprint() string {
	var all []string
	for _, k := range c.DNS.Keys {
		fingerprint := drift.FileFingerprint(k.File)
		all = append(all, fmt.Sprintf("%s %t %t %s", strings.ToLower(k.Zone), k.KSK, k.PublishOnly, fingerprint))
	}
	if len(all) == 0 {
		return ""
	}
	slices.Sort(all)
	return drift.Fingerprint(strings.Join(all, "\n"))
}

// certificateExpiries returns when the server certificates of this witness expire. The drift report
// and `witnessd doctor` use the dates to warn before a certificate expires.
func (c *Config) certificateExpiries() []drift.CertificateExpiry {
	files := map[string]string{"dns.tls.cert": c.DNS.TLS.Cert, "qnetd.cert": c.Qnetd.Cert}
	if c.identity != nil {
		files["tls.cert"] = c.identity.Files().Cert
	}
	if c.Etcd.TLS != nil {
		files["etcd.tls.cert"] = c.Etcd.TLS.Cert
	}
	if c.Sentinel.TLS != nil {
		files["sentinel.tls.cert"] = c.Sentinel.TLS.Cert
	}
	return drift.CertificateExpiries(files)
}

// listenPorts returns every address on which the witness listens, with the name of its setting. The
// address of a disabled service is empty. The validation of the configuration and `witnessd doctor`
// both check the addresses in this list.
func (c *Config) listenPorts() []doctor.Port {
	tcp := func(setting, addr string) doctor.Port {
		return doctor.Port{Setting: setting, Network: "tcp", Addr: addr}
	}
	return []doctor.Port{
		tcp("peer.listen", c.Peer.Listen),
		tcp("http.listen", c.HTTP.Listen),
		tcp("etcd.listen", c.Etcd.Listen),
		tcp("qnetd.listen", c.Qnetd.Listen),
		tcp("sentinel.listen", c.Sentinel.Listen),
		tcp("dns.listen", c.DNS.Listen),
		{Setting: "dns.listen", Network: "udp", Addr: c.DNS.Listen},
		tcp("dns.tls.listen", c.DNS.TLS.Listen),
	}
}
