//go:build !linux || !(amd64 || arm64)

package dnsfailover

import (
	"context"
	"net"
	"net/netip"
)

// serveUDP answers datagrams one at a time, because batched system calls are not implemented for
// this platform.
func (s *Server) serveUDP(ctx context.Context, c *net.UDPConn) error {
	return s.serveUDPPortable(ctx, c)
}

// listenUDP binds one UDP socket. The second argument is ignored, because sockets cannot share an
// address on this platform.
func listenUDP(addr netip.AddrPort, _ bool) (*net.UDPConn, error) {
	return net.ListenUDP(networkFor("udp", addr), net.UDPAddrFromAddrPort(addr))
}

// shareable reports whether several UDP sockets can share one address on this platform.
const shareable = false
