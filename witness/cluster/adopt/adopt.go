// Package adopt derives the witnesses' configuration from a running cluster, and produces what each
// host needs to use the witnesses. It reads Patroni's configuration files and REST API
// (patroni.go), corosync.conf (corosync.go), and the descriptions of a MariaDB or Redis pair
// (pair.go).
//
// The package does no I/O, and it does not configure fence devices. Package pairhost is the part
// that runs on the hosts of a pair.
package adopt

import (
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// Cluster is the configuration that was derived from one existing cluster.
type Cluster struct {
	// Config defines the cluster and its hosts. It contains only what was read from the cluster, so
	// the hosts have no fence devices yet.
	Config witness.Config `json:"config"`
	// Notes tell the operator which settings could not be adopted unchanged, and what to do.
	Notes []string `json:"notes,omitempty"`
	// IsCitus is set for one group of a Citus cluster, which the script from
	// [Cluster.PatroniScript] cannot move to the witnesses.
	IsCitus bool `json:"citus,omitempty"`
	// SiteFailover is the kind of site failover that a Patroni cluster is already set up for, until
	// SetSiteFailover replaces it. It is empty if an operator has to choose.
	SiteFailover SiteFailover `json:"site_failover,omitempty"`

	// isChosen is set if an operator chose SiteFailover. Only then may the script turn on
	// synchronous_mode: a bootstrap section may be older than the settings of the running cluster.
	isChosen bool
	// patroniScope is the scope as Patroni has it. Unlike the witnesses' scope, it may contain
	// slashes.
	patroniScope string
}

// Host returns the host with the given name, or nil.
func (c *Cluster) Host(name string) *host.Host {
	for i := range c.Config.Hosts {
		if c.Config.Hosts[i].Name == name {
			return &c.Config.Hosts[i]
		}
	}
	return nil
}

// SetSite records the site of a host and defines that site. It reports whether the host exists.
func (c *Cluster) SetSite(hostName, site string) bool {
	h := c.Host(hostName)
	if h == nil {
		return false
	}
	h.Site = site
	if site != "" && !slices.ContainsFunc(c.Config.Sites, func(s host.Site) bool { return s.Name == site }) {
		c.Config.Sites = append(c.Config.Sites, host.Site{Name: site})
	}
	return true
}
