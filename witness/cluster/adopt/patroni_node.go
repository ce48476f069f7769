package adopt

import (
	_ "embed"
	"encoding/json"
	"net"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/pairproto"
)

//go:embed patroni-node.py
var patroniScript string

// These parts are inserted into patroniScript.
var (
	//go:embed patroni-find.py
	findScript string
	//go:embed patroni-readers.py
	readersScript string
	//go:embed patroni-health.py
	healthScript string
	//go:embed patroni-watchdog.py
	watchdogScript string
)

// PatroniStore describes how one Patroni cluster uses the witnesses as its distributed
// configuration store (DCS).
type PatroniStore struct {
	Addresses []string // Addresses are the addresses of the witnesses.
	CACert    string   // CACert is the CA certificate of the witnesses in PEM format.
	// Credentials has the client certificate of each member, by its name.
	Credentials map[string]pairproto.Credential
}

// etcdEndpoints returns the host and port of each witness's etcd API.
func (s *PatroniStore) etcdEndpoints() []string {
	var endpoints []string
	for _, address := range s.Addresses {
		endpoints = append(endpoints, net.JoinHostPort(address, "2379"))
	}
	return endpoints
}

// etcdConfigSection returns the etcd3 section of Patroni's configuration, which names the
// witnesses. The script on each host replaces @DIRECTORY@ with the member's certificate directory.
//
// The section leaves use_proxies off, so that Patroni discovers new witnesses and can start with
// any of them. The witnesses themselves keep a standby away from the witness at its primary's site.
func (s *PatroniStore) etcdConfigSection() string {
	hosts := strings.Join(s.etcdEndpoints(), ",")
	if strings.HasPrefix(hosts, "[") { // YAML would read an IPv6 address as the start of a list.
		hosts = strconv.Quote(hosts)
	}
	return "etcd3:\n  hosts: " + hosts + "\n" + `  protocol: https
  cacert: @DIRECTORY@/ca.pem
  cert: @DIRECTORY@/patroni.pem
  key: @DIRECTORY@/patroni.key
`
}

// PatroniScript returns the program that each host of an adopted cluster runs once to move Patroni
// to the witnesses. It embeds the members' private keys. The program is written in Python because
// Patroni already requires Python.
func (c *Cluster) PatroniScript(store *PatroniStore) ([]byte, error) {
	spec := &c.Config.Clusters[0]
	files := map[string]map[string]string{}
	var members, addresses []string
	for _, m := range spec.Members {
		members = append(members, m.Name)
		addresses = append(addresses, c.Host(m.Host).Addresses...)
		credential := store.Credentials[m.Name]
		files[m.Name] = map[string]string{
			"ca.pem":      store.CACert,
			"patroni.pem": credential.Certificate,
			"patroni.key": credential.Key,
		}
	}
	// The script turns synchronous_mode on only if an operator chose it, because a bootstrap
	// section may be older than the settings of the running cluster.
	raw, err := json.Marshal(map[string]any{
		"cluster":       spec.Name,
		"scope":         c.patroniScope,
		"prefix":        spec.Prefix(),
		"members":       members,
		"addresses":     addresses,
		"witnesses":     store.Addresses,
		"endpoints":     store.etcdEndpoints(),
		"section":       store.etcdConfigSection(),
		"files":         files,
		"site_failover": c.SiteFailover,
		"enable_sync":   c.isChosen && c.SiteFailover == FailoverSync,
	})
	if err != nil {
		return nil, err
	}
	quoted, err := json.Marshal(string(raw)) // A JSON string is also a valid Python string literal.
	parts := strings.Join([]string{findScript, readersScript, healthScript, watchdogScript}, "\n\n")
	return []byte(strings.NewReplacer("@HANDOUT@", string(quoted), "@PARTS@", parts).Replace(patroniScript)), err
}
