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

// Trace explains how the answer to a question is derived.
type Trace struct {
	Index         uint64      `json:"index" doc:"Raft log index of the last change to any DNS response"`
	Question      string      `json:"question"`
	Rcode         string      `json:"rcode"`
	Answer        []string    `json:"answer"`
	Authority     []string    `json:"authority"`
	ExtendedError string      `json:"notice,omitempty" doc:"extended DNS error in the response (RFC 8914)"`
	Steps         []TraceStep `json:"steps" doc:"how the answer was found, with one entry for each name that was looked up, including CNAME targets"`
}

// TraceStep explains one name that was looked up for an answer.
type TraceStep struct {
	Name   string `json:"name"`
	Zone   string `json:"zone,omitempty"`
	Source string `json:"how"`
	// The next five fields are set only for the names of clusters and pools.
	Cluster       string `json:"cluster,omitempty" doc:"database cluster or pool that determines the value of the record"`
	Role          string `json:"role,omitempty"`
	Epoch         uint64 `json:"epoch,omitempty" doc:"version number of the record: the epoch (promotion counter) for a cluster, or a Raft log index for a DNS pool"`
	Reason        string `json:"why,omitempty" doc:"reason why the witnesses gave the record its current value"`
	DecisionIndex uint64 `json:"entry,omitempty" doc:"Raft log index at which the record's value was chosen"`
	// Static is the configured set from which the answer was made, or nil if the answer is not
	// static.
	Static *RRset `json:"-"`
}

// Trace explains the answer that client would get from a witness whose last quorum contact was age
// ago. It returns an error for an unknown type or an invalid name. It compiles the whole view on
// each call, which [Server.Trace] avoids.
func (v *View) Trace(name, typ string, age time.Duration, client netip.Addr) (*Trace, error) {
	return v.compileUnsigned().traceQuery(name, typ, age, client)
}

// compileUnsigned compiles the view without DNSSEC, for callers that only inspect its names.
// Signing would be slow, and would add no information.
func (v *View) compileUnsigned() *index {
	unsigned := View{Index: v.Index, Zones: append([]Zone(nil), v.Zones...)}
	for i := range unsigned.Zones {
		unsigned.Zones[i].Keys = nil
	}
	ix, _ := compile(&unsigned, nil) // Errors are reported when the view is published.
	return ix
}

// Trace explains the answer that the server currently gives to client. It returns an error for an
// unknown type or an invalid name, or if the server has no view yet.
func (s *Server) Trace(name, typ string, client netip.Addr) (*Trace, error) {
	p := s.current.Load()
	if p == nil {
		return nil, errors.New("the DNS server has not loaded its zone data yet")
	}
	return p.ix.traceQuery(name, typ, s.cfg.Source.QuorumContactAge(), client)
}

// traceQuery resolves a question, and returns the answer with one step for the queried name and one
// for each CNAME target. The type is a mnemonic or TYPEnnn, and age is the time since the last
// quorum contact.
func (ix *index) traceQuery(name, typ string, age time.Duration, client netip.Addr) (*Trace, error) {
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
	t := &Trace{
		Index:     ix.view.Index,
		Question:  q.Name + " " + typeName(qtype),
		Rcode:     dns.RcodeToString[a.rcode],
		Answer:    formatLines(a.answer),
		Authority: formatLines(a.authority),
	}
	if a.ede != nil {
		t.ExtendedError = fmt.Sprintf("extended DNS error %d (%s): %s",
			a.ede.code, dns.ExtendedErrorCodeToString[a.ede.code], a.ede.text)
	}
	if a.dropOverUDP {
		t.ExtendedError += ". Because of `when_stale: drop`, the witness ignores UDP queries and sends this " +
			"response only over TCP"
	}
	t.Steps = append(t.Steps, ix.traceName(q.Name, qtype))
	for _, rr := range a.answer {
		if alias, ok := rr.(*dns.CNAME); ok && qtype != dns.TypeCNAME {
			t.Steps = append(t.Steps, ix.traceName(alias.Target, qtype))
		}
	}
	return t, nil
}

// formatLines returns each record as one line of text without tabs. The result is never nil.
func formatLines(rrs []dns.RR) []string {
	out := []string{}
	for _, rr := range rrs {
		out = append(out, strings.ReplaceAll(rr.String(), "\t", " "))
	}
	return out
}

// traceName explains where the records of type qtype at owner come from, or why there are none.
func (ix *index) traceName(owner string, qtype uint16) TraceStep {
	name := fqdn(owner)
	z := ix.zoneOf(name)
	if z == nil {
		return TraceStep{Name: owner, Source: "not in any zone that the witnesses serve"}
	}
	step := TraceStep{Name: owner, Zone: z.apex}
	if redirect := z.findRedirect(name); redirect != nil {
		// The DS records of a delegation belong to the parent zone, so they are traced below.
		isDSAtZoneCut := redirect.isZoneCut && redirect.name == name && qtype == dns.TypeDS
		if !redirect.isZoneCut {
			step.Source = redirect.name + " has a DNAME record, which redirects all names below it to another domain"
			return step
		}
		if !isDSAtZoneCut {
			step.Source = redirect.name + " is delegated to other name servers"
			return step
		}
	}
	n, ok := z.matchName(name)
	if !ok {
		step.Source = "the name does not exist"
		return step
	}
	wildcardNote := ""
	if n.name != name {
		wildcardNote = "matches the wildcard " + n.name + ", "
	}
	s := n.findSet(qtype)
	if qtype == dns.TypeANY {
		s = n.setForANY()
	}
	if s == nil {
		s = n.findSet(dns.TypeCNAME)
	}
	rs := z.findSourceSet(n.name, s)
	switch {
	case s == nil:
		step.Source = wildcardNote + "the name exists but has no record of this type"
	case rs == nil && !slices.Contains([]uint16{dns.TypeSOA, dns.TypeNS, dns.TypeA, dns.TypeAAAA}, s.typ):
		step.Source = wildcardNote + "generated for DNSSEC"
	case rs == nil:
		step.Source = wildcardNote + "generated from the zone configuration"
	case !rs.Managed:
		step.Source, step.Static = wildcardNote+"a static record from the configuration", rs
	default:
		step.Source = fmt.Sprintf("%stracks the %s of cluster %s", wildcardNote, rs.Role, rs.Cluster)
		switch rs.Role {
		case rolePool:
			step.Source = wildcardNote + "tracks pool " + rs.Cluster
		case roleMember:
			step.Source = wildcardNote + "tracks a member of cluster " + rs.Cluster
		}
		step.Cluster = rs.Cluster
		step.Role = rs.Role
		step.Epoch = rs.Epoch
	}
	return step
}

// findSourceSet returns the view's RRset from which the compiled set s at name was made. It returns
// nil if s is nil, or if s was generated from the zone configuration or for DNSSEC.
func (z *zoneIndex) findSourceSet(name string, s *recordSet) *RRset {
	sets := z.spec.Records
	if c := z.spec.enclosingCluster(name); c != nil {
		sets, _ = c.buildSets()
	}
	for i := range sets {
		if rs := &sets[i]; s != nil && rs.Type == s.typ && fqdn(rs.Name) == name {
			return rs
		}
	}
	return nil
}
