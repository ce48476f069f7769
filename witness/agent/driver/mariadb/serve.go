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

// checkDisks says which directory of the server cannot be written, or returns "". The commit probe
// cannot detect a full disk, because it bypasses the binary log and the redo log is preallocated.
func (s *server) checkDisks(st state) string {
	for _, name := range []string{
		".",
		filepath.Dir(st.vars["log_bin_basename"]),
		filepath.Dir(st.vars["relay_log_basename"]),
		st.vars["innodb_data_home_dir"],
		st.vars["innodb_log_group_home_dir"],
	} {
		dir := s.path(name)
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 { // Some file systems report no size.
			continue
		}
		switch {
		case fs.Flags&unix.ST_RDONLY != 0:
			return "The server cannot commit because the file system of " + dir + " is read-only"
		case fs.Bavail*uint64(fs.Bsize) < minFreeBytes:
			return "The server cannot commit because the disk of " + dir + " is full. Free some space"
		case fs.Files > 0 && fs.Ffree == 0:
			return "The server cannot create files because the disk of " + dir + " has no free inodes"
		}
	}
	return ""
}

// commitTimeout is how long a commit may hang. It allows for a file system snapshot.
const commitTimeout = 20 * time.Second

// commitProbe is the state of the test commits in one server instance.
type commitProbe struct {
	instance string
	started  time.Time // It is zero while no probe is running.
	failure  string    // The error of the last probe.
	locked   time.Time // When the probes began to find the server locked. It is zero otherwise.
}

// startCommitProbe starts a test commit in the background, unless the previous one is still running.
func (s *server) startCommitProbe(st state) {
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
		s.commit.started, s.commit.failure = time.Time{}, ""
		if !is(err, lockWaitTimeout) {
			s.commit.locked = time.Time{}
		} else if s.commit.locked.IsZero() {
			s.commit.locked = time.Now()
		}
		// Backups hold locks, and Demote kills sessions. Neither means that the server cannot commit.
		harmless := is(err, lockWaitTimeout, deadlock, interrupted, databaseDenied, tableDenied)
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
		discard(conn)
		return err
	}
	if is(err, noSuchTable) {
		return run(noWait + "CREATE TABLE IF NOT EXISTS mysql.quorate_probe (id INT PRIMARY KEY) ENGINE = InnoDB")
	}
	return err
}

// checkCommit says why the last test commit failed, or returns "".
func (s *server) checkCommit(st state) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := s.commit; {
	case p.instance != st.instance:
	case !p.started.IsZero() && time.Since(p.started) > commitTimeout:
		return fmt.Sprintf("A test commit has not finished within %s. Check the server's storage", commitTimeout)
	case p.failure != "":
		return "A test commit in mysql.quorate_probe failed: " + p.failure
	}
	return ""
}

// checkGlobalLock describes a lock that has blocked all commits for a long time, or returns "".
func (s *server) checkGlobalLock(st state) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.commit; p.instance != st.instance || p.locked.IsZero() || time.Since(p.locked) < commitTimeout {
		return ""
	}
	return fmt.Sprintf("A global lock such as FLUSH TABLES WITH READ LOCK has blocked all commits for more than %s. "+
		"Find the session that holds the lock with SHOW PROCESSLIST, and end that session", commitTimeout)
}

// listenCheck is the result of the last attempt to log in at the member's configured addresses.
type listenCheck struct {
	subject  string
	at       time.Time
	warnings []string
}

// checkListening logs in at the addresses that clients use. The member is unfit if its first address
// fails, because replication uses that one too.
func (s *server) checkListening(ctx context.Context, st state, n note) (unfit string, warnings []string) {
	if st.vars["skip_networking"] == "ON" {
		return "Clients cannot connect because skip_networking is ON. Remove it and restart the server", nil
	}
	self := s.cluster().Self
	subject := fmt.Sprint(st.instance, self)
	s.mu.Lock()
	last := s.listening
	s.mu.Unlock()
	if last.subject == subject && time.Since(last.at) < 5*time.Second {
		return "", last.warnings
	}
	for i, host := range self.Addresses {
		address := endpointAddress(api.Endpoint{Addresses: []string{host}, Port: self.Port})
		cause := s.tryAddress(ctx, address, st, n)
		if cause == "" {
			continue
		}
		problem := fmt.Sprintf("Clients cannot reach the server at %s (%s). The server has bind_address=%s and port=%s. "+
			"Correct the server's option file, the firewall, or the member's address and port in the Quorate configuration",
			address, cause, cmp.Or(st.vars["bind_address"], "*"), st.vars["port"])
		if i == 0 {
			return problem, nil
		}
		warnings = append(warnings, problem)
	}
	s.mu.Lock()
	s.listening = listenCheck{subject, time.Now(), warnings}
	s.mu.Unlock()
	return "", warnings
}

// tryAddress says why this server cannot be reached at an address, or returns "". A server that
// denies the login is reachable: the replication account may be limited to the other members' hosts.
func (s *server) tryAddress(ctx context.Context, address string, st state, n note) string {
	ctx, cancel := share(ctx, time.Second)
	defer cancel()
	conn, err := s.connectPeer(ctx, address, st, n)
	if isDialError(err) {
		return stable(err)
	} else if err != nil {
		return ""
	}
	defer conn.Close()
	answer, err := first(ctx, conn.DB, "SELECT @@server_id AS id")
	if err == nil && answer["id"] != st.vars["server_id"] {
		return "a different server responds at that address, with server_id " + answer["id"]
	}
	return ""
}
