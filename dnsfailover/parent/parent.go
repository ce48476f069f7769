// Package parent checks whether a parent zone has published or removed the DS records of a child
// zone.
//
// A DNSSEC key may be retired only after every name server of the parent zone serves the DS record
// of its successor (RFC 7583 section 3.3.2). The replies are not validated with DNSSEC. They are
// compared with a key that is already known.
package parent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/panics"
)

// Client finds the name servers of a parent zone and queries them over TCP.
type Client struct {
	// Resolvers returns the ip:port addresses of the recursive resolvers that are used to find the
	// name servers of a parent zone.
	Resolvers func() ([]string, error)
	// Dial opens a connection, like net.Dialer.DialContext.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Response summarizes the replies of all name servers of a parent zone.
type Response struct {
	Servers []string      // Servers lists the queried servers by name.
	TTL     time.Duration // TTL is the longest TTL of a DS record, for any key.
	HasDS   bool          // HasDS is true if any server has a DS record, for any key.
}

const (
	queryTimeout = 5 * time.Second // This limit applies to each query.
	// maxServers limits the number of queries that a parent zone can cause.
	maxServers = 64
)

// SystemResolvers returns the ip:port addresses of the resolvers in /etc/resolv.conf. They are used
// to find the name servers of a parent zone, and by DNS checks that configure no resolvers.
func SystemResolvers() ([]string, error) {
	conf, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil {
		return nil, err
	}
	var out []string
	for _, server := range conf.Servers {
		out = append(out, net.JoinHostPort(server, conf.Port))
	}
	return out, nil
}

// CheckDSPublished returns a nil error if every name server of the parent of zone has a DS record
// that matchesKey accepts. Otherwise the error describes each server that did not confirm this.
// servers holds the addresses of the parent's name servers, as ip or ip:port. If servers is empty,
// the addresses are looked up.
func (a *Client) CheckDSPublished(
	ctx context.Context, zone string, servers []string, matchesKey func(*dns.DS) bool,
) (Response, error) {
	return a.checkAllServers(ctx, zone, servers, func(reply *dns.Msg, records []*dns.DS) error {
		switch {
		case reply.Rcode != dns.RcodeSuccess:
			return fmt.Errorf("the server returned %s", dns.RcodeToString[reply.Rcode])
		case len(records) == 0:
			return errors.New("the server has no DS record for the zone")
		case !slices.ContainsFunc(records, matchesKey):
			return fmt.Errorf("the server has no DS record for the expected DNSSEC key. "+
				"It has DS records only for other keys: %s", formatKeyTags(records))
		}
		return nil
	})
}

// CheckDSRemoved returns a nil error if every name server of the parent of zone reports that zone
// has no DS record. Otherwise the error describes each server that did not confirm this. servers
// has the same meaning as in [Client.CheckDSPublished]. When DNSSEC is disabled, the zone must stay
// signed until the DS records are gone, because validating resolvers would otherwise reject its
// answers.
func (a *Client) CheckDSRemoved(ctx context.Context, zone string, servers []string) (Response, error) {
	return a.checkAllServers(ctx, zone, servers, func(reply *dns.Msg, records []*dns.DS) error {
		switch {
		case len(records) > 0:
			return fmt.Errorf("the server still has DS records for these key tags: %s", formatKeyTags(records))
		case reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError:
			return fmt.Errorf("the server returned %s", dns.RcodeToString[reply.Rcode])
		}
		// A name server of the child zone has no DS record either, so its denial proves nothing. A
		// denial from the parent zone contains the SOA record of the parent (RFC 2308 section 3).
		isParentSOA := func(rr dns.RR) bool {
			owner := dns.CanonicalName(rr.Header().Name)
			child := dns.CanonicalName(zone)
			return rr.Header().Rrtype == dns.TypeSOA && owner != child && dns.IsSubDomain(owner, child)
		}
		if !slices.ContainsFunc(reply.Ns, isParentSOA) {
			return errors.New("the server is not authoritative for the parent zone")
		}
		return nil
	})
}

func formatKeyTags(records []*dns.DS) string {
	out := make([]string, len(records))
	for i, ds := range records {
		out[i] = fmt.Sprint(ds.KeyTag)
	}
	return strings.Join(out, ", ")
}

// replyCheck returns an error if the reply of a server, which contains the given DS records, is not
// the expected one.
type replyCheck func(reply *dns.Msg, records []*dns.DS) error

// checkAllServers queries all name servers of the parent of zone concurrently for the DS records of
// zone, and applies check to each reply. If servers is empty, it looks the name servers up first.
func (a *Client) checkAllServers(
	ctx context.Context, zone string, servers []string, check replyCheck,
) (Response, error) {
	zone = dns.CanonicalName(zone)
	targets := make([]server, len(servers))
	for i, address := range servers {
		if _, err := netip.ParseAddr(address); err == nil {
			address = net.JoinHostPort(address, "53")
		}
		targets[i] = server{name: address, address: address}
	}
	if len(servers) == 0 {
		var err error
		if targets, err = a.findParentServers(ctx, zone); err != nil {
			return Response{}, fmt.Errorf("cannot query the parent name servers of %s: %w", zone, err)
		}
	}
	var wg panics.Group
	for i := range targets {
		wg.Go(func() { targets[i].queryDS(ctx, a, zone, check) })
	}
	wg.Wait()
	return summarizeResults(targets)
}

// server holds one address of a name server and the result of the DS query to that address.
type server struct {
	name, address string
	// ttl is the longest TTL of the DS records, in seconds.
	ttl   uint32
	hasDS bool
	err   error // err is nil if the reply was the expected one.
}

// summarizeResults combines the results of the queried addresses into a Response, and joins their
// errors.
func summarizeResults(targets []server) (Response, error) {
	var out Response
	var errs []error
	for _, s := range targets {
		out.TTL = max(out.TTL, time.Duration(s.ttl)*time.Second)
		out.HasDS = out.HasDS || s.hasDS
		// Many machines have no IPv6. An address without a route is therefore ignored if the same
		// name server gave the expected reply at another address.
		confirmsSameServer := func(other server) bool { return other.name == s.name && other.err == nil }
		if isNoRouteError(s.err) && slices.ContainsFunc(targets, confirmsSameServer) {
			continue
		}
		if s.err != nil {
			errs = append(errs, fmt.Errorf("parent name server %s (%s): %w", s.name, s.address, s.err))
		}
		out.Servers = append(out.Servers, s.name)
	}
	out.Servers = slices.Compact(out.Servers)
	return out, errors.Join(errs...)
}

// isNoRouteError reports whether err means that this machine has no route to an address, or cannot
// use its address family.
func isNoRouteError(err error) bool {
	return errors.Is(err, syscall.ENETUNREACH) ||
		errors.Is(err, syscall.EAFNOSUPPORT) ||
		errors.Is(err, syscall.EADDRNOTAVAIL)
}

// queryDS queries the server for the DS records of zone, applies check to the reply, and stores the
// result in s. An answer or a denial counts only if it is authoritative.
func (s *server) queryDS(ctx context.Context, client *Client, zone string, check replyCheck) {
	reply, err := client.exchange(ctx, s.address, zone, dns.TypeDS, false)
	switch {
	case err != nil:
		s.err = err
		return
	case !reply.Authoritative && (reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError):
		s.err = errors.New("the server is not authoritative for the parent zone")
		return
	}
	var records []*dns.DS
	for _, rr := range reply.Answer {
		if ds, ok := rr.(*dns.DS); ok && dns.CanonicalName(ds.Hdr.Name) == zone {
			s.ttl = max(s.ttl, ds.Hdr.Ttl)
			records = append(records, ds)
		}
	}
	s.hasDS = len(records) > 0
	s.err = check(reply, records)
}

// exchange sends one query and returns the reply. It uses TCP, which is harder to forge than UDP.
func (a *Client) exchange(ctx context.Context, address, name string, typ uint16, recurse bool) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := a.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	m := new(dns.Msg).SetQuestion(name, typ)
	m.RecursionDesired = recurse
	reply, _, err := (&dns.Client{Net: "tcp", Timeout: queryTimeout}).ExchangeWithConnContext(ctx, m,
		&dns.Conn{Conn: conn})
	return reply, err
}
