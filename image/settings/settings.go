// Package settings has the settings of an appliance: its first process, its set-up
// page and the files of its owner share them.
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

// Settings is what the owner tells a new appliance; docs/reference/configuration.md explains it.
type Settings struct {
	Name string `yaml:"name,omitempty"`
	Site string `yaml:"site,omitempty"`
	Join string `yaml:"join,omitempty"` // token of `witnessctl witness invite`

	Interface string             `yaml:"interface,omitempty"` // name or MAC address; default the first with a cable
	Bond      List[string]       `yaml:"bond,omitempty"`      // interfaces of which one works at a time
	VLAN      int                `yaml:"vlan,omitempty"`
	Address   List[netip.Prefix] `yaml:"address,omitempty"` // default DHCP; IPv6 also configures itself
	Gateway   List[netip.Addr]   `yaml:"gateway,omitempty"`
	DNS       List[netip.Addr]   `yaml:"dns,omitempty"`
	NTP       List[string]       `yaml:"ntp,omitempty"`

	UnhealthyTimeout time.Duration `yaml:"unhealthy_timeout,omitempty"` // with a witness that runs and is not well; default 5m

	Syslog string `yaml:"syslog,omitempty"` // where the console's lines go, too: see ParseSyslogServer
}

// forms says how a setting is written that is more than a word.
var forms = map[string]string{
	"vlan":    "a number from 1 to 4094",
	"address": "an address with a prefix length, such as 10.0.2.11/24",
	"gateway": "an IP address, such as 10.0.2.1",
	"dns":     "an IP address, such as 10.0.2.1",

	"unhealthy_timeout": "a duration such as 5m",
}

// leastPatience lets a witness that hangs be started again, before the machine is.
const leastPatience = time.Minute

// List is a list in YAML, or one text with commas, as on a command line.
type List[T any] []T

// UnmarshalYAML implements yaml.Unmarshaler.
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

// ValidationError is one thing that is wrong with the settings.
type ValidationError struct {
	Setting string `json:"setting,omitempty"` // "" = all of them
	Text    string `json:"text"`
}

// ValidationErrors are all of them at once.
type ValidationErrors []ValidationError

// Error implements error.
func (f ValidationErrors) Error() string {
	var lines []string
	for _, one := range f {
		lines = append(lines, strings.TrimPrefix(one.Setting+": "+one.Text, ": "))
	}
	return strings.Join(lines, "\n")
}

const noSetting, noSuch = "the file contains no settings. Write one setting per line, such as `name: w2`", "unknown setting"

// AsValidationErrors returns the faults of any error; none for nil.
func AsValidationErrors(err error) (f ValidationErrors) {
	if err != nil && !errors.As(err, &f) {
		f = ValidationErrors{{Text: err.Error()}}
	}
	return f
}

// FormatError words an error in one line, as events and answers of the API have it.
func FormatError(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// Err returns nil if there are none.
func (f ValidationErrors) Err() error {
	if len(f) == 0 {
		return nil
	}
	return f
}

// ForSetting returns what is wrong with one setting, or "".
func (f ValidationErrors) ForSetting(setting string) string {
	for _, one := range f {
		if one.Setting == setting {
			return one.Text
		}
	}
	return ""
}

// Parse reads the file of an owner, or finds every fault: the error is Faults then.
// The settings beside it are those without one.
func Parse(raw []byte) (*Settings, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, ValidationErrors{{Text: err.Error()}}
	}
	if doc.Kind != yaml.DocumentNode || doc.Content[0].Kind != yaml.MappingNode {
		return nil, ValidationErrors{{Text: noSetting}}
	}
	s, seen, pairs := &Settings{}, map[string]bool{}, doc.Content[0].Content
	var faults ValidationErrors
	for i := 0; i+1 < len(pairs); i += 2 {
		name := pairs[i].Value
		if seen[name] {
			faults = append(faults, ValidationError{name, "this setting appears twice"})
			continue
		}
		seen[name] = true
		if text := s.set(pairs[i], pairs[i+1]); text != "" {
			faults = append(faults, ValidationError{name, text})
		}
	}
	return s, append(faults, s.check(faults)...).Err()
}

// set takes one setting, or says what is wrong with it.
func (s *Settings) set(name, value *yaml.Node) string {
	into := struct {
		*Settings `yaml:",inline"`
		Rest      map[string]yaml.Node `yaml:",inline"`
	}{Settings: s}
	err := (&yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Content: []*yaml.Node{name, value}}).Decode(&into)
	switch form := forms[name.Value]; {
	case len(into.Rest) > 0:
		return noSuch
	case err == nil:
		return ""
	case form == "":
		return fmt.Sprintf("invalid value: %v", err)
	case value.Kind == yaml.ScalarNode:
		return fmt.Sprintf("%q is not %s", value.Value, form)
	default:
		return fmt.Sprintf("each value must be %s. Invalid: %q", form, err)
	}
}

// ParseMap reads settings that are texts, as on a command line or in a form.
// Empty ones count as not there.
func ParseMap(texts map[string]string) (*Settings, error) {
	all := &yaml.Node{Kind: yaml.MappingNode}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if text := strings.TrimSpace(texts[name]); text != "" {
			all.Content = append(all.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, &yaml.Node{Kind: yaml.ScalarNode, Value: text})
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

// ToMap returns the settings as ParseMap takes them.
func (s *Settings) ToMap() map[string]string {
	var all yaml.Node
	_ = all.Encode(s) // not with these types
	out, _ := texts(&all)
	return out
}

// check finds what is wrong with settings that can be read. Those with a fault
// already are spared.
func (s *Settings) check(before ValidationErrors) ValidationErrors {
	var faults ValidationErrors
	add := func(setting, format string, args ...any) {
		if before.ForSetting(setting) == "" {
			faults = append(faults, ValidationError{setting, fmt.Sprintf(format, args...)})
		}
	}
	if s.Join != "" && s.Name == "" {
		add("name", "a name is required to join. Choose a name that no witness has used before")
	}
	if s.Join != "" { // half a token is seen here, before the file that has it is removed
		if _, err := pki.ParseJoinToken(s.Join); err != nil {
			add("join", "%v", err)
			s.Join = ""
		}
	}
	if s.Name != "" && pki.CheckName("name", s.Name) != nil {
		add("name", "%q is not a valid name. Use 1 to 63 letters, digits, dots, dashes and underscores", s.Name)
	}
	if s.VLAN < 0 || s.VLAN > 4094 {
		add("vlan", "%d is not %s", s.VLAN, forms["vlan"])
	}
	if len(s.Bond) > 0 && s.Interface != "" {
		add("bond", "cannot be combined with `interface`, because the bond lists its own interfaces")
	}
	if len(s.Gateway) > 0 && len(s.Address) == 0 && before.ForSetting("address") == "" {
		add("gateway", "requires `address`. Without a static address, the gateway comes from DHCP")
	}
	for _, a := range s.Address {
		if a.IsSingleIP() && a.Addr().Is4() {
			add("address", "%s leaves no room for other hosts. Use the prefix length of your network, such as %s/24", a, a.Addr())
		} else if a.Addr().Is4() && a.Bits() < 31 && a == a.Masked() {
			add("address", "%s is a network address. Use the address of this machine in that network", a)
		} else if ip := a.Addr(); ip.Is4() && a.Bits() < 31 && !a.Contains(ip.Next()) || !ip.IsGlobalUnicast() && !ip.IsLinkLocalUnicast() {
			add("address", "%s is not a valid host address", ip)
		}
	}
	for _, g := range s.Gateway {
		if s.HasAddress(g) {
			add("gateway", "%s is the address of this machine. Use the address of the router", g)
		} else if (g.Is4() || !g.IsLinkLocalUnicast()) && len(s.Address) > 0 && !s.IsOnLink(g) { // nobody could reach the machine to mend it
			add("gateway", "%s is unreachable because it is outside the subnet of `address`", g)
		}
	}
	if s.UnhealthyTimeout != 0 && s.UnhealthyTimeout < leastPatience {
		add("unhealthy_timeout", "%s is too short. The appliance needs time to restart a hung witness before it reboots the machine. Use %s or more", s.UnhealthyTimeout, leastPatience)
	}
	if s.Syslog != "" {
		if _, err := ParseSyslogServer(s.Syslog); err != nil {
			add("syslog", "%v", err)
		}
	}
	return faults
}
