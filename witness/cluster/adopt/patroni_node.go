package adopt

import (
	_ "embed"
	"encoding/json"
	"net"
	"slices"
	"strings"

	"quorate/witness/host"
)

//go:embed patroni-node.py
var patroniScript string

//go:embed patroni-watchdog.py
var watchdogScript string

// Store is the witnesses as the store of one Patroni cluster.
type Store struct {
	Addresses []string          // of the witnesses
	Sites     map[string]string // by address, of those witnesses that have one
	// Certificate and Key are the cluster's, Authority signs the witnesses': all PEM.
	Authority, Certificate, Key string
}

// section returns the part of Patroni's configuration that names the witnesses for one host.
//
// Patroni normally picks a witness at random. If a standby loses its witness together with the
// primary's site, it misses the failover for up to two loops. So if the sites are known, use_proxies
// makes Patroni keep this order: the host's own site, sites without members, other members' sites.
// Without that option, Patroni 3.0.2 also demotes a primary in failsafe_mode when all witnesses time out.
func (c *Cluster) section(s *Store, hostName string) string {
	own := c.Host(hostName).Site
	rank := func(address string) int {
		site := s.Sites[address]
		switch {
		case site == own:
			return 0
		case slices.ContainsFunc(c.Config.Hosts, func(h host.Host) bool { return h.Site == site }):
			return 2
		}
		return 1
	}
	addresses, options := slices.Clone(s.Addresses), ""
	if own != "" && len(s.Sites) > 0 {
		slices.SortStableFunc(addresses, func(a, b string) int { return rank(a) - rank(b) })
		options = "  use_proxies: true\n"
	}
	for i, address := range addresses {
		addresses[i] = net.JoinHostPort(address, "2379")
	}
	return "etcd3:\n  hosts: " + strings.Join(addresses, ",") + "\n" + options + `  protocol: https
  cacert: @FOLDER@/ca.pem
  cert: @FOLDER@/patroni.pem
  key: @FOLDER@/patroni.key
`
}

// PatroniScript returns the program that each host of an adopted cluster runs once. It
// is in Python, since Patroni is.
func (c *Cluster) PatroniScript(s *Store) ([]byte, error) {
	sections := map[string]string{}
	for _, m := range c.Config.Clusters[0].Members {
		sections[m.Name] = c.section(s, m.Host)
	}
	raw, err := json.Marshal(map[string]any{
		"scope":         c.Config.Clusters[0].Scope,
		"members":       c.APIs,
		"sections":      sections,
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
