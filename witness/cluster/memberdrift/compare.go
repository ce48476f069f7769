package memberdrift

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// comparison collects the result of comparing the members of one cluster.
type comparison struct {
	config *witness.Config
	spec   *cluster.ClusterSpec
	result api.ClusterDrift
}

// memberSource is one source that was read on one member.
type memberSource struct {
	member, keyID string
	source
}

func newClusterDrift(spec *cluster.ClusterSpec, status string) api.ClusterDrift {
	out := api.ClusterDrift{
		Cluster:     spec.Name,
		Status:      status,
		Sources:     []string{},
		Differences: []api.MemberDifference{},
		Expected:    []api.MemberDifference{},
		Unknown:     []string{},
	}
	for _, m := range spec.Members {
		out.Members = append(out.Members, m.Name)
	}
	return out
}

// compareMembers compares every source that any member reports. snapshots has an entry for each
// member of spec, which is nil if the member has no recent report.
//
// The members are compared with each other and not with the primary, so the result does not change
// in a switchover. The cluster is in sync only if every source was read on every member.
func compareMembers(config *witness.Config, spec *cluster.ClusterSpec, snapshots []*snapshot) api.ClusterDrift {
	c := comparison{config: config, spec: spec, result: newClusterDrift(spec, api.DriftNone)}
	sourceNames := map[string]bool{}
	for i, s := range snapshots {
		if s == nil {
			c.addUnknown("the configuration of %s was not compared, because the agent on %s has sent no recent report",
				spec.Members[i].Name, spec.Members[i].Host)
			continue
		}
		for name := range s.sources {
			sourceNames[name] = true
		}
	}
	for _, name := range textutil.SortedKeys(sourceNames) {
		if readable := c.listReadable(name, snapshots); len(readable) > 1 {
			c.compareSource(name, readable)
		}
	}
	if len(c.result.Differences) > 0 {
		c.result.Status = api.DriftFound
	} else if len(c.result.Unknown) > 0 {
		c.result.Status = api.DriftUnknown
	}
	return c.result
}

func (c *comparison) addUnknown(format string, args ...any) {
	c.result.Unknown = append(c.result.Unknown, fmt.Sprintf(format, args...))
}

// listReadable returns the named source of each member on which it was read. It records the other
// members that have reported as unknown.
func (c *comparison) listReadable(name string, snapshots []*snapshot) (readable []memberSource) {
	for i, s := range snapshots {
		if s == nil {
			continue
		}
		member := c.spec.Members[i]
		switch found, isConfigured := s.sources[name]; {
		case !isConfigured:
			c.addUnknown("the %s configuration of %s was not compared with the other members. "+
				"The agent.yaml on %s does not list it under `drift`",
				name, member.Name, member.Host)
		case found.err != "":
			c.addUnknown("the %s configuration of %s was not compared. Cause: %s", name, member.Name, found.err)
		default:
			readable = append(readable, memberSource{member.Name, s.keyID, found})
		}
	}
	return readable
}

// compareSource records the differences in one source.
func (c *comparison) compareSource(name string, members []memberSource) {
	first := members[0]
	isIdentical := !slices.ContainsFunc(members, func(m memberSource) bool { return m.items != first.items })
	// A file that exists nowhere probably has a misspelled path, and must not count as compared.
	if isIdentical && strings.HasPrefix(name, api.SourceFilePrefix) && first.items.Value() == "{}" {
		c.addUnknown("%s was not compared, because no member has found the file. "+
			"Check the path in the agents' configuration", name)
		return
	}
	c.result.Sources = append(c.result.Sources, name)
	if isIdentical {
		return
	}
	keysDiffer := slices.ContainsFunc(members, func(m memberSource) bool { return m.keyID != first.keyID })
	skippedHashes := false
	byItem := listValuesByItem(members)
	for _, item := range textutil.SortedKeys(byItem) {
		values := byItem[item]
		if keysDiffer && slices.ContainsFunc(values, isHashed) {
			skippedHashes = true
		} else if !c.areEquivalent(name, values) {
			c.addDifference(name, api.MemberDifference{Item: name + ":" + item, Values: values})
		}
	}
	if skippedHashes {
		c.addUnknown("some values of the %s configuration were not compared. "+
			"The agents hash them with different key files. Copy the same key file to all members. "+
			"See docs/guides/drift.md", name)
	}
}

func isHashed(v api.MemberValue) bool { return strings.HasPrefix(joinLines(v), api.HashedValuePrefix) }

func joinLines(v api.MemberValue) string { return strings.Join(v.Lines, "\n") }

// listValuesByItem returns, for each item that any member has, the value on every member.
func listValuesByItem(members []memberSource) map[string][]api.MemberValue {
	decoded := make([]map[string]string, len(members))
	byItem := map[string][]api.MemberValue{}
	for i, m := range members {
		_ = json.Unmarshal([]byte(m.items.Value()), &decoded[i]) // newSnapshot has encoded the items.
		for item := range decoded[i] {
			byItem[item] = nil
		}
	}
	for item := range byItem {
		for i, m := range members {
			lines := []string{}
			if value, exists := decoded[i][item]; exists {
				lines = strings.Split(value, "\n")
			}
			byItem[item] = append(byItem[item], api.MemberValue{Member: m.member, Lines: lines})
		}
	}
	return byItem
}

// addDifference records a difference. The difference is expected if the members that no declaration
// covers agree with each other.
func (c *comparison) addDifference(sourceName string, d api.MemberDifference) {
	var reasons []string
	undeclared := slices.DeleteFunc(slices.Clone(d.Values), func(v api.MemberValue) bool {
		i := slices.IndexFunc(c.spec.Drift.Expected, func(e cluster.ExpectedDifference) bool {
			return e.Covers(d.Item, v.Member)
		})
		if i >= 0 && !slices.Contains(reasons, c.spec.Drift.Expected[i].Reason) {
			reasons = append(reasons, c.spec.Drift.Expected[i].Reason)
		}
		return i >= 0
	})
	if c.areEquivalent(sourceName, undeclared) {
		d.Reason = strings.Join(reasons, "; ")
		c.result.Expected = append(c.result.Expected, d)
	} else {
		c.result.Differences = append(c.result.Differences, d)
	}
}

// areEquivalent reports whether the members have the same value. Firewall rules are also equivalent
// if they differ only in that each member names its own address, or those of the other members.
func (c *comparison) areEquivalent(sourceName string, values []api.MemberValue) bool {
	areEqualBy := func(text func(api.MemberValue) string) bool {
		return !slices.ContainsFunc(values, func(v api.MemberValue) bool {
			return len(v.Lines) != len(values[0].Lines) || text(v) != text(values[0])
		})
	}
	if areEqualBy(joinLines) {
		return true
	}
	return sourceName == api.SourceNftables && areEqualBy(c.replaceMemberAddresses)
}

// addressPattern matches text that may be an IP address. It includes a prefix length or the end of
// a range, so that networks and ranges are not taken for the address of a host.
var addressPattern = regexp.MustCompile(`[0-9a-f]*[.:][0-9a-f.:/-]+`)

// replaceMemberAddresses returns a value in which each address of a member's host is replaced by
// its relation to the member that has the value, and by its position in the host's addresses.
func (c *comparison) replaceMemberAddresses(v api.MemberValue) string {
	return addressPattern.ReplaceAllStringFunc(joinLines(v), func(text string) string {
		address, err := netip.ParseAddr(text)
		if err != nil {
			return text
		}
		for _, m := range c.spec.Members {
			i := slices.IndexFunc(c.config.Host(m.Host).Addresses, func(configured string) bool {
				parsed, _ := netip.ParseAddr(configured) // The configuration has been validated.
				return parsed == address
			})
			if i >= 0 && m.Name == v.Member {
				return fmt.Sprintf("<own address %d>", i)
			} else if i >= 0 {
				return fmt.Sprintf("<peer address %d>", i)
			}
		}
		return text
	})
}
