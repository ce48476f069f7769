package supervise

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestNotifySystemd checks that systemd receives READY at the start, keep-alives only while the
// witness is healthy, and STOPPING at the end.
func TestNotifySystemd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	socket := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"}))(t)
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "20000")
	t.Setenv("WATCHDOG_PID", "")
	next := func() string {
		t.Helper()
		must.NoError(t, socket.SetReadDeadline(time.Now().Add(time.Minute)))
		buf := make([]byte, 1000)
		n := must.Get(socket.Read(buf))(t)
		return string(buf[:n])
	}

	var broken atomic.Bool
	var since atomic.Int32 // This counts the failed health checks.
	healthy := func(context.Context) error {
		if broken.Load() {
			since.Add(1)
			return errors.New("the disk is gone")
		}
		return nil
	}
	stop := must.Run(t, func(ctx context.Context) error {
		return NotifySystemd(ctx, healthy, slog.New(slog.DiscardHandler))
	})
	for _, want := range []string{"READY=1", "WATCHDOG=1", "WATCHDOG=1"} {
		if got := next(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	broken.Store(true)
	for since.Load() == 0 {
		next()
	}
	for since.Load() < 5 { // At most one keep-alive was still in flight.
		next()
	}
	for range 3 {
		if got := next(); got != "STATUS=the disk is gone" {
			t.Fatalf("an unhealthy witness reported %q, want the cause as its status", got)
		}
	}
	stop()
	for got := next(); got != "STOPPING=1"; got = next() {
		if got != "STATUS=the disk is gone" {
			t.Fatalf("at the end: %q", got)
		}
	}
}

// The supervisor's watchdog starts with READY=1. A witness that reported it before its slow first
// health check had finished was killed and restarted repeatedly on a loaded machine.
func TestReadyIsSentAfterTheFirstHealthCheck(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	socket := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"}))(t)
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "20000")
	t.Setenv("WATCHDOG_PID", "")

	var started atomic.Bool
	healthy := func(ctx context.Context) error {
		if started.Load() {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond): // This delay is ten times the watchdog timeout.
			started.Store(true)
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	stop := must.Run(t, func(ctx context.Context) error {
		return NotifySystemd(ctx, healthy, slog.New(slog.DiscardHandler))
	})
	defer stop()

	must.NoError(t, socket.SetReadDeadline(time.Now().Add(time.Minute)))
	buf := make([]byte, 1000)
	first := string(buf[:must.Get(socket.Read(buf))(t)])
	if first != "READY=1" || !started.Load() {
		t.Fatalf("first notification %q, first check finished: %v; want READY=1 after the check", first, started.Load())
	}
}
