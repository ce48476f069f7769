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
	"github.com/quorate/quorate/witness/drift"
)

// identityDir is the default directory of the witness's certificate and key, relative to the
// configuration file.
const identityDir = "identity"

// These ports can be listed in `plaintext_ports`.
const (
	portPeer = "peer" // This name also covers gossip.
	portHTTP = "http"
	portEtcd = "etcd"

	portSentinel = drift.PortSentinel
)

// loadIdentity loads the certificate and key of this witness into c.identity. It uses the files
// under `tls`, or else the identity directory in dir. If neither exists, c.identity stays nil.
// Unless the peer port is plaintext, the certificate must be valid for this witness.
func (c *Config) loadIdentity(dir string) error {
	files := pki.NodeFiles(filepath.Join(dir, identityDir))
	hasExplicitFiles := c.TLS != (pki.Files{})
	if hasExplicitFiles {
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
		return nil // Validate reports the missing name.
	}
	if err := id.Current().CheckWitness(c.Cluster, c.Name, time.Now()); err != nil && !c.isPlaintext(portPeer) {
		return fmt.Errorf("  tls: this witness cannot use its certificate to connect to the other witnesses. "+
			"Problems with %s:\n    %s",
			files.Cert, strings.ReplaceAll(err.Error(), "\n", "\n    "))
	}
	return nil
}

// isPlaintext reports whether the operator has turned TLS off for a port.
func (c *Config) isPlaintext(port string) bool { return slices.Contains(c.PlaintextPorts, port) }

// checkPortEncryption returns an error for each invalid entry in `plaintext_ports`, and for each
// port that needs TLS but has no certificate. A port is never unencrypted unless the operator has
// asked for that.
func (c *Config) checkPortEncryption() []error {
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf("  "+format, args...)) }
	for _, name := range c.PlaintextPorts {
		if !slices.Contains([]string{portPeer, portHTTP, portEtcd, portSentinel}, name) {
			add("plaintext_ports: %q must be `%s`, `%s`, `%s` or `%s`",
				name, portPeer, portHTTP, portEtcd, portSentinel)
		}
	}
	hasOrWillGetIdentity := c.identity != nil || c.restoring
	for _, p := range []struct {
		name, listen string
		hasOwnCert   bool
	}{
		{portPeer, c.Peer.Listen, false},
		{portHTTP, c.HTTP.Listen, false},
		{portEtcd, c.Etcd.Listen, c.Etcd.TLS != nil},
		{portSentinel, c.Sentinel.Listen, c.Sentinel.TLS != nil},
	} {
		if p.hasOwnCert && c.isPlaintext(p.name) {
			add("plaintext_ports: the %s port cannot be unencrypted while `%[1]s.tls` is set. "+
				"Remove one of the two settings", p.name)
		}
		needsTLS := p.listen != "" && !c.isPlaintext(p.name)
		if needsTLS && !p.hasOwnCert && !hasOrWillGetIdentity {
			add("%s.listen: this port requires TLS, but the witness has no certificate. "+
				"Create a certificate with `witnessctl init` or `witnessctl join`, "+
				"or configure your own under `tls`. Alternatively, "+
				"turn TLS off with `plaintext_ports: [%s]`", p.name, p.name)
		}
	}
	return errs
}

// urlScheme returns the prefix of the URLs of a port: "http://" or "https://".
func (c *Config) urlScheme(port string) string {
	if c.isPlaintext(port) {
		return "http://"
	}
	return "https://"
}

// loadGossipKey reads the gossip encryption key from the directory of the witness's certificate. It
// returns nil if gossip is disabled or unencrypted.
func (c *Config) loadGossipKey() ([]byte, error) {
	if c.Peer.Gossip == "" || c.isPlaintext(portPeer) {
		return nil, nil
	}
	name := filepath.Join(filepath.Dir(c.identity.Files().Cert), pki.GossipKeyFile)
	raw, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("peer.gossip: cannot read the gossip encryption key. "+
			"Copy the key file from another witness. Cause: %w", err)
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(key) != 32 {
		return nil, fmt.Errorf("peer.gossip: %s must contain a 32-byte key in base64. "+
			"Copy the key file from another witness", name)
	}
	return key, nil
}
