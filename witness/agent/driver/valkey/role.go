package valkey

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/witness/agent/driver"
)

var (
	park        = command{"REPLICAOF", "127.0.0.1", 0}
	promote     = command{"REPLICAOF", "NO", "ONE"}
	setReadOnly = command{"CONFIG", "SET", "replica-read-only", "yes"}
)

// Promote makes a replica the primary. A server that is already the primary keeps accepting writes.
func (s *server) Promote(ctx context.Context, h driver.Holder) error {
	st, err := s.look(ctx)
	if err != nil {
		return s.notPromoted(err)
	}
	if st.isPrimary() {
		return s.adoptPrimary(ctx, st)
	}
	if st, err = s.prepareReplica(ctx, st, h); err != nil {
		return s.notPromoted(err)
	}
	s.recordPromotion(st)
	at, _ := s.replicaPosition(st)
	first := mark{By: h.Member, Position: at}
	replies, sent, err := s.control.send(ctx, st.run(), promote, first.set())
	if err != nil && sent {
		return err
	}
	if err == nil {
		// A server at maxmemory rejects the mark, and is the primary nevertheless.
		err = rejection(promote, replies[0])
	}
	if err != nil {
		return fmt.Errorf("%w: %w", driver.ErrNotPromoted, err)
	}
	s.forgetReplication()
	return nil
}

// notPromoted wraps [driver.ErrNotPromoted], unless the server may be a primary already: it was one
// when the agent started, or an earlier call may have promoted it.
func (s *server) notPromoted(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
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

// adoptPrimary takes over a server that already runs as the primary. If the server rejects the
// settings, Status reports that. An error here would make the agent stop a working primary.
func (s *server) adoptPrimary(ctx context.Context, st state) error {
	s.mu.Lock()
	restarted := s.knownRun != "" && s.knownRun != st.run()
	s.mu.Unlock()
	if restarted {
		return fmt.Errorf("%w as a primary, possibly without its data. %s", errRestarted, startAdvice)
	}
	s.recordPromotion(st)
	s.forgetReplication()
	_, err := s.control.query(ctx, st.run(), s.primarySettings())
	return err
}

// prepareReplica waits until a replica has applied what it received, and returns its state then.
func (s *server) prepareReplica(ctx context.Context, st state, h driver.Holder) (state, error) {
	run := st.run()
	if err := s.control.do(ctx, run, s.primarySettings()); err != nil {
		return st, err
	}
	// A pause would keep the new primary from accepting writes. If the agent may not end the pause,
	// it waits for the pause to expire.
	if _, err := s.control.query(ctx, run, command{"CLIENT", "UNPAUSE"}); err != nil {
		return st, err
	}
	err := waitUntil(ctx, "the replica is paused and has not applied all changes", func() (done bool, err error) {
		st, err = s.look(ctx)
		return !st.isApplyBlocked(), err
	})
	if err != nil {
		return st, err
	}
	if st.run() != run {
		return st, errRestarted
	}
	if at, _ := s.replicaPosition(st); st.isLoading() || !at.Covers(h.Base) {
		return st, fmt.Errorf("the server has lost data since it was chosen for promotion. Its replication position is now %s, but was %s",
			at, h.Base)
	}
	return st, nil
}

func (s *server) recordPromotion(st state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.knownRun = st.run()
	s.promoted = true
}

// forgetReplication drops what was known about the server as a replica. Its data is now the reference.
func (s *server) forgetReplication() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream = upstream{}
	s.divergence = divergence{}
	s.strayHistory = ""
}

// Demote parks a primary. A read-only replica rejects writes from every user, including those in
// scripts, functions and transactions. The replicas stay connected and receive the rest of the
// stream. FAILOVER is not used, because it would promote a replica without the lease.
func (s *server) Demote(ctx context.Context) error {
	st, err := s.readState(ctx)
	if err != nil {
		return err
	}
	commands := []command{setReadOnly}
	if st.isPrimary() {
		s.recordParking()
		commands = append(commands, park)
	}
	// Most clients keep a connection on which they get READONLY, and so never find the new primary.
	// CLIENT KILL spares the connection that sends it.
	commands = append(commands, command{"CLIENT", "KILL", "TYPE", "normal"}, command{"CLIENT", "KILL", "TYPE", "pubsub"})
	if err := s.control.do(ctx, st.run(), commands...); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.promoted = false
	return nil
}
