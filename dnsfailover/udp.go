package dnsfailover

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/panics"
)

// batchTime is the current time, read once for a whole batch of packets.
type batchTime struct {
	seconds uint32 // seconds is the Unix time, for cookies.
	millis  uint32 // millis is a monotonic time, for the rate limit.
}

// readClock returns the current time. Its milliseconds count from the creation of the server.
func (s *Server) readClock() batchTime {
	now := time.Now()
	return batchTime{seconds: uint32(now.Unix()), millis: uint32(now.Sub(s.began) / time.Millisecond)}
}

// udpWorker answers the datagrams of one reader.
type udpWorker struct {
	s         *Server
	counters  *readerCounters
	query     fastQuery
	now       batchTime
	hasQuorum bool // hasQuorum is true if quorum contact is recent enough to use prebuilt answers.
}

func (s *Server) newUDPWorker() *udpWorker {
	return &udpWorker{s: s, counters: s.counters.addReader()}
}

// beginBatch reads the clock and the quorum contact once for the next batch of packets.
func (w *udpWorker) beginBatch() {
	w.now = w.s.readClock()
	w.hasQuorum = w.s.cfg.Source.QuorumContactAge() <= staleThreshold
}

// answerDatagram writes the reply to msg into out, which must hold ednsSize bytes. It returns the
// size of the reply, or 0 if none is to be sent.
//
// It first tries the fast path, which copies a prebuilt answer. Those answers ignore the policies
// for stale data, so they require recent quorum contact. All other queries take the slow path,
// which parses and resolves each one.
//
// A packet that causes a panic is dropped and logged, because a DNS packet must not be able to stop
// the Raft voter in the same process.
func (w *udpWorker) answerDatagram(msg, out []byte, client netip.AddrPort) (n int) {
	defer func() {
		if recovered := recover(); recovered != nil {
			w.s.reportPanic(recovered, transportUDP, client, msg)
			n = 0
		}
	}()
	if p := w.s.current.Load(); p != nil && w.hasQuorum {
		if r, ok := w.s.answerFast(p.ix, &w.query, msg, out, client.Addr(), w.now); ok {
			w.counters.countReply(w.query.qtype, r)
			return r.size
		}
	}
	reply, res := w.s.answerSlow(msg, transportUDP, client.Addr(), w.now)
	if reply == nil {
		return 0
	}
	return copy(out, w.s.limitSlow(reply, msg, res, client.Addr(), w.now))
}

// shouldHandleUpdate reports whether msg is a dynamic update and updates are enabled. Such a
// message must go to answerUpdateAsync.
func (s *Server) shouldHandleUpdate(msg []byte) bool {
	return s.cfg.Updates.Write != nil && isUpdate(msg)
}

// answerUpdateAsync answers a dynamic update in a new goroutine, so that the UDP reader does not
// wait for the Raft log. If too many updates are in progress, it drops the message, and the client
// has to retry.
func (s *Server) answerUpdateAsync(msg []byte, client netip.AddrPort, send func(reply []byte)) {
	select {
	case s.updateSlots <- struct{}{}:
	default:
		s.metrics.dropped.WithLabelValues("busy", string(transportUDP)).Inc()
		return
	}
	panics.Go(func() {
		defer func() {
			if recovered := recover(); recovered != nil {
				s.reportPanic(recovered, transportUDP, client, msg)
			}
			<-s.updateSlots
		}()
		reply, res := s.answerUpdate(msg, client.Addr(), transportUDP)
		if reply != nil {
			reply = s.limitSlow(reply, msg, res, client.Addr(), s.readClock())
		}
		if reply != nil {
			send(reply)
		}
	})
}

// limitSlow applies the response rate limit to a reply of the slow path, that is, one that was not
// prebuilt. It returns the reply unchanged if it is within the limit, or if a cookie or a signature
// has shown that the client's address is not spoofed (res.verified). Otherwise it returns nil, or
// an empty truncated reply that makes the client retry over TCP. Replies are grouped by client
// network, response code and size.
func (s *Server) limitSlow(reply, query []byte, res queryResult, client netip.Addr, now batchTime) []byte {
	if s.limiter.rate == 0 || res.verified {
		return reply
	}
	// The key omits the name, so errors for different names count together.
	kind := uint64(res.rcode)<<32 | uint64(len(reply))
	switch s.limiter.takeToken(limitKey(client, mixBits(kind+1)), now.millis) {
	case verdictDrop:
		s.metrics.limited.WithLabelValues("dropped").Inc()
		return nil
	case verdictTruncate:
		s.metrics.limited.WithLabelValues("truncated").Inc()
		out, _ := headerOnly(query, res.rcode&0xF,
			binary.BigEndian.Uint16(reply[2:])&(bitRD|maskOpcode<<shiftOpc)|bitTC)
		return out
	}
	return reply
}

// reportPanic reports, counts and logs a panic that occurred while answering packet.
func (s *Server) reportPanic(recovered any, via transport, from fmt.Stringer, packet []byte) {
	_ = panics.Report(recovered)
	s.metrics.dropped.WithLabelValues("panic", string(via)).Inc()
	s.cfg.Log.Error("dropped a DNS packet because of an internal error. Report this as a bug and include the packet",
		"from", from, "panic", recovered, "packet", fmt.Sprintf("%x", packet[:min(len(packet), 512)]))
}

// serveUDPPortable answers datagrams one at a time until ctx is done. It works on every operating
// system.
func (s *Server) serveUDPPortable(ctx context.Context, c *net.UDPConn) error {
	buf, out := make([]byte, dns.MaxMsgSize), make([]byte, ednsSize)
	w := s.newUDPWorker()
	for {
		n, session, err := dns.ReadFromSessionUDP(c, buf)
		if err != nil {
			if !s.waitToRetry(ctx, "read", err) {
				return nil
			}
			continue
		}
		client := session.RemoteAddr().(*net.UDPAddr).AddrPort()
		if s.shouldHandleUpdate(buf[:n]) {
			s.answerUpdateAsync(bytes.Clone(buf[:n]), client, func(reply []byte) {
				_, _ = dns.WriteToSessionUDP(c, reply, session)
			})
			continue
		}
		w.beginBatch()
		size := w.answerDatagram(buf[:n], out, client)
		if size == 0 {
			continue
		}
		if _, err := dns.WriteToSessionUDP(c, out[:size], session); err != nil && ctx.Err() == nil {
			// The client is gone or its address is spoofed, so the failure is only counted.
			s.metrics.dropped.WithLabelValues("send", string(transportUDP)).Inc()
		}
	}
}
