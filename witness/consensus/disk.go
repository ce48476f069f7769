package consensus

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/tick"
)

// IsDiskReadOnly reports whether the data directory has stopped accepting writes, as happens when
// ext4 remounts itself read-only after a disk error. The node then stays disconnected from its
// peers and continues to serve its last state, whose age [Node.ContactAge] reports. The node counts
// as healthy, because a restart would fix nothing and would make that state unavailable.
func (n *Node) IsDiskReadOnly() bool { return n.stores.log.readOnly.Load() }

// disconnectOnReadOnlyDisk transfers the Raft leadership, if this witness has it, and disconnects
// from all peers.
func (n *Node) disconnectOnReadOnlyDisk(raftNode *raft.Raft) {
	n.opts.Log.Error("this witness has stopped voting and only serves reads, because its disk is read-only. "+
		"Check the kernel log and replace the disk", "dir", n.opts.DataDir)
	n.handOver(raftNode)
	n.transport.setIsolated(true)
}

// detectReadOnly marks the log as read-only if err is EROFS. It returns err unchanged.
func (l *watchedLog) detectReadOnly(err error) error {
	if errors.Is(err, syscall.EROFS) {
		l.readOnly.Store(true)
	}
	return err
}

// toleratesLostWrite reports whether a failed write of key may be hidden from Raft. That is true
// only for the current term on a read-only disk. Raft would otherwise panic when a candidate, such
// as the successor in a leadership transfer, announces a new term.
//
// The stored term ensures that a witness never votes twice, or accepts two entries, for the same
// position. Raft stores both votes and entries before it responds, so it can do neither on a
// read-only disk. Forgetting the term is therefore safe.
func (l *watchedLog) toleratesLostWrite(key []byte) bool {
	return l.readOnly.Load() && bytes.Equal(key, stableTerm)
}

// slowDiskLogInterval is the minimum time between two log messages about slow writes.
const slowDiskLogInterval = 10 * time.Second

// watchDisk monitors the writes to the Raft log. It returns nil when ctx ends, and an error when
// the node must stop, for example because the disk has failed permanently.
//
// A leader whose disk stalls must give up its leadership. hashicorp/raft would continue to send
// heartbeats although it cannot commit anything (see its issues 503, 612, 614 and 666). watchDisk
// therefore disconnects the node from its peers while a write is older than DiskTimeout. The other
// witnesses elect a new leader, which this node follows as soon as the write completes.
func (n *Node) watchDisk(ctx context.Context) error {
	limit := n.opts.DiskTimeout
	isolated, readOnly := false, false
	var slow time.Duration // slow is the duration of the slowest write that has not been logged yet.
	var reported time.Time
	// Run blocks in this loop, so the loop also checks the other reasons to stop the node.
	for tick.Sleep(ctx, max(limit/10, time.Millisecond)) {
		// The VM generation ID changes when the virtual machine is restored from a snapshot.
		if err := n.checkGeneration(); err != nil {
			return err
		}
		if err := n.guard.takeFatalError(); err != nil {
			return err
		}
		// An operator has asked to skip a log entry, which needs a restart. The next start reports
		// a request that cannot be read.
		if request, _ := n.skipRequest(); request != nil {
			return errSkipRequested
		}
		slow = max(slow, n.stores.log.timer.takeSlowest())
		if slow >= n.opts.ElectionTimeout && time.Since(reported) >= slowDiskLogInterval {
			n.opts.Log.Warn(
				"the disk is slow: a Raft log write took longer than the election timeout, which delayed requests",
				"took", slow,
			)
			slow, reported = 0, time.Now()
		}
		age := n.stores.log.timer.oldestPendingAge()
		switch {
		case readOnly: // The node stays disconnected until it is restarted with another disk.
		case n.IsDiskReadOnly() || mountedReadOnly(n.opts.DataDir):
			n.stores.log.readOnly.Store(true)
			readOnly = true
			n.disconnectOnReadOnlyDisk(n.runningRaft())
		case n.stores.log.stuck.Load() != nil:
			// No write to the log can succeed any more.
			return *n.stores.log.stuck.Load()
			// SD cards stall for seconds and then recover, which only costs the leadership. The
			// process stops only after a much longer stall.
		case age > stallFactor*limit:
			return errDiskStalled
		case age > limit && !isolated:
			isolated = true
			n.metrics.stalls.Inc()
			n.health.stalls.Add(1)
			n.transport.setIsolated(true)
			n.opts.Log.Error(
				"this witness is disconnecting from the other witnesses until a stalled disk write completes",
				"age", age,
			)
		case age <= limit && isolated:
			isolated = false
			n.transport.setIsolated(false)
			n.opts.Log.Info("the disk is responding again, so this witness is reconnecting to the other witnesses")
		}
	}
	return nil
}
