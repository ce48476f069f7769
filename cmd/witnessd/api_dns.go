package main

import (
	"net/netip"

	"quorate/dnsfailover"
	"quorate/witness/httpapi"
	"quorate/witness/zone/view"
)

// trace explains the answer that this witness gives now, or would give if it served DNS.
func (p *parts) trace(name, typ string, client netip.Addr) (*httpapi.Trace, error) {
	s := p.zones.Node.State()
	explain := func() (*dnsfailover.Trace, error) {
		return p.zones.View().Trace(name, typ, p.zones.Contact(), client)
	}
	if p.dns != nil {
		explain = func() (*dnsfailover.Trace, error) { return p.dns.Trace(name, typ, client) }
	}
	t, err := explain()
	if err != nil {
		return nil, err
	}
	out := &httpapi.Trace{Question: t.Question, Rcode: t.Rcode, Answer: t.Answer, Authority: t.Authority, Notice: t.Notice, View: t.Index}
	for _, st := range t.Steps {
		step := httpapi.TraceStep{Name: st.Name, Zone: st.Zone, How: view.How(s, &st)}
		if st.Cluster != "" {
			step.Why, step.Entry = view.Why(s, st.Cluster, st.Role)
		}
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// propagation returns what the API shows of how changes spread; nil without a DNS server.
func (p *parts) propagation() func() []httpapi.Spread {
	if p.dns == nil {
		return nil
	}
	return func() []httpapi.Spread {
		out := []httpapi.Spread{}
		for _, sp := range p.dns.Propagation() {
			change := httpapi.Spread{Name: sp.Name, Index: sp.Index, Wall: sp.At.UnixMilli(), TTL: sp.TTL, More: sp.More, Resolvers: []httpapi.Fetch{}}
			for _, fetch := range sp.Resolvers {
				change.Resolvers = append(change.Resolvers, httpapi.Fetch{Resolver: fetch.Resolver.String(), After: fetch.After.Seconds()})
			}
			out = append(out, change)
		}
		return out
	}
}
