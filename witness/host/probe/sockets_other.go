//go:build !linux

package probe

import (
	"net"
	"syscall"
	"time"
)

// lastReceivedOn returns the zero time, because only Linux reports when a connection last received
// a packet.
func lastReceivedOn(*net.TCPConn) (at time.Time, open bool) { return time.Time{}, true }

// keepHalfOpen does nothing, because half-open probes are implemented only for Linux.
func keepHalfOpen(_, _ string, _ syscall.RawConn) error { return nil }

// isAcknowledged returns true, because only Linux reports whether sent data was acknowledged.
func isAcknowledged(*net.TCPConn) bool { return true }
