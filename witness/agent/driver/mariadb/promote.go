package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// Promote applies the relay log and opens the server for writes. STOP SLAVE is left to Reconcile,
// because it takes 2 to 5 s on a semi-synchronous replica whose source is unreachable.
//
// The error wraps [driver.ErrNotPromoted] only if the server has certainly not accepted writes,
// because the former primary may then be promoted again.
func (s *server) Promote(ctx context.Context, _ driver.Holder) error {
	st, err := s.queryLocalState(ctx)
	if err == nil {
		err = s.preparePromotion(ctx, st)
	}
	// The context ends with the lease, and the server must not become writable without the lease.
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		// A server that was not queried (st.vars is nil) and was not last seen read-only may be a
		// running primary whose agent has just started.
		roleUnknown := st.vars == nil && !s.wasReadOnly.Load()
		if st.isPrimary() || roleUnknown {
			return err
		}
		return fmt.Errorf("%w. Cause: %w", driver.ErrNotPromoted, err)
	}
	if err := s.openForWrites(ctx, st); err != nil {
		return err
	}
	if !s.runsEvents(st) {
		return nil
	}
	return s.execStatements(ctx, "SET GLOBAL event_scheduler = ON")
}

// preparePromotion does all steps of a promotion that come before the server accepts writes. It
// turns off waiting for replicas, applies the relay log, ends sessions that hold locks, records the
// promotion in the state file, and enables scheduled events.
func (s *server) preparePromotion(ctx context.Context, st serverState) error {
	saved, err := s.readSavedState()
	if err != nil {
		return err
	}
	if err := s.SetAlone(ctx, true); err != nil {
		return err
	}
	// inherited lists data that the server has although its GTIDs do not show it. Tables that are
	// older than the first GTID are added here.
	inherited, err := s.withUnloggedHistory(ctx, st, saved.Inherited)
	if err != nil {
		return err
	}
	// After an earlier promotion (WasPromoted), any replication source that the server still names
	// is obsolete.
	follows := st.slaveStatus != nil && !saved.WasPromoted
	if follows && !st.isPrimary() {
		if err := s.drainDespiteLocks(ctx); err != nil {
			return err
		}
	}
	if !st.isPrimary() && s.mayHoldBlockingLock(ctx) {
		if err := s.killClients(ctx); err != nil {
			return err
		}
	}
	if !saved.WasPromoted {
		next := savedState{
			WasPromoted: true,
			Inherited:   inherited,
			TLS:         existingTLS(st, saved),
			SkipReason:  saved.SkipReason,
		}
		// The anchor identifies the current binary log file, so that a later reset of the log is
		// detected. If it cannot be made, Reconcile tries again, and reports the error.
		next.Anchor, _ = s.newAnchor(st)
		if err := s.updateSavedState(func(saved *savedState) { *saved = next }); err != nil {
			return err
		}
	}
	if err := s.enableEvents(ctx, st); err != nil {
		return err
	}
	if follows || st.isPrimary() {
		return nil
	}
	return s.skipReusableGTIDs(ctx, st)
}

// drainTimeBeforeKill is how long a promotion waits for the relay log to be applied before it
// suspects a client's lock.
const drainTimeBeforeKill = 3 * time.Second

// drainDespiteLocks is like drainRelayLog, but ends the sessions of clients if applying the log
// takes long. A backup would otherwise keep the cluster without a primary until the backup has
// finished.
func (s *server) drainDespiteLocks(ctx context.Context) error {
	firstAttempt, cancel := context.WithTimeout(ctx, drainTimeBeforeKill)
	defer cancel()
	if err := s.drainRelayLog(firstAttempt); err == nil || firstAttempt.Err() == nil || ctx.Err() != nil {
		return err
	}
	if err := s.killClients(ctx); err != nil {
		return err
	}
	return s.drainRelayLog(ctx)
}

// mayHoldBlockingLock reports whether a session may hold a table lock or a global lock that would
// block writes after the promotion. The server does not distinguish a locked table from one that is
// being read, so any table in use counts.
func (s *server) mayHoldBlockingLock(ctx context.Context) bool {
	ctx, cancel := withPartialTimeout(ctx, time.Second)
	defer cancel()
	used, _ := queryFirstRow(ctx, s.db, "SHOW OPEN TABLES WHERE In_use > 0 AND `Database` NOT IN "+systemSchemas)
	return used != nil || hasErrorNumber(s.probeCommit(ctx), lockWaitTimeout)
}

// killClients ends all sessions except those of replication and of this agent. Each session of the
// agent holds a user-level lock whose name is agentLock followed by the session's ID.
func (s *server) killClients(ctx context.Context) error {
	return s.killSessions(ctx, clientSessions+" AND NOT IS_USED_LOCK(CONCAT("+agentLock+", ID)) <=> ID")
}

// drainRelayLog stops the I/O thread, and waits until the relay log is applied, so that no received
// transaction is lost. The SQL thread must keep running, because MariaDB discards the relay log
// when replication starts with both threads stopped.
func (s *server) drainRelayLog(ctx context.Context) error {
	st, err := s.queryLocalState(ctx)
	if err == nil {
		// StoppedIn records that the agent, and not an operator, stops replication in this server
		// process.
		err = s.updateSavedState(func(saved *savedState) { saved.StoppedIn = st.instance })
	}
	if err == nil && !st.areBothThreadsStopped() {
		err = s.execStatements(ctx, "START SLAVE "+st.quotedConnectionName()+" SQL_THREAD")
	}
	if err == nil {
		err = s.killSessions(ctx, "COMMAND = 'Slave_IO'")
	}
	if err == nil {
		err = pollUntil(ctx, func() (bool, error) {
			now, err := queryState(ctx, s.db)
			if err != nil {
				return false, err
			}
			if st = now; st.appliedPosition().Covers(st.receivedPosition()) {
				return true, nil
			}
			if !st.isSQLThreadRunning() {
				cause := cmp.Or(st.slaveStatus["Last_SQL_Error"], "the SQL thread is not running")
				return false, fmt.Errorf("%w (%s)", errReplicationStopped, cause)
			}
			return false, nil
		})
	}
	if err != nil {
		return fmt.Errorf("the replica has not applied its whole relay log (received GTID %s, applied %s): %w",
			formatLastGTIDs(st.receivedPosition()), formatLastGTIDs(st.appliedPosition()), err)
	}
	return nil
}

var errReplicationStopped = errors.New("replication has stopped")

// skipReusableGTIDs makes a primary that is promoted again jump over a range of GTID sequence
// numbers. Crash recovery removes the commits that were waiting for a replica, at most one per
// session, and their GTIDs would be used again. A replica that had received them would then
// continue with different rows and no error. After the jump, that replica requests a GTID that does
// not exist, and is refused.
func (s *server) skipReusableGTIDs(ctx context.Context, st serverState) error {
	file, err := s.readOptionFiles(ctx, optionsMaxAge)
	if err == nil && !truncatesBinlogOnRecovery(file, st.vars["version"]) {
		return nil
	}
	sessions, _ := strconv.ParseUint(st.vars["max_connections"], 10, 64) // The server wrote the number.
	ownDomain := st.vars["gtid_domain_id"]
	return s.jumpToSeq(ctx, ownDomain, lastSeqInDomain(st.appliedPosition(), ownDomain)+sessions+1000)
}

// seqJumpStatement changes nothing, but is written to the binary log.
const seqJumpStatement = "DROP PROCEDURE IF EXISTS mysql.quorate_gap"

// jumpToSeq logs an empty transaction with the given sequence number, so that later GTIDs in the
// domain continue from that number.
func (s *server) jumpToSeq(ctx context.Context, domain string, number uint64) error {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer discardConn(conn)
	settings := fmt.Sprintf("SET sql_log_bin = 1, gtid_domain_id = %s", domain)
	for _, text := range []string{settings, fmt.Sprint("SET gtid_seq_no = ", number), seqJumpStatement} {
		if _, err := conn.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("`%s` failed: %w", text, err)
		}
	}
	return nil
}

// Demote blocks new clients, sets read_only and ends the sessions of clients. Setting read_only
// waits for every running write and LOCK TABLES, so the sessions that block it are killed after a
// moment.
func (s *server) Demote(ctx context.Context) error {
	st, err := s.queryLocalState(ctx)
	if err != nil {
		return err
	}
	s.blockClientsForDemotion(ctx, st)
	if err := s.stopEvents(ctx, st); err != nil {
		return err
	}
	if s.checkDisks(st) != nil {
		// A commit that waits for disk space cannot be killed. Fail early, so that Stop follows.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
	}
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	var sessionID string
	if err := conn.QueryRowContext(ctx, "SELECT CONNECTION_ID()").Scan(&sessionID); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel() // This runs before conn.Close, which waits for the running statement.
	readOnlyResult := make(chan error, 1)
	go func() {
		_, err := conn.ExecContext(ctx, "SET GLOBAL read_only = ON")
		readOnlyResult <- err
	}()
	for {
		select {
		case err := <-readOnlyResult:
			if err != nil {
				return fmt.Errorf("read_only could not be set, because writes are still running or waiting: %w", err)
			}
			return s.disconnectClients(ctx, sessionID)
		case <-time.After(100 * time.Millisecond):
		}
		// One session waits for the replica on behalf of a whole commit group. If it is killed, the
		// other commits are acknowledged. While a session waits, only killing the server is safe.
		counters, err := s.querySemiSyncCounters(ctx)
		if err == nil && counters["Rpl_semi_sync_master_wait_sessions"] == "0" {
			_ = s.disconnectClients(ctx, sessionID) // The next iteration tries again.
		}
	}
}

// stopEvents turns the event scheduler off if it is running.
func (s *server) stopEvents(ctx context.Context, st serverState) error {
	if st.vars["event_scheduler"] != "ON" {
		return nil
	}
	return s.execStatements(ctx, "SET GLOBAL event_scheduler = OFF")
}

// clientSessions is an SQL condition that selects the sessions of clients from the process list. It
// excludes replication, because the next primary may still have something to fetch.
const clientSessions = "USER <> 'system user' AND COMMAND NOT IN ('Binlog Dump', 'Daemon')"

// disconnectClients kills the sessions of all clients. It spares the session keepSessionID and the
// idle sessions of the agent, which are recognized by their user-level lock (agentLock).
func (s *server) disconnectClients(ctx context.Context, keepSessionID string) error {
	return s.killSessions(ctx, "ID NOT IN (CONNECTION_ID(), "+keepSessionID+") AND "+clientSessions+
		" AND NOT (COMMAND = 'Sleep' AND IS_USED_LOCK(CONCAT("+agentLock+", ID)) <=> ID)")
}

// killSessions kills the sessions in the process list that match an SQL condition. A session that
// has already ended is not an error.
func (s *server) killSessions(ctx context.Context, where string) error {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	sessions, err := queryRows(ctx, conn, "SELECT ID FROM information_schema.PROCESSLIST WHERE "+where)
	for _, session := range sessions {
		_, killErr := conn.ExecContext(ctx, "KILL CONNECTION "+session["ID"])
		if killErr != nil && !hasErrorNumber(killErr, unknownThread) {
			return killErr
		}
	}
	return err
}
