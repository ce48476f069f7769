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
			return errors.New("  tls: ca, cert and key belong together")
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
	if c.Node == "" {
		return nil // the fault is reported already
	}
	if err := id.Now().CheckWitness(c.Cluster, c.Node, time.Now()); err != nil && !c.inClear(portPeer) {
		return fmt.Errorf("  tls: with %s this witness cannot talk to the others:\n    %s", files.Cert, strings.ReplaceAll(err.Error(), "\n", "\n    "))
	}
	return nil
}

func (c *Config) inClear(port string) bool { return slices.Contains(c.Clear, port) }

// portFaults finds ports that would be in clear although nobody said so.
func (c *Config) portFaults() []error {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("  "+format, args...)) }
	for _, name := range c.Clear {
		if !slices.Contains([]string{portPeer, portHTTP, portEtcd}, name) {
			add("clear: %q is none of %s, %s, %s", name, portPeer, portHTTP, portEtcd)
		}
	}
	if c.Etcd.TLS != nil && c.inClear(portEtcd) {
		add("clear: etcd.tls is there, so %s cannot be in clear", portEtcd)
	}
	for _, p := range []struct {
		name, listen string
		own          bool // it has files of its own
	}{{portPeer, c.Peer.Listen, false}, {portHTTP, c.HTTP.Listen, false}, {portEtcd, c.Etcd.Listen, c.Etcd.TLS != nil}} {
		if p.listen != "" && !p.own && c.identity == nil && !c.restoring && !c.inClear(p.name) {
			add("%s.listen: this witness has no certificate, and nothing is in clear unless you say so: `witnessctl init` or `witnessctl join` makes one, "+
				"`tls:` names your own, `clear: [%s]` goes without", p.name, p.name)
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
		return nil, fmt.Errorf("peer.gossip: the hints between witnesses are sealed with a key, the same on each: %w", err)
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(key) != 32 {
		return nil, fmt.Errorf("peer.gossip: %s holds no key of 32 bytes in base64", name)
	}
	return key, nil
}
