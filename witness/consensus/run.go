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
	shutdownTime = 10 * time.Second // Raft may hang in a write; then we leave without it
	stallFactor  = 12               // disk stalls this many times longer than tolerated stop the node
)

// errDiskStalled ends Run when the disk does not come back.
var errDiskStalled = errors.New("this witness is stopping, because a disk write has been stalled for too long. " +
	"Replace the disk if this happens again")

// Run keeps the node going until ctx ends or it cannot go on. It owns all
// goroutines of the node and may be called once. It ends in this order:
//
//  1. hand leadership over, if there is another voter, so that nobody waits for a timeout;
//  2. end the own leadership: renewals and proposals are refused;
//  3. leave gossip;
//  4. cut the peer connections: a peer that hangs cannot hold up what follows;
//  5. stop Raft, and with it the peer port;
//  6. wait for the background work, and deliver the last events;
//  7. close the log.
func (n *Node) Run(ctx context.Context) error {
	if !n.ran.CompareAndSwap(false, true) {
		return errors.New("a Raft node can run only once")
	}
	eventsDone, endEvents := background(context.Background(), func(ctx context.Context) {
		panics.Loop(ctx, func() { n.events.run(ctx.Done()) })
	})
	err := n.run(ctx)
	n.transport.close()
	// With a disk that hangs, some of it waits for futures of Raft that never end.
	if !errors.Is(err, errDiskStalled) {
		n.background.wait()
	}
	endEvents()
	<-eventsDone
	// These are evidence against a later rollback. Without them less is noticed, but
	// nothing is wrong.
	if kerr := errors.Join(n.peers.flush(), n.guard.saveConfirmed(n.stores.log.confirmed.Load())); kerr != nil {
		n.opts.Log.Warn("cannot save the Raft log positions at shutdown. If a witness is later restored from an old disk image, that may go undetected", "err", kerr)
	}
	if errors.Is(err, errDiskStalled) {
		return err // closing the log would wait for the disk
	}
	if n.opts.Registerer != nil {
		n.opts.Registerer.Unregister(n.metrics)
	}
	return errors.Join(err, n.stores.close())
}

func (n *Node) run(parent context.Context) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	if err := n.compareGeneration(); err != nil {
		return fmt.Errorf("cannot check whether the VM generation ID has changed. Check the disk. Cause: %w", err)
	}
	// The port answers before Raft runs: witnesses that start together ask each other.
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
	r, err := n.startRaft()
	if err != nil {
		return err
	}
	r.RegisterObserver(raft.NewObserver(nil, false, n.stores.gate.hear))
	// Not of ctx: the leadership ends after its hand-over.
	leadDone, lead := background(context.Background(), func(ctx context.Context) {
		panics.Loop(ctx, func() { n.followLeadership(ctx, r) })
	})
	var loops panics.Jobs
	loops.Loop(ctx, func() { n.followLeader(ctx, r) })
	loops.Loop(ctx, func() { n.watchLeader(ctx, r) })
	loops.Loop(ctx, func() { n.watchDivergence(ctx, r) })
	for _, loop := range []func(context.Context){
		n.exchangeHellos, n.rememberCluster, n.trackFreshness, n.trackAttendance, n.reportRollback, n.followMoves,
		n.hashStates, n.enforceTrust,
	} {
		loops.Loop(ctx, func() { loop(ctx) })
	}
	gossip, err := n.startGossip(ctx)
	if err == nil {
		// The node spends its life here. After a fault of the disk there is no hand-over:
		// it would go through Raft's main loop, which may hang in a write.
		err = n.watchDisk(ctx)
		if err == nil {
			n.handOver(r)
		}
	}
	cancel()
	lead()
	<-leadDone
	loops.Wait()
	gossip.stop()
	n.transport.isolate(true)
	return errors.Join(err, n.stopRaft(r))
}

// awaitStart returns when this witness may start Raft, and with that may vote.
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

func (n *Node) startRaft() (*raft.Raft, error) {
	logger := newHCLogger(n.opts.Log)
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.opts.Name)
	cfg.HeartbeatTimeout = n.opts.HeartbeatTimeout
	cfg.ElectionTimeout = n.opts.ElectionTimeout
	cfg.LeaderLeaseTimeout = n.opts.LeaderLeaseTimeout
	// How long a follower may wait to hear of a commit when nothing else is sent; see
	// commitNotifier.
	cfg.CommitTimeout = min(cfg.CommitTimeout, n.opts.HeartbeatTimeout/6)
	cfg.SnapshotThreshold = n.opts.SnapshotThreshold
	// Kept behind a snapshot, so that a follower that was briefly away gets entries and
	// not the whole state (thesis 5.1).
	cfg.TrailingLogs = n.opts.TrailingLogs
	// Run alone decides when Raft ends. A removed witness stays up, and can say why it is
	// refused.
	cfg.ShutdownOnRemove = false
	cfg.NoLegacyTelemetry = true
	cfg.Logger = logger
	// No pipelining: with that of v1.8.0 replication to a follower can stop for good.
	trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streamLayer{n.transport}, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: max(5*n.opts.ElectionTimeout, 2*time.Second), Logger: logger,
	})
	fail := func(err error) (*raft.Raft, error) {
		return nil, errors.Join(err, trans.Close())
	}
	old, err := raft.HasExistingState(n.cache, n.stores.stable, n.stores.snaps)
	if err != nil {
		return fail(fmt.Errorf("cannot read the Raft log: %w", err))
	}
	switch {
	// Bootstrap and Join count only for an empty directory, so both may stay in the
	// configuration.
	case old:
	case n.opts.Bootstrap:
		// Every founder writes the same entry 1 by itself; no election is needed to agree
		// on it.
		c := raft.Configuration{Servers: initialServers(n.opts.Peers)}
		if err := raft.BootstrapCluster(cfg, n.cache, n.stores.stable, n.stores.snaps, trans, c); err != nil {
			return fail(fmt.Errorf("cannot write the first Raft log entry: %w", err))
		}
	// An empty directory is not taken for a new cluster unasked: it may be a disk that was
	// not mounted.
	case !n.opts.Join:
		return fail(fmt.Errorf("data directory %s is empty. Check that its disk is mounted. "+
			"If this is a new or replaced witness, set `join: true`", n.opts.DataDir))
	}
	n.commits.NetworkTransport = trans
	r, err := raft.NewRaft(cfg, n.fsm, n.cache, n.stores.stable, n.stores.snaps, &n.commits)
	if err != nil {
		return fail(fmt.Errorf("cannot start Raft from the data on disk. "+
			"If this persists, remove this witness from the witness cluster, empty its data directory, "+
			"and join it under a new name. Cause: %w", err))
	}
	n.raft.Store(r)
	return r, nil
}

// TakeSnapshot writes the present state to the disk now, so that it is there at the next start even without a majority.
func (n *Node) TakeSnapshot(ctx context.Context) error {
	r := n.rt()
	if r == nil {
		return errors.New("this witness has not started Raft yet")
	}
	if err := n.await(ctx, r.Snapshot()); !errors.Is(err, raft.ErrNothingNewToSnapshot) { // the state is that of the last
		return err
	}
	return nil
}

// stopRaft waits for Raft, unless Raft waits for the disk.
func (n *Node) stopRaft(r *raft.Raft) error {
	done := make(chan error, 1)
	panics.Go(func() { done <- r.Shutdown().Error() })
	select {
	case err := <-done:
		close(n.raftEnded)
		return err
	case <-time.After(shutdownTime):
		return errDiskStalled
	}
}

// handOver passes leadership on, if it can be done quickly.
//
// The successor is told to stand at once (thesis 3.10), so writes pause for a round trip
// instead of a timeout.
func (n *Node) handOver(r *raft.Raft) {
	if r.State() != raft.Leader || len(votersOf(r)) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*n.opts.ElectionTimeout)
	defer cancel()
	if err := n.await(ctx, r.LeadershipTransfer()); err != nil {
		n.opts.Log.Info("cannot transfer the Raft leadership, so the other witnesses will hold an election", "err", err)
	}
}
