// Package ports reserves ports for servers that must be given their port before they start, in
// tests and in the demo. A server that can report where it listens should use port 0 instead.
//
// A port that was found by listening on port 0 and closing the socket can be taken by any other
// process. The ports of this package therefore lie below Linux's ephemeral range. Each port is
// reserved by an abstract Unix socket that is named after it, and that all processes in the network
// namespace see, even in a chroot.
package ports

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
)

// Ports are reserved from this range. Kubernetes' node ports start at 30000, and Linux's ephemeral
// ports start at 32768.
const (
	firstPort = 20000
	portCount = 10000
)

// T is the part of [testing.TB] that this package needs.
type T interface {
	Helper()
	Fatal(args ...any)
	Cleanup(func())
}

// Port returns a port that is reserved until the test ends. It fails the test if no port is
// available.
func Port(t T) int {
	t.Helper()
	port, reservation, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reservation.Close() })
	return port
}

// Addr returns 127.0.0.1 with a [Port].
func Addr(t T) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", Port(t))
}

// Reserve returns a port that is free for TCP and UDP on every IPv4 address. No other caller gets
// that port until reservation is closed. Reserve returns an error if no port in the range can be
// reserved.
func Reserve() (port int, reservation io.Closer, err error) {
	start := rand.IntN(portCount)
	for i := range portCount {
		port = firstPort + (start+i)%portCount
		if reservation, err = reservePort(port); err == nil {
			return port, reservation, nil
		}
	}
	return 0, nil, fmt.Errorf("no port from %d to %d can be reserved: %w", firstPort, firstPort+portCount-1, err)
}

// reservePort reserves one port, and returns an error if it is already reserved or in use. Closing
// the result ends the reservation.
func reservePort(port int) (io.Closer, error) {
	reservation, err := net.ListenPacket("unixgram", fmt.Sprint("@quorate-port-", port))
	if err != nil {
		return nil, err
	}
	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		if err := tryBind(kind, port); err != nil {
			_ = reservation.Close()
			return nil, err
		}
	}
	return reservation, nil
}

// probeProcessSupport makes the os package run its one-time check for pidfd support. That check
// creates a child process without taking the fork lock, so it must not overlap with tryBind.
var probeProcessSupport = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
})

// tryBind binds a socket of the given type to the port, and closes it again. It prevents forks
// meanwhile, because a child process would inherit the socket and keep the port bound until it
// calls exec.
func tryBind(kind, port int) error {
	probeProcessSupport()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, kind, 0)
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Close(fd) }()
	return syscall.Bind(fd, &syscall.SockaddrInet4{Port: port})
}
