package postgres

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/witness/recovery/pgclient"
)

// TestSilentProxyDelaysNoLogin checks that a login soon succeeds through a proxy that never
// responds on the connections that it accepted in the first 600 ms.
func TestSilentProxyDelaysNoLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		conn, err := connectAndLogin(ctx, func(context.Context) (net.Conn, error) {
			near, far := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, far) }()
			if time.Since(began) > 600*time.Millisecond {
				go func() { _, _ = io.WriteString(far, "R\x00\x00\x00\x08\x00\x00\x00\x00Z\x00\x00\x00\x05I") }()
			}
			return near, nil
		}, pgclient.Config{}, true)
		// The fourth connection succeeds.
		if err != nil || conn.IsClosed() || time.Since(began) != 750*time.Millisecond {
			t.Fatal(err, time.Since(began))
		}
		conn.Close()
	})
}
