package qdevice

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

// Device emulates the corosync-qdevice daemon of one node. Set its fields before calling
// [Device.Run], and do not change them afterward.
type Device struct {
	Cluster    string
	NodeID     uint32
	Nodes      []uint32 // Nodes are the IDs of all configured nodes.
	Algorithm  wire.Algorithm
	TieBreaker wire.TieBreaker
	KeepActive bool
	Heartbeat  time.Duration
	// Servers are host:port addresses. The next one is tried only if the previous one refuses the
	// connection.
	Servers []string
	TLS     *tls.Config // TLS is nil for an unencrypted connection.

	// Dial opens a connection to a server. If it is nil, TCP is used.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// ReconnectDelay returns the delay before the next connection attempt. If it is nil, the delay
	// is random and up to 4.5 s, as in corosync-qdevice.
	ReconnectDelay func() time.Duration
	// OnVote is called from Run's goroutine each time the vote that the node casts changes. It may
	// be nil.
	OnVote func(CastVote)

	mu      sync.Mutex
	view    corosyncView
	changed chan struct{} // This channel is closed and replaced whenever view changes.

	cast     CastVote
	lastRing wire.RingID // This is the ring ID that was last sent to the server.
	sessions int
}

// CastVote is the vote that the device passes on to corosync.
type CastVote struct {
	At     time.Time
	Vote   wire.Vote   // Vote is ACK, NACK, or 0 if no vote is cast.
	Ring   wire.RingID // Ring identifies the membership to which the vote applies.
	Reason string
}

// corosyncView is the state that corosync reports to the device.
type corosyncView struct {
	ring       wire.RingID
	members    []uint32
	quorate    bool
	heuristics wire.Heuristics
}

// New returns a device with Debian's default settings, for a node that sees all configured nodes
// and has quorum.
func New(cluster string, node uint32, nodes []uint32, servers ...string) *Device {
	return &Device{
		Cluster: cluster, NodeID: node, Nodes: nodes, Servers: servers,
		Algorithm: wire.AlgorithmFFSplit, TieBreaker: wire.TieBreaker{Mode: wire.TieLowest}, KeepActive: true,
		Heartbeat: 8 * time.Second,
		changed:   make(chan struct{}),
		view:      corosyncView{ring: wire.RingID{NodeID: 1, Seq: 1}, members: nodes, quorate: true},
	}
}

// SetMembership simulates a membership change: corosync on this node now sees the given nodes, in
// the given ring.
func (d *Device) SetMembership(ring wire.RingID, members ...uint32) {
	d.updateView(func(v *corosyncView) {
		v.ring = ring
		v.members = members
	})
}

// SetHeuristics simulates a new result of the periodic heuristics.
func (d *Device) SetHeuristics(h wire.Heuristics) {
	d.updateView(func(v *corosyncView) { v.heuristics = h })
}

// updateView changes the view, and wakes the session so that it reports the change.
func (d *Device) updateView(update func(*corosyncView)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	update(&d.view)
	close(d.changed)
	d.changed = make(chan struct{})
}

// currentView returns the view, and a channel that is closed at its next change.
func (d *Device) currentView() (corosyncView, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view, d.changed
}

// CurrentVote returns the vote that the device currently casts.
func (d *Device) CurrentVote() CastVote {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cast
}

// SessionCount returns the number of sessions that the device has established so far.
func (d *Device) SessionCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sessions
}

// setVote records the vote that the device casts, and calls OnVote if the vote or its ring has
// changed.
func (d *Device) setVote(vote wire.Vote, ring wire.RingID, reason string) {
	d.mu.Lock()
	same := d.cast.Vote == vote && d.cast.Ring == ring
	if !same {
		d.cast = CastVote{At: time.Now(), Vote: vote, Ring: ring, Reason: reason}
	}
	cast := d.cast
	d.mu.Unlock()
	if !same && d.OnVote != nil {
		d.OnVote(cast)
	}
}

// Run connects to a server, casts its votes, and reconnects after a failure. It returns nil when
// ctx is canceled. It returns an error if the server sends a refusal after which the real
// corosync-qdevice exits.
func (d *Device) Run(ctx context.Context) error {
	seq := uint32(1)
	for {
		next, err := d.runSession(ctx, seq)
		seq = next
		if ctx.Err() != nil {
			return nil
		}
		d.handleDisconnect(err)
		if isFatalError(d.Algorithm, err) {
			return err
		}
		pause := time.Duration(rand.Int64N(int64(4500 * time.Millisecond)))
		if d.ReconnectDelay != nil {
			pause = d.ReconnectDelay()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

// handleDisconnect withdraws the vote after the connection is lost, as all algorithms except
// 2nodelms do. The lms algorithm is assumed to run without wait_for_all.
func (d *Device) handleDisconnect(err error) {
	if d.Algorithm != wire.Algorithm2NodeLMS {
		d.setVote(wire.NACK, wire.RingID{}, "disconnected: "+err.Error())
	}
}

// isFatalError reports whether the real corosync-qdevice exits after this error, instead of
// reconnecting.
func isFatalError(algorithm wire.Algorithm, err error) bool {
	var refused *client.RefusedError
	if algorithm == wire.AlgorithmLMS || !errors.As(err, &refused) {
		return false
	}
	if refused.During != wire.TypeInit {
		return true
	}
	switch refused.Code {
	case wire.TieBreakerDiffersFromOtherNodes, wire.AlgorithmDiffersFromOtherNodes, wire.DuplicateNodeID:
		return false
	}
	return true
}

// dialServer connects to the first server that does not refuse the connection. Any other error ends
// the attempt.
func (d *Device) dialServer(ctx context.Context) (net.Conn, error) {
	dial := d.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	err := errors.New("no server is configured")
	for _, address := range d.Servers {
		var nc net.Conn
		if nc, err = dial(ctx, address); err == nil {
			return nc, nil
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			break
		}
	}
	return nil, err
}
