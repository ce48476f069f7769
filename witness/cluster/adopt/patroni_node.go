package adopt

import (
	_ "embed"
	"encoding/json"
	"net"
	"strings"
)

//go:embed patroni-node.py
var patroniScript string

//go:embed patroni-watchdog.py
var watchdogScript string

// Store is the witnesses as the store of one Patroni cluster.
type Store struct {
	Addresses []string // of the witnesses
	Authority string   // the CA certificate of the witnesses, in PEM
	// Credentials has the client certificate of each member, by its name.
	Credentials map[string]Credential
}

// Credential is a client certificate and its private key, in PEM.
type Credential struct{ Certificate, Key string }

// section returns the part of Patroni's configuration that names the witnesses.
//
// It leaves use_proxies off, so that Patroni discovers new witnesses and can start with any of them.
// The witnesses themselves keep a standby away from the witness at its primary's site.
func (s *Store) section() string {
	var addresses []string
	for _, address := range s.Addresses {
		addresses = append(addresses, net.JoinHostPort(address, "2379"))
	}
	return "etcd3:\n  hosts: " + strings.Join(addresses, ",") + "\n" + `  protocol: https
  cacert: @FOLDER@/ca.pem
  cert: @FOLDER@/patroni.pem
  key: @FOLDER@/patroni.key
`
}

// PatroniScript returns the program that each host of an adopted cluster runs once. It
// is in Python, since Patroni is.
func (c *Cluster) PatroniScript(s *Store) ([]byte, error) {
	files := map[string]map[string]string{}
	for _, m := range c.Config.Clusters[0].Members {
		own := s.Credentials[m.Name]
		files[m.Name] = map[string]string{"ca.pem": s.Authority, "patroni.pem": own.Certificate, "patroni.key": own.Key}
	}
	raw, err := json.Marshal(map[string]any{
		"scope":         c.Config.Clusters[0].Scope,
		"members":       c.APIs,
		"section":       s.section(),
		"files":         files,
		"site_failover": c.SiteFailover,
		"enable_sync":   c.isChosen && c.SiteFailover == FailoverSync,
	})
	if err != nil {
		return nil, err
	}
	quoted, err := json.Marshal(string(raw)) // a JSON string is one of Python, too
	return []byte(strings.NewReplacer("@HANDOUT@", string(quoted), "@WATCHDOG@", watchdogScript).Replace(patroniScript)), err
}
