// Package memnet is an in-memory network with listeners, connections and fault injection. Witnesses
// that connect through it need no sockets, so they can run in a testing/synctest bubble. Tests of
// several packages and demos use it.
//
// It behaves like TCP where that matters. Data written across a cut link is held and arrives when
// the link is healed. A dial across a cut link blocks until its context ends. A host without a
// listener refuses connections at once. Data is never lost, duplicated or reordered, and bandwidth
// is unlimited. Start at [Net].
package memnet

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"syscall"
	"time"
)

// Net is a set of hosts that can connect to each other. Create it with [New].
type Net struct {
	mu sync.Mutex
	// listeners is keyed by host, because each host has one port.
	listeners map[string]*Listener
	// conns holds the open connection ends, so that faults can be applied to them.
	conns map[*Conn]struct{}
	// cut is keyed by linkKey, so a cut affects both directions.
	cut      map[[2]string]bool
	isolated map[string]bool
	// changed is closed and replaced when a link changes.
	changed chan struct{}
	delay   func(from, to string) time.Duration
}

// New returns a network without hosts.
func New() *Net {
	return &Net{
		listeners: map[string]*Listener{},
		conns:     map[*Conn]struct{}{},
		cut:       map[[2]string]bool{},
		isolated:  map[string]bool{},
		changed:   make(chan struct{}),
	}
}

// Addr is the name of a host.
type Addr string

// Network implements net.Addr.
func (Addr) Network() string { return "mem" }

// String implements net.Addr.
func (a Addr) String() string { return string(a) }

// Listen opens the only port of host. It fails with syscall.EADDRINUSE if the port is already open.
func (n *Net) Listen(host string) (*Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[host] != nil {
		return nil, fmt.Errorf("listen %s: %w", host, syscall.EADDRINUSE)
	}
	// As in TCP, the backlog lets a dial succeed before Accept is called.
	l := &Listener{net: n, host: host, backlog: make(chan *Conn, 64), done: make(chan struct{})}
	n.listeners[host] = l
	return l, nil
}

// Dialer returns a dial function for connections that originate at host.
//
// The source host is bound here because faults apply to a pair of hosts, and a dial names only its
// destination.
func (n *Net) Dialer(host string) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) { return n.dial(ctx, host, addr) }
}

// dial connects two hosts. It fails with syscall.ECONNREFUSED if the destination is not listening.
// While the link is cut, it blocks until the link is healed or ctx ends.
func (n *Net) dial(ctx context.Context, from, to string) (net.Conn, error) {
	for {
		n.mu.Lock()
		// Across a cut link, a closed port looks the same as an open port, because the refusal is a
		// packet too.
		listener := n.listeners[to]
		cut := n.isPartitioned(from, to)
		changed := n.changed
		n.mu.Unlock()
		if !cut && listener == nil {
			return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
		}
		if !cut {
			client, server := n.newConnPair(from, to)
			select {
			case listener.backlog <- server:
				return client, nil
			case <-listener.done:
				_ = client.Close()
				return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
			case <-ctx.Done():
				_ = client.Close()
				return nil, ctx.Err()
			}
		}
		// TCP would retransmit its SYN here. This code waits for the next link change instead, so
		// that tests do not have to wait for a retransmission timer.
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// newConnPair creates and registers both ends of a connection, with the current delay and state of
// the link. End a belongs to the host from, and end b to the host to.
func (n *Net) newConnPair(from, to string) (a, b *Conn) {
	ab, ba := newStream(), newStream()
	a = &Conn{net: n, local: from, remote: to, in: ba, out: ab}
	b = &Conn{net: n, local: to, remote: from, in: ab, out: ba}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[a], n.conns[b] = struct{}{}, struct{}{}
	ab.setDelay(n.linkDelay(from, to))
	ba.setDelay(n.linkDelay(to, from))
	// The link may have been cut since dial checked it.
	held := n.isPartitioned(from, to)
	ab.setHeld(held)
	ba.setHeld(held)
	return a, b
}

// SetDelay delays all data that is sent from now on, over new and existing connections, by the
// duration that f returns. f may be called from any goroutine. Data on one connection stays in
// order. A nil f removes the delay.
func (n *Net) SetDelay(f func(from, to string) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = f
	for c := range n.conns {
		c.out.setDelay(n.linkDelay(c.local, c.remote))
	}
}

// linkDelay returns the delay function for one direction of a link, or nil if there is no delay.
// Traffic within a host is never delayed. The caller must hold n.mu.
func (n *Net) linkDelay(from, to string) func() time.Duration {
	f := n.delay
	if f == nil || from == to {
		return nil
	}
	return func() time.Duration { return f(from, to) }
}

// Isolate cuts host off from all other hosts, including those that are added later.
//
// Connections stay open but deliver nothing, as if a cable had been pulled.
func (n *Net) Isolate(host string) { n.updateLinks(func() { n.isolated[host] = true }) }

// Rejoin heals every link of host.
func (n *Net) Rejoin(host string) {
	n.updateLinks(func() {
		delete(n.isolated, host)
		maps.DeleteFunc(n.cut, func(l [2]string, _ bool) bool { return l[0] == host || l[1] == host })
	})
}

// Cut stops all traffic between two hosts.
func (n *Net) Cut(a, b string) { n.updateLinks(func() { n.cut[linkKey(a, b)] = true }) }

// Heal restores all links. The data that was held is delivered.
func (n *Net) Heal() {
	n.updateLinks(func() {
		clear(n.cut)
		clear(n.isolated)
	})
}

// updateLinks calls change with the lock held, applies the new link states to the open connections,
// and wakes the blocked dials.
func (n *Net) updateLinks(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	for c := range n.conns {
		held := n.isPartitioned(c.local, c.remote)
		c.in.setHeld(held)
		c.out.setHeld(held)
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// isPartitioned reports whether traffic between two hosts is blocked. A host always reaches itself,
// as over loopback. The caller must hold n.mu.
func (n *Net) isPartitioned(a, b string) bool {
	if a == b {
		return false
	}
	return n.cut[linkKey(a, b)] || n.isolated[a] || n.isolated[b]
}

// linkKey returns the map key of the link between two hosts, which is the same in both directions.
func linkKey(a, b string) [2]string {
	if a > b {
		a, b = b, a
	}
	return [2]string{a, b}
}

// Listener is the open port of a host.
type Listener struct {
	net     *Net
	host    string
	backlog chan *Conn
	done    chan struct{}
	once    sync.Once
}

var _ net.Listener = (*Listener)(nil)

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Connections that were accepted stay open.
func (l *Listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, l.host)
		l.net.mu.Unlock()
		close(l.done)
	})
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return Addr(l.host) }
