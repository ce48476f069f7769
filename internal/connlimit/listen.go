package connlimit

import "net"

// WrapListener lets each connection of a listener enter, and leave when it is closed.
func (l *Limiter) WrapListener(inner net.Listener) net.Listener { return listener{inner, l} }

type listener struct {
	net.Listener
	lobby *Limiter
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{c, l.lobby.Admit(c.RemoteAddr(), func() { _ = c.Close() })}, nil
}

type conn struct {
	net.Conn
	guest *Conn
}

func (c *conn) Close() error {
	c.guest.Release()
	return c.Conn.Close()
}

// CloseWrite is how net/http keeps a reset from overtaking its answer to a request that it has not read to the end.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
