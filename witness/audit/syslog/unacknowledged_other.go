//go:build !linux

package syslog

import "net"

// unacknowledgedBytes returns 0, because only Linux reports this number. On other systems, events
// count as delivered if the connection stays open for a short time.
func unacknowledgedBytes(*net.TCPConn) (int, error) { return 0, nil }
