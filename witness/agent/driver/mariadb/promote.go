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

// Promote applies the relay log and opens the server. STOP SLAVE is left to Tend, because it takes
// 2 to 5 s on a semi-synchronous replica whose source is unreachable.
func (s *server) Promote(ctx context.Context, _ driver.Holder) error {
	st, err := s.lookLocal(ctx)
	if err == nil {
		err = s.preparePromotion(ctx, st)
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		// A server that was not queried may be a running primary whose agent has just started.
		if st.primary() || st.vars == nil && !s.wasReadOnly.Load() {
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
	return s.run(ctx, "SET GLOBAL event_scheduler = ON")
}

// preparePromotion does all steps of a promotion that come before the server accepts writes.
func (s *server) preparePromotion(ctx context.Context, st state) error {
	n, err := s.readNote()
	if err != nil {
		return err
	}
	if err := s.SetAlone(ctx, true); err != nil {
		return err
	}
	inherited, err := s.withUnlogged(ctx, st, n.Inherited)
	if err != nil {
		return err
	}
	follows := st.link != nil && !n.WasPromoted
	if follows && !st.primary() {
		if err := s.drainDespiteLocks(ctx); err != nil {
			return err
		}
	}
	if !st.primary() && s.isLocked(ctx) {
		if err := s.killClients(ctx); err != nil {
			return err
		}
	}
	if !n.WasPromoted {
		next := note{WasPromoted: true, Inherited: inherited, TLS: existingTLS(st, n), SkipReason: n.SkipReason}
		next.Anchor, _ = s.newAnchor(st) // Tend tries again, and reports the error.
		if err := s.updateNote(func(n *note) { *n = next }); err != nil {
			return err
		}
	}
	if err := s.enableEvents(ctx, st); err != nil {
		return err
	}
	if follows || st.primary() {
		return nil
	}
	return s.skipNumbers(ctx, st)
}

// lockPatience is how long a promotion waits for the relay log before it suspects a client's lock.
const lockPatience = 3 * time.Second

// drainDespiteLocks is like drain, but ends the sessions of clients if it takes long. A backup would
// otherwise keep the cluster without a primary until it has finished.
func (s *server) drainDespiteLocks(ctx context.Context) error {
	patient, cancel := context.WithTimeout(ctx, lockPatience)
	defer cancel()
	if err := s.drain(patient); err == nil || patient.Err() == nil || ctx.Err() != nil {
		return err
	}
	if err := s.killClients(ctx); err != nil {
		return err
	}
	return s.drain(ctx)
}

// isLocked reports whether a session may hold a table lock or a global lock that would block writes
// after the promotion. The server does not tell a locked table from one that is being read.
func (s *server) isLocked(ctx context.Context) bool {
	ctx, cancel := share(ctx, time.Second)
	defer cancel()
	used, _ := first(ctx, s.db, "SHOW OPEN TABLES WHERE In_use > 0 AND `Database` NOT IN "+systemSchemas)
	return used != nil || is(s.probeCommit(ctx), lockWaitTimeout)
}

// killClients ends all sessions except those of replication and of this agent.
func (s *server) killClients(ctx context.Context) error {
	return s.kill(ctx, clientSessions+" AND NOT IS_USED_LOCK(CONCAT("+agentLock+", ID)) <=> ID")
}

// drain stops the I/O thread, and waits until the relay log is applied. The SQL thread must keep
// running, because MariaDB discards the relay log when replication starts with both threads stopped.
func (s *server) drain(ctx context.Context) error {
	st, err := s.lookLocal(ctx)
	if err == nil {
		err = s.updateNote(func(n *note) { n.StoppedIn = st.instance })
	}
	if err == nil && !st.halted() {
		err = s.run(ctx, "START SLAVE "+st.connection()+" SQL_THREAD")
	}
	if err == nil {
		err = s.kill(ctx, "COMMAND = 'Slave_IO'")
	}
	if err == nil {
		err = until(ctx, func() (bool, error) {
			now, err := look(ctx, s.db)
			if err != nil {
				return false, err
			}
			if st = now; st.applied().Covers(st.received()) {
				return true, nil
			}
			if !st.applying() {
				cause := cmp.Or(st.link["Last_SQL_Error"], "the SQL thread is not running")
				return false, fmt.Errorf("%w (%s)", errHalted, cause)
			}
			return false, nil
		})
	}
	if err != nil {
		return fmt.Errorf("the replica has not applied its whole relay log. It has received GTID %s but applied only %s. Cause: %w",
			heads(st.received()), heads(st.applied()), err)
	}
	return nil
}

var errHalted = errors.New("replication has stopped")

// skipNumbers leaves a gap in the GTIDs of a primary that is promoted again. Crash recovery removes
// the commits that were waiting for a replica, at most one per session, and their GTIDs would be used
// again. A replica that had received them would then continue with different rows and no error. With
// the gap, that replica requests a GTID that does not exist, and is refused.
func (s *server) skipNumbers(ctx context.Context, st state) error {
	if file, err := s.options(ctx, optionsMaxAge); err == nil && !truncates(file, st.vars["version"]) {
		return nil
	}
	sessions, _ := strconv.ParseUint(st.vars["max_connections"], 10, 64) // The server wrote the number.
	own := st.vars["gtid_domain_id"]
	return s.logGap(ctx, own, head(st.applied(), own)+sessions+1000)
}

// gapStatement changes nothing, but is written to the binary log.
const gapStatement = "DROP PROCEDURE IF EXISTS mysql.quorate_gap"

// logGap writes an empty transaction with the given sequence number.
func (s *server) logGap(ctx context.Context, domain string, number uint64) error {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer discard(conn)
	settings := fmt.Sprintf("SET sql_log_bin = 1, gtid_domain_id = %s", domain)
	for _, text := range []string{settings, fmt.Sprint("SET gtid_seq_no = ", number), gapStatement} {
		if _, err := conn.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("`%s` failed: %w", text, err)
		}
	}
	return nil
}

// Demote closes the port, sets read_only and ends the sessions of clients. read_only waits for every
// running write and LOCK TABLES, so the sessions that block it are killed after a moment.
func (s *server) Demote(ctx context.Context) error {
	st, err := s.lookLocal(ctx)
	if err != nil {
		return err
	}
	s.closeRunning(ctx, st)
	if err := s.stopEvents(ctx, st); err != nil {
		return err
	}
	if s.checkDisks(st) != "" {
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
	var own string
	if err := conn.QueryRowContext(ctx, "SELECT CONNECTION_ID()").Scan(&own); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel() // before Close, which waits for the statement
	closed := make(chan error, 1)
	go func() {
		_, err := conn.ExecContext(ctx, "SET GLOBAL read_only = ON")
		closed <- err
	}()
	for {
		select {
		case err := <-closed:
			if err != nil {
				return fmt.Errorf("read_only could not be set, because writes are still running or waiting: %w", err)
			}
			return s.disconnect(ctx, own)
		case <-time.After(100 * time.Millisecond):
		}
		// One session waits for the replica on behalf of a whole commit group. If it is killed, the other
		// commits are acknowledged. While a session waits, only killing the server is safe.
		if counters, err := s.counters(ctx); err == nil && counters["Rpl_semi_sync_master_wait_sessions"] == "0" {
			_ = s.disconnect(ctx, own) // the next turn tries again
		}
	}
}

func (s *server) stopEvents(ctx context.Context, st state) error {
	if st.vars["event_scheduler"] != "ON" {
		return nil
	}
	return s.run(ctx, "SET GLOBAL event_scheduler = OFF")
}

// clientSessions excludes replication, because the next primary may still have something to fetch.
const clientSessions = "USER <> 'system user' AND COMMAND NOT IN ('Binlog Dump', 'Daemon')"

// disconnect kills the sessions of all clients. It keeps the idle sessions of the agent.
func (s *server) disconnect(ctx context.Context, spare string) error {
	return s.kill(ctx, "ID NOT IN (CONNECTION_ID(), "+spare+") AND "+clientSessions+
		" AND NOT (COMMAND = 'Sleep' AND IS_USED_LOCK(CONCAT("+agentLock+", ID)) <=> ID)")
}

func (s *server) kill(ctx context.Context, where string) error {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	sessions, err := query(ctx, conn, "SELECT ID FROM information_schema.PROCESSLIST WHERE "+where)
	for _, session := range sessions {
		if _, err := conn.ExecContext(ctx, "KILL CONNECTION "+session["ID"]); err != nil && !is(err, unknownThread) {
			return err
		}
	}
	return err
}
