package consensus

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// trackFreshness watches whether the local state may be shown as the present one.
//
// To hear a leader is not enough: after a start, or after a time apart, its
// heartbeats arrive before the entries that were committed meanwhile, and until
// those are applied the state is an old one, empty after a first start. So each
// time contact was lost the node asks the leader how far the log goes, and counts
// as in touch only when it has applied that.
func (n *Node) trackFreshness(ctx context.Context) {
	every := n.currentTick()
	caught := false
	for last := time.Now(); retry.Sleep(ctx, every); last = time.Now() {
		if n.IsLeader() {
			// A leader lacks nothing as of its last proof. That has to outlast the office: Raft
			// counts it as a contact when a leader steps down, however long it was cut off or paused.
			n.current.Store(n.verified.Load())
			caught = false
			continue
		}
		// The second case is a pause of this process: the last contact may be fresh again
		// by now, and entries were missed all the same.
		if n.heard() > n.opts.ElectionTimeout || time.Since(last) > n.opts.ElectionTimeout {
			caught = false
		}
		// Taken before the barrier, which vouches for the moment of its call and no later
		// one.
		began := time.Now()
		if !caught {
			caught = n.catchUp(ctx)
		}
		if caught {
			n.current.Store(&began)
		}
	}
}

// catchUp says whether the state is known to hold all that was confirmed before
// the call.
func (n *Node) catchUp(ctx context.Context) bool {
	if _, leader := n.rt().LeaderWithID(); leader == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, n.opts.ElectionTimeout)
	defer cancel()
	return n.Barrier(ctx) == nil
}

// currentTick is how often it is confirmed that contact was not lost.
func (n *Node) currentTick() time.Duration {
	return min(max(n.opts.ElectionTimeout/20, 5*time.Millisecond), 50*time.Millisecond)
}

// staleness returns how old the local state may be beyond what the age of the last
// contact says: zero as a rule, a very long time before the first contact.
func (n *Node) staleness() time.Duration {
	t := n.current.Load()
	if t == nil {
		return never
	}
	if age := time.Since(*t); age > n.opts.ElectionTimeout {
		return age
	}
	return 0
}

// heard returns how long ago the leader was heard; on a leader, how long ago it
// heard another one.
func (n *Node) heard() time.Duration {
	r := n.rt()
	if r == nil || !n.InService() {
		return never
	}
	if t := r.LastContact(); !t.IsZero() {
		return time.Since(t)
	}
	return never
}

// CheckReplayed returns nil unless principals may be declared in a part of the log that this witness has not applied since its
// start, and a no-quorum error otherwise: till then a state in which nobody is declared says nothing. With a leader it waits
// for the log. Without one it looks into its own, so that a witness where nobody ever was declared still tells what it lacks.
func (n *Node) CheckReplayed(ctx context.Context) error {
	if n.current.Load() != nil {
		return nil
	}
	if leader, _ := n.Leader(); leader != "" {
		return n.Barrier(ctx)
	}
	if n.declares() {
		return &entry.Error{Code: entry.CodeNoQuorum, Msg: "this witness cannot authenticate clients until it reaches a quorum. Start the witnesses that are down"}
	}
	return nil
}

// logDeclares says whether an entry of the log, confirmed or not, may declare a principal.
//
// A search in the bytes may find too much, and a log that cannot be read counts as a yes:
// both errors keep people out for a while, the opposite one would let anybody in.
func (n *Node) logDeclares() bool {
	kind := []byte(strconv.Quote(witness.CommandName(access.SetPrincipal{}))) // by itself, or within a command that says by whom
	last, err := n.cache.LastIndex()
	for i := last; err == nil && i > n.State().Index; i-- {
		var e raft.Log
		if err = n.cache.GetLog(i, &e); bytes.Contains(e.Data, kind) {
			return true
		}
	}
	return err != nil && !errors.Is(err, raft.ErrLogNotFound)
}
