package simulated

import (
	"context"
	"net"
	"sync"
)

// TB is what Start needs of testing.TB, which the demo is not to be linked with.
type TB interface {
	Helper()
	Fatal(...any)
	Error(...any)
	Cleanup(func())
	Context() context.Context
}

// Start runs a BMC with some faults until a test ends.
func Start(t TB, c Config, faults ...Fault) *BMC {
	t.Helper()
	bmc, err := New(c)
	if err == nil {
		err = bmc.SetFaults(faults...)
	}
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- bmc.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return bmc
}

// Dial connects to a BMC that is InMemory, whatever the address.
func (b *BMC) Dial(context.Context, string, string) (net.Conn, error) {
	l := b.listener.(*pipes)
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// pipes is a listener without a socket.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8443} }
