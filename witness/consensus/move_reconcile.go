package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// reconcileAddresses runs until ctx ends. While this node is the leader, it updates the Raft
// configuration for witnesses that have moved to a new address. Otherwise it only logs a rejection
// of this witness's own move.
func (n *Node) reconcileAddresses(ctx context.Context) {
	// A rejection lasts until an operator acts, so it is only logged when its reason changes.
	lastLogged := map[string]string{}
	for tick.Sleep(ctx, helloInterval/2) {
		lead := n.activeLeadership()
		for _, s := range n.raftServers() {
			var err error
			name := string(s.ID)
			if lead != nil {
				err = n.reconcileAddress(ctx, lead, name, string(s.Address))
			} else if i := n.ownMoveRejection(); i != nil && name == i.Witness {
				err = errors.New(i.Reason)
			}
			if err != nil && ctx.Err() == nil && lastLogged[name] != err.Error() {
				lastLogged[name] = err.Error()
				n.opts.Log.Warn(
					"a witness was started at a new address, but the witness cluster did not accept that address",
					"witness", name, "err", err,
				)
			}
		}
	}
}

// reconcileAddress makes three addresses of the named witness agree: the one at which it was found,
// the one in the Raft configuration (known), and the one that the state has recorded for its move.
// They can differ because a move takes two entries, one for the state and one for Raft, and the
// leader can fail in between.
func (n *Node) reconcileAddress(ctx context.Context, lead *leadership, name, known string) error {
	to, recorded := n.newAddress(name), n.State().MovedPeerAddress(name)
	moves := to != "" && to != known
	if !moves && (recorded == "" || recorded == known) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallDuration)
	defer cancel()
	change := membership.Change{
		Op:     membership.OpUpdate,
		Name:   name,
		Peer:   to,
		By:     "witness " + name,
		Reason: "the witness was started at this address",
	}
	if moves {
		return n.updateAddress(ctx, lead, n.runningRaft(), change, false)
	}
	// A leader recorded a move but failed before it changed the configuration, and the witness has
	// since returned to its old address. Record that address again.
	return n.withMembershipLock(ctx, func() error {
		change.By = "witness " + n.opts.Name
		change.Reason = name + " is back at its previous address after an unfinished move"
		if change.Peer, _ = n.addressOf(name); change.Peer == "" || change.Peer == n.State().MovedPeerAddress(name) {
			return nil
		}
		return n.recordMembershipChange(ctx, lead, change.Op, change)
	})
}

// newAddress returns the address to which the named witness may have moved, or "". For its own
// address, the leader needs the confirmation of a peer, because behind a router it cannot tell at
// which address it is reached.
func (n *Node) newAddress(name string) string {
	if name != n.opts.Name {
		// A witness that has since become unreachable is not moved to where it was last found.
		if time.Since(n.peers.get(name).lastHello) > impairedAfter {
			return ""
		}
		return n.observedNewAddress(name)
	}
	at, servers := routableAddress(n.transport.addr), n.raftServers()
	for _, s := range servers {
		// The own address is accepted if a peer has found this witness there. A sole voter has no
		// peer to ask, and a wrong address cannot cost it the votes of others.
		if len(votersOf(n.runningRaft())) == 1 || n.peers.get(string(s.ID)).observedOwnAddr == at {
			return at
		}
	}
	return ""
}

// updateAddress changes the address of a witness in the state and in the Raft configuration. The
// witness must respond at the new address, because a wrong address would cost its vote, and no
// other process of it may respond at the old one. A witness that responds at both addresses is only
// moved if an operator has requested it.
func (n *Node) updateAddress(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, change membership.Change, requested bool,
) error {
	from, _ := n.addressOf(change.Name)
	// A leader that probes its own addresses recognizes itself by its process ID.
	processID := ""
	if change.Name == n.opts.Name {
		processID = n.ownHandshake().ProcessID
	}
	moved, err := n.detectMove(ctx, change.Name, processID, from, change.Peer)
	if err == nil && !moved && !requested {
		return nil
	}
	// A full handshake checks that the witness is still there and has the same disk.
	if err == nil && change.Name != n.opts.Name {
		wait, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		var conn net.Conn
		if conn, err = n.transport.dial(wait, kindRPC, change.Name, change.Peer); err == nil {
			_ = conn.Close()
		}
	}
	if err != nil {
		return &entry.Error{Code: entry.CodeConflict, Msg: err.Error()}
	}
	return n.withMembershipLock(ctx, func() error {
		// The configuration is checked again under the lock, because the probes took seconds.
		switch other := n.nameAt(change.Peer); {
		case other == change.Name:
			return nil
		case other != "":
			return &entry.Error{
				Code: entry.CodeConflict,
				Msg:  fmt.Sprintf("address %s belongs to witness %q", change.Peer, other),
			}
		case !n.isMember(change.Name):
			return &entry.Error{Code: entry.CodeNotFound, Msg: fmt.Sprintf("there is no witness named %q", change.Name)}
		}
		// The record comes first. reconcileAddress repairs a record without its configuration
		// change, but nothing would reveal a configuration change without its record.
		if err := n.recordMembershipChange(ctx, lead, membership.OpUpdate, change); err != nil {
			return err
		}
		// For an existing server, AddNonvoter only changes the address. A voter keeps its vote.
		future := raftNode.AddNonvoter(raft.ServerID(change.Name), raft.ServerAddress(change.Peer), 0, 0)
		return uncertainChangeError(n.awaitFuture(ctx, future))
	})
}

// withMembershipLock runs change while no other move or removal is in progress. A concurrent move
// would add a witness again that has just been removed.
func (n *Node) withMembershipLock(ctx context.Context, change func() error) error {
	select {
	case n.memberLock <- struct{}{}:
		defer func() { <-n.memberLock }()
		return change()
	case <-ctx.Done():
		return uncertainChangeError(ctx.Err())
	}
}
