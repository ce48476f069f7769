package witness

import (
	"fmt"
	"slices"
	"strings"
)

// Loss is something that a configuration would take from what runs now. Whoever applies it
// confirms that by Name, or nothing of it is applied; see Configure.Confirmed.
type Loss struct {
	Kind string `json:"kind" enum:"cluster,zone,pool,foreign" doc:"what Name is the name of"`
	Name string `json:"name" doc:"the word that confirms it"`
	What string `json:"what" enum:"vote,protection,names" doc:"what is lost"`
	Now  string `json:"now" doc:"what runs there now"`
	Text string `json:"text" doc:"what will happen to it"`
}

// The kinds of what is lost.
const (
	LossVote       = "vote"       // nobody, or a member less, can hold it
	LossProtection = "protection" // losers are not powered off any more, or in fewer ways
	LossNames      = "names"      // DNS names end
)

// Losses returns what services that run now would lose by a configuration, clusters first. It
// looks at nothing else that changes, nor at what [State.Apply] would refuse in any case.
func (s *State) Losses(next *Config) []Loss {
	l := losses{s: s, next: next.Indexed()}
	for name, c := range s.clusters.All() {
		if !c.inUse() {
			continue
		}
		l.kind, l.name, l.now = "cluster", name, c.briefly()
		if spec := l.next.Cluster(name); spec == nil {
			l.removed(c)
		} else {
			l.changed(c, spec)
		}
	}
	l.renamed()
	l.zones()
	l.pools()
	l.foreign()
	return l.found
}

// Unconfirmed returns the names, each once, of what loses something without a word that says so.
func Unconfirmed(found []Loss, confirmed []string) []string {
	var out []string
	said := make(map[string]bool, len(confirmed))
	for _, word := range confirmed {
		said[strings.TrimSuffix(word, ".")] = true
	}
	for _, l := range found {
		if !said[l.Name] {
			said[l.Name], out = true, append(out, l.Name)
		}
	}
	return out
}

// inUse says whether anybody holds a cluster, or could: a member or node is in touch.
func (c *Cluster) inUse() bool {
	if c.Quorum != nil {
		return slices.ContainsFunc(c.Quorum.Nodes, func(n QuorumNode) bool { return n.Session != nil || n.May })
	}
	return c.Holder != "" || c.Guard != nil || len(c.Members) > 0
}

// briefly says who holds a cluster and how many members are in touch.
func (c *Cluster) briefly() string {
	holder, there := c.Holder, len(c.Members)
	if c.Quorum != nil {
		there = 0
		for i := range c.Quorum.Nodes {
			if c.Quorum.Nodes[i].Session != nil {
				there++
			}
		}
	}
	members := fmt.Sprintf("%d of %d members are in touch", there, len(c.Spec.Members))
	if holder == "" {
		return "nobody holds it, " + members
	}
	return fmt.Sprintf("%s holds it with epoch %d, %s", holder, c.Epoch, members)
}

type losses struct {
	s               *State
	next            *Config
	kind, name, now string
	found           []Loss
}

func (l *losses) add(what, format string, args ...any) {
	l.found = append(l.found, Loss{Kind: l.kind, Name: l.name, What: what, Now: l.now, Text: fmt.Sprintf(format, args...)})
}

func (l *losses) removed(c *Cluster) {
	switch {
	case c.Quorum != nil:
		l.add(LossVote, "its nodes are refused, and lose the vote of the quorum device")
	case l.s.HasPrincipals() && c.Spec.Prefix() != (&ClusterSpec{Name: c.Name}).Prefix(): // others stay open: see KeysOf
		l.add(LossVote, "Patroni may not use its keys any more, and stops the primary within seconds: point it elsewhere first")
	default:
		l.add(LossVote, "its leader key is guarded no more: somebody else can take it while %s may still write", c.lastHolder())
	}
	if protects(c.Spec) {
		l.add(LossProtection, "none of its hosts is powered off any more when it loses")
	}
	l.names(c.Spec)
}

// renamed finds databases that run here undeclared, and whose programs have the role of their
// scope: under another name that opens their keys no more.
func (l *losses) renamed() {
	for _, u := range l.s.Undeclared() {
		own := &ClusterSpec{Name: u.Scope}
		for i := range l.next.Clusters {
			c := &l.next.Clusters[i]
			if c.Kind == KindCorosync || c.Name == u.Scope || c.Scope != u.Scope || c.Prefix() != own.Prefix() || !u.keeps(own.Prefix()) || !l.s.needsRole(u.Scope, c.Name) {
				continue
			}
			l.kind, l.name, l.now = "cluster", c.Name, u.Leader+" leads it, and it is not declared"
			l.add(LossVote, "its Patroni has the role cluster:%s, which opens its keys no more, and stops the primary within seconds: name the cluster %s, or grant cluster:%s first", u.Scope, u.Scope, c.Name)
		}
	}
}

// needsRole says whether somebody has the role of one name of a cluster and not that of the other.
func (s *State) needsRole(has, lacks string) bool {
	for _, p := range s.principals.All() {
		if opens(p.Roles, has) && !opens(p.Roles, lacks) {
			return true
		}
	}
	return slices.Contains(s.openClusters, has)
}

func (c *Cluster) lastHolder() string {
	if c.Holder != "" {
		return c.Holder
	}
	return "the last holder"
}

// protects says whether the witnesses power off who loses in a cluster.
func protects(spec *ClusterSpec) bool {
	return spec.Guarded() || spec.Kind == KindCorosync && spec.Fencing != FencingOff
}

func (l *losses) names(spec *ClusterSpec) {
	if spec.Zone != "" {
		l.add(LossNames, "the names below %s.%s end: clients that ask for them find nothing", spec.Name, fqdn(spec.Zone))
	}
}

func (l *losses) changed(c *Cluster, spec *ClusterSpec) {
	for i := range c.Spec.Members {
		old := &c.Spec.Members[i]
		m := spec.Member(old.Name)
		if m == nil {
			if c.inTouch(old) {
				l.add(LossVote, "%s is in touch and would be no member any more: it can neither hold %s nor take it over", old.Name, spec.Name)
			}
			continue
		}
		before, after := levels(l.s.hostSpec[old.Host]), levels(l.next.Host(m.Host))
		if protects(spec) && after < before {
			l.add(LossProtection, "%s can be powered off in %s now, and in %d then", m.Host, Count(before, "way"), after)
		}
	}
	if protects(c.Spec) && !protects(spec) {
		l.add(LossProtection, "none of its hosts is powered off any more when it loses")
	}
	if c.Spec.Zone != "" && (spec.Zone == "" || fqdn(spec.Zone) != fqdn(c.Spec.Zone)) {
		l.names(c.Spec)
	}
}

// inTouch says whether a declared member is there.
func (c *Cluster) inTouch(m *MemberSpec) bool {
	if c.Quorum != nil {
		n := c.Quorum.Node(m.Node)
		return n != nil && n.Session != nil
	}
	return c.MemberNamed(m.Name) != nil
}

// levels counts the ways to power a host off.
func levels(h *Host) int {
	if h == nil {
		return 0
	}
	seen := map[int]bool{}
	for _, f := range h.Fence {
		seen[f.Level] = true
	}
	return len(seen)
}

func (l *losses) zones() {
	for i := range l.s.Config.Zones {
		z := &l.s.Config.Zones[i]
		at := slices.IndexFunc(l.next.Zones, func(n ZoneSpec) bool { return fqdn(n.Name) == fqdn(z.Name) })
		n := recordLines(z.Records)
		l.kind, l.name, l.now = "zone", strings.TrimSuffix(z.Name, "."), "it has "+Count(n, "line")+" of static records"
		written := l.s.Written(z.Name) != ""
		if written {
			l.now += ", and records that programs wrote"
		}
		signed := slices.ContainsFunc(l.s.zoneKeys, func(k ZoneKey) bool { return k.Zone == fqdn(z.Name) })
		if signed {
			l.now += ", and is signed"
		}
		switch {
		case at < 0 && (n > 0 || written || signed):
			l.add(LossNames, "the witnesses answer for %s no more", fqdn(z.Name))
		case at >= 0 && n > 0 && recordLines(l.next.Zones[at].Records) == 0:
			l.add(LossNames, "all of its static records end: `witnessctl dns export %s` prints them", z.Name)
		case at >= 0 && z.Records != l.next.Zones[at].Records:
			kept, _ := recordSets(z.Name, l.next.Zones[at].Records)
			_, gone := recordSets(z.Name, z.Records)
			if gone = slices.DeleteFunc(gone, func(set string) bool { return kept[set] }); len(gone) > 0 {
				l.add(LossNames, "these records end: %s", some(gone, 5))
			}
		}
	}
}

// recordSets returns name and type of what static records answer, as "www A", each once and in
// the order of the text. It need not understand them: the DNS server has checked each.
func recordSets(zone, records string) (known map[string]bool, sets []string) {
	known = map[string]bool{}
	owner, depth, zone := "", 0, "."+strings.ToLower(fqdn(zone))
	for line := range strings.Lines(records) {
		var text string
		for i, part := range strings.Split(line, `"`) {
			if i%2 == 0 { // what is quoted may hold anything
				text += part
			}
		}
		text, _, _ = strings.Cut(text, ";")
		f, inside := strings.Fields(strings.ReplaceAll(text, "(", " ")), depth > 0
		depth += strings.Count(text, "(") - strings.Count(text, ")")
		if inside || len(f) == 0 || f[0][0] == '$' {
			continue
		}
		if text[0] != ' ' && text[0] != '\t' {
			owner, f = strings.TrimSuffix(strings.ToLower(f[0]), zone), f[1:]
			if "."+owner == zone {
				owner = "@"
			}
		}
		for len(f) > 0 && (f[0][0] >= '0' && f[0][0] <= '9' || strings.EqualFold(f[0], "IN")) { // TTL and class
			f = f[1:]
		}
		if len(f) > 0 {
			if set := owner + " " + strings.ToUpper(f[0]); !known[set] {
				known[set], sets = true, append(sets, set)
			}
		}
	}
	return known, sets
}

func recordLines(records string) int {
	n := 0
	for line := range strings.Lines(records) {
		if line = strings.TrimSpace(line); line != "" && line[0] != ';' {
			n++
		}
	}
	return n
}

func (l *losses) pools() {
	owners := make(map[string]string, len(l.next.Pools))
	for i := range l.next.Pools {
		owners[l.next.Pools[i].Name] = l.next.Pools[i].owner()
	}
	for name, p := range l.s.pools.All() {
		if len(p.Chosen) == 0 || owners[name] == p.Spec.owner() {
			continue
		}
		l.kind, l.name, l.now = "pool", name, "it answers "+strings.Join(p.Chosen, ", ")
		l.add(LossNames, "%s ends: clients that ask for it find nothing", p.Spec.owner())
	}
}

// owner returns the name that a pool answers for.
func (p *PoolSpec) owner() string {
	record := p.Record
	if record == "" {
		record = p.Name
	}
	if record == "@" {
		return fqdn(p.Zone)
	}
	return strings.ToLower(record) + "." + fqdn(p.Zone)
}

func (l *losses) foreign() {
	for name, f := range l.s.foreign.All() {
		if len(f.Values) == 0 || slices.ContainsFunc(l.next.Foreign, func(n ForeignSpec) bool { return n.Name == name }) {
			continue
		}
		l.kind, l.name, l.now = "foreign", name, "it is "+strings.Join(f.Values, ", ")
		l.add(LossNames, "it stays as it is for ever, whoever holds %s", f.Spec.Cluster+f.Spec.Pool)
	}
}
