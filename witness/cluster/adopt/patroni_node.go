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

// PatroniStore is the witnesses as the store of one Patroni cluster.
type PatroniStore struct {
	Addresses []string // of the witnesses
	CACert    string   // the CA certificate of the witnesses, in PEM
	// Credentials has the client certificate of each member, by its name.
	Credentials map[string]pairproto.Credential
}

// endpoints returns the host and port of each witness's etcd API.
func (s *PatroniStore) endpoints() []string {
	var endpoints []string
	for _, address := range s.Addresses {
		endpoints = append(endpoints, net.JoinHostPort(address, "2379"))
	}
	return endpoints
}

// section returns the part of Patroni's configuration that names the witnesses.
//
// It leaves use_proxies off, so that Patroni discovers new witnesses and can start with any of them.
// The witnesses themselves keep a standby away from the witness at its primary's site.
func (s *PatroniStore) section() string {
	hosts := strings.Join(s.endpoints(), ",")
	if strings.HasPrefix(hosts, "[") { // YAML would read an IPv6 address as the start of a list.
		hosts = strconv.Quote(hosts)
	}
	return "etcd3:\n  hosts: " + hosts + "\n" + `  protocol: https
  cacert: @DIRECTORY@/ca.pem
  cert: @DIRECTORY@/patroni.pem
  key: @DIRECTORY@/patroni.key
`
}

// PatroniScript returns the program that each host of an adopted cluster runs once. It
// is in Python, since Patroni is.
func (c *Cluster) PatroniScript(s *PatroniStore) ([]byte, error) {
	spec := &c.Config.Clusters[0]
	files := map[string]map[string]string{}
	var members, addresses []string
	for _, m := range spec.Members {
		members = append(members, m.Name)
		addresses = append(addresses, c.Host(m.Host).Addresses...)
		own := s.Credentials[m.Name]
		files[m.Name] = map[string]string{"ca.pem": s.CACert, "patroni.pem": own.Certificate, "patroni.key": own.Key}
	}
	raw, err := json.Marshal(map[string]any{
		"cluster":       spec.Name,
		"scope":         c.patroniScope,
		"prefix":        spec.Prefix(),
		"members":       members,
		"addresses":     addresses,
		"witnesses":     s.Addresses,
		"endpoints":     s.endpoints(),
		"section":       s.section(),
		"files":         files,
		"site_failover": c.SiteFailover,
		"enable_sync":   c.isChosen && c.SiteFailover == FailoverSync,
	})
	if err != nil {
		return nil, err
	}
	quoted, err := json.Marshal(string(raw)) // a JSON string is one of Python, too
	parts := strings.Join([]string{findScript, readersScript, healthScript, watchdogScript}, "\n\n")
	return []byte(strings.NewReplacer("@HANDOUT@", string(quoted), "@PARTS@", parts).Replace(patroniScript)), err
}
