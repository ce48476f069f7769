package witness

import "github.com/quorate/quorate/witness/routing"

// routingConfig returns the parts of the configuration that concern service addresses and BGP.
func (c *Config) routingConfig() routing.Config {
	out := routing.Config{BGP: c.BGP, Routers: c.Routers, Clusters: c.Clusters, Hosts: c.Hosts, Devices: c.Devices}
	for i := range c.Witnesses {
		out.Witnesses = append(out.Witnesses, c.Witnesses[i].Name)
	}
	for i := range c.Zones {
		for _, server := range c.Zones[i].NS {
			out.NameServers = append(out.NameServers, server.Address)
		}
	}
	return out
}
