package dnsfailover

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/panics"
)

// ServeAddress also answers queries on addr, over UDP and TCP, until ctx is done. It uses the port of
// the first listen address. It returns an error at once if it cannot listen, for example because the
// machine does not have the address yet.
func (s *Server) ServeAddress(ctx context.Context, addr netip.Addr) error {
	target, err := s.withListenPort(ctx, addr)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(s.addrs, func(bound netip.AddrPort) bool { return receivesFor(bound, target) }) {
		<-ctx.Done()
		return nil
	}
	pair, err := listenPair(target.String(), s.readerCount())
	if err != nil {
		return err
	}
	group, ctx := panics.NewSupervisor(ctx)
	s.servePair(ctx, group, pair)
	<-ctx.Done()
	pair.close()
	return group.Wait()
}

// receivesFor reports whether a socket that is bound to one address receives the packets for target.
// A socket on [::] receives both address families.
func receivesFor(bound, target netip.AddrPort) bool {
	coversFamily := bound.Addr().Is6() || target.Addr().Is4()
	isWildcard := bound.Addr().IsUnspecified() && coversFamily
	return bound == target || isWildcard && bound.Port() == target.Port()
}

// CheckAddress returns nil if this machine has addr, and this server answers a UDP query there.
func (s *Server) CheckAddress(ctx context.Context, addr netip.Addr) error {
	target, err := s.withListenPort(ctx, addr)
	if err != nil {
		return err
	}
	// Binding fails if this machine does not have the address. Otherwise the query would follow an
	// anycast route to another server.
	client := dns.Client{Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: addr.AsSlice()}}}
	query := new(dns.Msg).SetQuestion("id.server.", dns.TypeTXT)
	query.Question[0].Qclass = dns.ClassCHAOS
	reply, _, err := client.ExchangeContext(ctx, query, target.String())
	if err != nil {
		return err
	}
	hasOwnID := slices.ContainsFunc(reply.Answer, func(record dns.RR) bool {
		text, isText := record.(*dns.TXT)
		return isText && slices.Contains(text.Txt, s.cfg.ID)
	})
	// The rate limit truncates replies, which also shows that the server is running.
	if !hasOwnID && !reply.Truncated {
		return errors.New("another DNS server on this machine answers at " + target.String() +
			", instead of the witness")
	}
	return nil
}

// withListenPort waits until the server listens, and returns addr with the server's port.
func (s *Server) withListenPort(ctx context.Context, addr netip.Addr) (netip.AddrPort, error) {
	select {
	case <-s.ready:
		return netip.AddrPortFrom(addr, s.addrs[0].Port()), nil
	case <-ctx.Done():
		return netip.AddrPort{}, errors.New("the witness's DNS server has not started yet")
	}
}
