//go:build !linux

package etcdapi

import (
	"net"
	"time"
)

// setSendTimeout does nothing on this platform, because only Linux has TCP_USER_TIMEOUT.
func setSendTimeout(*net.TCPConn, time.Duration) error { return nil }

// newQuickAcker returns a function that does nothing, because only Linux has TCP_QUICKACK.
func newQuickAcker(*net.TCPConn) func() { return func() {} }
