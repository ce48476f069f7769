package etcdapi

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// setSendTimeout makes the kernel close the connection when sent data stays unacknowledged for d
// (TCP_USER_TIMEOUT, RFC 5482). TCP sends no keepalive probes while data is unacknowledged, so a
// dead client would otherwise go unnoticed for much longer.
func setSendTimeout(conn *net.TCPConn, d time.Duration) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var opt error
	if err := raw.Control(func(fd uintptr) {
		opt = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	}); err != nil {
		return err
	}
	return opt
}

// newQuickAcker returns a function that makes the kernel acknowledge the received data at once
// (TCP_QUICKACK).
//
// Patroni sends the headers and the body of a request in two segments, and its way of connecting
// drops urllib3's TCP_NODELAY. Its kernel therefore holds back the body until the headers are
// acknowledged, while our kernel would delay the acknowledgment by 40 ms to send it with a
// response. With etcd, every request of Patroni costs these 40 ms.
func newQuickAcker(conn *net.TCPConn) func() {
	raw, err := conn.SyscallConn()
	if err != nil {
		return func() {}
	}
	ack := func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }
	return func() { _ = raw.Control(ack) }
}
