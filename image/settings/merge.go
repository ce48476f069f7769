package settings

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Template is the appliance.yaml of a new disk: comments only.
//
//go:embed appliance.yaml
var Template []byte

// ParseOverrides returns what the file of an owner names, as [Settings.Merge] takes it; nothing
// for one with comments only. The error is Faults.
func ParseOverrides(raw []byte) (map[string]string, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, ValidationErrors{{Text: err.Error()}}
	}
	if doc.IsZero() || doc.Content[0].Tag == "!!null" {
		return nil, nil
	}
	if doc.Content[0].Kind != yaml.MappingNode {
		return nil, ValidationErrors{{Text: noSetting}}
	}
	return texts(doc.Content[0])
}

func texts(mapping *yaml.Node) (map[string]string, error) {
	out := map[string]string{}
	var faults ValidationErrors
	for pair := range slices.Chunk(mapping.Content, 2) {
		name, items := pair[0].Value, pair[1:]
		if _, twice := out[name]; twice {
			faults = append(faults, ValidationError{name, "this setting appears twice"})
		}
		if pair[1].Kind == yaml.SequenceNode {
			items = pair[1].Content
		}
		var parts []string
		for _, item := range items {
			if item.Kind != yaml.ScalarNode {
				faults = append(faults, ValidationError{name, "must be a single value, or several values separated by commas"})
			}
			parts = append(parts, item.Value)
		}
		out[name] = strings.Join(parts, ", ")
	}
	return out, faults.Err()
}

// Merge returns the settings with those that are named; an empty text brings the default back.
// The error is Faults.
func (s *Settings) Merge(named map[string]string) (*Settings, error) {
	all := s.ToMap()
	if address, ok := named["address"]; ok && address == "" {
		delete(all, "gateway") // DHCP tells both
	}
	maps.Copy(all, named)
	next, err := ParseMap(all)
	faults := AsValidationErrors(err)
	for _, name := range slices.Sorted(maps.Keys(named)) {
		if named[name] == "" && !slices.Contains(Names, name) {
			faults = append(faults, ValidationError{name, noSuch})
		}
	}
	return next, faults.Err()
}

// InheritFromDHCP keeps what DHCP has told when a fixed address takes its place. given may be nil.
func (s *Settings) InheritFromDHCP(given *Settings) {
	if given == nil || len(s.Address) == 0 {
		return
	}
	if len(s.Gateway) == 0 {
		s.Gateway = slices.DeleteFunc(slices.Clone(given.Gateway), func(g netip.Addr) bool { return !s.IsOnLink(g) })
	}
	if len(s.DNS) == 0 {
		s.DNS = given.DNS
	}
	if len(s.NTP) == 0 {
		s.NTP = given.NTP
	}
}

// IsOnLink says whether an address is reached without a gateway.
func (s *Settings) IsOnLink(a netip.Addr) bool {
	return slices.ContainsFunc(s.Address, func(p netip.Prefix) bool { return p.Contains(a) })
}

// HasAddress says whether an address is one of the machine's.
func (s *Settings) HasAddress(a netip.Addr) bool {
	return slices.ContainsFunc(s.Address, func(p netip.Prefix) bool { return p.Addr() == a })
}

// Names are all settings, in the order in which they are shown.
var Names = []string{"name", "site", "join", "address", "gateway", "dns", "ntp", "interface", "bond", "vlan", "syslog", "unhealthy_timeout"}

// DisruptiveNames are the settings with which a witness is away for a moment.
var DisruptiveNames = []string{"address", "interface", "bond", "vlan"}

// Differs says whether one of the named settings is another one in next.
func (s *Settings) Differs(next *Settings, names ...string) bool {
	before, after := s.ToMap(), next.ToMap()
	return slices.ContainsFunc(names, func(name string) bool { return before[name] != after[name] })
}

// Diff words what is different in next, but for the token; "" if nothing is.
func (s *Settings) Diff(next *Settings) string {
	before, after := s.ToMap(), next.ToMap()
	var parts []string
	for _, name := range Names {
		if name != "join" && before[name] != after[name] {
			parts = append(parts, fmt.Sprintf("%s %s (was %s)", name, cmp.Or(after[name], "unset"), cmp.Or(before[name], "unset")))
		}
	}
	return strings.Join(parts, "; ")
}
