package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// Limits of a [DriftSpec].
const (
	maxExpectedDifferences = 100
	maxDriftReasonBytes    = 300
)

// DriftSpec configures the comparison of a cluster's members. It cannot select what is compared:
// only the configuration of each agent does, so that a witness cannot make an agent read a file.
type DriftSpec struct {
	// Enabled turns the comparison and its alerts on.
	Enabled  bool                 `json:"enabled,omitempty" yaml:"enabled,omitempty"`
	Expected []ExpectedDifference `json:"expected,omitempty" yaml:"expected,omitempty"`
}

// ExpectedDifference declares that an item may differ between members.
type ExpectedDifference struct {
	// Item names an item, such as postgresql:work_mem. An asterisk matches any text.
	Item string `json:"item" yaml:"item"`
	// Members lists the members that may differ. All other members must still agree with each
	// other. If the list is empty, every member may differ.
	Members []string `json:"members,omitempty" yaml:"members,omitempty"`
	Reason  string   `json:"reason" yaml:"reason"`
}

// Covers reports whether the declaration allows the item to differ on the member.
func (e *ExpectedDifference) Covers(item, member string) bool {
	appliesToMember := len(e.Members) == 0 || slices.Contains(e.Members, member)
	return appliesToMember && matchesWildcards(e.Item, item)
}

// matchesWildcards reports whether text matches a pattern in which an asterisk stands for any text.
// Unlike in path.Match, an asterisk also matches slashes, and brackets have no special meaning.
func matchesWildcards(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	rest, found := strings.CutPrefix(text, parts[0])
	if len(parts) == 1 || !found {
		return pattern == text
	}
	for _, part := range parts[1 : len(parts)-1] {
		if _, rest, found = strings.Cut(rest, part); !found {
			return false
		}
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}

// driftItemPrefixes lists the texts with which the name of an item can start.
var driftItemPrefixes = []string{
	api.SourcePostgreSQL + ":", api.SourceMariaDB + ":", api.SourceRedis + ":", api.SourceCorosync + ":",
	api.SourceNftables + ":", api.SourceFilePrefix,
}

// validateDrift checks the drift section of the cluster at the given path.
func validateDrift(v *host.Validator, path string, spec *ClusterSpec) {
	if spec.Drift.Enabled && len(spec.Members) == 1 {
		v.Add(path+".drift.enabled", "cluster %q has only one member, "+
			"so the drift check has nothing to compare", spec.Name)
	}
	if count := len(spec.Drift.Expected); count > maxExpectedDifferences {
		v.Add(path+".drift.expected", "the list has %d entries, but the limit is %d", count, maxExpectedDifferences)
	}
	for i, e := range spec.Drift.Expected {
		at := fmt.Sprintf("%s.drift.expected[%d]", path, i)
		hasSource := slices.ContainsFunc(driftItemPrefixes, func(prefix string) bool {
			return strings.HasPrefix(e.Item, prefix) && e.Item != prefix
		})
		if !hasSource {
			v.Add(at+".item", "`item` must have the form SOURCE:NAME, such as postgresql:work_mem. "+
				"SOURCE is one of %s",
				strings.ReplaceAll(strings.Join(driftItemPrefixes, ", "), ":", ""))
		} else if len(e.Item) > api.MaxConfigNameBytes {
			v.Add(at+".item", "`item` is longer than %d bytes", api.MaxConfigNameBytes)
		}
		if strings.TrimSpace(e.Reason) == "" || len(e.Reason) > maxDriftReasonBytes {
			v.Add(at+".reason", "`reason` must explain why this item may differ between members (at most %d bytes)",
				maxDriftReasonBytes)
		}
		for j, member := range e.Members {
			if spec.Member(member) == nil {
				v.Add(fmt.Sprintf("%s.members[%d]", at, j), "%q is not a member of cluster %q", member, spec.Name)
			}
		}
	}
}
