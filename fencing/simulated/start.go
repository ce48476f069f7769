package simulated

import (
	"context"
	"net"
	"sync"
)

// TB is the part of testing.TB that Start needs. It keeps the testing package from being linked
// into the demo.
type TB interface {
	Helper()
	Fatal(...any)
	Error(...any)
	Cleanup(func())
	Context() context.Context
}

// Start runs a BMC with the given faults until the test ends.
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

// Dial connects to a BMC that was created with Config.InMemory, and panics for any other. It
// ignores its arguments, which match those of http.Transport.DialContext.
func (b *BMC) Dial(context.Context, string, string) (net.Conn, error) {
	l := b.listener.(*pipeListener)
	clientEnd, serverEnd := net.Pipe()
	select {
	case l.conns <- serverEnd:
		return clientEnd, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// pipeListener is a net.Listener for the in-memory connections that Dial creates.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8443} }
