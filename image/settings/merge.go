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

// Template is the appliance.yaml of a new disk. It contains only comments.
//
//go:embed appliance.yaml
var Template []byte

// ParseOverrides returns the settings that a YAML file contains, as text by name, in the form that
// [Settings.Merge] accepts. It returns nil for a file that contains only comments. The error is of
// type [ValidationErrors].
func ParseOverrides(raw []byte) (map[string]string, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, ValidationErrors{{Text: err.Error()}}
	}
	if doc.IsZero() || doc.Content[0].Tag == "!!null" {
		return nil, nil
	}
	if doc.Content[0].Kind != yaml.MappingNode {
		return nil, ValidationErrors{{Text: msgNoSettings}}
	}
	return flattenMapping(doc.Content[0])
}

// flattenMapping converts a YAML mapping to text by key, joining the items of a list with commas.
// It reports duplicate keys and nested values as [ValidationErrors].
func flattenMapping(mapping *yaml.Node) (map[string]string, error) {
	out := map[string]string{}
	var errs ValidationErrors
	for pair := range slices.Chunk(mapping.Content, 2) {
		name, items := pair[0].Value, pair[1:]
		if _, twice := out[name]; twice {
			errs = append(errs, ValidationError{name, "this setting appears twice"})
		}
		if pair[1].Kind == yaml.SequenceNode {
			items = pair[1].Content
		}
		var parts []string
		for _, item := range items {
			if item.Kind != yaml.ScalarNode {
				errs = append(errs, ValidationError{
					name,
					"this setting cannot contain nested YAML. Use a single value, or several values separated by " +
						"commas",
				})
			}
			parts = append(parts, item.Value)
		}
		out[name] = strings.Join(parts, ", ")
	}
	return out, errs.Err()
}

// Merge returns a copy of s with the overrides applied. An empty value resets a setting to its
// default. The error is of type [ValidationErrors].
func (s *Settings) Merge(overrides map[string]string) (*Settings, error) {
	all := s.ToMap()
	if address, ok := overrides["address"]; ok && address == "" {
		delete(all, "gateway") // Without a static address, the gateway also comes from DHCP.
	}
	maps.Copy(all, overrides)
	next, err := ParseMap(all)
	errs := AsValidationErrors(err)
	// ParseMap ignores empty values, so their names are checked here.
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		if overrides[name] == "" && !slices.Contains(Names, name) {
			errs = append(errs, ValidationError{name, msgUnknownSetting})
		}
	}
	return next, errs.Err()
}

// InheritFromDHCP fills in the unset gateway, DNS and NTP servers from the values that DHCP has
// provided, so that they are not lost when a static address replaces DHCP. A gateway is inherited
// only if it is in a subnet of the static address. fromDHCP may be nil.
func (s *Settings) InheritFromDHCP(fromDHCP *Settings) {
	if fromDHCP == nil || len(s.Address) == 0 {
		return
	}
	if len(s.Gateway) == 0 {
		s.Gateway = slices.DeleteFunc(slices.Clone(fromDHCP.Gateway), func(g netip.Addr) bool { return !s.IsOnLink(g) })
	}
	if len(s.DNS) == 0 {
		s.DNS = fromDHCP.DNS
	}
	if len(s.NTP) == 0 {
		s.NTP = fromDHCP.NTP
	}
}

// IsOnLink reports whether a is in one of the configured subnets, and so is reachable without a
// gateway.
func (s *Settings) IsOnLink(a netip.Addr) bool {
	return slices.ContainsFunc(s.Address, func(p netip.Prefix) bool { return p.Contains(a) })
}

// HasAddress reports whether a is one of the static addresses of the machine.
func (s *Settings) HasAddress(a netip.Addr) bool {
	return slices.ContainsFunc(s.Address, func(p netip.Prefix) bool { return p.Addr() == a })
}

// Names lists all settings in display order.
var Names = []string{
	"name", "site", "join", "address", "gateway", "dns", "ntp", "interface", "bond", "vlan", "syslog",
	"anycast", "unhealthy_timeout",
}

// DisruptiveNames lists the settings whose change briefly disconnects a witness from the network.
var DisruptiveNames = []string{"address", "interface", "bond", "vlan"}

// Differs reports whether any of the named settings has a different value in next.
func (s *Settings) Differs(next *Settings, names ...string) bool {
	before, after := s.ToMap(), next.ToMap()
	return slices.ContainsFunc(names, func(name string) bool { return before[name] != after[name] })
}

// Diff describes the settings that have a different value in next, or returns "" if there are none.
// It omits the join token. The text describes a settings change in logs and events.
func (s *Settings) Diff(next *Settings) string {
	before, after := s.ToMap(), next.ToMap()
	var parts []string
	for _, name := range Names {
		if name != "join" && before[name] != after[name] {
			newValue := cmp.Or(after[name], "unset")
			oldValue := cmp.Or(before[name], "unset")
			parts = append(parts, fmt.Sprintf("%s %s (was %s)", name, newValue, oldValue))
		}
	}
	return strings.Join(parts, "; ")
}
