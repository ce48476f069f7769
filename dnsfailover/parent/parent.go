// Package parent asks the parent of a zone whether it names a new key, or none any more.
//
// A key may only go when the DS record of its successor stands in the parent zone, at every one
// of its name servers (RFC 7583 section 3.3.2). The answers are looked at as they are, without
// DNSSEC: they are compared to a key that is known.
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

// Client finds name servers and asks them, over TCP.
type Client struct {
	// Resolvers returns the ip:port of resolvers that find the name servers of a parent zone.
	Resolvers func() ([]string, error)
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
}

// Response is what all name servers of a parent zone say.
type Response struct {
	Servers []string      // each that was asked
	TTL     time.Duration // the longest that a DS record was seen with, whatever it names
	HasDS   bool          // at least one of them has a DS record, whatever it names
}

const (
	askTime = 5 * time.Second // for one question
	// maxServers bounds what a parent zone can make us ask.
	maxServers = 64
)

// SystemResolvers returns the resolvers of this machine.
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

// CheckDSPublished returns nil if every name server of the parent of a zone has a DS record that ours
// accepts, and else why it does not know that. servers are their addresses, ip or ip:port; without
// any they are looked up.
func (a *Client) CheckDSPublished(ctx context.Context, zone string, servers []string, ours func(*dns.DS) bool) (Response, error) {
	return a.all(ctx, zone, servers, func(reply *dns.Msg, records []*dns.DS) error {
		switch {
		case reply.Rcode != dns.RcodeSuccess:
			return fmt.Errorf("the server returned %s", dns.RcodeToString[reply.Rcode])
		case len(records) == 0:
			return errors.New("the server has no DS record for the zone")
		case !slices.ContainsFunc(records, ours):
			return fmt.Errorf("the server has DS records only for other keys: %s", tags(records))
		}
		return nil
	})
}

// CheckDSRemoved returns nil if every name server of the parent of a zone says that there is no DS record for
// it, and else why it does not know that.
func (a *Client) CheckDSRemoved(ctx context.Context, zone string, servers []string) (Response, error) {
	return a.all(ctx, zone, servers, func(reply *dns.Msg, records []*dns.DS) error {
		switch {
		case len(records) > 0:
			return fmt.Errorf("the server still has DS records: %s", tags(records))
		case reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError:
			return fmt.Errorf("the server returned %s", dns.RcodeToString[reply.Rcode])
		}
		// A server of the zone itself has no DS record either. Who denies one for the parent zone shows
		// the SOA record of that (RFC 2308 section 3).
		above := func(rr dns.RR) bool {
			name := dns.CanonicalName(rr.Header().Name)
			return rr.Header().Rrtype == dns.TypeSOA && name != dns.CanonicalName(zone) && dns.IsSubDomain(name, dns.CanonicalName(zone))
		}
		if !slices.ContainsFunc(reply.Ns, above) {
			return errors.New("the server is not authoritative for the parent zone")
		}
		return nil
	})
}

func tags(records []*dns.DS) string {
	out := make([]string, len(records))
	for i, ds := range records {
		out[i] = fmt.Sprint(ds.KeyTag)
	}
	return strings.Join(out, ", ")
}

// verdict says why the reply of a server is not what is waited for; nil = it is.
type verdict func(reply *dns.Msg, records []*dns.DS) error

// all asks every name server of the parent of a zone.
func (a *Client) all(ctx context.Context, zone string, servers []string, judged verdict) (Response, error) {
	zone = dns.CanonicalName(zone)
	asked := make([]server, len(servers))
	for i, address := range servers {
		if _, err := netip.ParseAddr(address); err == nil {
			address = net.JoinHostPort(address, "53")
		}
		asked[i] = server{name: address, address: address}
	}
	if len(servers) == 0 {
		var err error
		if asked, err = a.find(ctx, zone); err != nil {
			return Response{}, fmt.Errorf("cannot find the name servers of the parent zone of %s: %w", zone, err)
		}
	}
	var wg panics.Group
	for i := range asked {
		wg.Go(func() { asked[i].ask(ctx, a, zone, judged) })
	}
	wg.Wait()
	return judge(asked)
}

// server is one address of a name server, and what it says.
type server struct {
	name, address string
	ttl           uint32
	named         bool
	err           error // nil = it says what is waited for
}

func judge(asked []server) (Response, error) {
	var out Response
	var faults []error
	for _, s := range asked {
		out.TTL, out.HasDS = max(out.TTL, time.Duration(s.ttl)*time.Second), out.HasDS || s.named
		// Many machines have no IPv6: a server whose other address says yes is not asked by this one.
		if noWay(s.err) && slices.ContainsFunc(asked, func(o server) bool { return o.name == s.name && o.err == nil }) {
			continue
		}
		if s.err != nil {
			faults = append(faults, fmt.Errorf("parent name server %s (%s): %w", s.name, s.address, s.err))
		}
		out.Servers = append(out.Servers, s.name)
	}
	out.Servers = slices.Compact(out.Servers)
	return out, errors.Join(faults...)
}

func noWay(err error) bool {
	return errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL)
}

func (s *server) ask(ctx context.Context, a *Client, zone string, judged verdict) {
	reply, err := a.exchange(ctx, s.address, zone, dns.TypeDS, false)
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
	s.named, s.err = len(records) > 0, judged(reply, records)
}

// exchange asks over TCP, which is harder to forge than UDP.
func (a *Client) exchange(ctx context.Context, address, name string, typ uint16, recurse bool) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	conn, err := a.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	m := new(dns.Msg).SetQuestion(name, typ)
	m.RecursionDesired = recurse
	reply, _, err := (&dns.Client{Net: "tcp", Timeout: askTime}).ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn})
	return reply, err
}
