package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"quorate/dnsfailover"
	"quorate/witness/access/rejected"
	"quorate/witness/drift"
	"quorate/witness/zone/view"
)

// DNSUpdateConfig has the keys with which programs may write records (RFC 2136). All
// witnesses need the same ones.
type DNSUpdateConfig struct {
	Keys []DNSUpdateKey `yaml:"keys"`
}

// DNSUpdateKey is a TSIG key, and the zones that it may write to.
type DNSUpdateKey struct {
	Name      string   `yaml:"name"`
	Algorithm string   `yaml:"algorithm"`
	Secret    string   `yaml:"secret"`
	Zones     []string `yaml:"zones"` // empty = all
}

// transfer has the keys as dnsfailover checks them.
func (c *DNSUpdateConfig) transfer() (t dnsfailover.Transfer) {
	for _, k := range c.Keys {
		t.Keys = append(t.Keys, dnsfailover.Key{Name: k.Name, Algorithm: k.Algorithm, Secret: k.Secret})
	}
	return t
}

// updates returns what the DNS server needs; nothing without keys.
func (c *DNSUpdateConfig) updates(b *backend, refused *rejected.Connections) dnsfailover.Updates {
	if len(c.Keys) == 0 {
		return dnsfailover.Updates{}
	}
	plain := func(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
	may := map[string][]string{}
	out := dnsfailover.Updates{Keys: c.transfer().Keys}
	for _, k := range c.Keys {
		for _, zone := range k.Zones {
			may[plain(k.Name)] = append(may[plain(k.Name)], plain(zone))
		}
	}
	out.Refused = func(key, zone, client, why string) {
		refused.Keep(drift.PortDNS, key, client, "zone "+zone+": "+why)
	}
	writer := &view.Writer{Node: b}
	out.Write = func(ctx context.Context, c dnsfailover.Change) (uint64, error) {
		if list := may[plain(c.By)]; len(list) > 0 && !slices.Contains(list, plain(c.Zone)) {
			return 0, fmt.Errorf("%w: key %s may not write to zone %s", dnsfailover.ErrRefused, c.By, c.Zone)
		}
		return writer.Write(ctx, c)
	}
	return out
}
