package connlimit

import "net"

// WrapListener returns a listener that admits each accepted connection to the limiter, and releases
// the connection's slot when it is closed.
func (l *Limiter) WrapListener(inner net.Listener) net.Listener { return listener{inner, l} }

type listener struct {
	net.Listener
	limiter *Limiter
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &trackedConn{c, l.limiter.Admit(c.RemoteAddr(), func() { _ = c.Close() })}, nil
}

// trackedConn is a network connection that releases its slot in the Limiter on Close.
type trackedConn struct {
	net.Conn
	slot *Conn
}

func (c *trackedConn) Close() error {
	c.slot.Release()
	return c.Conn.Close()
}

// CloseWrite half-closes a TCP connection. net/http calls it so that a TCP reset cannot overtake
// its response to a request that it has not read completely.
func (c *trackedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
