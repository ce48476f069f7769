//go:build amd64 || arm64

package dnsfailover

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// udpBatch is how many datagrams one system call receives or sends. Larger batches did not help in
// measurements.
const udpBatch = 32

// mmsghdr is struct mmsghdr of recvmmsg(2).
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
	_   [4]byte
}

// udpBuffers are the buffers of one reader. A query keeps its slot from recvmmsg
// to sendmmsg, with the raw address and the control data that came with it.
type udpBuffers struct {
	in, out [udpBatch]mmsghdr
	inVec   [udpBatch]unix.Iovec
	outVec  [udpBatch]unix.Iovec
	names   [udpBatch]unix.RawSockaddrInet6
	control [udpBatch][controlSize]byte
	// The padding keeps the starts of the slots from competing for the same cache lines.
	query     [udpBatch][querySize + cacheLine]byte
	reply     [udpBatch][ednsSize]byte
	withAddrs bool // withAddrs is true if control data reports the address that each query was sent to.
}

const (
	// querySize is enough for a question with the longest name and many options. A longer datagram
	// is cut off, and answered with a format error.
	querySize   = 4096
	cacheLine   = 64
	controlSize = 128 // The address may be reported twice, once for each family.
)

// newUDPBuffers allocates the buffers of one reader, and points the message headers at them. The
// argument withAddrs must be true for a socket on a wildcard address.
func newUDPBuffers(withAddrs bool) *udpBuffers {
	b := &udpBuffers{withAddrs: withAddrs}
	for i := range udpBatch {
		b.inVec[i] = unix.Iovec{Base: &b.query[i][0], Len: querySize}
		b.outVec[i] = unix.Iovec{Base: &b.reply[i][0]}
		name := (*byte)(unsafe.Pointer(&b.names[i]))
		b.in[i].hdr = unix.Msghdr{Name: name, Iov: &b.inVec[i], Iovlen: 1}
		b.out[i].hdr = unix.Msghdr{Iov: &b.outVec[i], Iovlen: 1}
	}
	return b
}

// receiveBatch reads up to udpBatch datagrams into the slots without blocking, and returns their
// number.
//
// The system calls in this file never block, so they bypass the Go scheduler (RawSyscall6).
// Notifying the scheduler wakes its monitor thread each time, which cost a fifth of the CPU time of
// a busy server, and a third of that of a quiet one.
func (b *udpBuffers) receiveBatch(fd uintptr) (int, syscall.Errno) {
	for i := range udpBatch {
		b.in[i].hdr.Namelen = unix.SizeofSockaddrInet6
		if b.withAddrs {
			b.in[i].hdr.Control = &b.control[i][0]
			b.in[i].hdr.SetControllen(controlSize)
		}
	}
	n, _, errno := syscall.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&b.in[0])), udpBatch,
		unix.MSG_DONTWAIT, 0, 0)
	return int(n), errno
}

// prepareReply sets up outgoing slot to, so that it sends the reply of size bytes for incoming slot
// from. The reply goes to the sender of the query, from the address that the query was sent to.
func (b *udpBuffers) prepareReply(to, from, size int) {
	src, dst := &b.in[from].hdr, &b.out[to].hdr
	dst.Name, dst.Namelen = src.Name, src.Namelen
	b.outVec[to].Len = uint64(size)
	b.outVec[to].Base = &b.reply[from][0]
	if b.withAddrs {
		dst.Control, dst.Controllen = src.Control, src.Controllen
		unbindInterface(b.control[from][:src.Controllen])
	}
}

// unbindInterface clears the interface index in the packet info control messages, and keeps the
// address. The kernel then chooses the reply's outgoing interface, because routing may be
// asymmetric. IPv6 link-local addresses keep their interface, which they require.
func unbindInterface(control []byte) {
	for len(control) >= unix.CmsgLen(0) {
		h := (*unix.Cmsghdr)(unsafe.Pointer(&control[0]))
		if h.Len < uint64(unix.CmsgLen(0)) || h.Len > uint64(len(control)) {
			return
		}
		data := control[unix.CmsgLen(0):h.Len]
		switch {
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= 4:
			clear(data[:4]) // ipi_ifindex
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= 20:
			if data[0] != 0xFE || data[1]&0xC0 != 0x80 {
				clear(data[16:20]) // ipi6_ifindex
			}
		}
		next := unix.CmsgSpace(len(data))
		if next > len(control) {
			return
		}
		control = control[next:]
	}
}

// clientAddr returns the source address of the query in slot i.
func (b *udpBuffers) clientAddr(i int) netip.AddrPort {
	raw := &b.names[i]
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&raw.Port))[:])
	if raw.Family == unix.AF_INET {
		v4 := (*unix.RawSockaddrInet4)(unsafe.Pointer(raw))
		return netip.AddrPortFrom(netip.AddrFrom4(v4.Addr), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16(raw.Addr).Unmap(), port)
}

// deferredSender returns a function that sends a reply to the query in slot i, even after the slot
// has been reused. The reply comes from the address that the query was sent to. Send errors are
// ignored, because the client retries.
func (b *udpBuffers) deferredSender(c *net.UDPConn, i int) func(reply []byte) {
	client, control := b.clientAddr(i), []byte(nil)
	if b.withAddrs {
		control = bytes.Clone(b.control[i][:b.in[i].hdr.Controllen])
		unbindInterface(control)
	}
	return func(reply []byte) { _, _, _ = c.WriteMsgUDPAddrPort(reply, control, client) }
}

// sendBatch sends the first n replies, and returns how many could not be sent.
func (b *udpBuffers) sendBatch(fd uintptr, n int) (lost int) {
	for at := 0; at < n; {
		remaining := uintptr(n - at)
		sent, _, errno := syscall.RawSyscall6(unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(&b.out[at])), remaining,
			unix.MSG_DONTWAIT, 0, 0)
		switch {
		case errno == 0:
			at += int(sent)
		case errno == unix.EINTR:
			// Any other error concerns the first remaining reply, which is skipped. Its address is
			// spoofed, or the send buffer is full.
		default:
			at++
			lost++
		}
	}
	return lost
}

// serveUDP answers datagrams in batches until ctx is done. The Go network poller parks the
// goroutine while there is nothing to read.
func (s *Server) serveUDP(ctx context.Context, c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	waitForDatagram(raw) // A socket that never receives a query needs no buffers.
	local := c.LocalAddr().(*net.UDPAddr).AddrPort()
	b, w := newUDPBuffers(local.Addr().IsUnspecified()), s.newUDPWorker()
	for ctx.Err() == nil {
		var failed syscall.Errno
		err := raw.Read(func(fd uintptr) bool {
			for {
				n, errno := b.receiveBatch(fd)
				switch errno {
				case 0:
				case unix.EINTR:
					continue
				case unix.EAGAIN:
					return false
				default:
					failed = errno
					return true
				}
				s.answerBatch(b, w, c, fd, n)
				if n == 1 {
					return false // Traffic is low, so wait for the poller.
				}
				if ctx.Err() != nil {
					// With false, the poller might know of more data and call this function again.
					return true
				}
				// Under load, more datagrams have arrived by now, and reading again is cheaper than
				// being woken.
			}
		})
		if err == nil && failed == 0 {
			continue
		}
		if failed == unix.ECONNREFUSED || failed == unix.EHOSTUNREACH || failed == unix.ENETUNREACH {
			continue // An earlier reply could not be delivered.
		}
		if err == nil {
			err = failed
		}
		if !s.waitToRetry(ctx, "read", err) {
			return nil
		}
	}
	return nil
}

// waitForDatagram waits until the socket has a datagram or fails. The datagram stays in the queue.
// Errors are ignored, because the next read reports any error that persists.
func waitForDatagram(raw syscall.RawConn) {
	_ = raw.Read(func(fd uintptr) bool {
		_, _, err := unix.Recvfrom(int(fd), nil, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return !errors.Is(err, unix.EAGAIN)
	})
}

// answerBatch answers the queries in the first n slots, and sends their replies together. Dynamic
// updates are answered asynchronously.
func (s *Server) answerBatch(b *udpBuffers, w *udpWorker, c *net.UDPConn, fd uintptr, n int) {
	w.beginBatch()
	replies := 0
	for i := range n {
		if query := b.query[i][:b.in[i].len]; s.shouldHandleUpdate(query) {
			s.answerUpdateAsync(bytes.Clone(query), b.clientAddr(i), b.deferredSender(c, i))
		} else if size := w.answerDatagram(query, b.reply[i][:], b.clientAddr(i)); size > 0 {
			b.prepareReply(replies, i, size)
			replies++
		}
	}
	if lost := b.sendBatch(fd, replies); lost > 0 {
		s.metrics.dropped.WithLabelValues("send", string(transportUDP)).Add(float64(lost))
	}
}

// shareable reports whether several UDP sockets can share one address on this platform.
const shareable = true

// listenUDP binds one UDP socket. If shared is true, other sockets can bind the same address, and
// the kernel distributes the clients among them (SO_REUSEPORT in socket(7)).
func listenUDP(addr netip.AddrPort, shared bool) (*net.UDPConn, error) {
	var lc net.ListenConfig
	if shared {
		lc.Control = func(_, _ string, c syscall.RawConn) error {
			var err error
			if cerr := c.Control(func(fd uintptr) {
				err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
			}); cerr != nil {
				return cerr
			}
			return err
		}
	}
	c, err := lc.ListenPacket(context.Background(), networkFor("udp", addr), addr.String())
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}
