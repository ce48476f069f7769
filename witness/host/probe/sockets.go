package probe

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// SocketTracker knows the connections that others keep to this witness, whatever they
// speak, and when the kernel last heard from them: the acknowledgement of a
// keepalive counts as much as a request, and a paused process misses neither. The
// zero value is ready.
type SocketTracker struct {
	mu    sync.Mutex
	open  map[netip.Addr]map[*net.TCPConn]*socket
	count int
	prune int // look for closed ones at this count
}

// socket is what is known of one connection.
type socket struct {
	accepted  time.Time
	keepAlive bool // set by EnableKeepAlive
}

const (
	pruneAt = 256

	// keepAlivePeriod is the shortest that Linux allows. The etcd port uses it for all connections.
	keepAlivePeriod = time.Second
	keepAliveCount  = 9
)

// Track remembers a connection until it is closed. What is no TCP is ignored.
func (s *SocketTracker) Track(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	from := remote(tcp)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count >= max(s.prune, pruneAt) {
		for addr := range s.open {
			s.heard(addr, time.Time{})
		}
		s.prune = 2 * s.count
	}
	if s.open == nil {
		s.open = map[netip.Addr]map[*net.TCPConn]*socket{}
	}
	if s.open[from] == nil {
		s.open[from] = map[*net.TCPConn]*socket{}
	}
	s.open[from][tcp] = &socket{accepted: time.Now()}
	s.count++
}

// WrapListener returns a listener whose connections are tracked.
func (s *SocketTracker) WrapListener(l net.Listener) net.Listener { return &tracked{l, s} }

type tracked struct {
	net.Listener
	sockets *SocketTracker
}

func (t *tracked) Accept() (net.Conn, error) {
	conn, err := t.Listener.Accept()
	if err == nil {
		t.sockets.Track(conn)
	}
	return conn, err
}

// LastReceived returns when an address was last heard on a connection that is open on both
// sides, and that was made before a time, if that is not zero. The zero time: never.
func (s *SocketTracker) LastReceived(from netip.Addr, made time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heard(from, made)
}

// EnableKeepAlive has the kernel probe the open connections from an address every second, so that
// [Sockets.Heard] stays current while they are idle.
func (s *SocketTracker) EnableKeepAlive(from netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn, known := range s.open[from] {
		if known.keepAlive {
			continue
		}
		known.keepAlive = true
		// This fails only for a connection that is closed already.
		_ = conn.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable:   true,
			Idle:     keepAlivePeriod,
			Interval: keepAlivePeriod,
			Count:    keepAliveCount,
		})
	}
}

// heard needs the lock. It forgets the connections that are closed.
func (s *SocketTracker) heard(from netip.Addr, made time.Time) time.Time {
	var last time.Time
	for conn, known := range s.open[from] {
		at, open := heardFrom(conn)
		switch {
		case !open:
			delete(s.open[from], conn)
			s.count--
		case at.After(last) && (made.IsZero() || known.accepted.Before(made)):
			last = at
		}
	}
	if len(s.open[from]) == 0 {
		delete(s.open, from)
	}
	return last
}

func remote(conn *net.TCPConn) netip.Addr {
	ap, _ := netip.ParseAddrPort(conn.RemoteAddr().String()) // what is no address is the zero one
	return ap.Addr().Unmap().WithZone("")
}
