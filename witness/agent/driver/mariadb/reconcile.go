package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

const allEventsQuery = "SELECT db, name, definer, status FROM mysql.event"

// Reconcile does the periodic work that is not part of a role change. Status changes nothing, so
// Reconcile also saves the findings that must outlive the agent, such as skipped transactions. In
// maintenance mode it makes no repairs, apart from keeping clients away from a replica and marking
// a gap in the binary log.
func (s *server) Reconcile(ctx context.Context) error {
	st, err := s.queryLocalState(ctx)
	if err != nil {
		return nil // Status reports the error.
	}
	s.reserveConnections(ctx)
	s.blockClientsUnlessPrimary(ctx)
	// These two run in the background. The first tests whether the server can commit, and the
	// second looks for writes that bypassed the binary log.
	s.startCommitProbe(st)
	s.startUnloggedCheck(st)
	saved, err := s.readSavedState()
	if err != nil {
		return err
	}
	if st.isPrimary() {
		defer s.connectToPeers(ctx, st, saved) // This runs last, because it waits for members that are down.
	}
	// A server that has been promoted since it last followed a primary has its binary log watched
	// for gaps. A replica is checked for skipped and diverged data.
	if saved.WasPromoted {
		err = s.reconcileHistory(ctx, st, saved)
	} else if !st.isPrimary() {
		err = errors.Join(s.trackSkips(ctx), s.rememberEarlierPrimaries(st), s.compareWithSource(ctx, st, saved))
	}
	if s.clusterConfig().Maintenance {
		return err
	}
	return errors.Join(err, s.finishPromotion(ctx), s.allowPurge(ctx, st))
}

// connectToPeers records which members accept no connection at their configured address.
func (s *server) connectToPeers(ctx context.Context, st serverState, saved savedState) {
	for _, peer := range s.clusterConfig().Peers {
		attempt, cancel := withPartialTimeout(ctx, time.Second)
		_, err := s.cachedPeerConn(attempt, endpointAddress(peer), st, saved)
		cancel()
		s.reachability.Record(peer.Member, isDialError(err))
	}
}

// rememberEarlierPrimaries records the last GTIDs of former primaries in saved.Inherited, which is
// added to the position that the member reports. They are only in the binary log state, so RESET
// MASTER on a replica would otherwise make it appear to be behind forever. They are recorded only
// if Follow has compared the data with a primary (saved.Epoch) and found no problem.
func (s *server) rememberEarlierPrimaries(st serverState) error {
	earlier := st.appliedPosition()
	maps.DeleteFunc(earlier, func(history string, number uint64) bool {
		return number == lastSeqInDomain(st.appliedPosition(), history)
	})
	return s.updateSavedState(func(saved *savedState) {
		if saved.Epoch != 0 && saved.FollowError == "" {
			saved.Inherited = mergePositions(saved.Inherited, earlier)
		}
	})
}

// finishPromotion removes the replication connection of a promoted server. Promote leaves this slow
// step out. finishPromotion does nothing while Follow is running.
func (s *server) finishPromotion(ctx context.Context) error {
	if !s.replicationMu.TryLock() {
		return nil
	}
	defer s.replicationMu.Unlock()
	st, saved, err := s.queryLocalAndSavedState(ctx)
	if err != nil || !saved.WasPromoted {
		return err
	}
	return s.removeReplication(ctx, st)
}

// compareWithSource checks that a replica still has the same history markers as its source, and was
// not written to directly. A primary creates a new marker after a gap in its binary log, and only a
// backup passes it on (see history.go). compareWithSource records a problem in the state file,
// which excludes the replica from promotion. It also copies the states of the source's scheduled
// events.
func (s *server) compareWithSource(ctx context.Context, st serverState, saved savedState) error {
	if st.slaveStatus == nil || saved.FollowError != "" {
		return nil
	}
	ctx, cancel := withPartialTimeout(ctx, 2*time.Second)
	defer cancel()
	source, err := s.cachedPeerConn(ctx, st.sourceEndpoint(), st, saved)
	if err != nil {
		return nil // LinkError reports a source that cannot be reached.
	}
	differ, err := s.hasDifferentMarkers(ctx, source)
	if differ {
		return s.updateSavedState(func(current *savedState) {
			if current.Epoch == saved.Epoch && !current.WasPromoted {
				current.FollowError = markerMismatch
			}
		})
	}
	if err == nil {
		err = s.recordErrantWrite(ctx, st, saved, source)
	}
	if err != nil || s.clusterConfig().Maintenance {
		return err
	}
	return s.copyEventStates(ctx, st, source)
}

// recordErrantWrite records a transaction that was written directly on the replica and has since
// been overtaken by the source's GTIDs, which is possible without gtid_strict_mode. Status itself
// detects such a transaction only while it has not been overtaken.
//
// Such a transaction has this server's own domain and server ID, and a sequence number above
// saved.LastOwnSeq, which Follow recorded when it compared the data in saved.Epoch. Setting
// SkipReason excludes the replica from promotion until it is rebuilt.
func (s *server) recordErrantWrite(ctx context.Context, st serverState, saved savedState, source *sql.DB) error {
	own := st.ownHistory()
	last := st.appliedPosition()[own]
	overtaken := last <= lastSeqInDomain(parsePosition(st.vars["gtid_slave_pos"]), own)
	if saved.Epoch == 0 || last <= saved.LastOwnSeq || !overtaken {
		return nil
	}
	theirs, err := queryState(ctx, source)
	if err != nil {
		return err
	}
	return s.updateSavedState(func(current *savedState) {
		switch {
		case current.Epoch != saved.Epoch: // The primary has changed since the check began.
		case theirs.appliedPosition()[own] >= last: // The replica has fetched its own transactions again.
			current.LastOwnSeq = last
		case current.SkipReason == "":
			current.SkipReason = fmt.Sprintf("Transaction %s-%d was written directly on this replica", own, last)
		}
	})
}

// allowPurge lets binary logs expire while no replica is connected. Since MariaDB 11.4 they are
// kept by default, which fills the disk of every replica, and that of a primary that has lost its
// replica.
func (s *server) allowPurge(ctx context.Context, st serverState) error {
	current, known := st.vars["slave_connections_needed_for_purge"]
	if !known {
		return nil
	}
	replicas, err := queryRows(ctx, s.db, "SHOW SLAVE HOSTS")
	if want := fmt.Sprint(min(len(replicas), 1)); err == nil && current != want {
		return s.execStatements(ctx, "SET GLOBAL slave_connections_needed_for_purge = "+want)
	}
	return err
}

// copyEventStates marks the events that are disabled on the source as DISABLED, so that a promotion
// does not enable them. Replication stores every event as SLAVESIDE_DISABLED.
func (s *server) copyEventStates(ctx context.Context, st serverState, source *sql.DB) error {
	if !s.EventScheduler || !st.isIOThreadRunning() {
		return nil
	}
	theirs, err := queryRows(ctx, source, allEventsQuery)
	if err != nil {
		return fmt.Errorf("the agent cannot read the primary's scheduled events. After a promotion, this member "+
			"could run events that are disabled on the primary. Cause: %w", err)
	}
	for _, event := range theirs {
		want := "SLAVESIDE_DISABLED"
		if event["status"] == "DISABLED" {
			want = "DISABLED"
		}
		// Updating the table is enough, because the scheduler does not queue disabled events. An
		// event is ENABLED here only if this server was the primary.
		if _, err := s.db.ExecContext(ctx, "UPDATE mysql.event SET status = ?, modified = modified "+
			"WHERE db = ? AND name = ? AND status NOT IN (?, 'ENABLED')",
			want, event["db"], event["name"], want); err != nil {
			return err
		}
	}
	return nil
}

// runsEvents reports whether the event scheduler is configured to run on the primary, and can be
// turned on in this server.
func (c Config) runsEvents(st serverState) bool {
	return c.EventScheduler && st.vars["event_scheduler"] != "DISABLED"
}

// enableEvents enables the replicated events. It names each definer, because ALTER EVENT would
// otherwise make the agent's privileged account the definer. Replication leaves scheduled events
// disabled on a replica, so they would not run after a promotion without this step.
func (s *server) enableEvents(ctx context.Context, st serverState) error {
	if !s.runsEvents(st) {
		return nil
	}
	events, err := queryRows(ctx, s.db, allEventsQuery+" WHERE status = 'SLAVESIDE_DISABLED'")
	for _, event := range events {
		at := strings.LastIndexByte(event["definer"], '@')
		definer := quoteIdentifier(event["definer"][:max(at, 0)])
		if host := event["definer"][at+1:]; host != "" { // A role has no host.
			definer += "@" + quoteIdentifier(host)
		}
		enable := fmt.Sprintf("ALTER DEFINER = %s EVENT %s.%s ENABLE",
			definer, quoteIdentifier(event["db"]), quoteIdentifier(event["name"]))
		if err := s.execStatements(ctx, enable); err != nil {
			return err
		}
	}
	return err
}
