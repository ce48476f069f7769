//go:build !linux

package probe

import (
	"net"
	"time"
)

// Only Linux tells when a connection was last heard.
func heardFrom(*net.TCPConn) (at time.Time, open bool) { return time.Time{}, true }

func taken(*net.TCPConn) bool { return true }
