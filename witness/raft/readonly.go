package raft

import (
	"errors"
	"syscall"

	"github.com/hashicorp/raft"
)

// ReadOnly reports whether the data directory takes no writes any more, as ext4
// arranges after an error of the disk. The node then keeps off its peers, so that
// [Node.Contact] tells how old the state is, and goes on showing it. Starting it
// again would mend nothing and take that away, so it counts as healthy.
func (n *Node) ReadOnly() bool { return n.stores.log.readOnly.Load() }

// retire hands leadership over and leaves the peers.
func (n *Node) retire(r *raft.Raft) {
	n.opts.Log.Error("the data directory takes no writes any more: this witness hands its leadership over, keeps off its peers and only answers reads; "+
		"look at the kernel's log, and replace the disk", "dir", n.opts.DataDir)
	n.handOver(r)
	n.port.isolate(true)
}

// notice keeps in mind that a write was refused for good.
func (l *watchedLog) notice(err error) error {
	if errors.Is(err, syscall.EROFS) {
		l.readOnly.Store(true)
	}
	return err
}

// currentTerm is Raft's key for its term.
const currentTerm = "CurrentTerm"

// withoutDisk says whether Raft may go on with a term that could not be written.
// It panics otherwise, when a candidate, such as the one that the leadership is
// handed to, comes with a new term. The term on disk keeps promises: a vote, or an
// entry, is not given twice. Neither can be given while nothing can be written, since
// Raft stores both before it answers; so forgetting the term breaks no promise.
func (l *watchedLog) withoutDisk(key []byte) bool {
	return l.readOnly.Load() && string(key) == currentTerm
}
