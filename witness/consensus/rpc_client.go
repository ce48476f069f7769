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
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
)

// rpcClient makes internal calls to other witnesses, over one connection for each peer.
//
// These connections are separate from those of Raft, so that a leadership verification does not
// wait behind a snapshot transfer.
type rpcClient struct {
	transport *transport
	addr      func(name string) (string, bool) // addr returns the address of a witness.

	tasks *taskGroup

	mu    sync.Mutex
	peers map[string]*peerLink
}

// maxDialLockTime is how long one dial may keep other callers from dialing the same peer. TCP retries
// at growing intervals, so a dial that started during a network partition can hang long after the
// partition has ended. Hellos and forwarded requests must not wait for such a dial.
const maxDialLockTime = time.Second

// peerLink holds the connection to one peer, which is dialed on demand.
type peerLink struct {
	// dialing is the lock for dialing. It is a channel, so that a waiting caller can give up when
	// its context ends.
	dialing chan struct{}

	mu   sync.Mutex
	conn *callConn
	// dials is canceled when a dial has connected, which makes the other dials unnecessary.
	dials       context.Context
	cancelDials context.CancelFunc
}

// linkTo returns the link to the named peer, and creates it if necessary. It does not dial.
func (l *rpcClient) linkTo(name string) *peerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[name]
	if p == nil {
		p = &peerLink{dialing: make(chan struct{}, 1)}
		p.dials, p.cancelDials = context.WithCancel(context.Background())
		l.peers[name] = p
	}
	return p
}

// liveConn returns the connection, or nil if there is none or it has ended.
func (p *peerLink) liveConn() *callConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.liveConnLocked()
}

// liveConnLocked is liveConn for a caller that holds p.mu.
func (p *peerLink) liveConnLocked() *callConn {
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

// closeConn closes c. If c is the link's connection, the next call dials again.
func (p *peerLink) closeConn(c *callConn) {
	p.mu.Lock()
	if p.conn == c {
		p.conn = nil
	}
	p.mu.Unlock()
	_ = c.conn.Close()
}

// adoptConn makes c the link's connection, unless a concurrent dial has connected first. It returns
// the connection to use.
func (p *peerLink) adoptConn(c *callConn) *callConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.liveConnLocked() == nil {
		p.conn = c
		p.cancelDials()
		p.dials, p.cancelDials = context.WithCancel(context.Background())
	}
	return p.conn
}

// cancelOnConnect calls cancel when the link gets its next connection, unless stop is called first.
func (p *peerLink) cancelOnConnect(cancel context.CancelFunc) (stop func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return context.AfterFunc(p.dials, cancel)
}

// connectTo returns the working connection to the named peer, and dials one if necessary. Only one
// caller dials a peer at a time, unless a dial takes longer than maxDialLockTime.
func (l *rpcClient) connectTo(ctx context.Context, name string) (*callConn, error) {
	p := l.linkTo(name)
	// The common case does not need the dial lock.
	if c := p.liveConn(); c != nil {
		return c, nil
	}
	select {
	case p.dialing <- struct{}{}:
		unlock := sync.OnceFunc(func() { <-p.dialing })
		defer unlock()
		defer panics.AfterFunc(maxDialLockTime, unlock).Stop()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.cancelOnConnect(cancel)()
	// The previous holder of the dial lock may have connected.
	if c := p.liveConn(); c != nil {
		return c, nil
	}
	addr, ok := l.addr(name)
	if !ok {
		return nil, fmt.Errorf("there is no witness named %q", name)
	}
	conn, err := l.transport.dial(ctx, kindRPC, name, addr)
	if err != nil {
		if c := p.liveConn(); c != nil {
			return c, nil // Another dial has connected first.
		}
		return nil, err
	}
	c := newCallConn(conn)
	if !l.tasks.start(c.readResponses) {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	adopted := p.adoptConn(c)
	if adopted != c {
		p.closeConn(c)
	}
	return adopted, nil
}

// connectForCall returns the connection for a call to the named peer. Every error wraps
// errNotExecuted.
func (l *rpcClient) connectForCall(ctx context.Context, name, method string) (*callConn, error) {
	if l.transport.isBlockedByOutage(method) {
		return nil, fmt.Errorf("%w: %w", errNotExecuted, errSimulatedOutage)
	}
	c, err := l.connectTo(ctx, name)
	// A caller whose context has ended cannot wait for a response. Its request would have an unknown
	// outcome, and callOrDisconnect would close a working connection.
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, fmt.Errorf("%w: %w", errNotExecuted, err)
	}
	return c, nil
}

// call makes an internal call to the named peer. The error wraps errNotExecuted if the request
// certainly had no effect there.
func (l *rpcClient) call(ctx context.Context, name, method string, req []byte) ([]byte, error) {
	c, err := l.connectForCall(ctx, name, method)
	if err != nil {
		return nil, err
	}
	return c.call(ctx, method, req)
}

// callOrDisconnect is like call, for methods that respond immediately. If the deadline passes and
// no response to any call has arrived, it closes the connection. A host that has vanished sends no
// reset, and TCP would take minutes to notice.
//
// The connection to a peer that is only slow stays open, because closing it would fail all the
// requests that were forwarded over it.
func (l *rpcClient) callOrDisconnect(ctx context.Context, name, method string, req []byte) ([]byte, error) {
	c, err := l.connectForCall(ctx, name, method)
	if err != nil {
		return nil, err
	}
	before := c.responses.Load()
	resp, err := c.call(ctx, method, req)
	if ctx.Err() == context.DeadlineExceeded && c.responses.Load() == before {
		l.linkTo(name).closeConn(c)
	}
	return resp, err
}

// lookupHandler returns the handler of an internal call, or nil.
//
// The handler is looked up for each call, because other packages register theirs while connections
// are open.
func (n *Node) lookupHandler(method string) Handler {
	h, _ := n.handlers.Load(method)
	f, _ := h.(Handler)
	return f
}

// hosted lists the internal calls that other packages handle.
//
// The list is fixed, so that no package can add a call without documenting it in
// docs/reference/permissions.md.
var hosted = []string{
	"hardware.readings",
	"alert.own", "alert.send", "baseline.report", "check.results", "drift.report", "drill.wanted", "probe.life",
	"probe.renewal", "qnetd.alive", "report.sign",
	"availability.observed", "routing.report",
}

// RPCMethods returns the names of all internal calls. Every witness may make all of them, and no
// other client may make any. See docs/reference/permissions.md.
func RPCMethods() []string {
	return slices.AppendSeq(slices.Clone(hosted), maps.Keys(new(Node).ownHandlers()))
}

// Handle registers fn as the handler of an internal call. fn must return soon after its context
// ends. Handle panics if the method is not listed in hosted.
func (n *Node) Handle(method string, fn Handler) {
	if !slices.Contains(hosted, method) {
		panic("unregistered internal call " + method + ": add it to consensus.hosted and to the table of calls " +
			"in docs/dev")
	}
	n.handlers.Store(method, fn)
}

// Call makes an internal call to the witness named node, which may be this one. It returns the
// result of the handler there, or a no-quorum error if that witness cannot be reached. A request
// that was sent is never retried.
func (n *Node) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	// A local call needs no connection, so it works without a quorum and before Raft has started.
	if node == n.opts.Name {
		h := n.lookupHandler(method)
		if h == nil {
			return nil, &entry.Error{Code: entry.CodeInternal, Msg: fmt.Sprintf("unknown internal call %q", method)}
		}
		return h(ctx, node, req)
	}
	if n.runningRaft() == nil {
		return nil, entry.ErrNoQuorum
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallDuration)
	defer cancel()
	resp, err := n.rpcClient.call(ctx, node, method, req)
	if err != nil {
		return nil, asNoQuorum(err, "the request to witness %q failed. Cause: %v", node, err)
	}
	return resp, nil
}

// serveCalls serves the internal calls on a connection from another witness. It also records the
// host that the witness connects from, which is the first sign that the witness has moved.
func (n *Node) serveCalls(conn net.Conn, from string) {
	if remote := conn.RemoteAddr(); remote != nil {
		n.peers.updateIfKnown(from, func(p *peerInfo) { p.sourceHost = cmp.Or(hostOf(remote), p.sourceHost) })
	}
	serveCalls(conn, from, n.peerHandler)
}
