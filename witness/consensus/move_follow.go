package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// followMoves lets the membership follow the witnesses while this one leads, until ctx ends.
func (n *Node) followMoves(ctx context.Context) {
	// A refusal lasts until somebody acts: it is logged when its reason changes.
	said := map[string]string{}
	for retry.Sleep(ctx, helloEvery/2) {
		l := n.inOffice()
		for _, s := range n.servers() {
			var err error
			name := string(s.ID)
			if l != nil {
				err = n.followMove(ctx, l, name, string(s.Address))
			} else if i := n.ownMoveRefused(); i != nil && name == i.Witness {
				err = errors.New(i.Reason)
			}
			if err != nil && ctx.Err() == nil && said[name] != err.Error() {
				said[name] = err.Error()
				n.opts.Log.Warn("a witness was started at a new address, but the witness cluster did not accept that address", "witness", name, "err", err)
			}
		}
	}
}

// followMove brings three things into line: where a witness was found, where Raft has it
// (known), and where the state says that it went. A move is two entries, one for the state
// and one for Raft, and a leader can be lost between them.
func (n *Node) followMove(ctx context.Context, l *leadership, name, known string) error {
	to, told := n.newAddress(name), n.State().MovedPeerAddress(name)
	moves := to != "" && to != known
	if !moves && (told == "" || told == known) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	c := membership.Change{Op: membership.OpUpdate, Name: name, Peer: to, By: "witness " + name, Reason: "the witness was started at this address"}
	if moves {
		return n.updateAddress(ctx, l, n.rt(), c, false)
	}
	// A leader was lost between the record and the change, and the witness has gone back.
	return n.exclusively(ctx, func() error {
		c.By, c.Reason = "witness "+n.opts.Name, "the address change was not completed"
		if c.Peer, _ = n.addressOf(name); c.Peer == "" || c.Peer == n.State().MovedPeerAddress(name) {
			return nil
		}
		return n.record(ctx, l, c.Op, c)
	})
}

// newAddress returns where a witness may have moved to, or "". Of itself a leader takes the word
// of another one: behind a router it cannot tell at which address it is reached.
func (n *Node) newAddress(name string) string {
	if name != n.opts.Name {
		// Where a witness was found that has since fallen silent is no place to move it
		// to.
		if time.Since(n.peers.get(name).heard) > impairedAfter {
			return ""
		}
		return n.foundAt(name)
	}
	at, servers := routable(n.transport.addr), n.servers()
	for _, s := range servers {
		// An only voter has nobody to ask, and no vote of another to lose by an error.
		if len(votersOf(n.rt())) == 1 || n.peers.get(string(s.ID)).found == at {
			return at
		}
	}
	return ""
}

// updateAddress makes the others look for a witness at another address, if it answers there, and
// no other process of it at the old one: a wrong address would cost its vote. One that answers
// at both is moved only by order.
func (n *Node) updateAddress(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change, ordered bool) error {
	from, _ := n.addressOf(c.Name)
	// A leader that probes for itself knows its process by the run.
	run := ""
	if c.Name == n.opts.Name {
		run = n.ownHandshake().ProcessID
	}
	moved, err := n.locate(ctx, c.Name, run, from, c.Peer)
	if err == nil && !moved && !ordered {
		return nil
	}
	if err == nil && c.Name != n.opts.Name { // it is still there, and has its disk
		wait, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		var conn net.Conn
		if conn, err = n.transport.dial(wait, kindRPC, c.Name, c.Peer); err == nil {
			_ = conn.Close()
		}
	}
	if err != nil {
		return &entry.Error{Code: entry.CodeConflict, Msg: err.Error()}
	}
	return n.exclusively(ctx, func() error {
		// Asked again under the lock: the probes took seconds.
		switch other := n.nameAt(c.Peer); {
		case other == c.Name:
			return nil
		case other != "":
			return &entry.Error{Code: entry.CodeConflict, Msg: fmt.Sprintf("address %s belongs to witness %q", c.Peer, other)}
		case !n.isMember(c.Name):
			return &entry.Error{Code: entry.CodeNotFound, Msg: fmt.Sprintf("there is no witness named %q", c.Name)}
		}
		// The record first: followMove mends a record without its change, but nothing
		// would tell of a change without its record.
		if err := n.record(ctx, l, membership.OpUpdate, c); err != nil {
			return err
		}
		// Raft keeps the vote of a voter that is "added" without one.
		return memberError(n.await(ctx, r.AddNonvoter(raft.ServerID(c.Name), raft.ServerAddress(c.Peer), 0, 0)))
	})
}

// exclusively makes one move or removal at a time: a move would bring back who has just been removed.
func (n *Node) exclusively(ctx context.Context, change func() error) error {
	select {
	case n.memberLock <- struct{}{}:
		defer func() { <-n.memberLock }()
		return change()
	case <-ctx.Done():
		return memberError(ctx.Err())
	}
}
