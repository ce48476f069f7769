package dnsfailover

import (
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// cluster is a cluster in a view. It stores the inputs of its DNS records instead of the records,
// which would need far more memory. It is immutable after computeSummary.
type cluster struct {
	// zone provides the zone's name and TTL. It is nil if the cluster is not published.
	zone *Zone
	// withheld holds those of the cluster's addresses that belong to fenced (powered off) hosts.
	// They are removed from all records. banned is the subset that belongs to targets of a cluster
	// or a pool. A target whose addresses are all banned is omitted entirely.
	banned, withheld addrSet
	firstOwner       string // firstOwner is the cluster's first name with records, in canonical order.
	// maxStale is the shortest MaxStale of the cluster's sets.
	maxStale time.Duration
	parseErr error // parseErr joins the errors of values that cannot be parsed.
	view     ClusterView
}

func (c *cluster) dnsLabel() string   { return foldCase(c.view.Name) }
func (c *cluster) domainName() string { return c.dnsLabel() + "." + c.zone.Name }

// buildSets builds the cluster's record sets without the withheld addresses. It returns the usable
// sets even if there are errors.
func (c *cluster) buildSets() ([]RRset, error) {
	b := clusterBuilder{view: &c.view, zone: c.zone, banned: c.banned, origin: c.domainName()}
	z := Zone{Name: c.zone.Name, Records: b.buildSets()}
	z.withholdAddrs(c.withheld)
	return z.Records, errors.Join(b.errs...)
}

// computeSummary sets firstOwner, maxStale and parseErr, so that the zone can later be compiled
// without building the cluster's records. It returns the cluster's configuration errors.
func (c *cluster) computeSummary() error {
	sets, err := c.buildSets()
	c.firstOwner, c.maxStale = sets[0].Name, sets[0].MaxStale
	for i := range sets {
		c.maxStale = min(c.maxStale, sets[i].MaxStale)
		if compareNames(sets[i].Name, c.firstOwner) < 0 {
			c.firstOwner = sets[i].Name
		}
	}
	for t := range c.view.allTargets() {
		// Only extra records can fail to parse, because all other values are generated.
		if len(t.Records) > 0 {
			_, c.parseErr = c.buildNodes("")
			break
		}
	}
	return err
}

// buildNodes compiles the cluster's names into unsigned nodes, keyed by name. If only is not empty,
// all other names get nodes without sets. The error reports values that cannot be parsed.
func (c *cluster) buildNodes(only string) (map[string]*node, error) {
	z := zoneIndex{apex: c.zone.Name, nodes: map[string]*node{}}
	sets, _ := c.buildSets() // computeSummary has already reported these errors.
	var errs []error
	for i := range sets {
		if only == "" || sets[i].Name == only {
			errs = append(errs, z.addSet(&sets[i]))
		} else {
			z.ensureNode(sets[i].Name)
		}
	}
	delete(z.nodes, z.apex)
	return z.nodes, errors.Join(errs...)
}

// allAddrs returns every address that the cluster's records could contain, including fallback
// addresses and address hints in extra records. The view builder compares them with the addresses
// of fenced hosts to decide which addresses the cluster must withhold.
func (c *cluster) allAddrs() []netip.Addr {
	out := append(append(make([]netip.Addr, 0, 8), c.view.PrimaryPolicy.Fallback...), c.view.ReplicaPolicy.Fallback...)
	for t := range c.view.allTargets() {
		out = append(out, t.Addrs...)
		if len(t.Records) == 0 {
			continue
		}
		// Invalid records are not served.
		data, _ := parseExtraRecords(rolePrimary+"."+c.domainName(), t.Records)
		for key, values := range data {
			for _, v := range values {
				found, _ := addrsIn(c.zone.Name, key, v)
				out = append(out, found...)
			}
		}
	}
	return out
}

// clone returns a copy of c whose targets are copied into a single allocation. The addresses and
// records of the targets remain shared. The view builder keeps such a copy, so that the caller can
// reuse its lists of targets.
func (c ClusterView) clone() ClusterView {
	n := 0
	for range c.allTargets() {
		n++
	}
	all := make([]Target, 0, n)
	for _, list := range []*[]Target{&c.Members, &c.Replicas, &c.LastReplicas, &c.Primaries} {
		all = append(all, *list...)
		*list = slices.Clip(all[len(all)-len(*list):])
	}
	for _, t := range []**Target{&c.Primary, &c.LastPrimary} {
		if *t != nil {
			all = append(all, **t)
			*t = &all[len(all)-1]
		}
	}
	return c
}

// RRsets yields all sets of the zone: first its Records, and then the sets of its clusters.
func (z *Zone) RRsets() iter.Seq[RRset] {
	return func(yield func(RRset) bool) {
		for sets, next := z.Records, 0; ; next++ {
			for i := range sets {
				if !yield(sets[i]) {
					return
				}
			}
			if next == z.clusters.length {
				return
			}
			sets, _ = z.clusters.elementAt(next).buildSets()
		}
	}
}

// nameText is a canonical name as a string or as bytes. The code that answers from prebuilt replies
// (answerFast) holds names as bytes, and must not allocate strings for them.
type nameText interface{ string | []byte }

// splitAtApex splits a name below apex into the label directly below the apex, and the prefix
// before that label. The prefix includes its final dot. For example, "a.b.c.zone." gives the prefix
// "a.b." and the label "c".
func splitAtApex[S nameText](name S, apex string) (prefix, label S) {
	end := max(0, len(name)-len(apex)-1)
	begin := end
	for begin > 0 && name[begin-1] != '.' {
		begin--
	}
	return name[:begin], name[begin:end]
}

// enclosingCluster returns the cluster whose name lies strictly above name, or nil.
func (z *Zone) enclosingCluster(name string) *cluster {
	prefix, label := splitAtApex(name, z.Name)
	if i, ok := z.position[label]; ok && prefix != "" && isWithin(name, z.Name) {
		return z.clusters.elementAt(i)
	}
	return nil
}

// dropReservedRecords removes the records below a cluster's name, and the delegations and DNAMEs at
// a cluster's name or at the apex. They would hide the records generated for the cluster, or be
// hidden by them. It returns an error for each removed record.
func (z *Zone) dropReservedRecords() error {
	if z.clusters.length == 0 {
		return nil
	}
	var errs []error
	z.Records = slices.DeleteFunc(z.Records, func(rs RRset) bool {
		c := z.enclosingCluster(rs.Name)
		if c == nil && rs.Delegates(rs.Name) {
			if i, ok := z.position[strings.TrimSuffix(rs.Name, "."+z.Name)]; ok || rs.Name == z.Name {
				c = z.clusters.elementAt(i)
			}
		}
		if c != nil {
			err := fmt.Errorf("record %s %s cannot be served. Quorate reserves the domain %s for a cluster's own "+
				"records. Move the record out of that domain",
				rs.Name, typeName(rs.Type), c.domainName())
			errs = append(errs, err)
		}
		return c != nil
	})
	return errors.Join(errs...)
}

// dropReservedServerAddrs removes the addresses of name servers whose names lie below a cluster's
// name, because those names are reserved. It returns an error for each such server.
func (z *Zone) dropReservedServerAddrs() error {
	var errs []error
	for i := range z.NS {
		if c := z.enclosingCluster(z.NS[i].Name); c != nil {
			z.NS[i].Addrs = nil
			errs = append(errs, fmt.Errorf("the address of name server %s is not served. Quorate reserves the domain "+
				"%s for a cluster's own records. Give the name server a name outside that domain",
				z.NS[i].Name, c.domainName()))
		}
	}
	return errors.Join(errs...)
}
