package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/quorate/quorate/witness/entry"
)

// links are the outgoing call connections, one per peer.
//
// They are apart from Raft's own connections, so that a proof of leadership does not wait
// behind a snapshot that is being sent.
type links struct {
	transport *transport
	addr      func(name string) (string, bool) // where a member listens

	tasks *tasks

	mu    sync.Mutex
	peers map[string]*peerLink
}

// peerLink dials on demand. Its lock for that is a channel, so that who waits for it can
// give up with its context.
type peerLink struct {
	dialing chan struct{} // held by whoever dials

	mu   sync.Mutex
	conn *callConn
}

func (l *links) peer(name string) *peerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[name]
	if p == nil {
		p = &peerLink{dialing: make(chan struct{}, 1)}
		l.peers[name] = p
	}
	return p
}

// live returns the connection if it still works.
func (p *peerLink) live() *callConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return nil
	}
	select {
	case <-p.conn.done:
		p.conn = nil
		return nil
	default:
		return p.conn
	}
}

// drop closes the connection: the peer has stopped answering on it.
func (p *peerLink) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != nil {
		_ = p.conn.conn.Close()
		p.conn = nil
	}
}

func (l *links) connect(ctx context.Context, name string) (*callConn, error) {
	p := l.peer(name)
	// The common case takes no turn.
	if c := p.live(); c != nil {
		return c, nil
	}
	select {
	case p.dialing <- struct{}{}:
		defer func() { <-p.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	// Whoever had the turn before may have connected.
	if c := p.live(); c != nil {
		return c, nil
	}
	addr, ok := l.addr(name)
	if !ok {
		return nil, fmt.Errorf("there is no witness named %q", name)
	}
	conn, err := l.transport.dial(ctx, kindRPC, name, addr)
	if err != nil {
		return nil, err
	}
	c := newCallConn(conn)
	if !l.tasks.start(c.read) {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	p.mu.Lock()
	p.conn = c
	p.mu.Unlock()
	return c, nil
}

// call asks one peer. The error wraps errNotTaken if the request certainly had
// no effect there.
func (l *links) call(ctx context.Context, name, method string, req []byte) ([]byte, error) {
	if l.transport.bars(method) {
		return nil, fmt.Errorf("%w: %w", errNotTaken, errAway)
	}
	c, err := l.connect(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotTaken, err)
	}
	return c.call(ctx, method, req)
}

// ask is call for methods that answer at once: a peer that lets the deadline
// pass is cut off, so that the next call does not wait on a dead connection.
//
// A host that vanished resets nothing, and TCP would take minutes to notice.
func (l *links) ask(ctx context.Context, name, method string, req []byte) ([]byte, error) {
	resp, err := l.call(ctx, name, method, req)
	if ctx.Err() == context.DeadlineExceeded {
		l.peer(name).drop()
	}
	return resp, err
}

// handler returns what answers an internal call, or nil.
//
// It is looked up for each call, as other packages register theirs while connections are
// open.
func (n *Node) handler(method string) Handler {
	h, _ := n.handlers.Load(method)
	f, _ := h.(Handler)
	return f
}

// hosted are the internal calls that other packages answer.
//
// It is a closed list so that no package adds a call without a line in docs/reference/permissions.md.
var hosted = []string{"alert.own", "alert.send", "baseline.report", "check.results", "drift.report", "drill.wanted", "probe.life", "probe.renewal", "qnetd.alive", "report.sign"}

// RPCMethods lists the internal calls. Every witness may make all of them, and nobody else any:
// see docs/reference/permissions.md.
func RPCMethods() []string {
	return slices.AppendSeq(slices.Clone(hosted), maps.Keys(new(Node).ownHandlers()))
}

// Handle registers fn for internal calls named method; fn must return soon after its context ends.
func (n *Node) Handle(method string, fn Handler) {
	if !slices.Contains(hosted, method) {
		panic("unregistered internal call " + method + ": add it to raft.hosted and to the table of calls in docs/dev")
	}
	n.handlers.Store(method, fn)
}

// Call asks the witness called node. A request that was sent is never sent
// again. It returns what the handler there returned, or a no-quorum error if
// that witness cannot be reached.
func (n *Node) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	// No connection to itself: this works without a majority, and before Raft runs.
	if node == n.opts.Name {
		h := n.handler(method)
		if h == nil {
			return nil, &entry.Error{Code: entry.CodeInternal, Msg: fmt.Sprintf("unknown internal call %q", method)}
		}
		return h(ctx, node, req)
	}
	if n.rt() == nil {
		return nil, entry.ErrNoQuorum
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	resp, err := n.links.call(ctx, node, method, req)
	if err != nil {
		return nil, asNoQuorum(err, "witness %q did not respond. Cause: %v", node, err)
	}
	return resp, nil
}

// serveCalls also notes the host that the witness calls from: the first hint that it has
// moved.
func (n *Node) serveCalls(conn net.Conn, from string) {
	if remote := conn.RemoteAddr(); remote != nil {
		n.peers.amend(from, func(p *peerInfo) { p.from = cmp.Or(hostOf(remote), p.from) })
	}
	serveCalls(conn, from, n.peerHandler)
}
