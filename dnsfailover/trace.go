package dnsfailover

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Trace tells how an answer comes about.
type Trace struct {
	Index         uint64      `json:"index" doc:"Raft log index of the last change to any DNS response"`
	Question      string      `json:"question"`
	Rcode         string      `json:"rcode"`
	Answer        []string    `json:"answer"`
	Authority     []string    `json:"authority"`
	ExtendedError string      `json:"notice,omitempty" doc:"extended DNS error in the response (RFC 8914)"`
	Steps         []TraceStep `json:"steps" doc:"one step for each name that was looked up, including CNAME targets"`
}

// TraceStep is what one name on the way to an answer is.
type TraceStep struct {
	Name   string `json:"name"`
	Zone   string `json:"zone,omitempty"`
	Source string `json:"how"`
	// Of names that follow the state:
	Cluster       string `json:"cluster,omitempty" doc:"database cluster or pool that determines the value of the record"`
	Role          string `json:"role,omitempty"`
	Epoch         uint64 `json:"epoch,omitempty" doc:"epoch (promotion counter) of the cluster. For a pool, the Raft log index at which its targets were chosen"`
	Reason        string `json:"why,omitempty" doc:"decision that led to the current value of the record"`
	DecisionIndex uint64 `json:"entry,omitempty" doc:"Raft log index of the decision"`
	// Static is the set that a static answer was made from; nil for others.
	Static *RRset `json:"-"`
}

// Trace explains the answer to a question, as a node would give it that had contact with a
// quorum some time ago, to one client. It returns an error for a type that there is not. It reads
// the whole view; a server has done so: see [Server.Trace].
func (v *View) Trace(name, typ string, age time.Duration, client netip.Addr) (*Trace, error) {
	return v.unsigned().trace(name, typ, age, client)
}

// unsigned is the index of a view without signatures: they take their time, and what they say is no news.
func (v *View) unsigned() *index {
	plain := View{Index: v.Index, Zones: append([]Zone(nil), v.Zones...)}
	for i := range plain.Zones {
		plain.Zones[i].Keys = nil
	}
	ix, _ := compile(&plain, nil) // faults are reported when a view is published
	return ix
}

// Trace explains the answer that the server gives now to one client. It returns an error for a type that
// there is not, and as long as the server has no view.
func (s *Server) Trace(name, typ string, client netip.Addr) (*Trace, error) {
	p := s.current.Load()
	if p == nil {
		return nil, errors.New("the DNS server has not loaded its zone data yet")
	}
	return p.ix.trace(name, typ, s.cfg.Source.QuorumContactAge(), client)
}

func (ix *index) trace(name, typ string, age time.Duration, client netip.Addr) (*Trace, error) {
	qtype, known := dns.StringToType[strings.ToUpper(typ)]
	if !known {
		if _, err := fmt.Sscanf(strings.ToUpper(typ), "TYPE%d", &qtype); err != nil {
			return nil, fmt.Errorf("unknown record type %q", typ)
		}
	}
	if _, ok := dns.IsDomainName(name); !ok || name == "" {
		return nil, errors.New("the name is not a valid domain name")
	}
	q := dns.Question{Name: dns.Fqdn(name), Qtype: qtype, Qclass: dns.ClassINET}
	a := resolveFor(ix, age, q, false, client)
	t := &Trace{Index: ix.view.Index, Question: q.Name + " " + typeName(qtype), Rcode: dns.RcodeToString[a.rcode], Answer: lines(a.answer), Authority: lines(a.authority)}
	if a.ede != nil {
		t.ExtendedError = fmt.Sprintf("%d (%s) %s", a.ede.code, dns.ExtendedErrorCodeToString[a.ede.code], a.ede.text)
	}
	if a.silent {
		t.ExtendedError += " (no response is sent over UDP)"
	}
	t.Steps = append(t.Steps, ix.step(q.Name, qtype))
	for _, rr := range a.answer {
		if alias, ok := rr.(*dns.CNAME); ok && qtype != dns.TypeCNAME {
			t.Steps = append(t.Steps, ix.step(alias.Target, qtype))
		}
	}
	return t, nil
}

func lines(rrs []dns.RR) []string {
	out := []string{}
	for _, rr := range rrs {
		out = append(out, strings.ReplaceAll(rr.String(), "\t", " "))
	}
	return out
}

// step says what a name is, and where its records of a type come from.
func (ix *index) step(owner string, qtype uint16) TraceStep {
	name := fqdn(owner)
	z := ix.zoneOf(name)
	if z == nil {
		return TraceStep{Name: owner, Source: "not in any zone that the witnesses serve"}
	}
	st := TraceStep{Name: owner, Zone: z.apex}
	if exit := z.exit(name); exit != nil && !(exit.cut && exit.name == name && qtype == dns.TypeDS) {
		st.Source = exit.name + " is delegated to other name servers"
		if !exit.cut {
			st.Source = exit.name + " has a DNAME record, so the lookup continues below its target"
		}
		return st
	}
	n, ok := z.lookup(name)
	if !ok {
		st.Source = "the name does not exist"
		return st
	}
	from := ""
	if n.name != name {
		from = "matches the wildcard " + n.name + ", "
	}
	s := n.find(qtype)
	if qtype == dns.TypeANY {
		s = n.any()
	}
	if s == nil {
		s = n.find(dns.TypeCNAME)
	}
	rs := z.declared(n.name, s)
	switch {
	case s == nil:
		st.Source = from + "the name exists but has no record of this type"
	case rs == nil && !slices.Contains([]uint16{dns.TypeSOA, dns.TypeNS, dns.TypeA, dns.TypeAAAA}, s.typ):
		st.Source = from + "generated for DNSSEC"
	case rs == nil:
		st.Source = from + "generated from the zone configuration"
	case !rs.Managed:
		st.Source, st.Static = from+"a static record from the configuration", rs
	default:
		st.Source = fmt.Sprintf("%stracks the %s of cluster %s", from, rs.Role, rs.Cluster)
		switch rs.Role {
		case rolePool:
			st.Source = from + "tracks pool " + rs.Cluster
		case roleMember:
			st.Source = from + "tracks a member of cluster " + rs.Cluster
		}
		st.Cluster, st.Role, st.Epoch = rs.Cluster, rs.Role, rs.Epoch
	}
	return st
}

// declared returns the set of the view that an indexed one was made from.
func (z *zoneIndex) declared(name string, s *set) *RRset {
	sets := z.spec.Records
	if c := z.spec.above(name); c != nil {
		sets, _ = c.sets()
	}
	for i := range sets {
		if rs := &sets[i]; s != nil && rs.Type == s.typ && fqdn(rs.Name) == name {
			return rs
		}
	}
	return nil
}
