package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"quorate/witness/cluster/lease/driver"
)

// Promote applies the relay log, and opens the server. STOP SLAVE is left to Tend: a semi-synchronous replica first takes leave
// of its source, and if that is silent it waits 2 to 5 s.
func (s *server) Promote(ctx context.Context, _ driver.Holder) error {
	st, err := look(ctx, s.db)
	n, noteErr := s.readNote()
	if err := cmp.Or(err, noteErr, s.SetAlone(ctx, true)); err != nil {
		return err
	}
	follows := st.link != nil && !n.Led
	if n.Inherited, err = s.withUnlogged(ctx, st, n.Inherited); err == nil && follows {
		err = s.drain(ctx)
	}
	if err == nil && !n.Led {
		err = s.writeNote(note{Led: true, Inherited: n.Inherited})
	}
	if err == nil && !follows && !st.primary() {
		err = s.skipNumbers(ctx, st)
	}
	if err != nil {
		return err
	}
	if err := s.enableEvents(ctx); err != nil {
		return err
	}
	if err := s.run(ctx, "SET GLOBAL read_only = OFF"); err != nil || !s.Events { // which is not sent once the context has ended
		return err
	}
	return s.run(ctx, "SET GLOBAL event_scheduler = ON")
}

// drain ends the fetching, and waits until all that was fetched is applied. One thread has to run all the time.
func (s *server) drain(ctx context.Context) error {
	st, err := look(ctx, s.db)
	if err == nil && !st.halted() {
		err = s.run(ctx, "START SLAVE SQL_THREAD")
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
				return false, fmt.Errorf("%w: %s", errHalted, cmp.Or(st.link["Last_SQL_Error"], "by hand"))
			}
			return false, nil
		})
	}
	if err != nil {
		return fmt.Errorf("it has received %s, and applied %s: %w", heads(st.received()), heads(st.applied()), err)
	}
	return nil
}

var errHalted = errors.New("replication has stopped")

// skipNumbers is for a primary that goes on as one. After a crash it has dropped the commits that still waited, and would give
// their GTIDs to others; a replica that had received them would follow on with other rows, and no error. Each session had at
// most one. With the gap, that replica asks for a GTID that is missing, and is refused.
func (s *server) skipNumbers(ctx context.Context, st state) error {
	file, err := s.options(ctx)
	if err != nil || !truncates(file, st.vars["version"]) {
		return err
	}
	sessions, _ := strconv.ParseUint(st.vars["max_connections"], 10, 64) // the server wrote it
	next := head(st.applied(), st.vars["gtid_domain_id"]) + sessions + 1000
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer discard(conn)
	for _, text := range []string{fmt.Sprint("SET sql_log_bin = 1, gtid_seq_no = ", next), "DROP PROCEDURE IF EXISTS mysql.quorate_gap"} {
		if _, err := conn.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
	}
	return nil
}

// Demote closes the server for writes, and then ends the connections of its clients. read_only waits for every running write
// and LOCK TABLES, and all new writes wait behind it: those in its way are ended after a moment.
func (s *server) Demote(ctx context.Context) error {
	if err := s.run(ctx, "SET GLOBAL event_scheduler = OFF"); err != nil {
		return err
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
				return fmt.Errorf("read_only is not set, as writes go on or wait for a replica: %w", err)
			}
			return s.disconnect(ctx, own)
		case <-time.After(100 * time.Millisecond):
		}
		// One session waits for the replica in the name of a whole group. If it is killed, the others are told that their
		// commits are safe. So while one waits, only the end of the process will do.
		if counters, err := s.counters(ctx); err == nil && counters["Rpl_semi_sync_master_wait_sessions"] == "0" {
			_ = s.disconnect(ctx, own) // the next turn tries again
		}
	}
}

// disconnect kills all sessions but those of replication: the successor may still have something to fetch.
func (s *server) disconnect(ctx context.Context, spare string) error {
	return s.kill(ctx, "ID NOT IN (CONNECTION_ID(), "+spare+") AND USER <> 'system user' AND COMMAND NOT IN ('Binlog Dump', 'Daemon')")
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
