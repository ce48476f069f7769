package dnsfailover

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
)

const (
	tcpWriteTimeout = 5 * time.Second
	tcpReadBuffer   = 4096
	tcpWriteBuffer  = 8192
)

// serveTCP accepts connections until ctx is done, and then waits for them to close.
func (s *Server) serveTCP(ctx context.Context, l net.Listener, via transport) error {
	var conns panics.Jobs
	defer conns.Wait()
	return panics.Restart(ctx, func() error {
		for {
			conn, err := l.Accept()
			if err != nil {
				if !s.waitToRetry(ctx, "accept", err) {
					return nil
				}
				continue
			}
			// At the connection limit, admitting this connection evicts an older one. The callback
			// runs if this connection is evicted in turn, and it must not block.
			admitted := s.connLimiter.Admit(conn.RemoteAddr(), func() {
				s.metrics.refused.Inc()
				_ = conn.Close()
			})
			conns.Go(func() {
				defer admitted.Release()
				s.metrics.tcpConns.Inc()
				defer s.metrics.tcpConns.Dec()
				if via == transportTLS {
					s.serveTLSConn(ctx, conn)
				} else {
					s.serveConn(ctx, conn, via)
				}
			})
		}
	})
}

// serveTLSConn performs the TLS handshake, which may take as long as a client may be idle, and then
// answers the queries of the connection.
func (s *Server) serveTLSConn(ctx context.Context, raw net.Conn) {
	handshakeCtx, cancel := context.WithTimeout(ctx, s.cfg.TCPIdleTimeout)
	conn, err := s.connLimiter.ServerHandshake(handshakeCtx, raw, s.cfg.TLS)
	cancel()
	if err != nil {
		_ = raw.Close()
		return
	}
	s.serveConn(ctx, conn, transportTLS)
}

// serveConn answers the queries of one connection in order. A client may pipeline queries (RFC 7766
// section 6.2.1.1), and their replies are then written together.
func (s *Server) serveConn(ctx context.Context, conn net.Conn, via transport) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	client := addrPort(conn.RemoteAddr())
	in := bufio.NewReaderSize(conn, tcpReadBuffer)
	out := bufio.NewWriterSize(conn, tcpWriteBuffer)
	var query []byte
	for {
		// One deadline covers the whole query, so that a client cannot hold a connection by
		// trickling bytes.
		if conn.SetReadDeadline(time.Now().Add(s.cfg.TCPIdleTimeout)) != nil {
			return
		}
		var err error
		query, err = readMessage(in, query)
		if err != nil {
			return // The client has finished, or is too slow.
		}
		write := func(reply []byte) error {
			if err := conn.SetWriteDeadline(time.Now().Add(tcpWriteTimeout)); err != nil {
				return err
			}
			return writeMessage(out, reply)
		}
		if !s.answerTCP(query, client, via, write) {
			return // The peer is not a DNS client, or it has disconnected.
		}
		if !messageBuffered(in) && out.Flush() != nil {
			return
		}
	}
}

// addrPort returns the address of a TCP peer, without an IPv6 zone or IPv4 mapping. It returns the
// zero value for other kinds of address.
func addrPort(a net.Addr) netip.AddrPort {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	p := tcp.AddrPort()
	return netip.AddrPortFrom(normalizeAddr(p.Addr()), p.Port())
}

// readMessage reads one length-prefixed message (RFC 1035 section 4.2.2) and returns it. It reuses
// buf if that is large enough.
func readMessage(in *bufio.Reader, buf []byte) ([]byte, error) {
	var prefix [2]byte
	if _, err := io.ReadFull(in, prefix[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint16(prefix[:]))
	if cap(buf) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	_, err := io.ReadFull(in, buf)
	return buf, err
}

// writeMessage writes msg with its two-byte length prefix. It does not flush out.
func writeMessage(out *bufio.Writer, msg []byte) error {
	var prefix [2]byte
	binary.BigEndian.PutUint16(prefix[:], uint16(len(msg)))
	if _, err := out.Write(prefix[:]); err != nil {
		return err
	}
	_, err := out.Write(msg)
	return err
}

// messageBuffered reports whether the next message is completely buffered. A partial message is no
// reason to delay replies, because the client may be waiting for them.
func messageBuffered(in *bufio.Reader) bool {
	if in.Buffered() < 2 {
		return false
	}
	prefix, err := in.Peek(2)
	return err == nil && in.Buffered() >= 2+int(binary.BigEndian.Uint16(prefix))
}

// QuotaUsage returns the usage of the TCP connection limits for unauthenticated and for
// authenticated clients.
func (s *Server) QuotaUsage() []connlimit.Usage { return s.connLimiter.Usage()[:2] }
