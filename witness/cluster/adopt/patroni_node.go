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
	// Certificate and Key are the cluster's, Authority signs the witnesses': all PEM.
	Authority, Certificate, Key string
}

// Section is the part of Patroni's configuration that names the witnesses. folder has
// ca.pem, patroni.pem and patroni.key.
func (s *Store) Section(folder string) string {
	hosts := make([]string, len(s.Addresses))
	for i, address := range s.Addresses {
		hosts[i] = net.JoinHostPort(address, "2379")
	}
	return "etcd3:\n  hosts: " + strings.Join(hosts, ",") + "\n  protocol: https\n  cacert: " + folder +
		"/ca.pem\n  cert: " + folder + "/patroni.pem\n  key: " + folder + "/patroni.key\n"
}

// PatroniScript returns the program that each host of an adopted cluster runs once. It
// is in Python, since Patroni is.
func (c *Cluster) PatroniScript(s *Store) ([]byte, error) {
	raw, err := json.Marshal(map[string]any{
		"scope":         c.Config.Clusters[0].Scope,
		"members":       c.APIs,
		"section":       s.Section("@FOLDER@"),
		"files":         map[string]string{"ca.pem": s.Authority, "patroni.pem": s.Certificate, "patroni.key": s.Key},
		"site_failover": c.SiteFailover,
		"enable_sync":   c.isChosen && c.SiteFailover == FailoverSync,
	})
	if err != nil {
		return nil, err
	}
	quoted, err := json.Marshal(string(raw)) // a JSON string is one of Python, too
	return []byte(strings.NewReplacer("@HANDOUT@", string(quoted), "@WATCHDOG@", watchdogScript).Replace(patroniScript)), err
}
