package etcdapi

import (
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
)

// SessionInfo is what one client host has open. A host that holds a leader key and
// has no connection left is probably gone: a hint, not a proof.
type SessionInfo struct {
	Remote  netip.Addr
	Conns   int // TCP connections
	Watches int // watch streams, of JSON and gRPC clients
}

// sessions counts connections by remote host. The zero value is ready.
type sessions struct {
	mu    sync.Mutex
	hosts map[netip.Addr]SessionInfo
	edges map[string]bool // see Server.SessionEdges; nil until somebody asks

	conns     map[netip.Addr][]*countedConn
	redirects map[netip.Addr]redirect // only of configured hosts
}

func (s *sessions) list() []SessionInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.hosts), func(a, b SessionInfo) int { return a.Remote.Compare(b.Remote) })
}

// SessionChanges returns the IP addresses that got their first connection (true) or lost their last since the call before.
func (s *Server) SessionChanges() map[string]bool {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	edges := s.sessions.edges
	if s.sessions.edges = map[string]bool{}; edges == nil {
		edges = map[string]bool{}
		for addr, info := range s.sessions.hosts {
			edges[addr.String()] = info.Conns > 0
		}
	}
	return edges
}

func (s *sessions) add(remote netip.Addr, conns, watches int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hosts == nil {
		s.hosts = map[netip.Addr]SessionInfo{}
	}
	info := s.hosts[remote]
	info.Remote = remote
	info.Conns += conns
	info.Watches += watches
	if s.edges != nil && (info.Conns > 0) != (info.Conns-conns > 0) {
		s.edges[remote.String()] = info.Conns > 0
	}
	if info.Conns == 0 && info.Watches == 0 {
		delete(s.hosts, remote)
	} else {
		s.hosts[remote] = info
	}
}

// watching counts a request as a watch stream of its host while it runs.
func (s *sessions) watching(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := remoteHost(r.RemoteAddr)
		s.add(host, 0, 1)
		defer s.add(host, 0, -1)
		next.ServeHTTP(w, r)
	})
}

func remoteHost(addr string) netip.Addr {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap().WithZone("")
}

// A client host that loses power sends nothing more. Without these bounds its
// connections would look alive for hours.
const (
	keepAliveIdle     = time.Second
	keepAliveInterval = time.Second
	keepAliveCount    = 3
	// sendTimeout is for data that is not acknowledged, where keepalive is silent.
	sendTimeout = 4 * time.Second
)

// countingListener counts what it accepts, gives it a place, and makes dead
// peers show within seconds.
type countingListener struct {
	net.Listener
	sessions *sessions
	lobby    *connlimit.Limiter
}

// Accept returns the next connection.
func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	for err == nil && l.sessions.refuses(remoteHost(conn.RemoteAddr().String())) {
		_ = conn.Close() // nothing was sent
		conn, err = l.Listener.Accept()
	}
	if err != nil {
		return nil, err
	}
	host, guest := remoteHost(conn.RemoteAddr().String()), l.lobby.Admit(conn.RemoteAddr(), func() { _ = conn.Close() })
	l.sessions.add(host, 1, 0)
	counted := &countedConn{Conn: conn}
	counted.closed = sync.OnceFunc(func() {
		guest.Release()
		l.sessions.untrack(host, counted)
		l.sessions.add(host, -1, 0)
	})
	if tcp, ok := conn.(*net.TCPConn); ok {
		// Best effort: without them the host is only noticed later.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: keepAliveIdle, Interval: keepAliveInterval, Count: keepAliveCount,
		})
		_ = setSendTimeout(tcp, sendTimeout)
		counted.ack = acknowledger(tcp)
	}
	l.sessions.track(host, counted)
	return counted, nil
}

type countedConn struct {
	net.Conn
	ack    func() // acknowledges what was read; nil = the kernel does, when it likes
	closed func()
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.ack != nil {
		c.ack()
	}
	return n, err
}

func (c *countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}
