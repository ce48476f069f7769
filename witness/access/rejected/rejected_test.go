package rejected

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/must"
)

// A refused login is a security event. A slow network or a stalled witness must not cause one.
func TestInterruptedHandshakeIsOnlyCounted(t *testing.T) {
	for err, wantEvent := range map[error]bool{
		io.EOF: false,
		fmt.Errorf("the TLS handshake failed: %w", os.ErrDeadlineExceeded): false,
		x509.UnknownAuthorityError{}:                                       true,
	} {
		registry := prometheus.NewRegistry()
		tracker := New(registry)
		hasEvent := false
		tracker.OnReject = func(_, _, _ string) { hasEvent = true }
		tracker.RecordConn("peer", &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 40000}, err)
		must.Equal(t, hasEvent, wantEvent, "for an event about the error "+err.Error())
		count := must.Get(registry.Gather())(t)[0].GetMetric()[0].GetCounter().GetValue()
		must.Equal(t, count, 1, "as the number of rejected connections")
	}
}
