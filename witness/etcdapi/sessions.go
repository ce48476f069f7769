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

// SessionInfo describes the open connections of one client host. If the host of a primary has no
// connection left, it is probably down, but that is only a hint and not proof.
type SessionInfo struct {
	Remote  netip.Addr
	Conns   int // Conns is the number of TCP connections.
	Watches int // Watches is the number of watch streams, from both JSON and gRPC clients.
}

// sessions tracks connections and watches by client host. The zero value is ready to use.
type sessions struct {
	mu    sync.Mutex
	hosts map[netip.Addr]SessionInfo
	// changes collects the next result of Server.SessionChanges. It is nil until the first call.
	changes map[string]bool

	conns map[netip.Addr][]*countedConn
	// redirects contains only configured hosts, which bounds its size.
	redirects map[netip.Addr]redirectAttempt
}

// listHosts returns the counts of all client hosts, sorted by address.
func (s *sessions) listHosts() []SessionInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.hosts), func(a, b SessionInfo) int { return a.Remote.Compare(b.Remote) })
}

// SessionChanges returns the IP addresses that opened their first connection (true) or closed their
// last one (false) since the previous call. The first call returns the state of all current client
// hosts. The prober reports them, because lost connections are one of the signals that a host is
// down.
func (s *Server) SessionChanges() map[string]bool {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	changes := s.sessions.changes
	s.sessions.changes = map[string]bool{}
	if changes == nil {
		changes = map[string]bool{}
		for addr, info := range s.sessions.hosts {
			changes[addr.String()] = info.Conns > 0
		}
	}
	return changes
}

// addCounts adds to the numbers of connections and watches of a client host. The arguments may be
// negative. It records a change when the host opens its first connection or closes its last one.
func (s *sessions) addCounts(remote netip.Addr, conns, watches int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hosts == nil {
		s.hosts = map[netip.Addr]SessionInfo{}
	}
	info := s.hosts[remote]
	info.Remote = remote
	info.Conns += conns
	info.Watches += watches
	if s.changes != nil && (info.Conns > 0) != (info.Conns-conns > 0) {
		s.changes[remote.String()] = info.Conns > 0
	}
	if info.Conns == 0 && info.Watches == 0 {
		delete(s.hosts, remote)
	} else {
		s.hosts[remote] = info
	}
}

// countJSONWatches returns a handler that counts each request as a watch stream of the client's
// host while the request runs.
func (s *sessions) countJSONWatches(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := remoteHost(r.RemoteAddr)
		s.addCounts(host, 0, 1)
		defer s.addCounts(host, 0, -1)
		next.ServeHTTP(w, r)
	})
}

// remoteHost returns the IP address in an ip:port string, without IPv4 mapping and without zone. It
// returns the zero Addr if the string is invalid.
func remoteHost(addr string) netip.Addr {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap().WithZone("")
}

// A client host that loses power sends nothing more. Without these TCP timeouts, its connections
// would look alive for hours.
const (
	keepAliveIdle     = time.Second
	keepAliveInterval = time.Second
	keepAliveCount    = 3
	// sendTimeout bounds the wait for unacknowledged data, during which TCP sends no keepalive
	// probes.
	sendTimeout = 4 * time.Second
)

// countingListener counts the accepted connections per host and registers them with the connection
// limiter. It also sets TCP options that detect a dead peer within seconds.
type countingListener struct {
	net.Listener
	sessions    *sessions
	connLimiter *connlimit.Limiter
}

// Accept returns the next connection. It closes the connections of clients that are being
// redirected to another witness.
func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	for err == nil && l.sessions.isRedirecting(remoteHost(conn.RemoteAddr().String())) {
		_ = conn.Close() // Nothing has been sent yet.
		conn, err = l.Listener.Accept()
	}
	if err != nil {
		return nil, err
	}
	host := remoteHost(conn.RemoteAddr().String())
	admitted := l.connLimiter.Admit(conn.RemoteAddr(), func() { _ = conn.Close() })
	l.sessions.addCounts(host, 1, 0)
	counted := &countedConn{Conn: conn}
	counted.onClose = sync.OnceFunc(func() {
		admitted.Release()
		l.sessions.untrackConn(host, counted)
		l.sessions.addCounts(host, -1, 0)
	})
	if tcp, ok := conn.(*net.TCPConn); ok {
		// Errors are ignored, because without these options a dead host is only detected later.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: keepAliveIdle, Interval: keepAliveInterval, Count: keepAliveCount,
		})
		_ = setSendTimeout(tcp, sendTimeout)
		counted.ack = newQuickAcker(tcp)
	}
	l.sessions.trackConn(host, counted)
	return counted, nil
}

// countedConn is a connection that a countingListener has accepted.
type countedConn struct {
	net.Conn
	ack func() // ack sends a TCP acknowledgment at once. If it is nil, the kernel chooses the time.
	// onClose removes the connection from the counts. Only its first call has an effect.
	onClose func()
}

// Read acknowledges the received data at once, because Patroni's host holds back the body of a
// request until the headers are acknowledged.
func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.ack != nil {
		c.ack()
	}
	return n, err
}

func (c *countedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}
