package dnsfailover

import (
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// CheckCluster reports every fault in the further records of the members of a cluster.
func CheckCluster(c ClusterView) []error {
	zone := Zone{Name: fqdn(c.Zone)}
	b := clusterBuild{c: &c, zone: &zone, origin: fqdn(c.Name + "." + zone.Name)}
	b.further(b.role(rolePrimary, nil, nil, RolePolicy{}), rolePrimary, nil, nil, RolePolicy{}) // the other role has the same
	for _, t := range c.Members {
		b.faults = append(b.faults, checkData(zone.Name, rolePrimary+"."+b.origin, "cluster "+c.Name+", member "+t.Name, t.Records)...)
	}
	return b.faults
}

// further adds to the sets of a role what is declared for the members that have it. All sets
// exist in every state, whoever it is.
func (b *clusterBuild) further(sets []RRset, role string, now, last []Target, p RolePolicy) []RRset {
	owner := role + "." + b.origin
	of := map[string]further{}
	var all []further
	for t := range b.c.targets() {
		if len(t.Records) == 0 || of[fold(t.Name)] != nil {
			continue
		}
		f, err := readData(owner, t.Records)
		if err != nil && role == rolePrimary {
			b.faults = append(b.faults, named("cluster "+b.c.Name+", member "+t.Name, err))
		}
		of[fold(t.Name)] = f
		all = append(all, f)
	}
	if len(of) == 0 {
		return sets
	}
	keys, err := beside(keysOf(append(all, addressKeys(owner))...))
	if err != nil && role == rolePrimary {
		b.faults = append(b.faults, named("cluster "+b.c.Name, err))
	}
	if len(now) == 0 && p.WhenEmpty == PolicyLastGood {
		now = last
	}
	for _, key := range keys {
		rs := b.set(key.name, key.typ, role, p)
		if len(now) > 0 {
			rs.WhenEmpty = PolicyNoData // a member without such a record is not a missing one
		}
		for _, t := range now {
			rs.Values = appendNew(rs.Values, of[fold(t.Name)][key]...)
		}
		rs.Values = only(key, rs.Values)
		sets = b.merge(sets, rs)
	}
	return sets
}

// merge adds a set. Some there are already: texts stand beside that of the epoch.
func (b *clusterBuild) merge(sets []RRset, rs RRset) []RRset {
	at := slices.IndexFunc(sets, func(o RRset) bool { return o.Name == rs.Name && o.Type == rs.Type })
	switch {
	case at < 0:
		return append(sets, rs)
	case rs.Type == dns.TypeTXT:
		sets[at].Values = append(sets[at].Values, rs.Values...)
	case rs.Type == dns.TypeSRV && rs.Role == rolePrimary:
		b.faults = append(b.faults, fmt.Errorf("cluster %s: %s SRV cannot be set in `dns_records`. The record is generated from the ports of the members. "+
			"Set the port of each member instead", b.c.Name, rs.Name))
	}
	return sets
}
