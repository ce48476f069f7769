// Package ports reserves ports for servers that have to be told theirs before they start:
// in tests, and in the demo. A server that can say where it listens takes port 0 instead.
//
// A port that was found by listening on port 0 and closing is anybody's again. These lie
// below the range from which Linux gives out ports, and each is reserved by an abstract
// socket of its name, which all processes of a network namespace see, also in a chroot.
package ports

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"syscall"
)

// Linux's ephemeral ports begin at 32768, Kubernetes' node ports at 30000.
const first, count = 20000, 10000

// T is what this package needs of a test.
type T interface {
	Helper()
	Fatal(args ...any)
	Cleanup(func())
}

// Port returns a port that is the test's until it ends.
func Port(t T) int {
	t.Helper()
	port, held, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = held.Close() })
	return port
}

// Addr returns 127.0.0.1 with a [Port].
func Addr(t T) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", Port(t))
}

// Reserve returns a port that is free for TCP and UDP on every IPv4 address, and that no
// other caller gets until held is closed.
func Reserve() (port int, held io.Closer, err error) {
	start := rand.IntN(count)
	for i := range count {
		port = first + (start+i)%count
		if held, err = reserve(port); err == nil {
			return port, held, nil
		}
	}
	return 0, nil, fmt.Errorf("no port from %d to %d can be reserved: %w", first, first+count-1, err)
}

func reserve(port int) (io.Closer, error) {
	held, err := net.ListenPacket("unixgram", fmt.Sprint("@quorate-port-", port))
	if err != nil {
		return nil, err
	}
	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		if err := try(kind, port); err != nil {
			_ = held.Close()
			return nil, err
		}
	}
	return held, nil
}

// try binds a port for a moment. No process is started meanwhile: it would have a copy of
// the socket, and keep the port bound, until its program runs.
func try(kind, port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, kind, 0)
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Close(fd) }()
	return syscall.Bind(fd, &syscall.SockaddrInet4{Port: port})
}
