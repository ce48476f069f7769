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

// aliveFile is read when the log has nothing to write.
const aliveFile = "alive"

// liveness is what Healthy remembers between two questions.
type liveness struct {
	written  atomic.Uint64 // log entries at the last question
	stalls   atomic.Uint64 // times that the node kept off its peers for the disk
	raft, io atomic.Bool   // a question that has not been answered yet
}

// CheckHealth returns nil if this witness can do its part now: the loop of Raft
// turns, and the disk finishes a write. It needs neither a leader nor the other
// witnesses. Whoever feeds a watchdog, of systemd or of the machine, asks this
// before each time; ctx bounds the answer.
func (n *Node) CheckHealth(ctx context.Context) error {
	r := n.rt()
	if r == nil {
		return nil // a long log is still being read, which is no fault
	}
	turns := func() error {
		err := r.VerifyLeader().Error() // any answer comes from the loop
		// "Not the leader" is a healthy answer. A restart brings no majority back, and a
		// watchdog that resets every witness of a parted cluster only adds to the harm.
		if errors.Is(err, raft.ErrRaftShutdown) {
			return err
		}
		return nil
	}
	if err := answersIn(ctx, &n.health.raft, turns); err != nil {
		return fmt.Errorf("the Raft main loop is not responding: %w", err)
	}
	if n.IsDiskReadOnly() {
		return nil
	}
	// The question itself may be what finds the disk read-only.
	if err := answersIn(ctx, &n.health.io, n.writes); err != nil && !n.IsDiskReadOnly() {
		return fmt.Errorf("the disk is not responding: %w", err)
	}
	return nil
}

// DiskStalls counts how often the disk has hung since this node was opened.
func (n *Node) DiskStalls() uint64 { return n.health.stalls.Load() }

// writes proves that the disk answers. Entries that were written since the last time
// are proof enough.
func (n *Node) writes() error {
	log := n.stores.log
	if age := log.timer.age(); age > n.opts.DiskTimeout {
		return fmt.Errorf("a Raft log write has been pending for %s", age.Round(time.Second))
	}
	now := log.written.Load()
	if n.health.written.Swap(now) != now || n.opts.DataDir == "" {
		return nil
	}
	return n.askDisk()
}

// askDisk reads a block that the kernel has forgotten, and lets the disk flush its own
// cache. It writes nothing: cards wear out from that, and this happens for ever.
func (n *Node) askDisk() error {
	path := filepath.Join(n.opts.DataDir, aliveFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err == nil {
			_, err = f.WriteString("witnessd reads this file to check that the disk responds.\n")
		}
	}
	if err != nil {
		return n.stores.log.notice(errors.Join(err, f.Close()))
	}
	err = errors.Join(f.Sync(), dropCache(f))
	if err == nil {
		_, err = f.ReadAt(make([]byte, 1), 0)
	}
	return n.stores.log.notice(errors.Join(err, f.Close()))
}

// answersIn runs f and waits for it until ctx ends. What hangs is not asked a
// second time: busy stays set until it returns.
//
// A goroutine in a system call cannot be cancelled, so without that each question to a
// dead disk would leave one more behind.
func answersIn(ctx context.Context, busy *atomic.Bool, f func() error) error {
	if !busy.CompareAndSwap(false, true) {
		return errors.New("the previous check of this witness's health is still hanging")
	}
	done := make(chan error, 1)
	panics.Go(func() {
		err := panics.Try(f)
		busy.Store(false)
		done <- err
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
