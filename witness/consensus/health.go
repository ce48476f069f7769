package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
)

// aliveFile is the file that the health check reads to test the disk while the Raft log is idle.
const aliveFile = "alive"

// liveness holds the state that [Node.CheckHealth] keeps between calls.
type liveness struct {
	// written is the number of written log entries at the last check.
	written atomic.Uint64
	// stalls counts how often the node disconnected because of a stalled disk.
	stalls atomic.Uint64
	// These are set while a probe of Raft or of the disk has not returned.
	raftProbePending, diskProbePending atomic.Bool
}

// CheckHealth returns nil if Raft's main loop and the disk both respond before ctx ends. It needs
// neither a leader nor the other witnesses. Call it before each keepalive to a systemd or hardware
// watchdog.
func (n *Node) CheckHealth(ctx context.Context) error {
	raftNode := n.runningRaft()
	if raftNode == nil {
		return nil // Raft is still starting, for example by reading a long log. That is not a failure.
	}
	probeRaft := func() error {
		err := raftNode.VerifyLeader().Error() // Any result shows that the main loop is running.
		// "Not the leader" is a healthy result. A restart does not restore a quorum, and a watchdog
		// that resets every witness of a partitioned cluster only does more harm.
		if errors.Is(err, raft.ErrRaftShutdown) {
			return err
		}
		return nil
	}
	if err := runHealthProbe(ctx, &n.health.raftProbePending, probeRaft); err != nil {
		return fmt.Errorf("the Raft main loop is not responding: %w", err)
	}
	if n.IsDiskReadOnly() {
		return nil
	}
	// The probe itself may discover that the disk is read-only, which counts as healthy.
	if err := runHealthProbe(ctx, &n.health.diskProbePending, n.checkDiskResponds); err != nil && !n.IsDiskReadOnly() {
		return fmt.Errorf("the disk is not responding: %w", err)
	}
	return nil
}

// DiskStalls returns how often a disk write has stalled since this node was opened.
func (n *Node) DiskStalls() uint64 { return n.health.stalls.Load() }

// checkDiskResponds returns an error if a log write is overdue, or if a probe of the disk fails.
// The probe is skipped if entries were written since the last check, which is proof enough.
func (n *Node) checkDiskResponds() error {
	log := n.stores.log
	if age := log.timer.oldestPendingAge(); age > n.opts.DiskTimeout {
		return fmt.Errorf("a Raft log write has been pending for %s", age.Round(time.Second))
	}
	now := log.written.Load()
	if n.health.written.Swap(now) != now || n.opts.DataDir == "" {
		return nil
	}
	return n.probeDisk()
}

// probeDisk makes the disk flush its cache, and reads a block that it has first evicted from the
// page cache. Apart from creating the file once, it writes nothing, because the probe repeats
// forever and writes wear out SD cards.
func (n *Node) probeDisk() error {
	path := filepath.Join(n.opts.DataDir, aliveFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err == nil {
			_, err = f.WriteString("witnessd reads this file to check that the disk responds.\n")
		}
	}
	if err != nil {
		return n.stores.log.detectReadOnly(errors.Join(err, f.Close()))
	}
	err = errors.Join(f.Sync(), dropCache(f))
	if err == nil {
		_, err = f.ReadAt(make([]byte, 1), 0)
	}
	return n.stores.log.detectReadOnly(errors.Join(err, f.Close()))
}

// runHealthProbe runs probe in a goroutine, and waits for its result until ctx ends. pending stays
// set until probe returns, and further calls fail immediately during that time.
//
// A goroutine in a system call cannot be canceled, so each check of a dead disk would otherwise
// leak another goroutine.
func runHealthProbe(ctx context.Context, pending *atomic.Bool, probe func() error) error {
	if !pending.CompareAndSwap(false, true) {
		return errors.New("the previous health check has still not finished")
	}
	done := make(chan error, 1)
	panics.Go(func() {
		err := panics.Try(probe)
		pending.Store(false)
		done <- err
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
