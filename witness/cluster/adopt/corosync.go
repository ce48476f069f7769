package adopt

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

// Corosync is a corosync cluster as its corosync.conf describes it.
type Corosync struct {
	Cluster
	Name  string
	Nodes []uint32 // Nodes holds the node IDs in ascending order.

	raw     []byte
	lines   []string
	top     *section // top is the root section of the parsed file.
	version int      // version is the value of totem.config_version.
}

// section is a block of corosync.conf, such as totem { ... }. Line numbers start at 0.
type section struct {
	name                string
	firstLine, lastLine int
	values              map[string]string
	keyLines            map[string]int // keyLines maps each key to its line number.
	children            []*section
}

// childrenNamed returns the direct subsections with the given name.
func (s *section) childrenNamed(name string) []*section {
	var out []*section
	for _, p := range s.children {
		if p.name == name {
			out = append(out, p)
		}
	}
	return out
}

// firstChild returns the first direct subsection with the given name. If there is none, it returns
// an empty section whose firstLine is -1, so that calls can be chained.
func (s *section) firstChild(name string) *section {
	if list := s.childrenNamed(name); len(list) > 0 {
		return list[0]
	}
	return &section{firstLine: -1}
}

// parseCorosyncConf parses the syntax of corosync.conf(5), and returns an unnamed root section.
func parseCorosyncConf(lines []string) (*section, error) {
	stack := []*section{{lastLine: len(lines), values: map[string]string{}, keyLines: map[string]int{}}}
	for i, line := range lines {
		text, current := strings.TrimSpace(line), stack[len(stack)-1]
		key, value, isValue := strings.Cut(text, ":")
		switch {
		case text == "" || text[0] == '#':
		case strings.HasSuffix(text, "{"):
			child := &section{
				name:      strings.TrimSpace(strings.TrimSuffix(text, "{")),
				firstLine: i,
				values:    map[string]string{},
				keyLines:  map[string]int{},
			}
			current.children, stack = append(current.children, child), append(stack, child)
		case text == "}":
			if len(stack) == 1 {
				return nil, fmt.Errorf("line %d: } has no matching {", i+1)
			}
			current.lastLine, stack = i, stack[:len(stack)-1]
		case isValue:
			key = strings.TrimSpace(key)
			current.values[key], current.keyLines[key] = strings.TrimSpace(value), i
		default:
			return nil, fmt.Errorf("line %d: %q is neither a section nor a setting", i+1, text)
		}
	}
	if len(stack) > 1 {
		return nil, fmt.Errorf("line %d: the section %s is not closed",
			stack[len(stack)-1].firstLine+1, stack[len(stack)-1].name)
	}
	return stack[0], nil
}

// ReadCorosync derives the configuration of a cluster from its corosync.conf. The lookup function
// resolves nodes that the file identifies by host name. A syntax error is returned alone. All other
// errors are joined, so that the operator can fix them at once.
func ReadCorosync(file Source, lookup func(string) ([]string, error)) (*Corosync, error) {
	out := &Corosync{raw: file.Data, lines: strings.Split(strings.TrimRight(string(file.Data), "\n"), "\n")}
	top, err := parseCorosyncConf(out.lines)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file.Name, err)
	}
	out.top = top
	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%s: "+format, append([]any{file.Name}, args...)...))
	}
	totem := top.firstChild("totem")
	if out.Name = totem.values["cluster_name"]; out.Name == "" {
		addError("totem.cluster_name is missing. The witnesses identify the cluster by that name")
	}
	out.version, _ = strconv.Atoi(totem.values["config_version"])
	spec := cluster.ClusterSpec{Name: out.Name, Kind: corosync.Name}
	for _, nodeSection := range top.firstChild("nodelist").childrenNamed("node") {
		id, err := strconv.ParseUint(nodeSection.values["nodeid"], 10, 32)
		if err != nil || id == 0 {
			addError("line %d: this node has no nodeid, which the quorum device requires", nodeSection.firstLine+1)
			continue
		}
		name := cmp.Or(nodeSection.values["name"], nodeSection.values["ring0_addr"])
		host := host.Host{Name: name}
		for i := range 8 {
			addr := nodeSection.values[fmt.Sprintf("ring%d_addr", i)]
			if addr == "" {
				continue
			}
			found := []string{addr}
			if net.ParseIP(addr) == nil {
				if found, err = lookup(addr); err != nil {
					addError("line %d: cannot resolve ring%d_addr %s: %w", nodeSection.firstLine+1, i, addr, err)
				}
			}
			for _, ip := range found {
				if !slices.Contains(host.Addresses, ip) {
					host.Addresses = append(host.Addresses, ip)
				}
			}
		}
		out.Nodes = append(out.Nodes, uint32(id))
		out.Config.Hosts = append(out.Config.Hosts, host)
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: name, Host: name, NodeID: uint32(id)})
	}
	if len(spec.Members) < 2 {
		addError("a quorum device requires at least two nodes, but nodelist has %d", len(spec.Members))
	}
	slices.Sort(out.Nodes)
	out.Config.Clusters = []cluster.ClusterSpec{spec}
	oldDevice := top.firstChild("quorum").firstChild("device")
	if oldDeviceHost := oldDevice.firstChild("net").values["host"]; oldDeviceHost != "" {
		out.Notes = append(out.Notes,
			"the witnesses will replace the quorum device at "+oldDeviceHost+
				". The certificates for the old quorum device are kept on the nodes as a backup")
	}
	return out, errors.Join(errs...)
}

// incompatibleQuorumKeys are the settings in the quorum section that conflict with a quorum device.
// Corosync accepts a file that has both, but then either rejects the device or gives quorum to both
// partitions (votequorum(5)).
var incompatibleQuorumKeys = []string{
	"two_node", "auto_tie_breaker", "auto_tie_breaker_node", "last_man_standing", "last_man_standing_window",
	"expected_votes",
}

// WithQuorumDevice returns the text of corosync.conf with the witnesses as the quorum device, and
// the incremented config_version. It removes the previous device and all settings that conflict
// with a quorum device, and keeps the rest of the file unchanged.
func (c *Corosync) WithQuorumDevice(host, algorithm string) (text string, version int) {
	lines, drop := slices.Clone(c.lines), map[int]bool{}
	version = c.version + 1
	totem, quorum := c.top.firstChild("totem"), c.top.firstChild("quorum")
	setting := fmt.Sprintf("  config_version: %d", version)
	if at, found := totem.keyLines["config_version"]; found {
		lines[at] = setting
	} else {
		lines[totem.firstLine] += "\n" + setting
	}
	for _, key := range incompatibleQuorumKeys {
		if at, found := quorum.keyLines[key]; found {
			drop[at] = true
		}
	}
	if old := quorum.firstChild("device"); old.firstLine >= 0 {
		for i := old.firstLine; i <= old.lastLine; i++ {
			drop[i] = true
		}
	}
	device := "  device {\n    model: net\n"
	device += fmt.Sprintf("    timeout: %d\n    sync_timeout: %d\n",
		DeviceTimeout.Milliseconds(), SyncTimeout.Milliseconds())
	if algorithm != "lms" { // With lms, the device derives its votes from the number of nodes.
		device += "    votes: 1\n"
	}
	device += fmt.Sprintf(
		"    net {\n      host: %s\n      algorithm: %s\n      tls: required\n      tie_breaker: lowest\n    }\n  }",
		host, algorithm,
	)
	if quorum.firstLine < 0 {
		lines = append(lines, "quorum {", "  provider: corosync_votequorum", device, "}")
	} else {
		lines[quorum.lastLine] = device + "\n" + lines[quorum.lastLine]
	}
	var b strings.Builder
	for i, line := range lines {
		if !drop[i] {
			b.WriteString(line + "\n")
		}
	}
	return b.String(), version
}
