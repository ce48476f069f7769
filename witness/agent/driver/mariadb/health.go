package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/api"
)

// minFreeBytes is the step in which InnoDB extends a large table.
const minFreeBytes = 4 << 20

// checkDisks returns an error if a directory of the server is on a file system that is read-only or
// full. The test commit cannot detect a full disk, because it bypasses the binary log and the redo
// log is preallocated.
func (s *server) checkDisks(st serverState) error {
	for _, name := range []string{
		".",
		filepath.Dir(st.vars["log_bin_basename"]),
		filepath.Dir(st.vars["relay_log_basename"]),
		st.vars["innodb_data_home_dir"],
		st.vars["innodb_log_group_home_dir"],
	} {
		dir := s.resolvePath(name)
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 { // Some file systems report no size.
			continue
		}
		switch {
		case fs.Flags&unix.ST_RDONLY != 0:
			return statusError("The server cannot commit because the file system that contains " + dir + " is " +
				"read-only")
		case fs.Bavail*uint64(fs.Bsize) < minFreeBytes:
			return statusError("The server cannot commit because the disk that contains " + dir + " is full. Free " +
				"some space")
		case fs.Files > 0 && fs.Ffree == 0:
			return statusError("The server cannot create files because the disk that contains " + dir + " has no " +
				"free inodes")
		}
	}
	return nil
}

// commitTimeout is how long a commit may hang. It allows for a file system snapshot.
const commitTimeout = 20 * time.Second

// commitProbe is the state of the test commits, which show whether the server can write. It is
// valid only for the server process that instance identifies.
type commitProbe struct {
	instance string
	started  time.Time // started is when the running probe began, or zero if none is running.
	failure  string    // failure is the error of the last probe.
	// lockedSince is when the probes began to find the server locked. It is zero otherwise.
	lockedSince time.Time
}

// startCommitProbe starts a test commit in the background, unless the previous one is still
// running. checkCommit and checkGlobalLock report the result.
func (s *server) startCommitProbe(st serverState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.commit.instance != st.instance {
		s.commit = commitProbe{instance: st.instance}
	}
	if !s.commit.started.IsZero() {
		return
	}
	s.commit.started = time.Now()
	panics.Go(func() {
		// There is no timeout, because abandoned probes would pile up in a server that hangs.
		err := s.probeCommit(context.Background())
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.commit.instance != st.instance {
			return
		}
		s.commit.started = time.Time{}
		s.commit.failure = ""
		if !hasErrorNumber(err, lockWaitTimeout) {
			s.commit.lockedSince = time.Time{}
		} else if s.commit.lockedSince.IsZero() {
			s.commit.lockedSince = time.Now()
		}
		// Backups hold locks, and Demote kills sessions. Neither means that the server cannot
		// commit.
		harmless := hasErrorNumber(err, lockWaitTimeout, deadlock, interrupted, databaseDenied, tableDenied)
		if isServerError(err) && !harmless && !isLoginError(err) {
			s.commit.failure = err.Error()
		}
	})
}

// loginError marks an error that occurred before a statement was sent.
type loginError struct{ error }

func isLoginError(err error) bool {
	return errors.As(err, new(loginError))
}

// probeCommit commits an InnoDB transaction that leaves its table empty. The transaction is not
// written to the binary log, so it gets no GTID and does not wait for a replica.
func (s *server) probeCommit(ctx context.Context) error {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return loginError{err}
	}
	defer conn.Close()
	run := func(statements ...string) error {
		for _, text := range statements {
			if _, err := conn.ExecContext(ctx, text); err != nil {
				return err
			}
		}
		return nil
	}
	const noWait = "SET STATEMENT lock_wait_timeout = 0, innodb_lock_wait_timeout = 1 FOR "
	err = run("BEGIN",
		noWait+"REPLACE INTO mysql.quorate_probe VALUES (1)",
		noWait+"DELETE FROM mysql.quorate_probe WHERE id = 1",
		noWait+"COMMIT")
	if err != nil && run("ROLLBACK") != nil {
		discardConn(conn)
		return err
	}
	if hasErrorNumber(err, noSuchTable) {
		return run(noWait + "CREATE TABLE IF NOT EXISTS mysql.quorate_probe (id INT PRIMARY KEY) ENGINE = InnoDB")
	}
	return err
}

// checkCommit returns an error if the last test commit in the current server process failed or
// hangs. Such an error makes the server ineligible to be the primary.
func (s *server) checkCommit(st serverState) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	probe := s.commit
	switch {
	case probe.instance != st.instance:
		return nil
	case !probe.started.IsZero() && time.Since(probe.started) > commitTimeout:
		return statusError(fmt.Sprintf("A test commit has not finished within %s. Check the server's storage",
			commitTimeout))
	case probe.failure != "":
		return statusError("A test commit in mysql.quorate_probe failed. Details: " + probe.failure)
	}
	return nil
}

// checkGlobalLock returns an error if a lock has blocked the test commits for at least
// commitTimeout. The text becomes [driver.Status.WritesBlocked], which lowers the status of the
// cluster but causes no failover.
func (s *server) checkGlobalLock(st serverState) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	probe := s.commit
	if probe.instance != st.instance || probe.lockedSince.IsZero() || time.Since(probe.lockedSince) < commitTimeout {
		return nil
	}
	return statusError(fmt.Sprintf("A global lock such as FLUSH TABLES WITH READ LOCK has blocked all commits for "+
		"more than %s. "+
		"Find the session that holds the lock with SHOW PROCESSLIST, and end that session", commitTimeout))
}

// listenCheck is the result of the last attempt to log in at the member's configured addresses.
type listenCheck struct {
	cacheKey string
	at       time.Time
	warnings []string
}

// checkListening logs in at the addresses that clients use. If the first address fails, it returns
// an error, which makes the member ineligible as the primary, because replication uses that address
// too. Any other address that fails causes a warning. A result without an error is cached for 5 s.
func (s *server) checkListening(ctx context.Context, st serverState, saved savedState) (warnings []string, err error) {
	if st.vars["skip_networking"] == "ON" {
		return nil, statusError("Clients cannot connect because skip_networking is ON. " +
			"Remove that option and restart the server")
	}
	self := s.clusterConfig().Self
	cacheKey := fmt.Sprint(st.instance, self)
	s.mu.Lock()
	last := s.listening
	s.mu.Unlock()
	if last.cacheKey == cacheKey && time.Since(last.at) < 5*time.Second {
		return last.warnings, nil
	}
	for i, host := range self.Addresses {
		address := endpointAddress(api.Endpoint{Addresses: []string{host}, Port: self.Port})
		cause := s.checkReachable(ctx, address, st, saved)
		if cause == nil {
			continue
		}
		problem := fmt.Sprintf("Clients cannot reach the server at %s. Cause: %s. MariaDB currently has "+
			"bind_address=%s and port=%s. Compare these with the member's address and port in the Quorate "+
			"configuration. Also check the firewall",
			address, cause, cmp.Or(st.vars["bind_address"], "*"), st.vars["port"])
		if i == 0 {
			return nil, statusError(problem)
		}
		warnings = append(warnings, problem)
	}
	s.mu.Lock()
	s.listening = listenCheck{cacheKey, time.Now(), warnings}
	s.mu.Unlock()
	return warnings, nil
}

// checkReachable returns an error if no connection to address can be established, or if another
// server responds there. A server that denies the login counts as reachable, because the
// replication account may be limited to the other members' hosts.
func (s *server) checkReachable(ctx context.Context, address string, st serverState, saved savedState) error {
	ctx, cancel := withPartialTimeout(ctx, time.Second)
	defer cancel()
	conn, err := s.connectPeer(ctx, address, st, saved)
	if isDialError(err) {
		return errors.New(stableErrorText(err))
	} else if err != nil {
		return nil
	}
	defer conn.Close()
	result, err := queryFirstRow(ctx, conn.DB, "SELECT @@server_id AS id")
	if err == nil && result["id"] != st.vars["server_id"] {
		return errors.New("a different server responds at that address, with server_id " + result["id"])
	}
	return nil
}
