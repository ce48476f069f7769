// Package settings parses and validates the settings of an appliance. The init process, the setup
// page and the operator's configuration files all use the same settings.
package settings

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/pki"
)

// Settings is the configuration that an operator gives to an appliance. The reference is
// docs/reference/configuration.md.
type Settings struct {
	Name string `yaml:"name,omitempty"`
	Site string `yaml:"site,omitempty"`
	Join string `yaml:"join,omitempty"` // Join is the token that `witnessctl witness invite` prints.

	// A name or MAC address. The default is the first interface with a link.
	Interface string `yaml:"interface,omitempty"`
	// The interfaces of a bond, of which one is active at a time.
	Bond List[string] `yaml:"bond,omitempty"`
	VLAN int          `yaml:"vlan,omitempty"`
	// The default is DHCP. IPv6 also uses autoconfiguration.
	Address List[netip.Prefix] `yaml:"address,omitempty"`
	Gateway List[netip.Addr]   `yaml:"gateway,omitempty"`
	DNS     List[netip.Addr]   `yaml:"dns,omitempty"`
	NTP     List[string]       `yaml:"ntp,omitempty"`

	// Anycast has the addresses of `bgp.dns_anycast`, which are assigned to the loopback interface.
	Anycast List[netip.Addr] `yaml:"anycast,omitempty"`

	// UnhealthyTimeout is how long the witness may run unhealthy before the machine reboots. The
	// default is 5m.
	UnhealthyTimeout time.Duration `yaml:"unhealthy_timeout,omitempty"`

	// Syslog is a server that receives a copy of the console output. See [ParseSyslogServer].
	Syslog string `yaml:"syslog,omitempty"`
}

// expectedFormats describes, for error messages, the format of each setting that is not a plain
// string.
var expectedFormats = map[string]string{
	"vlan":    "a number from 1 to 4094",
	"address": "an address with a prefix length, such as 10.0.2.11/24",
	"gateway": "an IP address, such as 10.0.2.1",
	"dns":     "an IP address, such as 10.0.2.1",
	"anycast": "a plain IP address, such as 10.100.0.53. Omit any prefix length",

	"unhealthy_timeout": "a duration such as 5m",
}

// minUnhealthyTimeout leaves time to restart a hung witness process before the machine is rebooted.
const minUnhealthyTimeout = time.Minute

// List is a setting with several values. It is written either as a YAML list or, as on a command
// line, as one comma-separated string.
type List[T any] []T

// UnmarshalYAML implements yaml.Unmarshaler. It keeps the valid items. The text of the error
// consists of the invalid items only.
func (l *List[T]) UnmarshalYAML(n *yaml.Node) error {
	items := n.Content
	if n.Kind == yaml.ScalarNode {
		items = nil
		for part := range strings.SplitSeq(n.Value, ",") {
			if part = strings.TrimSpace(part); part != "" {
				items = append(items, &yaml.Node{Kind: yaml.ScalarNode, Value: part, Line: n.Line})
			}
		}
	}
	var bad []string
	*l = nil
	for _, item := range items {
		var one T
		if err := item.Decode(&one); err != nil {
			bad = append(bad, item.Value)
			continue
		}
		*l = append(*l, one)
	}
	if len(bad) > 0 {
		return errors.New(strings.Join(bad, ", "))
	}
	return nil
}

// ValidationError describes one problem with the settings.
type ValidationError struct {
	// Setting is empty if the problem concerns the settings as a whole.
	Setting string `json:"setting,omitempty"`
	Text    string `json:"text"`
}

// ValidationErrors lists all problems with the settings, so that an operator can fix them at once.
type ValidationErrors []ValidationError

// Error implements error.
func (f ValidationErrors) Error() string {
	var lines []string
	for _, one := range f {
		lines = append(lines, strings.TrimPrefix(one.Setting+": "+one.Text, ": "))
	}
	return strings.Join(lines, "\n")
}

const (
	msgNoSettings     = "the file contains no settings. Write one setting per line, such as `name: w2`"
	msgUnknownSetting = "unknown setting"
)

// AsValidationErrors returns the ValidationErrors that err wraps. Any other error becomes a list
// with one entry. The result is nil if err is nil.
func AsValidationErrors(err error) (f ValidationErrors) {
	if err != nil && !errors.As(err, &f) {
		f = ValidationErrors{{Text: err.Error()}}
	}
	return f
}

// FormatError formats an error as a single line, for use in events and API responses.
func FormatError(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// Err returns the list as an error, or nil if the list is empty.
func (f ValidationErrors) Err() error {
	if len(f) == 0 {
		return nil
	}
	return f
}

// ForSetting returns the text of the first error for a setting, or "" if the setting has no error.
func (f ValidationErrors) ForSetting(setting string) string {
	for _, one := range f {
		if one.Setting == setting {
			return one.Text
		}
	}
	return ""
}

// Parse parses and validates a YAML file of settings. It reports all problems at once as
// [ValidationErrors]. Together with such an error, it still returns the settings that it could
// decode, unless the file is not a YAML mapping.
func Parse(raw []byte) (*Settings, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, ValidationErrors{{Text: err.Error()}}
	}
	if doc.Kind != yaml.DocumentNode || doc.Content[0].Kind != yaml.MappingNode {
		return nil, ValidationErrors{{Text: msgNoSettings}}
	}
	s := &Settings{}
	seen := map[string]bool{}
	pairs := doc.Content[0].Content // Keys and values alternate.
	var errs ValidationErrors
	for i := 0; i+1 < len(pairs); i += 2 {
		name := pairs[i].Value
		if seen[name] {
			errs = append(errs, ValidationError{name, "this setting appears twice"})
			continue
		}
		seen[name] = true
		if err := s.decodeSetting(pairs[i], pairs[i+1]); err != nil {
			errs = append(errs, ValidationError{name, err.Error()})
		}
	}
	return s, append(errs, s.validate(errs)...).Err()
}

// decodeSetting stores one value in the field of s that has the given YAML name. It returns an
// error if the name is unknown or the value has the wrong format.
func (s *Settings) decodeSetting(name, value *yaml.Node) error {
	into := struct {
		*Settings `yaml:",inline"`
		// Rest receives a name that matches no field.
		Rest map[string]yaml.Node `yaml:",inline"`
	}{Settings: s}
	err := (&yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Content: []*yaml.Node{name, value}}).Decode(&into)
	switch format := expectedFormats[name.Value]; {
	case len(into.Rest) > 0:
		return errors.New(msgUnknownSetting)
	case err == nil:
		return nil
	case format == "":
		return fmt.Errorf("invalid value: %v", err)
	case value.Kind == yaml.ScalarNode:
		return fmt.Errorf("%q is not %s", value.Value, format)
	default:
		return fmt.Errorf("each value must be %s. Invalid: %q", format, err)
	}
}

// ParseMap is like [Parse] for settings that are given as text by name, as on a command line or in
// a web form. It treats empty values as unset.
func ParseMap(texts map[string]string) (*Settings, error) {
	all := &yaml.Node{Kind: yaml.MappingNode}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if text := strings.TrimSpace(texts[name]); text != "" {
			all.Content = append(all.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, &yaml.Node{
				Kind:  yaml.ScalarNode,
				Value: text,
			})
		}
	}
	if len(all.Content) == 0 {
		return &Settings{}, nil
	}
	raw, err := yaml.Marshal(all)
	if err != nil {
		return nil, err
	}
	return Parse(raw)
}

// ToMap returns the settings in the form that [ParseMap] accepts.
func (s *Settings) ToMap() map[string]string {
	var all yaml.Node
	_ = all.Encode(s) // Encoding cannot fail for these field types.
	out, _ := flattenMapping(&all)
	return out
}

// validate returns the problems with the values of decoded settings. It reports nothing for a
// setting that already has an error in parseErrs. It also clears an invalid join token, so that the
// machine does not try to join with it.
func (s *Settings) validate(parseErrs ValidationErrors) ValidationErrors {
	var errs ValidationErrors
	add := func(setting, format string, args ...any) {
		if parseErrs.ForSetting(setting) == "" {
			errs = append(errs, ValidationError{setting, fmt.Sprintf(format, args...)})
		}
	}
	if s.Join != "" && s.Name == "" {
		add("name", "the setting `name` is required to join the witness cluster. Choose a name that no witness "+
			"has used before")
	}
	// A truncated token must be detected now, before the file that contains it is removed.
	if s.Join != "" {
		if _, err := pki.ParseJoinToken(s.Join); err != nil {
			add("join", "%v", err)
			s.Join = ""
		}
	}
	if s.Name != "" && pki.CheckName("name", s.Name) != nil {
		add("name", "%q is not a valid name. Use 1 to 63 letters, digits, dots, dashes and underscores", s.Name)
	}
	if s.VLAN < 0 || s.VLAN > 4094 {
		add("vlan", "%d is not %s", s.VLAN, expectedFormats["vlan"])
	}
	if len(s.Bond) > 0 && s.Interface != "" {
		add("bond", "this setting cannot be combined with `interface`, because the bond lists its own interfaces")
	}
	if len(s.Gateway) > 0 && len(s.Address) == 0 && parseErrs.ForSetting("address") == "" {
		add("gateway", "this setting requires `address`. Without a static address, the gateway comes from DHCP")
	}
	for _, prefix := range s.Address {
		ip := prefix.Addr()
		// IPv4 subnets other than /31 and /32 reserve their first and their last address.
		hasReservedAddresses := ip.Is4() && prefix.Bits() < 31
		isBroadcast := hasReservedAddresses && !prefix.Contains(ip.Next())
		isUnicast := ip.IsGlobalUnicast() || ip.IsLinkLocalUnicast()
		switch {
		case prefix.IsSingleIP() && ip.Is4():
			add("address", "%s is a subnet with only one address, so no other host would be reachable. "+
				"Use the prefix length of your network, such as %s/24",
				prefix, ip)
		case hasReservedAddresses && prefix == prefix.Masked():
			add("address", "%s is a network address. Use the address of this machine in that network", prefix)
		case isBroadcast || !isUnicast:
			add("address", "%s is not a valid host address", ip)
		}
	}
	for _, gateway := range s.Gateway {
		// An IPv6 link-local gateway is reachable from any subnet.
		mustBeInSubnet := gateway.Is4() || !gateway.IsLinkLocalUnicast()
		if s.HasAddress(gateway) {
			add("gateway", "%s is the address of this machine. Use the address of the router", gateway)
		} else if mustBeInSubnet && len(s.Address) > 0 && !s.IsOnLink(gateway) {
			// With this gateway, no operator could reach the machine to correct the setting.
			add("gateway", "%s is unreachable because it is outside the subnet of `address`", gateway)
		}
	}
	for _, address := range s.Anycast {
		switch {
		case !address.IsGlobalUnicast() || address.Is4In6() || address.Zone() != "":
			add("anycast", "%s is not a valid anycast address. "+
				"Use an address from `bgp.dns_anycast` in the Quorate configuration", address)
		case s.IsOnLink(address):
			// This could be the address of the gateway or of another witness, which would become unreachable.
			add("anycast", "%s is in the appliance's own subnet. An anycast address must be outside that "+
				"subnet", address)
		}
	}
	if s.UnhealthyTimeout != 0 && s.UnhealthyTimeout < minUnhealthyTimeout {
		add("unhealthy_timeout", "%s is too short. The appliance needs time to restart a hung witness before it "+
			"reboots the machine. Use %s or more", s.UnhealthyTimeout, minUnhealthyTimeout)
	}
	if s.Syslog != "" {
		if _, err := ParseSyslogServer(s.Syslog); err != nil {
			add("syslog", "%v", err)
		}
	}
	return errs
}
