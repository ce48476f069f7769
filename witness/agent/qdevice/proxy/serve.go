package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

// The connection to a peer that does not read is closed after writeTimeout, or when maxQueue
// messages are waiting. The session never waits for such a peer, because its lease may expire in
// the meantime.
const (
	writeTimeout = 5 * time.Second
	// flushTimeout limits each write of the messages that remain when the session ends.
	flushTimeout = 200 * time.Millisecond
	maxQueue     = 32
)

// upstreamConnected is the event that hands a new witness connection to the session that dialed it.
type upstreamConnected struct {
	UpstreamReady
	conn *client.Conn
}

// sessionRunner runs the [Core] for one connection from qdevice, and owns the sockets.
//
// One goroutine steps the core and never blocks on a socket. Other goroutines read, write and dial,
// and report the results as events. The lease therefore expires on time even if a peer hangs.
type sessionRunner struct {
	proxy  *Proxy
	core   *Core
	start  time.Time
	local  net.Conn
	ctx    context.Context // ctx ends with the session, and stops its goroutines.
	events chan Event
	// internalEvents holds events that the runner itself has caused. They are handled before all
	// others.
	internalEvents []Event
	localQueue     chan wire.Message
	upstreams      map[int]*upstreamConn

	mu                sync.Mutex
	localWriteTimeout time.Duration // localWriteTimeout limits one write to qdevice. It is guarded by mu.
}

// upstreamConn is a connection to a witness. Its conn is nil while the witness is being dialed.
type upstreamConn struct {
	cancel context.CancelFunc // cancel stops the goroutines of the connection.
	ctx    context.Context
	conn   *client.Conn
	queue  chan wire.Message
}

// Serve serves one connection from qdevice until the connection fails, the lease expires or the
// context ends. It then closes nc and all connections to witnesses.
func (p *Proxy) Serve(ctx context.Context, nc net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	s := &sessionRunner{
		proxy: p,
		core: New(Config{
			Cluster: p.Cluster, Witnesses: len(p.Witnesses), Addresses: p.Witnesses, Lease: p.Lease,
		}, 0),
		start:             time.Now(),
		local:             nc,
		ctx:               ctx,
		events:            make(chan Event, 16),
		localQueue:        make(chan wire.Message, maxQueue),
		upstreams:         map[int]*upstreamConn{},
		localWriteTimeout: writeTimeout,
	}
	// This goroutine ends when nc is closed.
	go s.readLocal()
	written := make(chan struct{})
	go func() {
		defer close(written)
		s.writeLocal()
	}()
	defer func() {
		// The connection to qdevice is closed first, because qdevice then gives up its vote.
		cancel()
		s.mu.Lock()
		s.localWriteTimeout = flushTimeout
		_ = nc.SetWriteDeadline(time.Now().Add(flushTimeout))
		s.mu.Unlock()
		close(s.localQueue)
		<-written
		_ = nc.Close()
		for _, u := range s.upstreams {
			u.close()
		}
	}()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for !s.core.Done() {
		timer.Reset(s.core.NextDeadline() - time.Since(s.start))
		var e Event
		if len(s.internalEvents) > 0 {
			e = s.internalEvents[0]
			s.internalEvents = s.internalEvents[1:]
		} else {
			select {
			case <-ctx.Done():
				return
			case <-timer.C:
			case e = <-s.events:
			}
		}
		if c, is := e.(upstreamConnected); is {
			u := s.upstreams[c.ID]
			if u == nil { // The core has closed this link in the meantime.
				_ = c.conn.Close()
				continue
			}
			u.conn = c.conn
			e = c.UpstreamReady
			go s.readUpstream(c.ID, c.conn)
			go s.writeUpstream(c.ID, u)
		}
		// The time is read after the wait, so that this step notices a pause of the process.
		for _, a := range s.core.Step(time.Since(s.start), e) {
			s.performAction(a)
		}
	}
}

// performAction performs one action of the core without blocking. If a peer's send queue is full,
// it schedules an event that closes the connection to that peer.
func (s *sessionRunner) performAction(a Action) {
	switch a := a.(type) {
	case SendLocal:
		// The actions of this step are still being performed, so the core learns of a failure in
		// its next step.
		if !tryEnqueue(s.localQueue, a.Message) {
			s.internalEvents = append(s.internalEvents, LocalClosed{
				"corosync-qdevice is not reading the proxy's messages",
			})
		}
	case CloseLocal:
		// Serve closes the connection when it finds that the core is done.
		s.proxy.Log.Info("closing the connection to corosync-qdevice", "reason", a.Cause)
	case DialUpstream:
		ctx, cancel := context.WithCancel(s.ctx)
		s.upstreams[a.ID] = &upstreamConn{cancel: cancel, ctx: ctx, queue: make(chan wire.Message, maxQueue)}
		go s.dialUpstream(ctx, a)
	case SendUpstream:
		if u := s.upstreams[a.ID]; u != nil && !tryEnqueue(u.queue, a.Message) {
			s.internalEvents = append(s.internalEvents, UpstreamClosed{
				a.ID,
				"the proxy disconnected, because the witness was not reading its messages",
			})
		}
	case CloseUpstream:
		if u := s.upstreams[a.ID]; u != nil {
			u.close()
			delete(s.upstreams, a.ID)
		}
	case LogMessage:
		if a.Warning {
			s.proxy.Log.Warn(a.Text, "witnesses", s.proxy.Witnesses)
		} else {
			s.proxy.Log.Info(a.Text, "witnesses", s.proxy.Witnesses)
		}
	}
}

// tryEnqueue adds a message to a send queue without blocking. It returns false if the queue is
// full.
func tryEnqueue(to chan<- wire.Message, m wire.Message) bool {
	select {
	case to <- m:
		return true
	default:
		return false
	}
}

// writeUpstream sends the queued messages to a witness until the connection is closed. It reports
// the first failure as an event.
func (s *sessionRunner) writeUpstream(id int, u *upstreamConn) {
	for {
		select {
		case <-u.ctx.Done():
			return
		case m := <-u.queue:
			if err := u.conn.Send(m); err != nil {
				s.postEvent(UpstreamClosed{id, err.Error()})
				return
			}
		}
	}
}

// writeLocal sends the queued messages to qdevice until the queue is closed. It reports the first
// failure as an event.
//
// It outlives the session's context, so that a final NACK or refusal still reaches qdevice.
func (s *sessionRunner) writeLocal() {
	for m := range s.localQueue {
		raw, err := wire.Append(nil, m)
		if err == nil {
			s.mu.Lock()
			_ = s.local.SetWriteDeadline(time.Now().Add(s.localWriteTimeout))
			s.mu.Unlock()
			_, err = s.local.Write(raw)
		}
		if err != nil {
			s.postEvent(LocalClosed{"cannot write to corosync-qdevice: " + err.Error()})
			for range s.localQueue { // Discard the remaining messages.
			}
			return
		}
	}
}

func (u *upstreamConn) close() {
	u.cancel()
	if u.conn != nil {
		_ = u.conn.Close()
	}
}

// postEvent hands an event to the goroutine that steps the core. It returns false if the session
// has ended.
func (s *sessionRunner) postEvent(e Event) bool {
	select {
	case s.events <- e:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// readLocal posts each message from qdevice as an event, until the connection fails or the session
// ends.
func (s *sessionRunner) readLocal() {
	r := wire.NewReader(s.local, wire.MaxMessage)
	for {
		m, err := r.ReadMessage()
		switch {
		case errors.Is(err, io.EOF):
			s.postEvent(LocalClosed{"corosync-qdevice closed the connection"})
			return
		case err != nil:
			s.postEvent(LocalClosed{"cannot read from corosync-qdevice: " + err.Error()})
			return
		}
		if !s.postEvent(LocalMessage{m}) {
			return
		}
	}
}

// dialUpstream connects to a witness, performs the handshake and posts the result as an event. It
// gives up after one lease, because a slower witness is of no use to this session.
func (s *sessionRunner) dialUpstream(ctx context.Context, a DialUpstream) {
	ctx, cancel := context.WithTimeout(ctx, s.proxy.Lease)
	defer cancel()
	nc, err := s.proxy.Dial(ctx, s.proxy.Witnesses[a.Witness])
	var conn *client.Conn
	if err == nil {
		conn, err = client.Handshake(ctx, nc, s.proxy.Cluster, s.proxy.TLS, 1)
	}
	if err != nil {
		s.postEvent(UpstreamClosed{a.ID, err.Error()})
		return
	}
	if !s.postEvent(upstreamConnected{UpstreamReady{a.ID}, conn}) {
		_ = conn.Close()
	}
}

// readUpstream posts each message from a witness as an event, until the connection fails or the
// session ends.
func (s *sessionRunner) readUpstream(id int, conn *client.Conn) {
	for {
		m, err := conn.Receive()
		if err != nil {
			s.postEvent(UpstreamClosed{id, err.Error()})
			return
		}
		if !s.postEvent(UpstreamMessage{id, m}) {
			return
		}
	}
}
