package consensus

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/consensus/raftlog"
)

// IsDiskReadOnly reports whether the data directory takes no writes any more, as ext4
// arranges after an error of the disk. The node then keeps off its peers, so that
// [Node.ContactAge] tells how old the state is, and goes on showing it. Starting it
// again would mend nothing and take that away, so it counts as healthy.
func (n *Node) IsDiskReadOnly() bool { return n.stores.log.readOnly.Load() }

// leaveReadOnly hands leadership over and leaves the peers.
func (n *Node) leaveReadOnly(r *raft.Raft) {
	n.opts.Log.Error("this witness has stopped voting and only serves reads, because its disk is read-only. "+
		"Check the kernel log and replace the disk", "dir", n.opts.DataDir)
	n.handOver(r)
	n.transport.isolate(true)
}

// notice keeps in mind that a write was refused for good.
func (l *watchedLog) notice(err error) error {
	if errors.Is(err, syscall.EROFS) {
		l.readOnly.Store(true)
	}
	return err
}

// toleratesLostWrite says whether Raft may go on with a term that could not be written.
// It panics otherwise, when a candidate, such as the one that the leadership is
// handed to, comes with a new term. The term on disk keeps promises: a vote, or an
// entry, is not given twice. Neither can be given while nothing can be written, since
// Raft stores both before it answers; so forgetting the term breaks no promise.
func (l *watchedLog) toleratesLostWrite(key []byte) bool {
	return l.readOnly.Load() && bytes.Equal(key, stableTerm)
}

// slowEvery is how often slow writes are worth a line in the log at most.
const slowEvery = 10 * time.Second

// watchDisk returns when ctx ends, with nil, or when the disk is lost. While a
// write takes too long the node keeps off its peers: hashicorp/raft would go on
// sending heartbeats and hold the leadership that it cannot exercise (see
// its issues 503, 612, 614, 666). The others elect; this node follows them as
// soon as the write ends.
func (n *Node) watchDisk(ctx context.Context) error {
	limit := n.opts.DiskTimeout
	away, retired := false, false
	var slow time.Duration // slowest write that was not reported yet
	var reported time.Time
	// This loop is what Run waits in, so the other reasons to end are looked at here, too.
	for retry.Sleep(ctx, max(limit/10, time.Millisecond)) {
		if err := n.checkGeneration(); err != nil {
			return err
		}
		if err := n.guard.failure(); err != nil {
			return err
		}
		if request, _ := n.skipRequest(); request != nil { // The next start reports an unreadable one.
			return errSkipRequested
		}
		slow = max(slow, n.stores.log.timer.slowest())
		if slow >= n.opts.ElectionTimeout && time.Since(reported) >= slowEvery {
			n.opts.Log.Warn("the disk is slow: a Raft log write took longer than the election timeout, which delayed requests", "took", slow)
			slow, reported = 0, time.Now()
		}
		age := n.stores.log.timer.age()
		switch {
		case retired: // until it is started again with another disk
		case n.IsDiskReadOnly() || mountedReadOnly(n.opts.DataDir):
			n.stores.log.readOnly.Store(true)
			retired = true
			n.leaveReadOnly(n.rt())
		case n.stores.log.stuck.Load():
			return raftlog.ErrSegmentCreate
		// SD cards stall for seconds and recover: that costs the leadership. Only a stall
		// that lasts costs the process.
		case age > stallFactor*limit:
			return errDiskStalled
		case age > limit && !away:
			away = true
			n.metrics.stalls.Inc()
			n.health.stalls.Add(1)
			n.transport.isolate(true)
			n.opts.Log.Error("this witness is disconnecting from the other witnesses until a stalled disk write completes", "age", age)
		case age <= limit && away:
			away = false
			n.transport.isolate(false)
			n.opts.Log.Info("the disk is responding again, so this witness is reconnecting to the other witnesses")
		}
	}
	return nil
}
