package daemon

import (
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone/view"
)

// trace explains the answer that this witness gives now, or would give if it served DNS.
func (p *parts) trace(name, typ string, client netip.Addr) (*api.DNSTrace, error) {
	s := p.zones.Node.State()
	explain := func() (*dnsfailover.Trace, error) {
		return p.zones.View().Trace(name, typ, p.zones.QuorumContactAge(), client)
	}
	if p.dns != nil {
		explain = func() (*dnsfailover.Trace, error) { return p.dns.Trace(name, typ, client) }
	}
	t, err := explain()
	if err != nil {
		return nil, err
	}
	out := &api.DNSTrace{Question: t.Question, Rcode: t.Rcode, Answer: t.Answer, Authority: t.Authority, ExtendedError: t.ExtendedError, DNSIndex: t.Index}
	for _, st := range t.Steps {
		step := api.DNSTraceStep{Name: st.Name, Zone: st.Zone, Source: view.RecordSource(s, &st)}
		if st.Cluster != "" {
			step.Reason, step.Index = view.RecordReason(s, st.Cluster, st.Role)
		}
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// propagation returns what the API shows of how changes spread; nil without a DNS server.
func (p *parts) propagation() func() []api.DNSPropagation {
	if p.dns == nil {
		return nil
	}
	return func() []api.DNSPropagation {
		out := []api.DNSPropagation{}
		for _, sp := range p.dns.Propagation() {
			change := api.DNSPropagation{Name: sp.Name, Index: sp.Index, Time: sp.At.UTC(), TTL: sp.PreviousTTL, Omitted: sp.OmittedResolvers, Resolvers: []api.ResolverFetch{}}
			for _, fetch := range sp.Resolvers {
				change.Resolvers = append(change.Resolvers, api.ResolverFetch{Resolver: fetch.Resolver.String(), After: fetch.Delay.Seconds()})
			}
			out = append(out, change)
		}
		return out
	}
}

// ownNames lets synthetic clients ask the DNS server of this witness, without a socket.
type ownNames struct{ *parts }

func (p ownNames) Addresses(name string) (out []string) {
	for _, typ := range []string{"A", "AAAA"} {
		if t, err := p.dns.Trace(name, typ, netip.Addr{}); err == nil {
			for _, record := range t.Answer {
				if fields := strings.Fields(record); len(fields) == 5 && fields[3] == typ {
					out = append(out, fields[4])
				}
			}
		}
	}
	return out
}

func (p ownNames) ForEachChange(name string, each func(at time.Time, ttl time.Duration)) {
	for _, sp := range p.dns.Propagation() {
		if strings.EqualFold(sp.Name, name) {
			each(sp.At, time.Duration(sp.PreviousTTL)*time.Second)
		}
	}
}
