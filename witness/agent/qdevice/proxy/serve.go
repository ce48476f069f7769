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

// A peer that does not read is closed after this time, or this many messages. The
// session does not wait for it: its lease may end meanwhile.
const (
	writeTime = 5 * time.Second
	lastTime  = 200 * time.Millisecond // for what is left when the session ends
	maxQueue  = 32
)

// connected brings a connection to a witness to the session that dialled it.
type connected struct {
	UpstreamReady
	conn *client.Conn
}

// serving is one connection of qdevice: the core, and the sockets for it.
//
// One goroutine steps the core and never blocks on a socket: reading, writing and dialling
// are done by others, which report as events. So the lease ends on time whoever hangs.
type serving struct {
	p      *Proxy
	core   *Core
	start  time.Time
	local  net.Conn
	ctx    context.Context // ends with the session; its goroutines with it
	events chan Event
	late   []Event // of the session's own making: handled before others
	out    chan wire.Message
	ups    map[int]*up

	mu    sync.Mutex
	limit time.Duration // of one write to qdevice
}

// up is a connection to a witness, or one on its way.
type up struct {
	cancel context.CancelFunc // ends what the connection has of goroutines
	ctx    context.Context
	conn   *client.Conn
	out    chan wire.Message
}

// Serve serves one connection of qdevice until it, the lease or the context
// ends, and closes it.
func (p *Proxy) Serve(ctx context.Context, nc net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	s := &serving{
		p: p, core: New(Config{Cluster: p.Cluster, Witnesses: len(p.Witnesses), Lease: p.Lease}, 0), start: time.Now(),
		local: nc, ctx: ctx, events: make(chan Event, 16), out: make(chan wire.Message, maxQueue), ups: map[int]*up{},
		limit: writeTime,
	}
	// It ends when nc is closed.
	go s.readLocal()
	written := make(chan struct{})
	go func() {
		defer close(written)
		s.writeLocal()
	}()
	defer func() {
		// qdevice first: it gives the vote up when it notices.
		cancel()
		s.mu.Lock()
		s.limit = lastTime
		_ = nc.SetWriteDeadline(time.Now().Add(lastTime))
		s.mu.Unlock()
		close(s.out)
		<-written
		_ = nc.Close()
		for _, u := range s.ups {
			u.close()
		}
	}()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for !s.core.Done() {
		timer.Reset(s.core.NextDeadline() - time.Since(s.start))
		var e Event
		if len(s.late) > 0 {
			e, s.late = s.late[0], s.late[1:]
		} else {
			select {
			case <-ctx.Done():
				return
			case <-timer.C:
			case e = <-s.events:
			}
		}
		if c, is := e.(connected); is {
			u := s.ups[c.ID]
			if u == nil { // not wanted any more
				_ = c.conn.Close()
				continue
			}
			u.conn, e = c.conn, c.UpstreamReady
			go s.readUp(c.ID, c.conn)
			go s.writeUp(c.ID, u)
		}
		// The time is read now, after the wait: a pause of the process must show in this
		// step.
		for _, a := range s.core.Step(time.Since(s.start), e) {
			s.do(a)
		}
	}
}

func (s *serving) do(a Action) {
	switch a := a.(type) {
	case SendLocal:
		// The core is within its step, and cannot be told now.
		if !queue(s.out, a.Message) {
			s.late = append(s.late, LocalClosed{"corosync-qdevice is not reading the proxy's messages"})
		}
	case CloseLocal:
		s.p.Log.Info("closing the connection to corosync-qdevice", "reason", a.Cause)
	case DialUpstream:
		ctx, cancel := context.WithCancel(s.ctx)
		s.ups[a.ID] = &up{cancel: cancel, ctx: ctx, out: make(chan wire.Message, maxQueue)}
		go s.dial(ctx, a)
	case SendUpstream:
		if u := s.ups[a.ID]; u != nil && !queue(u.out, a.Message) {
			s.late = append(s.late, UpstreamClosed{a.ID, "the witness is not reading the proxy's messages"})
		}
	case CloseUpstream:
		if u := s.ups[a.ID]; u != nil {
			u.close()
			delete(s.ups, a.ID)
		}
	case LogMessage:
		if a.Warning {
			s.p.Log.Warn(a.Text, "witnesses", s.p.Witnesses)
		} else {
			s.p.Log.Info(a.Text, "witnesses", s.p.Witnesses)
		}
	}
}

// queue is false if too much is waiting already.
func queue(to chan<- wire.Message, m wire.Message) bool {
	select {
	case to <- m:
		return true
	default:
		return false
	}
}

// writeUp sends what is queued for a witness, and reports the first failure.
func (s *serving) writeUp(id int, u *up) {
	for {
		select {
		case <-u.ctx.Done():
			return
		case m := <-u.out:
			if err := u.conn.Send(m); err != nil {
				s.post(UpstreamClosed{id, err.Error()})
				return
			}
		}
	}
}

// writeLocal sends what is queued for qdevice until the queue is closed.
//
// It outlives the session's context, so that a last NACK or refusal still reaches qdevice.
func (s *serving) writeLocal() {
	for m := range s.out {
		raw, err := wire.Append(nil, m)
		if err == nil {
			s.mu.Lock()
			_ = s.local.SetWriteDeadline(time.Now().Add(s.limit))
			s.mu.Unlock()
			_, err = s.local.Write(raw)
		}
		if err != nil {
			s.post(LocalClosed{"cannot write to corosync-qdevice: " + err.Error()})
			for range s.out { // nothing more can be said
			}
			return
		}
	}
}

func (u *up) close() {
	u.cancel()
	if u.conn != nil {
		_ = u.conn.Close()
	}
}

// post hands an event to the session, unless that has ended.
func (s *serving) post(e Event) bool {
	select {
	case s.events <- e:
		return true
	case <-s.ctx.Done():
		return false
	}
}

func (s *serving) readLocal() {
	r := wire.NewReader(s.local, wire.MaxMessage)
	for {
		m, err := r.ReadMessage()
		switch {
		case errors.Is(err, io.EOF):
			s.post(LocalClosed{"corosync-qdevice closed the connection"})
			return
		case err != nil:
			s.post(LocalClosed{"cannot read from corosync-qdevice: " + err.Error()})
			return
		}
		if !s.post(LocalMessage{m}) {
			return
		}
	}
}

// dial gives up after a lease: a witness that takes longer is of no use to this session.
func (s *serving) dial(ctx context.Context, a DialUpstream) {
	ctx, cancel := context.WithTimeout(ctx, s.p.Lease)
	defer cancel()
	nc, err := s.p.Dial(ctx, s.p.Witnesses[a.Witness])
	var conn *client.Conn
	if err == nil {
		conn, err = client.Handshake(ctx, nc, s.p.Cluster, s.p.TLS, 1)
	}
	if err != nil {
		s.post(UpstreamClosed{a.ID, err.Error()})
		return
	}
	if !s.post(connected{UpstreamReady{a.ID}, conn}) {
		_ = conn.Close()
	}
}

func (s *serving) readUp(id int, conn *client.Conn) {
	for {
		m, err := conn.Receive()
		if err != nil {
			s.post(UpstreamClosed{id, err.Error()})
			return
		}
		if !s.post(UpstreamMessage{id, m}) {
			return
		}
	}
}
