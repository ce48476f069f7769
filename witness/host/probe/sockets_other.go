//go:build !linux

package probe

import (
	"net"
	"syscall"
	"time"
)

// Only Linux tells when a connection was last heard.
func heardFrom(*net.TCPConn) (at time.Time, open bool) { return time.Time{}, true }

func keepHalfOpen(_, _ string, _ syscall.RawConn) error { return nil }

func taken(*net.TCPConn) bool { return true }
