package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// shutdownTimeout is how long to wait for Raft to stop. Raft may hang in a write, and is
	// abandoned then.
	shutdownTimeout = 10 * time.Second
	// stallFactor is the multiple of DiskTimeout after which a stalled write stops the node.
	stallFactor = 12
)

// errDiskStalled ends Run when the disk does not recover from a stall.
var errDiskStalled = errors.New("this witness is stopping, because a disk write has been stalled for too long. " +
	"Replace the disk if this happens again")

// Run runs the node until ctx ends or a fatal error occurs. It owns all goroutines of the node, and
// may be called only once. It shuts down in this order:
//
//   - It transfers the leadership if there is another voter, so that no witness waits for a
//     timeout.
//   - It ends its own leadership, after which renewals and proposals are rejected.
//   - It leaves gossip.
//   - It closes the peer connections, so that a hanging peer cannot delay the next steps.
//   - It stops Raft, and with it the peer port.
//   - It waits for the background work, and delivers the last events.
//   - It closes the log.
func (n *Node) Run(ctx context.Context) error {
	if !n.ran.CompareAndSwap(false, true) {
		return errors.New("internal error: a Raft node can run only once. Report this as a bug")
	}
	eventsDone, endEvents := startCancelable(context.Background(), func(ctx context.Context) {
		panics.Loop(ctx, func() { n.events.run(ctx.Done()) })
	})
	err := n.run(ctx)
	n.transport.close()
	// If the disk hangs, some background tasks wait for Raft futures that never complete.
	if !errors.Is(err, errDiskStalled) {
		n.background.wait()
	}
	endEvents()
	<-eventsDone
	// These positions help to detect a later rollback. If they cannot be saved, detection is
	// weaker, but no data is wrong.
	if kerr := errors.Join(n.peers.flush(), n.guard.saveCommitIndex(n.stores.log.commitIndex.Load())); kerr != nil {
		n.opts.Log.Warn("this witness could not save its record of each witness's Raft progress at shutdown. It may "+
			"therefore fail to notice if a witness is later restored from an old disk image", "err", kerr)
	}
	if errors.Is(err, errDiskStalled) {
		return err // Closing the log would wait for the disk.
	}
	if n.opts.Registerer != nil {
		n.opts.Registerer.Unregister(n.metrics)
	}
	return errors.Join(err, n.stores.close())
}

// run serves the peer port, waits for the startup checks, and runs Raft and the background loops.
// It stops them again when parent ends or a fatal error occurs.
func (n *Node) run(parent context.Context) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	if err := n.compareGenerationAtStart(); err != nil {
		return fmt.Errorf("cannot read or write the data directory while checking for a restored VM snapshot. "+
			"Check the disk. Cause: %w", err)
	}
	// The peer port is served before Raft starts, because witnesses that start together query each
	// other in their rollback checks.
	n.transport.work.start(func() { panics.Loop(ctx, n.transport.serve) })
	if n.opts.TLS == nil && n.opts.Dial == nil {
		n.opts.Log.Warn("the peer port does not use TLS, so any client that can reach it can act as a witness")
	}
	if err := n.awaitStart(ctx); err != nil {
		if parent.Err() != nil {
			return nil
		}
		return err
	}
	raftNode, err := n.startRaft()
	if err != nil {
		return err
	}
	// The gate must see each vote request, to keep a rolled-back witness from voting for a
	// candidate whose log may lack committed entries.
	raftNode.RegisterObserver(raft.NewObserver(nil, false, n.stores.gate.observeVoteRequest))
	// This context is independent of ctx, because the leadership must last until it has been
	// transferred.
	leadDone, stopLeadership := startCancelable(context.Background(), func(ctx context.Context) {
		panics.Loop(ctx, func() { n.trackOwnLeadership(ctx, raftNode) })
	})
	var loops panics.Jobs
	loops.Loop(ctx, func() { n.trackLeaderChanges(ctx, raftNode) })
	loops.Loop(ctx, func() { n.watchLeader(ctx, raftNode) })
	loops.Loop(ctx, func() { n.watchDivergence(ctx, raftNode) })
	for _, loop := range []func(context.Context){
		n.exchangeHellos, n.persistClusterID, n.trackFreshness, n.trackReachability, n.reportRollback,
		n.reconcileAddresses,
		n.hashStates, n.enforceTrust,
	} {
		loops.Loop(ctx, func() { loop(ctx) })
	}
	gossip, err := n.startGossip(ctx)
	if err == nil {
		// The node blocks here for as long as it runs. The leadership is not transferred after an
		// error, because the transfer needs Raft's main loop, which may hang in a disk write.
		err = n.watchDisk(ctx)
		if err == nil {
			n.handOver(raftNode)
		}
	}
	cancel()
	stopLeadership()
	<-leadDone
	loops.Wait()
	gossip.stop()
	n.transport.setIsolated(true)
	return errors.Join(err, n.stopRaft(raftNode))
}

// awaitStart blocks until this witness may start Raft, and therefore vote. It waits for the
// confirmation of a move to another machine, the rollback check, and any pending agreement to skip
// a log entry.
func (n *Node) awaitStart(ctx context.Context) error {
	if err := n.loadServers(); err != nil {
		return err
	}
	if err := n.awaitMachineConfirmation(ctx); err != nil {
		return err
	}
	if err := n.checkRollback(ctx); err != nil {
		return err
	}
	return n.awaitSkipAgreement(ctx)
}

// startRaft configures and starts hashicorp/raft on the node's stores and transport. With an empty
// data directory, it bootstraps a new cluster or waits to be added, as the options say.
func (n *Node) startRaft() (*raft.Raft, error) {
	logger := newHCLogger(n.opts.Log)
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.opts.Name)
	cfg.HeartbeatTimeout = n.opts.HeartbeatTimeout
	cfg.ElectionTimeout = n.opts.ElectionTimeout
	cfg.LeaderLeaseTimeout = n.opts.HeartbeatTimeout
	cfg.CommitTimeout = maxCommitDelay // See commitNotifier.scheduleNextRequestLocked.
	cfg.SnapshotThreshold = n.opts.SnapshotThreshold
	// These entries are kept after a snapshot, so that a follower that was briefly down receives
	// entries and not the whole state (Raft thesis 5.1).
	cfg.TrailingLogs = n.opts.TrailingLogs
	// Only Run decides when Raft stops. A removed witness keeps running, and can report why it is
	// rejected.
	cfg.ShutdownOnRemove = false
	cfg.NoLegacyTelemetry = true
	cfg.Logger = logger
	trans := n.newRaftTransport(logger)
	fail := func(err error) (*raft.Raft, error) {
		return nil, errors.Join(err, trans.Close())
	}
	hasState, err := raft.HasExistingState(n.cache, n.stores.stable, n.stores.snaps)
	if err != nil {
		return fail(fmt.Errorf("cannot read the Raft log: %w", err))
	}
	switch {
	// Bootstrap and Join only apply to an empty directory, so they may stay in the configuration.
	case hasState:
	case n.opts.Bootstrap:
		// Every initial witness writes the same entry 1 on its own, so no election is needed to
		// agree on it.
		c := raft.Configuration{Servers: initialServers(n.opts.Peers)}
		if err := raft.BootstrapCluster(cfg, n.cache, n.stores.stable, n.stores.snaps, trans, c); err != nil {
			return fail(fmt.Errorf("cannot write the first Raft log entry: %w", err))
		}
		// An empty directory does not start a new cluster by default, because its disk may just not
		// be mounted.
	case !n.opts.Join:
		return fail(fmt.Errorf("data directory %s is empty. Check that its disk is mounted. "+
			"If this is a new or replaced witness, set `join: true`", n.opts.DataDir))
	}
	// n.commits wraps the transport, so that a follower can be told of a commit without waiting for
	// CommitTimeout.
	n.commits.raftTransport = trans
	raftNode, err := raft.NewRaft(cfg, n.fsm, n.cache, n.stores.stable, n.stores.snaps, &n.commits)
	if err != nil {
		return fail(fmt.Errorf("cannot start Raft from the data on disk. "+
			"If this persists, remove this witness from the witness cluster, empty its data directory, "+
			"and join it under a new name. Cause: %w", err))
	}
	if n.raftFields, err = findRaftFields(raftNode); err != nil {
		return fail(errors.Join(err, raftNode.Shutdown().Error()))
	}
	n.raftConfig.attach(raftNode, n.raftFields)
	n.raft.Store(raftNode)
	return raftNode, nil
}

// TakeSnapshot writes the current state to disk, so that it is available at the next start even
// without a quorum.
func (n *Node) TakeSnapshot(ctx context.Context) error {
	raftNode := n.runningRaft()
	if raftNode == nil {
		return errors.New("this witness has not started Raft yet")
	}
	err := n.awaitFuture(ctx, raftNode.Snapshot())
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil // The last snapshot already has the current state.
	}
	return err
}

// stopRaft shuts Raft down. It returns errDiskStalled if that takes longer than shutdownTimeout,
// which happens when Raft hangs in a disk write.
func (n *Node) stopRaft(raftNode *raft.Raft) error {
	done := make(chan error, 1)
	panics.Go(func() { done <- raftNode.Shutdown().Error() })
	select {
	case err := <-done:
		// This releases the callers that wait for a Raft future, which may never complete after a
		// shutdown.
		close(n.raftEnded)
		return err
	case <-time.After(shutdownTimeout):
		return errDiskStalled
	}
}

// handOver transfers the leadership if this node is the leader and there is another voter. It waits
// for at most two election timeouts, and only logs a failure.
//
// The successor starts an election immediately (Raft thesis 3.10), so writes pause for a round trip
// instead of a timeout.
func (n *Node) handOver(raftNode *raft.Raft) {
	if raftNode.State() != raft.Leader || len(votersOf(raftNode)) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*n.opts.ElectionTimeout)
	defer cancel()
	if err := n.transferLeadershipTo(ctx, raftNode, ""); err != nil {
		n.opts.Log.Info("cannot transfer the Raft leadership, so the other witnesses will hold an election", "err", err)
	}
}
