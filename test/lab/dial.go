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

// DialContext opens a connection from inside the host's network namespace. A test can thus observe
// the lab from any host without running a process there, which KillAll would kill. The address must
// be a literal IP address and port.
func (h *Host) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	var conn net.Conn
	err := h.runInNetwork(address, func() (err error) {
		// A negative fallback delay keeps the dial in this goroutine.
		dialer := net.Dialer{FallbackDelay: -1}
		conn, err = dialer.DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// DialFrom is like [Host.DialTCP] for a host with several IP addresses. It connects from local.
func (h *Host) DialFrom(ctx context.Context, local, address string) (net.Conn, error) {
	var conn net.Conn
	err := h.runInNetwork(address, func() (err error) {
		dialer := net.Dialer{FallbackDelay: -1, LocalAddr: &net.TCPAddr{IP: net.ParseIP(local)}}
		conn, err = dialer.DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// DialTCP is [Host.DialContext] for libraries whose dial function takes no network argument.
func (h *Host) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return h.DialContext(ctx, "tcp", address)
}

// CheckReachable returns an error unless the host can open a TCP connection to the address.
func (h *Host) CheckReachable(ctx context.Context, address string) error {
	conn, err := h.DialTCP(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// WaitPort waits until the host can open a TCP connection to the address.
func (h *Host) WaitPort(t testing.TB, timeout time.Duration, address string) {
	t.Helper()
	Wait(t, timeout, "a listener at "+address, func(ctx context.Context) error {
		return h.CheckReachable(ctx, address)
	})
}

// Listen opens a TCP listener for the test process inside the host's network namespace.
func (h *Host) Listen(ctx context.Context, address string) (net.Listener, error) {
	var l net.Listener
	err := h.runInNetwork(address, func() (err error) {
		l, err = new(net.ListenConfig).Listen(ctx, "tcp", address)
		return err
	})
	return l, err
}

// runInNetwork runs f, which creates a socket for the address, in the host's network namespace. The
// address must be a literal IP address and port.
func (h *Host) runInNetwork(address string, f func() error) error {
	if ip, _, err := net.SplitHostPort(address); err != nil || net.ParseIP(ip) == nil {
		return errors.Join(errors.New("not a literal IP address and port: "+address), err)
	}
	if h.namespace == "" {
		return f()
	}
	done := make(chan error, 1)
	var run func()
	run = func() {
		// A socket belongs to the namespace of the thread that creates it. If the thread cannot
		// return to its original namespace, it stays locked, so that the runtime discards it.
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			// The main thread must not switch, because /proc shows its namespace as that of the
			// whole process. Keeping it locked here forces the work onto another thread.
			defer runtime.UnlockOSThread()
			elsewhere := make(chan struct{})
			go func() {
				defer close(elsewhere)
				run()
			}()
			<-elsewhere
			return
		}
		err, restored := runInNamespace(h.namespace, f)
		if restored {
			runtime.UnlockOSThread()
		}
		done <- err
	}
	go run()
	return <-done
}

// runInNamespace runs f with the current thread switched to the named network namespace. The caller
// must have locked the thread. The result restored reports whether the thread is in its original
// namespace afterwards.
func runInNamespace(namespace string, f func() error) (err error, restored bool) {
	original, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err, true
	}
	defer original.Close()
	target, err := os.Open(filepath.Join("/run/netns", namespace))
	if err != nil {
		return err, true
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return os.NewSyscallError("setns", err), true
	}
	err = f()
	restored = unix.Setns(int(original.Fd()), unix.CLONE_NEWNET) == nil
	return err, restored
}
