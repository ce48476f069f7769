package probe

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// SocketTracker tracks the incoming TCP connections of this witness, whatever their protocol, and
// asks the kernel when it last received a packet on them. The acknowledgment of a keepalive counts
// as much as a request, and neither is missed while this process is paused. The zero value is ready
// to use.
type SocketTracker struct {
	mu             sync.Mutex
	open           map[netip.Addr]map[*net.TCPConn]*socket
	count          int
	nextPruneCount int // nextPruneCount is the count at which Track next removes the closed connections.
}

// socket is the tracker's record of one connection.
type socket struct {
	accepted  time.Time
	keepAlive bool // keepAlive is set by EnableKeepAlive.
}

const (
	minPruneCount = 256

	// keepAlivePeriod is the shortest that Linux allows. The etcd port uses it for all connections.
	keepAlivePeriod = time.Second
	keepAliveCount  = 9
)

// Track remembers a connection until it is closed. It ignores connections other than TCP. Whenever
// the number of connections has doubled, it removes the closed ones.
func (s *SocketTracker) Track(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	from := remoteAddr(tcp)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count >= max(s.nextPruneCount, minPruneCount) {
		for addr := range s.open {
			s.lastReceivedLocked(addr, time.Time{})
		}
		s.nextPruneCount = 2 * s.count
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
func (s *SocketTracker) WrapListener(l net.Listener) net.Listener { return &trackingListener{l, s} }

// trackingListener passes each accepted connection to a SocketTracker.
type trackingListener struct {
	net.Listener
	sockets *SocketTracker
}

func (t *trackingListener) Accept() (net.Conn, error) {
	conn, err := t.Listener.Accept()
	if err == nil {
		t.sockets.Track(conn)
	}
	return conn, err
}

// LastReceived returns when a packet last arrived from an address on a connection that is open on
// both sides, or the zero time if there is no such connection. If acceptedBefore is not zero, only
// connections that were accepted before that time count.
func (s *SocketTracker) LastReceived(from netip.Addr, acceptedBefore time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastReceivedLocked(from, acceptedBefore)
}

// EnableKeepAlive has the kernel probe the open connections from an address every second, so that
// [SocketTracker.LastReceived] stays current while they are idle.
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

// lastReceivedLocked implements LastReceived, and also removes the closed connections of the
// address. The caller must hold s.mu.
func (s *SocketTracker) lastReceivedLocked(from netip.Addr, acceptedBefore time.Time) time.Time {
	var last time.Time
	for conn, known := range s.open[from] {
		at, open := lastReceivedOn(conn)
		switch {
		case !open:
			delete(s.open[from], conn)
			s.count--
		case at.After(last) && (acceptedBefore.IsZero() || known.accepted.Before(acceptedBefore)):
			last = at
		}
	}
	if len(s.open[from]) == 0 {
		delete(s.open, from)
	}
	return last
}

// remoteAddr returns the peer's IP address, unmapped and without a zone.
func remoteAddr(conn *net.TCPConn) netip.Addr {
	ap, _ := netip.ParseAddrPort(conn.RemoteAddr().String()) // An invalid address yields the zero value.
	return ap.Addr().Unmap().WithZone("")
}
