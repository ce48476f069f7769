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
	Nodes []uint32 // ids, rising

	raw     []byte
	lines   []string
	top     *section // the lines, parsed
	version int      // config_version
}

// section is one of corosync.conf, with the numbers of its lines.
type section struct {
	name        string
	first, last int
	values      map[string]string
	at          map[string]int // line of each key
	parts       []*section
}

func (s *section) all(name string) []*section {
	var out []*section
	for _, p := range s.parts {
		if p.name == name {
			out = append(out, p)
		}
	}
	return out
}

func (s *section) one(name string) *section {
	if list := s.all(name); len(list) > 0 {
		return list[0]
	}
	return &section{first: -1}
}

// parse reads the syntax of corosync.conf(5).
func parse(lines []string) (*section, error) {
	open := []*section{{last: len(lines), values: map[string]string{}, at: map[string]int{}}}
	for i, line := range lines {
		text, now := strings.TrimSpace(line), open[len(open)-1]
		key, value, isValue := strings.Cut(text, ":")
		switch {
		case text == "" || text[0] == '#':
		case strings.HasSuffix(text, "{"):
			s := &section{name: strings.TrimSpace(strings.TrimSuffix(text, "{")), first: i, values: map[string]string{}, at: map[string]int{}}
			now.parts, open = append(now.parts, s), append(open, s)
		case text == "}":
			if len(open) == 1 {
				return nil, fmt.Errorf("line %d: } has no matching {", i+1)
			}
			now.last, open = i, open[:len(open)-1]
		case isValue:
			key = strings.TrimSpace(key)
			now.values[key], now.at[key] = strings.TrimSpace(value), i
		default:
			return nil, fmt.Errorf("line %d: %q is neither a section nor a setting", i+1, text)
		}
	}
	if len(open) > 1 {
		return nil, fmt.Errorf("line %d: the section %s is not closed", open[len(open)-1].first+1, open[len(open)-1].name)
	}
	return open[0], nil
}

// ReadCorosync reads corosync.conf. lookup finds the addresses of nodes that are named
// there by host name. All that is wrong is reported at once.
func ReadCorosync(file Source, lookup func(string) ([]string, error)) (*Corosync, error) {
	out := &Corosync{raw: file.Data, lines: strings.Split(strings.TrimRight(string(file.Data), "\n"), "\n")}
	top, err := parse(out.lines)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file.Name, err)
	}
	out.top = top
	var faults []error
	fault := func(format string, args ...any) {
		faults = append(faults, fmt.Errorf("%s: "+format, append([]any{file.Name}, args...)...))
	}
	totem := top.one("totem")
	if out.Name = totem.values["cluster_name"]; out.Name == "" {
		fault("totem.cluster_name is missing. The witnesses identify the cluster by that name")
	}
	out.version, _ = strconv.Atoi(totem.values["config_version"])
	spec := cluster.ClusterSpec{Name: out.Name, Kind: corosync.Name}
	for _, n := range top.one("nodelist").all("node") {
		id, err := strconv.ParseUint(n.values["nodeid"], 10, 32)
		if err != nil || id == 0 {
			fault("line %d: this node has no nodeid, which the quorum device requires", n.first+1)
			continue
		}
		name := cmp.Or(n.values["name"], n.values["ring0_addr"])
		host := host.Host{Name: name}
		for i := range 8 {
			addr := n.values[fmt.Sprintf("ring%d_addr", i)]
			if addr == "" {
				continue
			}
			found := []string{addr}
			if net.ParseIP(addr) == nil {
				if found, err = lookup(addr); err != nil {
					fault("line %d: cannot resolve ring%d_addr %s: %w", n.first+1, i, addr, err)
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
		fault("a quorum device requires at least two nodes, but nodelist has %d", len(spec.Members))
	}
	slices.Sort(out.Nodes)
	out.Config.Clusters = []cluster.ClusterSpec{spec}
	if model := top.one("quorum").one("device").one("net").values["host"]; model != "" {
		out.Notes = append(out.Notes,
			"the witnesses replace the quorum device at "+model+". Its certificates are kept on the nodes as a backup")
	}
	return out, errors.Join(faults...)
}

// excluded are settings of quorum that shut a quorum device out: corosync takes the
// file, and then lets no device in, or gives both sides a quorum (votequorum(5)).
var excluded = []string{"two_node", "auto_tie_breaker", "auto_tie_breaker_node", "last_man_standing", "last_man_standing_window", "expected_votes"}

// WithQuorumDevice returns corosync.conf with the witnesses as quorum device, and its new
// config_version. Everything else stays as it is.
func (c *Corosync) WithQuorumDevice(host, algorithm string) (text string, version int) {
	lines, drop := slices.Clone(c.lines), map[int]bool{}
	version = c.version + 1
	totem, quorum := c.top.one("totem"), c.top.one("quorum")
	setting := fmt.Sprintf("  config_version: %d", version)
	if at, there := totem.at["config_version"]; there {
		lines[at] = setting
	} else {
		lines[totem.first] += "\n" + setting
	}
	for _, key := range excluded {
		if at, there := quorum.at[key]; there {
			drop[at] = true
		}
	}
	if old := quorum.one("device"); old.first >= 0 {
		for i := old.first; i <= old.last; i++ {
			drop[i] = true
		}
	}
	device := "  device {\n    model: net\n"
	device += fmt.Sprintf("    timeout: %d\n    sync_timeout: %d\n", DeviceTimeout.Milliseconds(), SyncTimeout.Milliseconds())
	if algorithm != "lms" { // which counts the nodes itself
		device += "    votes: 1\n"
	}
	device += fmt.Sprintf("    net {\n      host: %s\n      algorithm: %s\n      tls: required\n      tie_breaker: lowest\n    }\n  }", host, algorithm)
	if quorum.first < 0 {
		lines = append(lines, "quorum {", "  provider: corosync_votequorum", device, "}")
	} else {
		lines[quorum.last] = device + "\n" + lines[quorum.last]
	}
	var b strings.Builder
	for i, line := range lines {
		if !drop[i] {
			b.WriteString(line + "\n")
		}
	}
	return b.String(), version
}
