package dnsfailover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/quorate/quorate/internal/retry"
)

// socketPair holds the UDP and TCP sockets of one address.
type socketPair struct {
	addr netip.AddrPort
	udp  []*net.UDPConn // udp has one socket for each reader.
	tcp  *net.TCPListener
}

func (p socketPair) close() {
	for _, c := range p.udp {
		c.Close()
	}
	if p.tcp != nil {
		p.tcp.Close()
	}
}

// listenAll opens the sockets of all configured addresses, and records their actual addresses in s.
// The result secure holds the listeners for DNS over TLS. After an error, no socket stays open.
func (s *Server) listenAll() (pairs []socketPair, secure []*net.TCPListener, err error) {
	for _, a := range s.cfg.Addrs {
		pair, err := listenPair(a, s.readerCount())
		if err != nil {
			closeAll(pairs, nil)
			return nil, nil, err
		}
		pairs = append(pairs, pair)
		s.addrs = append(s.addrs, pair.addr)
	}
	for _, a := range s.cfg.TLSAddrs {
		l, err := listenTLS(a)
		if err != nil {
			closeAll(pairs, secure)
			return nil, nil, err
		}
		secure = append(secure, l)
		s.tlsAddrs = append(s.tlsAddrs, l.Addr().(*net.TCPAddr).AddrPort())
	}
	return pairs, secure, nil
}

func closeAll(pairs []socketPair, secure []*net.TCPListener) {
	for _, p := range pairs {
		p.close()
	}
	for _, l := range secure {
		l.Close()
	}
}

// listenPair binds addr for TCP, and for UDP with one socket per reader. If the port is 0, both
// transports get the same free port.
func listenPair(addr string, readers int) (socketPair, error) {
	want, err := netip.ParseAddrPort(addr)
	if err != nil {
		return socketPair{}, fmt.Errorf("invalid DNS listen address %q: %w", addr, err)
	}
	const tries = 20 // A port that is free for one transport may be in use for the other.
	for try := 1; ; try++ {
		p, err := listenOnce(want, readers)
		if err == nil {
			return p, nil
		}
		if want.Port() != 0 || try == tries || !errors.Is(err, syscall.EADDRINUSE) {
			return socketPair{}, fmt.Errorf("the DNS server cannot listen on %s: %w%s", addr, err, listenHint(err))
		}
	}
}

// listenOnce makes one attempt to bind the TCP listener and the UDP sockets of an address. After an
// error, it closes the sockets that it has opened.
func listenOnce(want netip.AddrPort, readers int) (p socketPair, err error) {
	defer func() {
		if err != nil {
			p.close()
			p = socketPair{}
		}
	}()
	// TCP is bound first. Its socket is not shared, so this detects an address that is in use.
	p.tcp, err = net.ListenTCP(networkFor("tcp", want), net.TCPAddrFromAddrPort(want))
	if err != nil {
		return p, err
	}
	p.addr = netip.AddrPortFrom(want.Addr(), p.tcp.Addr().(*net.TCPAddr).AddrPort().Port())
	for range max(readers, 1) {
		udp, err := listenUDP(p.addr, readers > 1)
		if err != nil {
			return p, err
		}
		p.udp = append(p.udp, udp)
		if want.Addr().IsUnspecified() {
			if err := reportDestination(udp); err != nil {
				return p, err
			}
		}
	}
	return p, nil
}

// listenTLS binds a TCP listener for DNS over TLS. The caller adds the TLS layer.
func listenTLS(addr string) (*net.TCPListener, error) {
	want, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, fmt.Errorf("invalid DNS over TLS listen address %q: %w", addr, err)
	}
	l, err := net.ListenTCP(networkFor("tcp", want), net.TCPAddrFromAddrPort(want))
	if err != nil {
		return nil, fmt.Errorf("the DNS over TLS server cannot listen on %s: %w%s", addr, err, listenHint(err))
	}
	return l, nil
}

// networkFor returns the network name for binding addr, given the base "tcp" or "udp". It restricts
// 0.0.0.0 to IPv4, while [::] stays dual-stack.
func networkFor(base string, addr netip.AddrPort) string {
	if addr.Addr().Is4() {
		return base + "4"
	}
	return base
}

// reportDestination makes the socket report the local address to which each query was sent, so that
// the reply can come from that address. Clients drop replies from any other address.
func reportDestination(c *net.UDPConn) error {
	err4 := ipv4.NewPacketConn(c).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
	err6 := ipv6.NewPacketConn(c).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	if err4 != nil && err6 != nil { // A socket of one address family rejects the other family's option.
		return fmt.Errorf("this operating system cannot serve DNS on a wildcard address such as 0.0.0.0. "+
			"Listen on a specific IP address instead. Cause: %w (IPv4), %w (IPv6)", err4, err6)
	}
	return nil
}

// listenHint returns advice to append to the message of a bind error, or "" if there is none.
func listenHint(err error) string {
	switch {
	case errors.Is(err, syscall.EACCES):
		return ". Ports below 1024 require the capability CAP_NET_BIND_SERVICE"
	case errors.Is(err, syscall.EADDRINUSE):
		return ". The address is used by another program. Find that program with `ss -lnup` and stop it, or choose " +
			"another address"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return ". No network interface has this address. Correct the address, or wait until the network is up"
	}
	return ""
}

// waitToRetry logs a socket error, pauses, and reports whether the caller should retry. It returns
// false only if ctx is done or the socket is closed. A server that gave up after a temporary
// shortage of file descriptors or memory would stay down permanently.
func (s *Server) waitToRetry(ctx context.Context, op string, err error) bool {
	if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
		return false
	}
	s.cfg.Log.Warn("DNS socket error, retrying", "op", op, "err", err)
	return retry.Sleep(ctx, 100*time.Millisecond)
}
