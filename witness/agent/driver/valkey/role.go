package valkey

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/witness/agent/driver"
)

var (
	// parkCommand parks a server: it becomes a replica of an address at which nothing can listen,
	// and so accepts no writes.
	parkCommand    = command{"REPLICAOF", "127.0.0.1", 0}
	promoteCommand = command{"REPLICAOF", "NO", "ONE"}
	setReadOnly    = command{"CONFIG", "SET", "replica-read-only", "yes"}
)

// Promote makes a replica the primary, and records its position in the position key in the same
// pipeline. A server that is already the primary keeps accepting writes. The error wraps
// [driver.ErrNotPromoted] only if the server has certainly not become writable, because the former
// primary may then be promoted again.
func (s *server) Promote(ctx context.Context, holder driver.Holder) error {
	st, err := s.readStateWithPosition(ctx)
	if err != nil {
		return s.promotionError(err)
	}
	if st.isPrimary() {
		return s.adoptPrimary(ctx, st)
	}
	if st, err = s.prepareReplica(ctx, st, holder); err != nil {
		return s.promotionError(err)
	}
	s.recordPromotion(st)
	at, _ := s.replicaPosition(st)
	firstMark := positionMark{By: holder.Member, Position: at}
	replies, sent, err := s.control.sendOnce(ctx, st.runID(), promoteCommand, firstMark.setCommand())
	// The server may have executed the command, so the outcome is unknown.
	if err != nil && sent {
		return err
	}
	if err == nil {
		// A server at maxmemory rejects the mark, and is the primary nevertheless.
		err = replyError(promoteCommand, replies[0])
	}
	if err != nil {
		return fmt.Errorf("%w: %w", driver.ErrNotPromoted, err)
	}
	s.forgetReplication()
	return nil
}

// promotionError wraps err in [driver.ErrNotPromoted], unless the server may be a primary already:
// it was one when the agent started, or an earlier call may have promoted it.
func (s *server) promotionError(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	// s.promoted is set once Promote has begun to change the role, and s.last is the latest
	// observation by Status.
	if s.promoted || s.last != nil && s.last.isPrimary() {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrNotPromoted, err)
}

// primarySettings returns the command that prepares a server for running as the primary.
func (s *server) primarySettings() command {
	// By default, a primary stops counting its writes an hour after the last replica has left.
	settings := command{"CONFIG", "SET", "repl-backlog-ttl", 0}
	if s.Synchronous {
		settings = append(settings, "min-replicas-to-write", 0)
	}
	return settings
}

// adoptPrimary takes over a server that already runs as the primary. It refuses a server that has
// restarted since the agent last saw it, because that server may have lost its data. If the server
// rejects the settings, only Status reports that, because an error here would make the agent stop a
// working primary.
func (s *server) adoptPrimary(ctx context.Context, st serverState) error {
	s.mu.Lock()
	restarted := s.knownRunID != "" && s.knownRunID != st.runID()
	s.mu.Unlock()
	if restarted {
		return fmt.Errorf("%w. The server came back as a primary, but may have lost its data. %s",
			errRestarted, startAdvice)
	}
	s.recordPromotion(st)
	s.forgetReplication()
	_, err := s.control.query(ctx, st.runID(), s.primarySettings())
	return err
}

// prepareReplica applies a primary's settings to a replica, waits until it has applied everything
// that it received, and returns its state then. It returns an error if the replica has restarted or
// has less data than when the witnesses chose it (holder.Base), because promoting it would lose
// writes.
func (s *server) prepareReplica(ctx context.Context, st serverState, holder driver.Holder) (serverState, error) {
	runID := st.runID()
	if err := s.control.execAll(ctx, runID, s.primarySettings()); err != nil {
		return st, err
	}
	// A pause would keep the new primary from accepting writes. If the agent may not end the pause,
	// it waits for the pause to expire.
	if _, err := s.control.query(ctx, runID, command{"CLIENT", "UNPAUSE"}); err != nil {
		return st, err
	}
	err := waitUntil(ctx, "the replica is paused and has not applied all changes", func() (done bool, err error) {
		st, err = s.readStateWithPosition(ctx)
		return !st.isApplyBlocked(), err
	})
	if err != nil {
		return st, err
	}
	if st.runID() != runID {
		return st, errRestarted
	}
	if at, _ := s.replicaPosition(st); st.isLoading() || !at.Covers(holder.Base) {
		return st, fmt.Errorf("the server has lost data since it was chosen for promotion. Check the server's log "+
			"for a restart or a resync. Current position (ID:offset): %s. Expected position: %s",
			at, holder.Base)
	}
	return st, nil
}

// recordPromotion records that the agent is making this server process the primary, so that the new
// role is not mistaken for a manual promotion or a restart.
func (s *server) recordPromotion(st serverState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.knownRunID = st.runID()
	s.promoted = true
}

// forgetReplication drops the source and any divergence that were recorded for the server as a
// replica. Its data is now the reference for the other members.
func (s *server) forgetReplication() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream = upstream{}
	s.divergence = divergence{}
	s.manualPromotionID = ""
}

// Demote turns a primary into a parked, read-only replica, and disconnects the clients. A read-only
// replica rejects writes from every user, including those in scripts, functions and transactions.
// The replicas stay connected and receive the rest of the stream. FAILOVER is not used, because it
// would promote a replica without the lease.
func (s *server) Demote(ctx context.Context) error {
	st, err := s.readState(ctx)
	if err != nil {
		return err
	}
	commands := []command{setReadOnly}
	if st.isPrimary() {
		s.recordParking()
		commands = append(commands, parkCommand)
	}
	// Most clients keep a connection on which they get READONLY, and so never find the new primary.
	// CLIENT KILL spares the connection that sends it.
	commands = append(commands, command{"CLIENT", "KILL", "TYPE", "normal"}, command{
		"CLIENT", "KILL", "TYPE", "pubsub",
	})
	if err := s.control.execAll(ctx, st.runID(), commands...); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.promoted = false
	return nil
}
