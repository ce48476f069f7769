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

// Bounds of one connection.
const (
	strangerMax  = 30 * time.Second // a connection without a session lives no longer
	handshakeMax = 10 * time.Second // of TLS
	refusedMax   = 2 * time.Second  // to read why INIT was refused
	writeMax     = 5 * time.Second  // for one message
	outMax       = 32               // messages to a client that does not read; as in corosync-qnetd
	inMax        = 32               // messages of a client that wait for the log
	heartbeatMin = 1000             // ms; both bounds are those of corosync-qnetd
	heartbeatMax = 120000           // ms
)

// session is one connection of a client.
//
// Four goroutines meet in it: its reader, its writer, the pipeline with the answers of the
// log, and the server's watch with votes. The groups of fields say whose they are.
type session struct {
	asked      string // cluster that the client has named; of the reader
	turnedAway bool   // and got no session for; of the reader

	s      *Server
	conn   uint64 // its number; with owner and boot, the session's name in the log
	remote netip.Addr
	addr   string
	guest  *connlimit.Conn

	// Of the goroutine that reads.
	raw        net.Conn
	tls        *tls.Conn
	under      *finConn // below tls
	preinit    bool
	name       string // corosync's name of the cluster
	init       bool   // an INIT was sent on to the log
	keepActive bool   // as last set by SET_OPTION
	hold       bool   // the client is a proxy, see wire.OptHold

	cluster string // as declared; set before known
	node    uint32
	known   atomic.Bool   // the log has the session
	born    atomic.Uint64 // the entry that made it
	hb      atomic.Uint32 // HB in ms; 0 = no session, and messages extend no deadline
	waiting atomic.Int32  // messages in the pipeline

	out     chan outgoing // to the writer
	closing sync.Once
	ended   atomic.Pointer[ending]

	queue sync.Mutex // held while a message is numbered and queued
	op    uint64     // its last number

	mu      sync.Mutex
	sent    uint32           // number of the last VOTE_INFO that was sent
	sentAs  vote.Vote        // and what it was
	heardAt time.Time        // last message
	looked  *cluster.Cluster // as of the last look; states are immutable, so the same pointer is no news
	answers uint64           // number of the newest message whose answer is on its way
	timing  bool             // a timer of stock lms runs
}

type outgoing struct {
	raw  []byte
	echo bool // to be sent only while the contact with the leader is fresh
}

// ending says how a connection ended. cause is one of witness.Gone…, goes into the log,
// and decides for how long the node's ACK is reckoned with; why is for people.
type ending struct{ cause, why string }

func newSession(s *Server, conn net.Conn, number uint64) *session {
	ses := &session{s: s, conn: number, raw: conn, addr: conn.RemoteAddr().String(), out: make(chan outgoing, outMax), heardAt: time.Now()}
	if ap, err := netip.ParseAddrPort(ses.addr); err == nil {
		// As hosts are declared: a listener on both families shows IPv4 as ::ffff:a.b.c.d.
		ses.remote = ap.Addr().Unmap().WithZone("")
	}
	return ses
}

// drop ends the connection for a reason of ours. The first reason counts.
func (c *session) drop(cause, why string) {
	c.closing.Do(func() {
		c.ended.Store(&ending{cause, why})
		_ = c.raw.Close() // ends the reader
	})
}

// serve reads until the connection ends, and tells the log how it ended.
func (c *session) serve() {
	done := make(chan struct{})
	var writer panics.Jobs
	writer.Go(func() {
		if err := panics.Catch(func() { c.write(done) }); err != nil {
			c.drop(corosync.EndDropped, err.Error())
		}
	})
	// If we have dropped it, the reader only sees a closed socket: our reason came first,
	// and stays.
	if err := panics.Catch(func() { c.drop(c.read()) }); err != nil {
		c.drop(corosync.EndDropped, err.Error())
	}
	close(done)
	writer.Wait()
	end := c.ended.Load()
	if c.init { // it stays known here until the log knows of its end
		c.s.Log.Info("qdevice client disconnected", "cluster", c.cluster, "node", c.node, "remote", c.addr, "cause",
			end.cause, "reason", end.why)
		c.submit(corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: end.cause}, nil)
		return
	}
	c.s.forget(c)
	// Only a client that has named a cluster counts as refused: a port scan is none.
	if c.turnedAway {
		c.deny("unknown cluster or certificate")
	}
	if c.turnedAway && c.s.OnRefused != nil {
		c.s.OnRefused(c.asked, c.addr, end.why)
	}
	if end.why != "" {
		c.s.quiet.warn(c.s.Log, "stranger "+c.remote.String()+end.why,
			"qdevice client disconnected before it had a session", "remote", c.addr, "cluster", c.name, "reason",
			end.why)
	}
}

// read returns how the connection ended.
func (c *session) read() (cause, why string) {
	// One deadline for all that comes before INIT, so trickling bytes keep no place.
	_ = c.raw.SetReadDeadline(time.Now().Add(strangerMax))
	r := wire.NewReader(c.raw, wire.MaxMessage)
	for {
		f, err := r.Next()
		if _, refused := wire.CodeOf(err); err == nil || refused {
			if end := c.admit(err); end != nil {
				return end.cause, end.why
			}
		}
		if err != nil {
			if code, ok := wire.CodeOf(err); ok { // too long, or of an unknown type
				c.send(wire.ServerError{Code: code})
				// The header gave its length, so the stream is still in step:
				// corosync-qnetd goes on, too.
				if r.Skip() == nil {
					c.alive()
					continue
				}
			}
			// The kernel sends a FIN for a killed process, too, and corosync counts the
			// last vote of that for another 1.25 HB. Only close_notify is the client's own
			// word.
			if c.under != nil && c.under.fin.Load() {
				return corosync.EndBroken, "the connection closed without a TLS shutdown, so the client was probably killed"
			}
			return endOf(err)
		}
		c.alive()
		c.s.metrics.received.Inc()
		end := c.handle(f)
		if end != nil {
			// Without contact the fault is ours, and nothing that the cluster's owner
			// could mend.
			c.turnedAway = !c.init && c.asked != "" && end.why != "" && c.s.contact.fresh()
			return end.cause, end.why
		}
		if f.Type == wire.TypeStartTLS && c.tls != nil {
			// Nothing is lost by the change: a Reader never reads ahead.
			r = wire.NewReader(c.tls, wire.MaxMessage)
		}
	}
}

// endOf says how a connection ended from the error of reading it.
func endOf(err error) (cause, why string) {
	switch {
	case err == io.EOF: //nolint:errorlint // Only a bare EOF is a clean shutdown; under TLS it follows close_notify.
		return corosync.EndClosed, ""
	case errors.Is(err, os.ErrDeadlineExceeded):
		return corosync.EndExpired, "the client timed out"
	// Closed within a message, as no client in good order does.
	case errors.Is(err, io.ErrUnexpectedEOF):
		return corosync.EndBroken, err.Error()
	}
	// A reset may be of a firewall, a bad record is our word alone: the client may
	// know nothing of it.
	return corosync.EndDropped, err.Error()
}

// alive restarts the time after which a silent client is dead.
//
// That time is longer than the client's own patience. corosync-qnetd waits 1.5 HB where
// its client waits 2, and so has two quorate sides for up to 4 s.
func (c *session) alive() {
	now := time.Now()
	c.mu.Lock()
	c.heardAt = now
	c.mu.Unlock()
	if hb := c.hb.Load(); hb != 0 {
		_ = c.raw.SetReadDeadline(now.Add(corosync.PeerTimeout(hb)))
	}
}

// write sends what is queued until done is closed.
func (c *session) write(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case o := <-c.out:
			// Asked a second time: the reply may have waited here, or the process been
			// paused, since handle has asked.
			if o.echo && !c.s.contact.fresh() {
				c.drop(corosync.EndDropped, "no contact with the Raft leader")
				return
			}
			c.mu.Lock()
			conn := c.raw
			if c.tls != nil {
				conn = c.tls
			}
			c.mu.Unlock()
			_ = c.raw.SetWriteDeadline(time.Now().Add(writeMax))
			if _, err := conn.Write(o.raw); err != nil {
				c.drop(corosync.EndDropped, err.Error())
				return
			}
		}
	}
}

// send queues a message; a client that does not read is cut off.
//
// It never waits, since one such client would hold up the answers and votes of all.
func (c *session) send(m wire.Message) {
	raw, err := wire.Append(nil, m)
	if err != nil {
		c.drop(corosync.EndDropped, "cannot encode a message: "+err.Error())
		return
	}
	_, echo := m.(wire.EchoReply)
	select {
	case c.out <- outgoing{raw, echo}:
		c.s.metrics.sent.Inc()
	default:
		c.drop(corosync.EndDropped, "the client is not reading its messages")
	}
}

// startTLS makes the connection a TLS server on the same socket.
//
// It runs on the reader, so nothing else reads meanwhile; the writer changes over under
// mu.
func (c *session) startTLS() error {
	c.under = &finConn{Conn: c.raw}
	conn := tls.Server(c.under, c.s.TLS.Config)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeMax)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	c.tls = conn
	c.mu.Unlock()
	return nil
}

// submit sends something on to the log; done may be nil.
//
// done runs on the pipeline's goroutine, in the order of submission, and only if the
// session still counts.
func (c *session) submit(op corosync.QnetdOp, done func(corosync.QnetdReply)) {
	c.queue.Lock()
	defer c.queue.Unlock()
	op.Cluster, op.Node, op.Conn = c.cluster, c.node, c.conn
	// By its number the state knows a message that is proposed again. Beginning and end
	// need none: the number of the connection makes them unique.
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		c.op++
		op.Number = c.op
	}
	c.waiting.Add(1)
	err := c.s.pipe.put(op, func(r corosync.QnetdReply, index uint64, err error) {
		c.waiting.Add(-1)
		// Before done, which sets known: look reads the two in the other order.
		if op.Kind == corosync.QnetdInit {
			c.born.Store(index)
		}
		// Also if it failed: reconcile then finds the session in the log and not here.
		if op.Kind == corosync.QnetdDown {
			c.s.forget(c)
			return
		}
		switch {
		case err != nil:
			c.s.turnAway(c.addr, "cannot commit to the Raft log")
			c.drop(corosync.EndDropped, "cannot commit to the Raft log: "+err.Error())
		case done == nil:
		// Another connection of the node has taken over, or the leader has given this one
		// up.
		case r.SessionGone:
			c.drop(corosync.EndDropped, "the session is no longer valid"+textutil.ReasonSuffix(r.Reason))
		default:
			done(r)
			c.replied(op.Number)
		}
	})
	if err != nil {
		c.waiting.Add(-1)
		c.s.turnAway(c.addr, err.Error())
		c.drop(corosync.EndDropped, err.Error())
		if op.Kind == corosync.QnetdDown {
			c.s.forget(c)
		}
	}
}
