package proxy

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// Config holds the settings of a [Core].
type Config struct {
	// Addresses has the address of each witness, for messages. It is optional.
	Addresses []string

	Cluster   string        // Cluster is the cluster name to which the client certificate is issued.
	Witnesses int           // Witnesses is the number of witnesses to choose from.
	Lease     time.Duration // Lease is how long the session lasts without a confirmation from a witness.
}

// DefaultLease is long enough to detect the failure of a witness (2 s), to connect to another one
// and, if the failed witness was the Raft leader, to elect a new leader, even on a busy machine.
const DefaultLease = 8 * time.Second

// MinLease and MaxLease are the limits of [Config.Lease].
const (
	MinLease = time.Second
	MaxLease = 30 * time.Second
)

// echoDelay returns how long the proxy holds back its reply to an echo request from
// corosync-qdevice.
//
// qdevice sends a request every heartbeat interval, and gives up its vote if the previous request
// is still unanswered when the next is due. If the proxy stops right after a reply, qdevice
// therefore keeps its vote for two intervals, counted from the request. The later the reply, the
// less of that time remains. At least one second is left for the reply to reach qdevice in time.
func echoDelay(heartbeat time.Duration) time.Duration {
	return max(0, min(heartbeat*3/4, heartbeat-time.Second))
}

// safetyMargin covers timer inaccuracy and the delivery of messages within one machine.
const safetyMargin = time.Second

// maxInitialConfirmationAge is the maximum age of the witness's confirmation with which a session
// of qdevice may start. The limit is needed because qdevice keeps a vote for two heartbeat
// intervals before it depends on a reply to its first echo request.
const maxInitialConfirmationAge = safetyMargin / 2

// UpstreamHeartbeat returns the heartbeat interval that the proxy announces to the witnesses, for a
// qdevice with the interval local.
//
// Twice the announced interval is never less than the time for which qdevice may keep a vote after
// the last request that a witness received. The witnesses wait longer than that before they give
// the vote to another partition, so two partitions never have the vote at once.
func UpstreamHeartbeat(local, lease time.Duration) time.Duration {
	// In the worst case, the proxy replies to an echo request in the last moment of the lease and
	// then stops. qdevice gives up two intervals after that request, which is then echoDelay old.
	hold := 2*local + max(0, lease-echoDelay(local)) + safetyMargin
	return (hold + 1) / 2
}

// handshakeTimeout is how long qdevice may stay silent before it has sent INIT.
const handshakeTimeout = 30 * time.Second

// idleTimeout returns how long qdevice may send nothing before the proxy ends the session.
//
// After INIT that is 2.25 heartbeat intervals, which the witnesses also allow a client. A hung
// qdevice casts no votes, so the proxy must not keep its session alive.
func (c *Core) idleTimeout() time.Duration {
	if c.local.init == nil {
		return handshakeTimeout
	}
	return c.local.heartbeat * 9 / 4
}

// Event is an input to [Core.Step]. It is one of the structs below, or nil if only time has passed.
type Event interface{ event() }

// These are the events. "Local" refers to the connection from qdevice, and "upstream" to a
// connection to a witness. ID is the number that [DialUpstream] assigned to that connection.
type (
	LocalMessage    struct{ Message wire.Message }
	LocalClosed     struct{ Reason string }
	UpstreamReady   struct{ ID int } // The connection has completed PREINIT and TLS.
	UpstreamMessage struct {
		ID      int
		Message wire.Message
	}
	UpstreamClosed struct { // UpstreamClosed also reports a connection attempt that failed.
		ID     int
		Reason string
	}
)

func (LocalMessage) event()    {}
func (LocalClosed) event()     {}
func (UpstreamReady) event()   {}
func (UpstreamMessage) event() {}
func (UpstreamClosed) event()  {}

// Action is an output of [Core.Step] that the caller must perform. It is one of the structs below.
type Action interface{ action() }

// These are the actions. "Local" refers to the connection from qdevice, and "upstream" to a
// connection to a witness.
type (
	SendLocal    struct{ Message wire.Message }
	CloseLocal   struct{ Cause string } // The core is done after this step.
	DialUpstream struct{ ID, Witness int }
	SendUpstream struct {
		ID      int
		Message wire.Message
	}
	CloseUpstream struct{ ID int }
	LogMessage    struct {
		Text    string
		Warning bool
	}
)

func (SendLocal) action()     {}
func (CloseLocal) action()    {}
func (DialUpstream) action()  {}
func (SendUpstream) action()  {}
func (CloseUpstream) action() {}
func (LogMessage) action()    {}

// Core is the state machine for one connection from corosync-qdevice. It performs no I/O. All times
// are durations since an arbitrary fixed moment, and never decrease.
type Core struct {
	config  Config
	now     time.Duration
	actions []Action // actions collects the output of the current step.
	done    bool

	local localSession
	// links holds the connections to witnesses. At most one is live, and at most one is
	// initializing.
	links      []*link
	nextLinkID int
	witnesses  []witnessState // witnesses is indexed like the configured list of witnesses.

	established bool // established is true once qdevice has received a successful INIT_REPLY.
	// voteReserved is true if the witness has promised to keep the vote reserved for this node
	// after the connection is lost ([wire.OptHold]).
	voteReserved bool
	// confirmedAt is when the newest request that a witness has confirmed was sent. The lease
	// counts from this time.
	confirmedAt time.Duration
}

// New returns the core for a connection from qdevice that was accepted at the time now.
func New(config Config, now time.Duration) *Core {
	return &Core{
		config:    config,
		now:       now,
		witnesses: make([]witnessState, config.Witnesses),
		local:     localSession{lastMessageAt: now},
	}
}

// witnessState records the connection attempts to one witness.
type witnessState struct {
	nextDialAt  time.Duration // nextDialAt is the earliest time of the next attempt.
	lastFailure string        // lastFailure is the reason for the last failure that was logged.
}

// Done reports whether the session has ended.
func (c *Core) Done() bool { return c.done }

// Step advances the time to now and handles the event, which may be nil. It returns the actions
// that the caller must perform in order. After the session has ended, it returns nil.
func (c *Core) Step(now time.Duration, e Event) []Action {
	if c.done {
		return nil
	}
	// A caller's clock that steps back must not extend the lease.
	c.now = max(now, c.now)
	c.actions = nil
	// Timeouts are checked before the event is handled. If the process was paused, the event may be
	// a witness's reply that is as old as the pause, and it must not revive an expired lease.
	c.checkTimeouts()
	if !c.done && e != nil {
		c.handleEvent(e)
	}
	if !c.done {
		c.runDueWork()
	}
	return c.actions
}

// handleEvent passes an event to its handler.
func (c *Core) handleEvent(e Event) {
	switch e := e.(type) {
	case LocalMessage:
		c.local.lastMessageAt = c.now
		c.handleLocalMessage(e.Message)
	case LocalClosed:
		c.endSession(e.Reason)
	case UpstreamReady:
		// In this case and the following ones, the event may belong to a link that is already
		// closed.
		if l := c.linkByID(e.ID); l != nil && l.state == linkDialing {
			l.state = linkReady
		}
	case UpstreamMessage:
		if l := c.linkByID(e.ID); l != nil {
			c.handleWitnessMessage(l, e.Message)
		}
	case UpstreamClosed:
		if l := c.linkByID(e.ID); l != nil {
			c.handleLinkFailure(l, e.Reason)
		}
	}
}

// checkTimeouts ends the session if no witness has confirmed it within the lease, or if qdevice has
// been silent for too long. Ending the session makes qdevice give up its vote before the witnesses
// can give the vote to another partition.
func (c *Core) checkTimeouts() {
	switch {
	case c.established && c.now-c.confirmedAt > c.config.Lease:
		c.endSession(fmt.Sprintf("this node gives up the quorum device's vote, because its session has expired. No "+
			"witness has confirmed the session for %v (--grace-period)", c.config.Lease))
	case c.now-c.local.lastMessageAt > c.idleTimeout():
		c.endSession("corosync-qdevice sent no message within the heartbeat timeout")
	}
}

// runDueWork sends the echo replies and echo requests that are due. It also starts, continues or
// stops the search for another witness.
func (c *Core) runDueWork() {
	// The lease is valid here, because checkTimeouts has run in the same step.
	for len(c.local.echoes) > 0 && c.local.echoes[0].due <= c.now {
		c.sendLocal(c.local.echoes[0].reply)
		c.local.echoes = c.local.echoes[1:]
	}
	l := c.liveLink()
	if l != nil {
		c.sendEchoIfDue(l)
	}
	switch {
	// If a suspect witness replies after all, it keeps the session and the search ends.
	case l != nil && !c.isSuspect(l):
		c.closeUnusedLinks()
	case c.needsNewWitness(l):
		c.seekWitness(l)
	}
}

// needsNewWitness reports whether the proxy should search for a witness. suspected is the live
// link, which is too slow, or nil if there is none. The search starts only after qdevice's PREINIT.
// The proxy does not leave a slow witness that has not reserved the vote, because that vote must
// not outlive its connection.
func (c *Core) needsNewWitness(suspected *link) bool {
	return c.local.preinitDone && (suspected == nil || c.voteReserved)
}

// endSession closes all connections and marks the core as done. It closes the connection to qdevice
// first, which makes qdevice give up its vote (cast a NACK).
func (c *Core) endSession(reason string) {
	c.addAction(CloseLocal{Cause: reason})
	for _, l := range c.links {
		c.addAction(CloseUpstream{ID: l.id})
	}
	c.links = nil
	c.done = true
}

// NextDeadline returns the latest time at which [Core.Step] must be called, even without an event.
func (c *Core) NextDeadline() time.Duration {
	// This mirrors checkTimeouts and runDueWork case by case. The + 1 accounts for their strict
	// comparisons: a step at the limit itself would do nothing, and would be requested again.
	next := c.local.lastMessageAt + c.idleTimeout() + 1
	addDeadline := func(t time.Duration) { next = min(next, t) }
	if c.established {
		addDeadline(c.confirmedAt + c.config.Lease + 1)
	}
	if len(c.local.echoes) > 0 {
		addDeadline(c.local.echoes[0].due)
	}
	l := c.liveLink()
	if l != nil {
		addDeadline(l.echoSentAt + c.echoInterval())
	}
	switch {
	case l != nil && !c.isSuspect(l):
		if len(l.pendingEchoes) > 0 {
			addDeadline(l.pendingEchoes[0].sentAt + c.echoTimeout())
		}
	case c.needsNewWitness(l):
		for w := range c.witnesses {
			if c.needsDial(w, l) {
				addDeadline(c.witnesses[w].nextDialAt)
			}
		}
		if l := c.initializingLink(); l != nil {
			addDeadline(l.initSentAt + c.initTimeout())
		}
	}
	return max(next, c.now)
}

// witnessName returns the name of the witness with the given index for use in messages.
func (c *Core) witnessName(index int) string {
	if index < len(c.config.Addresses) {
		return c.config.Addresses[index]
	}
	return fmt.Sprint(index)
}

// addAction appends an action to those that the current call of Step returns.
func (c *Core) addAction(a Action)         { c.actions = append(c.actions, a) }
func (c *Core) sendLocal(m wire.Message)   { c.addAction(SendLocal{Message: m}) }
func (c *Core) logInfo(f string, a ...any) { c.addAction(LogMessage{Text: fmt.Sprintf(f, a...)}) }
func (c *Core) logWarning(f string, a ...any) {
	c.addAction(LogMessage{Text: fmt.Sprintf(f, a...), Warning: true})
}

func (c *Core) linkByID(id int) *link { return c.findLink(func(l *link) bool { return l.id == id }) }

// liveLink returns the link that has the session, or nil.
func (c *Core) liveLink() *link { return c.findLink(func(l *link) bool { return l.state == linkLive }) }

// initializingLink returns the link that is waiting for its INIT_REPLY, or nil.
func (c *Core) initializingLink() *link {
	return c.findLink(func(l *link) bool { return l.state == linkInitializing })
}

// echoInterval returns how often the proxy sends an echo request to its witness. The interval is
// short, so that most of the lease remains when the witness fails.
func (c *Core) echoInterval() time.Duration { return c.config.Lease / 12 }

// echoTimeout returns how long a witness may take to reply to an echo request before the proxy
// tries others. A witness replies to echo requests without involving the Raft leader.
//
// With the default lease the timeout is 1.3 s, which leaves at least 6 s to find another witness.
func (c *Core) echoTimeout() time.Duration { return c.config.Lease / 6 }

// initTimeout returns how long a witness may take to reply to INIT. It is longer than echoTimeout,
// because INIT needs the Raft leader, and any other witness would depend on the same leader.
func (c *Core) initTimeout() time.Duration { return c.config.Lease * 2 / 3 }

func (c *Core) findLink(matches func(*link) bool) *link {
	if i := slices.IndexFunc(c.links, matches); i >= 0 {
		return c.links[i]
	}
	return nil
}
