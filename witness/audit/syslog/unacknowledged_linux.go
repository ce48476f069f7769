package syslog

import (
	"net"

	"golang.org/x/sys/unix"
)

// unacknowledgedBytes returns the number of bytes written to c that the peer has not acknowledged
// yet. See SIOCOUTQ in tcp(7). Syslog has no acknowledgments of its own, so the forwarder waits for
// this number to reach 0 before it counts events as delivered.
func unacknowledgedBytes(c *net.TCPConn) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var n int
	var ierr error
	if err := raw.Control(func(fd uintptr) { n, ierr = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }); err != nil {
		return 0, err
	}
	return n, ierr
}
