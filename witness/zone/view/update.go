package view

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
)

// UpdateConfig has the keys with which programs may write records (RFC 2136). All
// witnesses need the same ones.
type UpdateConfig struct {
	Keys []UpdateKey `yaml:"keys"`
}

// UpdateKey is a TSIG key, and the zones that it may write to.
type UpdateKey struct {
	Name      string   `yaml:"name"`
	Algorithm string   `yaml:"algorithm"`
	Secret    string   `yaml:"secret"`
	Zones     []string `yaml:"zones"` // empty = all
}

// TransferConfig has the keys as dnsfailover checks them.
func (c *UpdateConfig) TransferConfig() (t dnsfailover.TransferConfig) {
	for _, k := range c.Keys {
		t.Keys = append(t.Keys, dnsfailover.TSIGKey{Name: k.Name, Algorithm: k.Algorithm, Secret: k.Secret})
	}
	return t
}

// ServerConfig returns what the DNS server needs; nothing without keys. refused is told of each update that is turned away.
func (c *UpdateConfig) ServerConfig(node witness.Node, refused func(key, zone, client, why string)) dnsfailover.UpdateConfig {
	if len(c.Keys) == 0 {
		return dnsfailover.UpdateConfig{}
	}
	may := map[string][]string{}
	out := dnsfailover.UpdateConfig{Keys: c.TransferConfig().Keys, OnRefused: refused}
	for _, k := range c.Keys {
		for _, zone := range k.Zones {
			may[absolute(k.Name)] = append(may[absolute(k.Name)], absolute(zone))
		}
	}
	writer := &Writer{Node: node}
	out.Write = func(ctx context.Context, c dnsfailover.Update) (uint64, error) {
		if list := may[absolute(c.KeyName)]; len(list) > 0 && !slices.Contains(list, absolute(c.Zone)) {
			return 0, fmt.Errorf("%w: TSIG key %s is not allowed to update zone %s (see the key's `zones` in witnessd.yaml)", dnsfailover.ErrRefused, c.KeyName, c.Zone)
		}
		return writer.Write(ctx, c)
	}
	return out
}
