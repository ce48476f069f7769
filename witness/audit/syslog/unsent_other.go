//go:build !linux

package syslog

import "net"

// unsent is not known here: the connection has to live on for a moment, that is all.
func unsent(*net.TCPConn) (int, error) { return 0, nil }
