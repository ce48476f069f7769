package daemon

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
)

// identityFolder is where the identity is, beside the configuration.
const identityFolder = "identity"

// The ports that can be in clear.
const (
	portPeer = "peer" // and gossip
	portHTTP = "http"
	portEtcd = "etcd"
)

// loadIdentity opens the identity that the configuration in dir names, or the one
// beside it if there is one.
func (c *Config) loadIdentity(dir string) error {
	files := pki.NodeFiles(filepath.Join(dir, identityFolder))
	named := c.TLS != (pki.Files{})
	if named {
		if c.TLS.CA == "" || c.TLS.Cert == "" || c.TLS.Key == "" {
			return errors.New("  tls: `ca`, `cert` and `key` must all be set")
		}
		files = c.TLS
	} else if _, err := os.Stat(files.Cert); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	id, err := pki.OpenIdentity(files)
	if err != nil {
		return fmt.Errorf("  tls: %w", err)
	}
	c.identity = id
	if c.Name == "" {
		return nil // the fault is reported already
	}
	if err := id.Current().CheckWitness(c.Cluster, c.Name, time.Now()); err != nil && !c.inClear(portPeer) {
		return fmt.Errorf("  tls: this witness cannot connect to the other witnesses with the certificate %s:\n    %s", files.Cert, strings.ReplaceAll(err.Error(), "\n", "\n    "))
	}
	return nil
}

func (c *Config) inClear(port string) bool { return slices.Contains(c.PlaintextPorts, port) }

// portFaults finds ports that would be in clear although nobody said so.
func (c *Config) portFaults() []error {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("  "+format, args...)) }
	for _, name := range c.PlaintextPorts {
		if !slices.Contains([]string{portPeer, portHTTP, portEtcd}, name) {
			add("plaintext_ports: %q must be `%s`, `%s` or `%s`", name, portPeer, portHTTP, portEtcd)
		}
	}
	if c.Etcd.TLS != nil && c.inClear(portEtcd) {
		add("plaintext_ports: the %s port cannot be unencrypted while `etcd.tls` is set. Remove one of the two settings", portEtcd)
	}
	for _, p := range []struct {
		name, listen string
		own          bool // it has files of its own
	}{{portPeer, c.Peer.Listen, false}, {portHTTP, c.HTTP.Listen, false}, {portEtcd, c.Etcd.Listen, c.Etcd.TLS != nil}} {
		if p.listen != "" && !p.own && c.identity == nil && !c.restoring && !c.inClear(p.name) {
			add("%s.listen: this port requires TLS, but the witness has no certificate. Create one with `witnessctl init` or `witnessctl join`, "+
				"set your own files under `tls`, or turn TLS off with `plaintext_ports: [%s]`", p.name, p.name)
		}
	}
	return faults
}

// scheme begins the URLs of a port.
func (c *Config) scheme(port string) string {
	if c.inClear(port) {
		return "http://"
	}
	return "https://"
}

// gossipKey reads the key of the hints, which lies beside the certificate.
func (c *Config) gossipKey() ([]byte, error) {
	if c.Peer.Gossip == "" || c.inClear(portPeer) {
		return nil, nil
	}
	name := filepath.Join(filepath.Dir(c.identity.Files().Cert), pki.GossipKeyFile)
	raw, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("peer.gossip: cannot read the gossip encryption key. Copy the key file from another witness. Cause: %w", err)
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(key) != 32 {
		return nil, fmt.Errorf("peer.gossip: %s must contain a 32-byte key in base64. Copy the key file from another witness", name)
	}
	return key, nil
}
