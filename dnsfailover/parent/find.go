package parent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/miekg/dns"
)

// findParentServers looks up every address of every name server of the parent of zone. It returns
// an error if a name server has no address, or if there are more than maxServers names or
// addresses. These servers are queried for the zone's DS records if no servers are configured.
func (a *Client) findParentServers(ctx context.Context, zone string) ([]server, error) {
	resolvers, err := a.Resolvers()
	if err != nil || len(resolvers) == 0 {
		return nil, errors.Join(errors.New("this witness has no DNS resolver. "+
			"Configure a resolver, or list the parent zone's name servers in the setting `parent_servers`"), err)
	}
	names, err := a.lookUpParentNS(ctx, resolvers, zone)
	if err != nil {
		return nil, err
	}
	if len(names) > maxServers {
		return nil, fmt.Errorf("the parent zone has %d name servers, but the witnesses query at most %d. Set "+
			"`parent_servers` to a shorter list of these servers", len(names), maxServers)
	}
	var out []server
	for _, name := range names {
		countBefore := len(out)
		for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA} {
			reply, err := a.queryResolvers(ctx, resolvers, name, typ)
			if err != nil {
				return nil, err
			}
			for _, rr := range reply.Answer {
				switch rr := rr.(type) {
				case *dns.A:
					out = append(out, server{name: name, address: net.JoinHostPort(rr.A.String(), "53")})
				case *dns.AAAA:
					out = append(out, server{name: name, address: net.JoinHostPort(rr.AAAA.String(), "53")})
				}
			}
		}
		if len(out) == countBefore {
			return nil, fmt.Errorf("the resolvers returned no address for the name server %s", name)
		}
	}
	if len(out) > maxServers {
		return nil, fmt.Errorf("the parent zone has %d name server addresses, but the witnesses query at most %d. "+
			"Set `parent_servers` to a shorter list of these servers", len(out), maxServers)
	}
	return out, nil
}

// lookUpParentNS returns the sorted name servers of the closest zone above zone. It removes one
// label at a time until it finds NS records, because not every name is the apex of a zone.
func (a *Client) lookUpParentNS(ctx context.Context, resolvers []string, zone string) ([]string, error) {
	for ancestor := zone; ancestor != "."; {
		next, end := dns.NextLabel(ancestor, 0)
		if ancestor = ancestor[next:]; end || ancestor == "" {
			ancestor = "."
		}
		reply, err := a.queryResolvers(ctx, resolvers, ancestor, dns.TypeNS)
		if err != nil {
			return nil, err
		}
		var out []string
		for _, rr := range reply.Answer {
			if ns, ok := rr.(*dns.NS); ok && dns.CanonicalName(ns.Hdr.Name) == ancestor {
				out = append(out, dns.CanonicalName(ns.Ns))
			}
		}
		if len(out) > 0 {
			slices.Sort(out)
			return out, nil
		}
	}
	return nil, errors.New("the resolvers returned no NS records for any parent domain. List the parent zone's name " +
		"servers in the setting `parent_servers`")
}

// queryResolvers sends a recursive query to each resolver in turn, and returns the first reply with
// the code NOERROR or NXDOMAIN. If there is no such reply, it returns the errors of all resolvers.
func (a *Client) queryResolvers(ctx context.Context, resolvers []string, name string, typ uint16) (*dns.Msg, error) {
	var errs []error
	for _, address := range resolvers {
		reply, err := a.exchange(ctx, address, name, typ, true)
		if err == nil && (reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError) {
			return reply, nil
		}
		if err == nil {
			err = fmt.Errorf("the resolver returned %s", dns.RcodeToString[reply.Rcode])
		}
		errs = append(errs,
			fmt.Errorf("resolver %s cannot look up %s %s: %w", address, name, dns.TypeToString[typ], err))
	}
	return nil, errors.Join(errs...)
}
