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

// cluster is a cluster in a view: what its records are made of, which takes far less room than they would.
// It is immutable once it is settled.
type cluster struct {
	zone             *Zone   // its name and TTL; nil if the cluster is not published
	banned, withheld addrSet // those among its addrs
	first            string  // its first name with records, in canonical order
	maxStale         time.Duration
	broken           error // values that do not parse
	view             ClusterView
}

func (c *cluster) label() string  { return fold(c.view.Name) }
func (c *cluster) origin() string { return c.label() + "." + c.zone.Name }

// sets makes the records of the cluster.
func (c *cluster) sets() ([]RRset, error) {
	b := clusterBuild{c: &c.view, zone: c.zone, banned: c.banned, origin: c.origin()}
	z := Zone{Name: c.zone.Name, Records: b.build()}
	z.withhold(c.withheld)
	return z.Records, errors.Join(b.faults...)
}

// settle notes what a zone has to know of the cluster without making its records, and returns its faults.
func (c *cluster) settle() error {
	sets, err := c.sets()
	c.first, c.maxStale = sets[0].Name, sets[0].MaxStale
	for i := range sets {
		c.maxStale = min(c.maxStale, sets[i].MaxStale)
		if compareNames(sets[i].Name, c.first) < 0 {
			c.first = sets[i].Name
		}
	}
	for t := range c.view.targets() {
		if len(t.Records) > 0 { // all other values are of our own making
			_, c.broken = c.nodes("")
			break
		}
	}
	return err
}

// nodes makes the unsigned names of the cluster. With only, the sets of all others are left out.
func (c *cluster) nodes(only string) (map[string]*node, error) {
	z := zoneIndex{apex: c.zone.Name, nodes: map[string]*node{}}
	sets, _ := c.sets() // settle has told of the faults
	var faults []error
	for i := range sets {
		if only == "" || sets[i].Name == only {
			faults = append(faults, z.add(&sets[i]))
		} else {
			z.ensure(sets[i].Name)
		}
	}
	delete(z.nodes, z.apex)
	return z.nodes, errors.Join(faults...)
}

// addrs returns every address that the records of the cluster could have.
func (c *cluster) addrs() []netip.Addr {
	out := append(append(make([]netip.Addr, 0, 8), c.view.PrimaryPolicy.Fallback...), c.view.ReplicaPolicy.Fallback...)
	for t := range c.view.targets() {
		out = append(out, t.Addrs...)
		if len(t.Records) == 0 {
			continue
		}
		data, _ := readData(rolePrimary+"."+c.origin(), t.Records) // what is faulty is not served
		for key, values := range data {
			for _, v := range values {
				found, _ := addrsIn(c.zone.Name, key, v)
				out = append(out, found...)
			}
		}
	}
	return out
}

// clone returns a copy with targets of its own, in one piece of memory.
func (c ClusterView) clone() ClusterView {
	n := 0
	for range c.targets() {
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

// RRsets yields all sets of the zone: its Records, and then those of its clusters.
func (z *Zone) RRsets() iter.Seq[RRset] {
	return func(yield func(RRset) bool) {
		for sets, next := z.Records, 0; ; next++ {
			for i := range sets {
				if !yield(sets[i]) {
					return
				}
			}
			if next == len(z.clusters) {
				return
			}
			sets, _ = z.clusters[next].sets()
		}
	}
}

// spelling is a canonical name. The fast path has it as bytes, and must not copy them.
type spelling interface{ string | []byte }

// split parts a name below an apex into the label next to the apex and what stands before that, with its dot.
func split[S spelling](name S, apex string) (prefix, label S) {
	end := max(0, len(name)-len(apex)-1)
	begin := end
	for begin > 0 && name[begin-1] != '.' {
		begin--
	}
	return name[:begin], name[begin:end]
}

// above returns the cluster below whose name another lies, or nil.
func (z *Zone) above(name string) *cluster {
	prefix, label := split(name, z.Name)
	if i, ok := z.place[label]; ok && prefix != "" && within(name, z.Name) {
		return z.clusters[i]
	}
	return nil
}

// clearRecords removes what the configuration says about names below those of clusters: it
// would hide, or be hidden by, what the state says.
func (z *Zone) clearRecords() error {
	if len(z.clusters) == 0 {
		return nil
	}
	var faults []error
	z.Records = slices.DeleteFunc(z.Records, func(rs RRset) bool {
		c := z.above(rs.Name)
		if c == nil && rs.Delegates(rs.Name) {
			if i, ok := z.place[strings.TrimSuffix(rs.Name, "."+z.Name)]; ok || rs.Name == z.Name {
				c = z.clusters[i]
			}
		}
		if c != nil {
			faults = append(faults, fmt.Errorf("record %s %s is not served. The names below %s are reserved for the records that Quorate generates for a cluster", rs.Name, typeName(rs.Type), c.origin()))
		}
		return c != nil
	})
	return errors.Join(faults...)
}

// clearServers does the same for the addresses of name servers.
func (z *Zone) clearServers() error {
	var faults []error
	for i := range z.NS {
		if c := z.above(z.NS[i].Name); c != nil {
			z.NS[i].Addrs = nil
			faults = append(faults, fmt.Errorf("name server %s gets no address record. The names below %s are reserved for a cluster. Rename the name server", z.NS[i].Name, c.origin()))
		}
	}
	return errors.Join(faults...)
}
