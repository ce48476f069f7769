package lab

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// DialContext opens a connection from inside the host's network, so that tests
// can look at the lab from any of its hosts without a process there (which
// KillAll would kill). The address must be a literal IP and port.
func (h *Host) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	var conn net.Conn
	err := h.inside(address, func() (err error) {
		// A negative fallback delay keeps the dial in this goroutine.
		dialer := net.Dialer{FallbackDelay: -1}
		conn, err = dialer.DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// DialTCP is DialContext for libraries that know only TCP.
func (h *Host) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return h.DialContext(ctx, "tcp", address)
}

// CheckReachable opens a connection and closes it again.
func (h *Host) CheckReachable(ctx context.Context, address string) error {
	conn, err := h.DialTCP(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// WaitPort waits until the host reaches a port.
func (h *Host) WaitPort(t testing.TB, bound time.Duration, address string) {
	t.Helper()
	Wait(t, bound, "somebody to listen at "+address, func(ctx context.Context) error { return h.CheckReachable(ctx, address) })
}

// Listen opens a TCP port inside the host's network for this process.
func (h *Host) Listen(ctx context.Context, address string) (net.Listener, error) {
	var l net.Listener
	err := h.inside(address, func() (err error) {
		l, err = new(net.ListenConfig).Listen(ctx, "tcp", address)
		return err
	})
	return l, err
}

// inside runs f, which makes a socket for an address, in the host's network.
func (h *Host) inside(address string, f func() error) error {
	if ip, _, err := net.SplitHostPort(address); err != nil || net.ParseIP(ip) == nil {
		return errors.Join(errors.New("not a literal IP address and port: "+address), err)
	}
	if h.namespace == "" {
		return f()
	}
	done := make(chan error, 1)
	var run func()
	run = func() {
		// A socket belongs to the namespace of the thread that makes it. The
		// thread is thrown away if it cannot be brought back.
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			// The main thread's namespace is what /proc shows as the process's
			// own: as long as it is held here, another thread takes the work.
			defer runtime.UnlockOSThread()
			elsewhere := make(chan struct{})
			go func() {
				defer close(elsewhere)
				run()
			}()
			<-elsewhere
			return
		}
		err, restored := in(h.namespace, f)
		if restored {
			runtime.UnlockOSThread()
		}
		done <- err
	}
	go run()
	return <-done
}

func in(namespace string, f func() error) (err error, restored bool) {
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err, true
	}
	defer home.Close()
	target, err := os.Open(filepath.Join("/run/netns", namespace))
	if err != nil {
		return err, true
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return os.NewSyscallError("setns", err), true
	}
	err = f()
	restored = unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil
	return err, restored
}
