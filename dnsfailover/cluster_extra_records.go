package dnsfailover

import (
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// CheckCluster returns all errors in the extra records (Target.Records) of a cluster's members.
// These are the records in `dns_records`, such as MX or SRV, which are published under the name of
// each role that the member has.
func CheckCluster(c ClusterView) []error {
	zone := Zone{Name: fqdn(c.Zone)}
	b := clusterBuilder{view: &c, zone: &zone, origin: fqdn(c.Name + "." + zone.Name)}
	// Checking the primary role is enough, because the replica role has the same records.
	b.addExtraRecords(b.roleSets(rolePrimary, nil, nil, RolePolicy{}), rolePrimary, nil, nil, RolePolicy{})
	for _, t := range c.Members {
		b.errs = append(b.errs,
			checkExtraValues(zone.Name, rolePrimary+"."+b.origin, "cluster "+c.Name+", member "+t.Name, t.Records)...)
	}
	return b.errs
}

// addExtraRecords appends the extra records (Target.Records) of the role's current members to sets.
// If there are no current members and the policy is last-good, it uses the last members.
//
// A set exists for every name and type that any member configures, whichever member has the role,
// so that no name disappears in a failover. Errors are recorded only for the primary role, to avoid
// duplicates.
func (b *clusterBuilder) addExtraRecords(sets []RRset, role string, current, last []Target, policy RolePolicy) []RRset {
	owner := role + "." + b.origin
	byMember := map[string]extraRecords{}
	var all []extraRecords
	for t := range b.view.allTargets() {
		if len(t.Records) == 0 || byMember[foldCase(t.Name)] != nil {
			continue
		}
		extra, err := parseExtraRecords(owner, t.Records)
		if err != nil && role == rolePrimary {
			b.errs = append(b.errs, prefixErrorLines("cluster "+b.view.Name+", member "+t.Name, err))
		}
		byMember[foldCase(t.Name)] = extra
		all = append(all, extra)
	}
	if len(byMember) == 0 {
		return sets
	}
	// The A and AAAA sets of the role are included, so that a CNAME at the role's own name is
	// detected as a conflict.
	keys, err := dropConflictingCNAMEs(sortedSetKeys(append(all, addressKeys(owner))...))
	if err != nil && role == rolePrimary {
		b.errs = append(b.errs, prefixErrorLines("cluster "+b.view.Name, err))
	}
	if len(current) == 0 && policy.WhenEmpty == PolicyLastGood {
		current = last
	}
	for _, key := range keys {
		rs := b.newSet(key.name, key.typ, role, policy)
		if len(current) > 0 {
			rs.WhenEmpty = PolicyNoData // A member without such a record does not count as a missing member.
		}
		for _, t := range current {
			rs.Values = appendNew(rs.Values, byMember[foldCase(t.Name)][key]...)
		}
		rs.Values = limitToOneCNAME(key, rs.Values)
		sets = b.mergeSet(sets, rs)
	}
	return sets
}

// mergeSet appends rs to sets, unless a generated set has the same name and type. In that case, TXT
// values are added to the generated TXT set that holds the epoch, an SRV set is ignored and
// reported as an error, and any other set is ignored.
func (b *clusterBuilder) mergeSet(sets []RRset, rs RRset) []RRset {
	at := slices.IndexFunc(sets, func(o RRset) bool { return o.Name == rs.Name && o.Type == rs.Type })
	switch {
	case at < 0:
		return append(sets, rs)
	case rs.Type == dns.TypeTXT:
		sets[at].Values = append(sets[at].Values, rs.Values...)
	case rs.Type == dns.TypeSRV && rs.Role == rolePrimary:
		b.errs = append(b.errs, fmt.Errorf("cluster %s: `dns_records` contains an SRV record that Quorate already "+
			"generates. Remove the record %s from `dns_records`, and set the port of each member instead",
			b.view.Name, rs.Name))
	}
	return sets
}
