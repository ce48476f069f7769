package daemon

import (
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone/view"
)

// traceDNS explains the answer that this witness gives to a DNS query now, or would give if its DNS
// server were enabled. typ is the record type, such as "A".
func (p *components) traceDNS(name, typ string, client netip.Addr) (*api.DNSTrace, error) {
	s := p.zones.Node.State()
	var t *dnsfailover.Trace
	var err error
	if p.dns != nil {
		t, err = p.dns.Trace(name, typ, client)
	} else {
		t, err = p.zones.View().Trace(name, typ, p.zones.QuorumContactAge(), client)
	}
	if err != nil {
		return nil, err
	}
	out := &api.DNSTrace{
		Question:      t.Question,
		Rcode:         t.Rcode,
		Answer:        t.Answer,
		Authority:     t.Authority,
		ExtendedError: t.ExtendedError,
		DNSIndex:      t.Index,
	}
	for _, st := range t.Steps {
		step := api.DNSTraceStep{Name: st.Name, Zone: st.Zone, Source: view.RecordSource(s, &st)}
		if st.Cluster != "" {
			step.Reason, step.Index = view.RecordReason(s, st.Cluster, st.Role)
		}
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// dnsPropagationFunc returns a function that lists the recent changes of DNS answers, and how long
// after each change the resolvers fetched the new answer. It returns nil if the DNS server is
// disabled.
func (p *components) dnsPropagationFunc() func() []api.DNSPropagation {
	if p.dns == nil {
		return nil
	}
	return func() []api.DNSPropagation {
		out := []api.DNSPropagation{}
		for _, sp := range p.dns.Propagation() {
			change := api.DNSPropagation{
				Name:      sp.Name,
				Index:     sp.Index,
				Time:      sp.At.UTC(),
				TTL:       sp.PreviousTTL,
				Omitted:   sp.OmittedResolvers,
				Resolvers: []api.ResolverFetch{},
			}
			for _, fetch := range sp.Resolvers {
				change.Resolvers = append(change.Resolvers, api.ResolverFetch{
					Resolver: fetch.Resolver.String(),
					After:    fetch.Delay.Seconds(),
				})
			}
			out = append(out, change)
		}
		return out
	}
}

// localResolver lets the synthetic clients of recovery plans query the DNS server of this witness
// without using a socket.
type localResolver struct{ *components }

// Addresses returns the IPv4 and IPv6 addresses with which the DNS server answers a query for name.
func (p localResolver) Addresses(name string) (out []string) {
	for _, typ := range []string{"A", "AAAA"} {
		if t, err := p.dns.Trace(name, typ, netip.Addr{}); err == nil {
			for _, record := range t.Answer {
				// A record has the fields name, TTL, class, type and data.
				if fields := strings.Fields(record); len(fields) == 5 && fields[3] == typ {
					out = append(out, fields[4])
				}
			}
		}
	}
	return out
}

// ForEachChange calls each for every recent change of the answer for name, with the time of the
// change and the TTL of the previous answer.
func (p localResolver) ForEachChange(name string, each func(at time.Time, ttl time.Duration)) {
	for _, sp := range p.dns.Propagation() {
		if strings.EqualFold(sp.Name, name) {
			each(sp.At, time.Duration(sp.PreviousTTL)*time.Second)
		}
	}
}
