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

// rights returns whom the files of this witness let in. The log knows nothing of them.
func (c *Config) rights() []drift.LocalCredential {
	var out []drift.LocalCredential
	add := func(name, kind, opens string) {
		out = append(out, drift.LocalCredential{Name: name, Kind: kind, Grants: opens})
	}
	for _, k := range c.DNS.Update.Keys {
		add(k.Name, "DNS key", "DNS updates in "+cmp.Or(strings.Join(k.Zones, ", "), "all zones"))
	}
	for _, k := range c.DNS.Transfer.Keys {
		add(k.Name, "DNS key", "transfer of all zones")
	}
	for _, n := range c.DNS.Transfer.Allow {
		add(n.String(), "network", "transfer of all zones")
	}
	if o := c.Access.OIDC; o != nil {
		for _, group := range slices.Sorted(maps.Keys(o.Roles)) {
			add(group, "group at "+o.Issuer, strings.Join(o.Roles[group], "; "))
		}
	}
	return out
}

// secretFiles returns the files that hold a secret, some of which may not be there.
func (c *Config) secretFiles() []string {
	files, folders := []string{c.DNS.TLS.Key, c.Qnetd.Key}, []string{c.DataDir}
	hasClientSecret := c.Access.OIDC != nil && c.Access.OIDC.ClientSecret != ""
	if len(c.DNS.Update.Keys)+len(c.DNS.Transfer.Keys) > 0 || hasClientSecret || c.Proxy.HasPassword() {
		files = append(files, c.file)
	}
	if c.Etcd.TLS != nil {
		files = append(files, c.Etcd.TLS.Key)
	}
	for _, k := range c.DNS.Keys {
		files = append(files, k.File)
	}
	if c.identity != nil {
		own := c.identity.Files()
		files = append(files, own.Key, filepath.Join(filepath.Dir(own.Cert), pki.GossipKeyFile), filepath.Join(filepath.Dir(own.Cert), pki.CAKeyFile))
	}
	if c.file != "" {
		folders = append(folders, filepath.Join(filepath.Dir(c.file), qnetdFolder))
	}
	for _, dir := range folders {
		entries, _ := os.ReadDir(dir) // it may not be there yet
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".key" {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// common are the settings that should be the same on all witnesses.
func (c *Config) common() map[string]string {
	on := func(yes bool) string { return map[bool]string{true: "on", false: "off"}[yes] }
	return map[string]string{
		"timing.heartbeat":       c.Timing.Heartbeat.String(),
		"timing.election":        c.Timing.Election.String(),
		"etcd":                   on(c.Etcd.Listen != ""),
		"plaintext_ports":        strings.Join(slices.Sorted(slices.Values(c.PlaintextPorts)), "+"),
		"dns":                    on(c.DNS.Listen != ""),
		"dns.tls":                on(c.DNS.TLS.Listen != ""),
		"dns.rate_limit":         strconv.FormatUint(uint64(c.DNS.rateLimit()), 10),
		"dns.keys":               c.keyFingerprint(),
		"qnetd":                  on(c.Qnetd.Listen != ""),
		"probe":                  fmt.Sprintf("%s/%s/%d", c.Probe.Interval, c.Probe.Timeout, c.Probe.Fall),
		"fencing.check_interval": c.Fencing.CheckInterval.String(),
	}
}

func (c *Config) keyFingerprint() string {
	var all []string
	for _, k := range c.DNS.Keys {
		all = append(all, fmt.Sprintf("%s %t %t %s", strings.ToLower(k.Zone), k.KSK, k.PublishOnly, drift.FileFingerprint(k.File)))
	}
	if len(all) == 0 {
		return ""
	}
	slices.Sort(all)
	return drift.Fingerprint(strings.Join(all, "\n"))
}

// certificates returns when the certificates that the configuration names end.
func (c *Config) certificates() []drift.CertificateExpiry {
	files := map[string]string{"dns.tls.cert": c.DNS.TLS.Cert, "qnetd.cert": c.Qnetd.Cert}
	if c.identity != nil {
		files["tls.cert"] = c.identity.Files().Cert
	}
	if c.Etcd.TLS != nil {
		files["etcd.tls.cert"] = c.Etcd.TLS.Cert
	}
	return drift.CertificateExpiries(files)
}

func (c *Config) ports() []doctor.Port {
	tcp := func(setting, addr string) doctor.Port {
		return doctor.Port{Setting: setting, Network: "tcp", Addr: addr}
	}
	return []doctor.Port{
		tcp("peer.listen", c.Peer.Listen), tcp("http.listen", c.HTTP.Listen), tcp("etcd.listen", c.Etcd.Listen), tcp("qnetd.listen", c.Qnetd.Listen),
		tcp("dns.listen", c.DNS.Listen),
		{Setting: "dns.listen", Network: "udp", Addr: c.DNS.Listen},
		tcp("dns.tls.listen", c.DNS.TLS.Listen),
	}
}
