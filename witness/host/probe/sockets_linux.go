package probe

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const tcpEstablished = 1 // tcpEstablished is TCP_ESTABLISHED in Linux.

// keepHalfOpen prepares a socket so that the probed service never sees the connection, as HAProxy's
// checks do. The kernel delays the last ACK of the handshake, and closing sends a reset in its
// place. MariaDB and sshd would otherwise log every probe as an aborted connection.
func keepHalfOpen(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) {
		// The probe also works without these options.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0)
		_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
}

// tcpInfo returns the kernel's TCP_INFO for a connection. ok is false once this process has closed
// the connection.
func tcpInfo(conn *net.TCPConn) (info *unix.TCPInfo, ok bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, false
	}
	var sockoptErr error
	err = raw.Control(func(fd uintptr) {
		info, sockoptErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	if err != nil || sockoptErr != nil {
		return nil, false
	}
	return info, true
}

// lastReceivedOn returns when data or an acknowledgment last arrived on a connection, or the zero
// time if the connection is no longer established. open is false once this process has closed the
// connection.
func lastReceivedOn(conn *net.TCPConn) (at time.Time, open bool) {
	info, ok := tcpInfo(conn)
	if !ok || info.State != tcpEstablished {
		return time.Time{}, ok
	}
	return time.Now().Add(-time.Duration(min(info.Last_data_recv, info.Last_ack_recv)) * time.Millisecond), true
}

// isAcknowledged reports whether the peer has acknowledged all data that was sent to it. A
// middlebox that only completes handshakes for others, such as a SYN proxy, does not do that.
func isAcknowledged(conn *net.TCPConn) bool {
	info, ok := tcpInfo(conn)
	return ok && info.State == tcpEstablished && info.Unacked == 0
}
