package memberconfig

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
)

// corosyncSection is a section of corosync.conf, such as totem or node.
type corosyncSection struct {
	name     string
	values   map[string]string
	children []*corosyncSection
}

// corosyncCommandPrefix starts the keys whose values are command lines, which can have passwords.
const corosyncCommandPrefix = "exec_"

// corosyncPublicKeys never contain a secret, unless they are commands. All other keys are hashed,
// such as totem.key.
var corosyncPublicKeys = namePattern(`(nodelist|quorum|logging|system|resources|qb|uidgid|nozzle)\..*
	totem\.(version|cluster_name|config_version|transport|secauth|keyfile|netmtu|consensus|join|link_mode|ip_version)
	totem\.(token|crypto|knet|interface).*`)

// readCorosync returns the keys of corosync.conf, without regard to comments, layout and order.
func (c *Config) readCorosync(context.Context) (reading, error) {
	content, _, err := readRegularFile(c.Corosync)
	if err != nil {
		return reading{}, err
	}
	root, err := parseCorosync(string(content))
	if err != nil {
		return reading{}, fmt.Errorf("%s is invalid: %w", c.Corosync, err)
	}
	return reading{items: root.listItems("")}, nil
}

// parseCorosync parses the format of corosync.conf(5).
func parseCorosync(text string) (*corosyncSection, error) {
	open := []*corosyncSection{{values: map[string]string{}}}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		current := open[len(open)-1]
		key, value, isKey := strings.Cut(line, ":")
		switch {
		case line == "" || line[0] == '#':
		case strings.HasSuffix(line, "{"):
			section := &corosyncSection{name: strings.TrimSpace(line[:len(line)-1]), values: map[string]string{}}
			current.children = append(current.children, section)
			open = append(open, section)
		case isKey:
			current.values[strings.TrimSpace(key)] = strings.TrimSpace(value)
		case line == "}" && len(open) > 1:
			open = open[:len(open)-1]
		default:
			return nil, fmt.Errorf("line %d is invalid. Expected `key: value`, `section {` or a matching `}`", i+1)
		}
	}
	if len(open) > 1 {
		return nil, fmt.Errorf("the section %s is not closed", open[len(open)-1].name)
	}
	return open[0], nil
}

// listItems returns the keys in and below a section, with names such as totem.token. A section that
// can be repeated is identified by one of its keys, as in nodelist.node[2].ring0_addr.
func (s *corosyncSection) listItems(prefix string) (items []item) {
	for key, value := range s.values {
		if key != "bindnetaddr" { // This is an address of the host itself.
			isPublic := corosyncPublicKeys.MatchString(prefix+key) && !strings.Contains(key, corosyncCommandPrefix)
			items = append(items, item{prefix + key, value, isPublic})
		}
	}
	occurrences := map[string]int{}
	for _, child := range s.children {
		name := child.name
		v := child.values
		if id := cmp.Or(v["nodeid"], v["linknumber"], v["ringnumber"], v["subsys"], v["name"]); id != "" {
			name += "[" + id + "]"
		}
		occurrences[name]++
		if n := occurrences[name]; n > 1 {
			name += "#" + strconv.Itoa(n)
		}
		items = append(items, child.listItems(prefix+name+".")...)
	}
	return items
}
