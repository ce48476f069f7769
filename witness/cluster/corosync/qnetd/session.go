package qnetd

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// These limits apply to each connection.
const (
	// initTimeout limits the lifetime of a connection without a session.
	initTimeout      = 30 * time.Second
	handshakeTimeout = 10 * time.Second // handshakeTimeout limits the TLS handshake.
	// refusalReadTimeout is the time that a client has to read why its INIT was refused.
	refusalReadTimeout = 2 * time.Second
	writeTimeout       = 5 * time.Second // writeTimeout limits the writing of one message.
	// maxOutgoing limits the messages queued for a client that does not read, as in corosync-qnetd.
	maxOutgoing    = 32
	maxPendingOps  = 32   // maxPendingOps limits the messages of one client that wait for the Raft log.
	minHeartbeatMS = 1000 // The bounds of the heartbeat interval (HB) are those of corosync-qnetd.
	maxHeartbeatMS = 120000
)

// session is one connection of a corosync-qdevice client.
//
// Four goroutines use a session: its reader, its writer, the pipeline, which delivers replies from
// the Raft log, and watchVotes, which delivers votes. The fields are grouped by the goroutine or
// lock that owns them.
type session struct {
	requestedCluster string // requestedCluster is the name in the client's PREINIT. The reader owns it.
	// wasRefused is set if the client got no session for that cluster. The reader owns it.
	wasRefused bool

	server *Server
	// connID identifies the session in the Raft log, together with the witness's name and boot ID.
	connID      uint64
	remote      netip.Addr
	addr        string
	limiterSlot *connlimit.Conn

	// The reader owns these fields.
	raw           net.Conn
	tls           *tls.Conn
	tlsTransport  *finConn // tlsTransport is the connection underneath tls.
	preinitDone   bool
	corosyncName  string // corosyncName is corosync's name for the cluster.
	initSubmitted bool   // initSubmitted is set once an INIT was submitted to the Raft log.
	keepActive    bool   // keepActive is the last value from SET_OPTION.
	isProxy       bool   // isProxy is set for a qdevice proxy (see wire.OptHold).

	cluster     string // cluster is the configured name. It is set before established.
	node        uint32
	established atomic.Bool   // established is set once the Raft log has the session.
	initIndex   atomic.Uint64 // initIndex is the index of the log entry that created the session.
	// heartbeatMS is 0 without a session, and messages then do not extend the read deadline.
	heartbeatMS atomic.Uint32
	pendingOps  atomic.Int32 // pendingOps counts the messages in the pipeline.

	out     chan outgoing // out is the writer's queue.
	closing sync.Once
	ended   atomic.Pointer[connEnd]

	submitMu sync.Mutex // submitMu is held while a message is numbered and queued.
	lastOp   uint64     // lastOp is the number of the last submitted message.

	mu          sync.Mutex
	sentVoteSeq uint32    // sentVoteSeq is the number of the last VOTE_INFO that was sent.
	sentVote    vote.Vote // sentVote is the vote in that message.
	heardAt     time.Time // heardAt is the time of the client's last message.
	resumedAt   time.Time // resumedAt is when the connection began, or when its last long silence ended.
	// lastCluster is the state that syncWithState last saw. States are immutable, so an equal
	// pointer means that nothing has changed.
	lastCluster     *cluster.Cluster
	lastRepliedOp   uint64 // lastRepliedOp is the newest message whose reply was queued.
	lmsTimerRunning bool   // lmsTimerRunning is set while the timer for strict lms is pending.
}

// outgoing is an encoded message in the writer's queue.
type outgoing struct {
	raw         []byte
	isEchoReply bool // An echo reply is sent only while the leader contact is fresh.
}

// connEnd describes how a connection ended. The cause is one of the corosync.End constants. It is
// written to the Raft log, and determines how long the node is assumed to keep its vote. The reason
// is text for operators.
type connEnd struct{ cause, reason string }

func newSession(s *Server, conn net.Conn, number uint64) *session {
	ses := &session{
		server:    s,
		connID:    number,
		raw:       conn,
		addr:      conn.RemoteAddr().String(),
		out:       make(chan outgoing, maxOutgoing),
		heardAt:   time.Now(),
		resumedAt: time.Now(),
	}
	if ap, err := netip.ParseAddrPort(ses.addr); err == nil {
		// Use the form in which hosts are configured. A dual-stack listener shows IPv4 as
		// ::ffff:a.b.c.d.
		ses.remote = ap.Addr().Unmap().WithZone("")
	}
	return ses
}

// dropConn closes the connection, and records the cause and the reason. Only the first call has an
// effect.
func (c *session) dropConn(cause, why string) {
	c.closing.Do(func() {
		c.ended.Store(&connEnd{cause, why})
		_ = c.raw.Close() // This stops the reader.
	})
}

// serve runs the reader and the writer until the connection ends. It then submits the end of the
// session to the Raft log, or reports a client that never had a session.
func (c *session) serve() {
	done := make(chan struct{})
	var writer panics.Jobs
	writer.Go(func() {
		if err := panics.Catch(func() { c.writeLoop(done) }); err != nil {
			c.dropConn(corosync.EndDropped, err.Error())
		}
	})
	// If the witness has dropped the connection, the reader only sees a closed socket. The earlier
	// cause is kept in that case.
	if err := panics.Catch(func() { c.dropConn(c.readLoop()) }); err != nil {
		c.dropConn(corosync.EndDropped, err.Error())
	}
	close(done)
	writer.Wait()
	end := c.ended.Load()
	if c.initSubmitted { // The session stays registered until its end is committed.
		c.server.Log.Info("qdevice client disconnected",
			"cluster", c.cluster, "node", c.node, "remote", c.addr, "cause",
			end.cause, "reason", end.reason)
		c.submitOp(corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: end.cause}, nil)
		return
	}
	c.server.removeSession(c)
	// Only a client that has named a cluster counts as refused. A port scan does not.
	if c.wasRefused {
		c.denyClient("unknown cluster or certificate") // This text also becomes the rule ID of the event.
	}
	if c.wasRefused && c.server.OnRefused != nil {
		c.server.OnRefused(c.requestedCluster, c.addr, end.reason)
	}
	if end.reason != "" {
		c.server.warnings.warnThrottled(c.server.Log, "stranger "+c.remote.String()+end.reason,
			"qdevice client disconnected before it completed the handshake",
			"remote", c.addr, "cluster", c.corosyncName,
			"reason",
			end.reason)
	}
}

// readLoop reads and handles messages until the connection ends, and returns how it ended.
func (c *session) readLoop() (cause, why string) {
	// One deadline covers everything before INIT, so a client cannot hold a slot by trickling
	// bytes.
	_ = c.raw.SetReadDeadline(time.Now().Add(initTimeout))
	reader := wire.NewReader(c.raw, wire.MaxMessage)
	for {
		frame, err := reader.Next()
		if _, refused := wire.CodeOf(err); err == nil || refused {
			if end := c.screenMessage(err); end != nil {
				return end.cause, end.reason
			}
		}
		if err != nil {
			if code, ok := wire.CodeOf(err); ok { // The message is too long, or has an unknown type.
				c.send(wire.ServerError{Code: code})
				// The header contains the length, so the message can be skipped. Upstream
				// corosync-qnetd also continues.
				if reader.Skip() == nil {
					c.extendReadDeadline()
					continue
				}
			}
			// The kernel also sends a FIN for a killed process, and corosync counts the last vote
			// of that process for another 1.25 HB. Only a TLS close_notify shows a graceful
			// shutdown.
			if c.tlsTransport != nil && c.tlsTransport.fin.Load() {
				return corosync.EndBroken, "the connection closed without a TLS shutdown, " +
					"so the client was probably killed"
			}
			return classifyReadError(err)
		}
		c.extendReadDeadline()
		c.server.metrics.received.Inc()
		end := c.handleFrame(frame)
		if end != nil {
			// Without leader contact, the problem lies with the witness, and the cluster's operator
			// cannot fix it.
			lacksRequestedSession := !c.initSubmitted && c.requestedCluster != ""
			c.wasRefused = lacksRequestedSession && end.reason != "" && c.server.contact.isFresh()
			return end.cause, end.reason
		}
		if frame.Type == wire.TypeStartTLS && c.tls != nil {
			// Replacing the reader loses no data, because a wire.Reader never reads ahead.
			reader = wire.NewReader(c.tls, wire.MaxMessage)
		}
	}
}

// classifyReadError returns the cause and the reason for a connection that ended with a read error.
// The cause determines how long the node is assumed to keep its vote. EndClosed is a graceful
// close, EndExpired a timeout, and EndBroken a client that was killed. EndDropped means that the
// client may not have noticed the end.
func classifyReadError(err error) (cause, why string) {
	switch {
	case err == io.EOF: //nolint:errorlint // Only a bare EOF is a clean shutdown; under TLS it follows close_notify.
		return corosync.EndClosed, ""
	case errors.Is(err, os.ErrDeadlineExceeded):
		return corosync.EndExpired, "the client timed out"
		// A graceful client never closes the connection in the middle of a message.
	case errors.Is(err, io.ErrUnexpectedEOF):
		return corosync.EndBroken, err.Error()
	}
	// A reset may come from a firewall, and only the witness sees a bad TLS record. In both cases,
	// the client may not know that the connection has ended.
	return corosync.EndDropped, err.Error()
}

// extendReadDeadline restarts the timeout after which an idle client counts as dead.
//
// The timeout must be longer than the client's own, so that the client gives up its vote first.
// Upstream corosync-qnetd waits 1.5 HB while its client waits 2 HB, so two partitions can be
// quorate for up to 4 s.
func (c *session) extendReadDeadline() {
	now := time.Now()
	c.recordMessage(now)
	if hb := c.heartbeatMS.Load(); hb != 0 {
		_ = c.raw.SetReadDeadline(now.Add(corosync.PeerTimeout(hb)))
	}
}

// writeLoop sends queued messages until done is closed or the connection is dropped.
func (c *session) writeLoop(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case o := <-c.out:
			// An echo reply renews the client's vote, so the leader contact is checked again. Since
			// handleFrame checked it, the reply may have waited in the queue, or the process may
			// have been paused.
			if o.isEchoReply && !c.server.contact.isFresh() {
				c.dropConn(corosync.EndDropped, "this witness has no contact with the Raft leader")
				return
			}
			c.mu.Lock()
			conn := c.raw
			if c.tls != nil {
				conn = c.tls
			}
			c.mu.Unlock()
			_ = c.raw.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := conn.Write(o.raw); err != nil {
				c.dropConn(corosync.EndDropped, err.Error())
				return
			}
		}
	}
}

// send queues a message, and disconnects a client whose queue is full. It never blocks, because one
// client that does not read would delay the replies and votes of all others.
func (c *session) send(m wire.Message) {
	raw, err := wire.Append(nil, m)
	if err != nil {
		c.dropConn(corosync.EndDropped, "cannot encode a message: "+err.Error())
		return
	}
	_, echo := m.(wire.EchoReply)
	select {
	case c.out <- outgoing{raw, echo}:
		c.server.metrics.sent.Inc()
	default:
		c.dropConn(corosync.EndDropped, "the client is not reading its messages")
	}
}

// startTLS performs the server side of a TLS handshake on the existing socket. It runs on the
// reader goroutine, so nothing else reads meanwhile. The writer switches to TLS under mu.
func (c *session) startTLS() error {
	c.tlsTransport = &finConn{Conn: c.raw}
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	conn, err := c.server.connLimiter.ServerHandshake(ctx, c.tlsTransport, c.server.TLS.Config)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.tls = conn
	c.mu.Unlock()
	return nil
}

// submitOp numbers a message and queues it for the Raft log. A failure drops the connection.
//
// The callback done may be nil. It runs on the pipeline's goroutine in the order of submission, and
// only if the session is still valid.
func (c *session) submitOp(op corosync.QnetdOp, done func(corosync.QnetdReply)) {
	c.submitMu.Lock()
	defer c.submitMu.Unlock()
	op.Cluster = c.cluster
	op.Node = c.node
	op.Conn = c.connID
	// The state machine recognizes a repeated message by its number. The start and the end of a
	// session need no number, because the connection number makes them unique.
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		c.lastOp++
		op.Number = c.lastOp
	}
	c.pendingOps.Add(1)
	err := c.server.pipe.enqueueOp(op, func(r corosync.QnetdReply, index uint64, err error) {
		c.pendingOps.Add(-1)
		// This must precede done, which sets established. The method syncWithState reads the two
		// fields in the opposite order.
		if op.Kind == corosync.QnetdInit {
			c.initIndex.Store(index)
		}
		// The session is removed even after an error. The reconciler then finds it only in the
		// replicated state, and ends it there.
		if op.Kind == corosync.QnetdDown {
			c.server.removeSession(c)
			return
		}
		switch {
		case err != nil:
			c.server.recordRejection(c.addr, "the witness cannot commit qdevice messages to the Raft log")
			c.dropConn(corosync.EndDropped, "cannot commit to the Raft log: "+err.Error())
		case done == nil:
			// A newer connection of the node has replaced the session, or the leader has expired
			// it.
		case r.SessionGone:
			c.dropConn(corosync.EndDropped, "the witnesses refused or ended the "+
				"session"+textutil.ReasonSuffix(r.Reason))
		default:
			done(r)
			// This also sends a vote that had to wait for this reply.
			c.recordReply(op.Number)
		}
	})
	if err != nil {
		c.pendingOps.Add(-1)
		c.server.recordRejection(c.addr, err.Error())
		c.dropConn(corosync.EndDropped, err.Error())
		if op.Kind == corosync.QnetdDown {
			c.server.removeSession(c)
		}
	}
}
