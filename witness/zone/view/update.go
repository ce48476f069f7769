package view

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
)

// UpdateConfig holds the TSIG keys with which clients may send dynamic updates (RFC 2136). All
// witnesses need the same keys.
type UpdateConfig struct {
	Keys []UpdateKey `yaml:"keys"`
}

// UpdateKey is a TSIG key, and the zones that it may write to.
type UpdateKey struct {
	Name      string   `yaml:"name"`
	Algorithm string   `yaml:"algorithm"`
	Secret    string   `yaml:"secret"`
	Zones     []string `yaml:"zones"` // Zones is empty if the key may write to all zones.
}

// TransferConfig returns the keys as a dnsfailover.TransferConfig, the form in which package
// dnsfailover validates TSIG keys.
func (c *UpdateConfig) TransferConfig() (t dnsfailover.TransferConfig) {
	for _, k := range c.Keys {
		t.Keys = append(t.Keys, dnsfailover.TSIGKey{Name: k.Name, Algorithm: k.Algorithm, Secret: k.Secret})
	}
	return t
}

// ServerConfig returns the settings with which the DNS server writes dynamic updates to the Raft
// log through node. Each key is restricted to its zones. Without keys, the result is empty. The
// server calls refused for each update that it refuses.
func (c *UpdateConfig) ServerConfig(
	node witness.Node, refused func(key, zone, client, why string),
) dnsfailover.UpdateConfig {
	if len(c.Keys) == 0 {
		return dnsfailover.UpdateConfig{}
	}
	allowedZones := map[string][]string{}
	out := dnsfailover.UpdateConfig{Keys: c.TransferConfig().Keys, OnRefused: refused}
	for _, k := range c.Keys {
		for _, zone := range k.Zones {
			allowedZones[absoluteName(k.Name)] = append(allowedZones[absoluteName(k.Name)], absoluteName(zone))
		}
	}
	writer := &Writer{Node: node}
	out.Write = func(ctx context.Context, c dnsfailover.Update) (uint64, error) {
		zones := allowedZones[absoluteName(c.KeyName)]
		if len(zones) > 0 && !slices.Contains(zones, absoluteName(c.Zone)) {
			return 0, fmt.Errorf(
				"%w: TSIG key %s is not allowed to update zone %s. See the key's `zones` in witnessd.yaml",
				dnsfailover.ErrRefused, strings.TrimSuffix(c.KeyName, "."), strings.TrimSuffix(c.Zone, "."),
			)
		}
		return writer.Write(ctx, c)
	}
	return out
}
