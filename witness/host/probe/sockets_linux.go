package probe

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const established = 1 // TCP_ESTABLISHED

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

// tcpInfo asks the kernel about a connection. ok is false once it is closed here.
func tcpInfo(conn *net.TCPConn) (info *unix.TCPInfo, ok bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, false
	}
	var opt error
	if err := raw.Control(func(fd uintptr) {
		info, opt = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	}); err != nil || opt != nil {
		return nil, false
	}
	return info, true
}

// heardFrom returns when anything last came over a connection; the zero time if the
// other side has closed it.
func heardFrom(conn *net.TCPConn) (at time.Time, open bool) {
	info, ok := tcpInfo(conn)
	if !ok || info.State != established {
		return time.Time{}, ok
	}
	return time.Now().Add(-time.Duration(min(info.Last_data_recv, info.Last_ack_recv)) * time.Millisecond), true
}

// taken says whether the other side has acknowledged all that was sent to it. What
// only completes connections for others, as SYN proxies do, has not.
func taken(conn *net.TCPConn) bool {
	info, ok := tcpInfo(conn)
	return ok && info.State == established && info.Unacked == 0
}
