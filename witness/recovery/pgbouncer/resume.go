package pgbouncer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/recovery/drain"
	"github.com/quorate/quorate/witness/recovery/pgclient"
)

// endDrain resumes the paused clients, and then confirms that they reach the current primary. It
// resumes them even if redirecting them fails, so that no client stays paused.
//
// Several PgBouncer processes may share one address. j.processes has those on which this witness
// already has a console session, and discoverProcesses finds the others by logging in.
func (j *job) endDrain(ctx context.Context) (string, error) {
	// The known processes come first, because a login can be blocked until they are resumed.
	known := len(j.processes)
	if err := j.redirectAndResume(ctx); err != nil {
		return "", err
	}
	var repairedText string
	// An unplanned step follows the loss of a primary.
	if known > 0 && j.step.IsUnplanned() {
		repairedText = j.repairKnownPools(ctx)
	}
	if err := j.discoverProcesses(ctx, discoveryValidity, 0); err != nil {
		return "", err
	}
	if len(j.processes) > known {
		if err := j.redirectAndResume(ctx); err != nil {
			return "", err
		}
	} else if repairedText != "" {
		return repairedText, nil
	}
	if j.step.Primary.Member == "" {
		return "has resumed its clients", nil
	}
	databases, err := j.requireDatabases(ctx, j.processes[0])
	if err != nil {
		return "", err
	}
	return j.confirmRouting(ctx, databases)
}

// repairKnownPools runs after a failover and before any new console login, because a login with
// auth_query needs a working pool. It returns the step's text if all databases reach the primary.
// Otherwise it returns "", and leaves the caller enough time to try again and to report the error.
func (j *job) repairKnownPools(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, j.step.Remaining/2)
	defer cancel()
	databases, err := j.showRows(ctx, j.processes[0], "DATABASES", "name")
	if err != nil || j.step.Primary.Member == "" {
		return ""
	}
	text, err := j.confirmRouting(ctx, databases)
	if err != nil || len(databases) < len(j.databases) {
		return ""
	}
	return text
}

// confirmRouting tests the databases that should lead to the primary, and describes the result. A
// database that always connects to the pooler's own host is tested only if that host has the
// primary.
func (j *job) confirmRouting(ctx context.Context, databases []row) (string, error) {
	primary, first := j.step.Primary.Member, j.processes[0]
	owner := j.ownerOf(first).Member
	toPrimary := slices.DeleteFunc(databases, func(db row) bool { return j.isLocal(first, db) && owner != primary })
	switch {
	case len(toPrimary) > 0:
		return j.confirmDatabases(ctx, toPrimary)
	case owner == j.step.PreviousPrimary:
		return "has disconnected the clients of the former primary " + owner, nil
	}
	return "is not paused", nil
}

// redirectAndResume makes each known process drop its routes to the former primary, and then
// resumes it. The process is resumed even if the first part fails.
func (j *job) redirectAndResume(ctx context.Context) error {
	return j.forEachProcess(func(p *process) error {
		var err error
		if j.step.Primary.Member != "" {
			err = j.leaveFormerPrimary(ctx, p)
		}
		return errors.Join(err, j.resumeProcess(ctx, p))
	})
}

func (j *job) resumeAll(ctx context.Context) error {
	return j.forEachProcess(func(p *process) error { return j.resumeProcess(ctx, p) })
}

// resumeProcess resumes the paused databases of a process. It succeeds only if no database is
// listed as paused afterwards. It also works after ctx has ended.
func (j *job) resumeProcess(ctx context.Context, p *process) error {
	for attempt := 0; ; attempt++ {
		databases, err := j.showRows(ctx, p, "DATABASES", "name")
		paused := slices.DeleteFunc(databases, func(db row) bool { return !isPaused(db) })
		if err == nil && len(paused) == 0 {
			return nil
		}
		if attempt > 0 && err == nil {
			err = errors.New("a database was still paused after RESUME")
		}
		for _, db := range paused {
			if err == nil {
				err = p.execCommand(ctx, "RESUME %q", db["name"])
			}
		}
		if err != nil {
			return fmt.Errorf("the automatic resume failed, so clients may still be paused. "+
				"Run `RESUME %s` manually in each PgBouncer process. Last error: %w",
				j.databases[0], err)
		}
	}
}

// leaveFormerPrimary prepares a process so that its next server connection goes to the new primary.
// It reloads the configuration if requested, disconnects clients that are tied to the former
// primary, and waits until outdated entries in the DNS cache have expired.
func (j *job) leaveFormerPrimary(ctx context.Context, p *process) error {
	if j.reload {
		if err := p.execCommand(ctx, "RELOAD"); err != nil {
			return err
		}
	}
	databases, err := j.showRows(ctx, p, "DATABASES", "name")
	if err != nil {
		return err
	}
	var wait time.Duration
	for _, db := range databases {
		// A local database always connects to the PostgreSQL on the pooler's own host.
		if !j.isLocal(p, db) {
			if err := j.endStaleSessions(ctx, p, db); err != nil {
				return err
			}
			expiry, err := j.cacheExpiry(ctx, p, db)
			if err != nil {
				return err
			}
			wait = max(wait, expiry)
		} else if j.ownerOf(p).Member == j.step.PreviousPrimary {
			// The clients would otherwise stay connected, and get read-only errors from a replica.
			// A load balancer cannot end the sessions of a process that a reload has replaced. KILL
			// also pauses.
			if err := p.execCommand(ctx, "KILL %q", db["name"]); err != nil {
				return err
			}
		}
	}
	retry.Sleep(ctx, min(wait, j.step.Remaining*3/4))
	return nil
}

// endStaleSessions disconnects the clients in session pooling mode if a server connection has
// outlasted the former primary. That happens when a virtual IP leaves a host before the connection
// is closed, and the client would then wait forever. KILL affects all clients of a database, so it
// is not used if some of them are in another pooling mode.
func (j *job) endStaleSessions(ctx context.Context, p *process, db row) error {
	hasStaleConnections := j.step.PreviousPrimary != "" && isPaused(db) && db.intColumn("current_connections") > 0
	if !hasStaleConnections {
		return nil
	}
	pools, err := j.showRows(ctx, p, "POOLS", "database")
	hasOtherClients := slices.ContainsFunc(pools, func(pool row) bool {
		hasClients := pool.intColumn("cl_active")+pool.intColumn("cl_waiting") > 0
		return pool["database"] == db["name"] && pool["pool_mode"] != "session" && hasClients
	})
	if err != nil || hasOtherClients {
		// The clients may not reach the primary, so the reported recovery time becomes a lower
		// bound.
		j.step.MarkUnconfirmed()
		return err
	}
	return p.execCommand(ctx, "KILL %q", db["name"])
}

// cacheExpiry returns how long a paused database may still resolve its host to a member other than
// the primary. No command empties PgBouncer's DNS cache, and PgBouncer sends no DNS queries while
// it is paused. It is a permanent error if the database's host setting names such a member
// directly.
func (j *job) cacheExpiry(ctx context.Context, p *process, db row) (wait time.Duration, err error) {
	hosts := hostsOf(db)
	for _, host := range hosts {
		if member := j.otherServerAt(host, db["port"]); member != "" {
			return 0, drain.PermanentError(fmt.Sprintf("database %s connects to %s, but the primary is %s. "+
				"Correct pgbouncer.ini and run RELOAD",
				db["name"], member, j.step.Primary.Member))
		}
	}
	if !isPaused(db) {
		return 0, nil
	}
	names, err := p.queryRows(ctx, "SHOW DNS_HOSTS", func(r row) bool { return slices.Contains(hosts, r["hostname"]) })
	for _, name := range names {
		for _, address := range options.SplitList(name["addrs"]) {
			if ip, _, _ := net.SplitHostPort(address); j.otherServerAt(ip, db["port"]) != "" {
				// The TTL is rounded down.
				wait = max(wait, j.dnsWait, time.Duration(name.intColumn("ttl")+1)*time.Second)
			}
		}
	}
	return wait, err
}

// otherServerAt returns the member whose PostgreSQL listens at a host and port. It returns "" if
// there is none, or if that member is the primary.
func (j *job) otherServerAt(host, port string) string {
	if member := j.serverAt(host, port); member != j.step.Primary.Member {
		return member
	}
	return ""
}

// confirmDatabases returns an error unless the clients of the databases reach the primary. If a
// test connection is impossible, it succeeds but marks the step as unconfirmed.
func (j *job) confirmDatabases(ctx context.Context, databases []row) (string, error) {
	for _, p := range j.processes {
		restore, err := shortenLoginRetry(ctx, p)
		if err != nil {
			return "", err
		}
		defer restore()
	}
	j.step.RecordEffect() // Without a test client, this is a lower bound for the end of the outage.
	text := "sends clients to " + j.step.Primary.Member
	for _, err := range j.confirmInParallel(ctx, databases) {
		if errors.Is(err, errCannotProbe) {
			j.step.MarkUnconfirmed()
			text = fmt.Sprintf("has resumed its clients. Quorate could not confirm which server they reach, because "+
				"%v. Connect through PgBouncer to check that clients reach the primary %s",
				err, j.step.Primary.Member)
			continue
		}
		if err != nil {
			return "", err
		}
	}
	return text, nil
}

// maxParallelProbes is low, because PgBouncer verifies the passwords of all logins in one thread.
const maxParallelProbes = 4

// confirmInParallel returns the result of confirmDatabase for each database. The reported RTO ends
// with the last confirmation, so one database should not wait for another.
func (j *job) confirmInParallel(ctx context.Context, databases []row) []error {
	errs := make([]error, len(databases))
	slots := make(chan struct{}, maxParallelProbes)
	var group panics.Group
	for i, db := range databases {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			if errs[i] = ctx.Err(); errs[i] != nil {
				return
			}
			if errs[i] = j.confirmDatabase(ctx, db); errs[i] == nil {
				j.step.RecordEffect()
			}
		})
	}
	group.Wait()
	return errs
}

// shortenLoginRetry lowers server_login_retry, which is 15 s by default, and returns a function
// that restores it. PgBouncer opens no server connection for that long after one has failed, so
// clients would wait even if a new primary is ready.
func shortenLoginRetry(ctx context.Context, p *process) (restore func(), err error) {
	const setting, short = "server_login_retry", 0.1
	value, err := p.readSetting(ctx, setting)
	if seconds, _ := strconv.ParseFloat(value, 64); err != nil || seconds <= short {
		return func() {}, err
	}
	restore = func() {
		// If this fails, the session has ended. The setting is then restored by the next RELOAD.
		_ = p.execCommand(ctx, "SET %s = '%s'", setting, value)
	}
	return restore, p.execCommand(ctx, "SET %s = '%v'", setting, short)
}

// confirmDatabase returns when the clients of a database reach the primary.
//
// After a failover, the pools may have connections to a host that does not respond. PgBouncer opens
// one connection at a time, so a single such login blocks a pool for server_connect_timeout, 15 s
// by default. RECONNECT drops them. It is repeated, because a load balancer or a virtual IP behind
// the pooler may follow the primary later. The interval doubles, so that a slow login can finish.
func (j *job) confirmDatabase(ctx context.Context, db row) error {
	name := db["name"]
	if !j.step.IsUnplanned() || j.isLocal(j.processes[0], db) {
		return j.waitForPrimary(ctx, name)
	}
	for interval := 250 * time.Millisecond; ; interval *= 2 {
		if err := j.reconnectDatabase(ctx, name); err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, interval)
		err := j.waitForPrimary(attempt, name)
		cancel()
		if err == nil || errors.Is(err, errCannotProbe) || drain.IsContextDone(ctx) {
			return err
		}
	}
}

// reconnectDatabase makes all processes close the idle server connections of a database now, and
// the others when they become idle.
func (j *job) reconnectDatabase(ctx context.Context, name string) error {
	return j.forEachProcess(func(p *process) error { return p.execCommand(ctx, "RECONNECT %q", name) })
}

// waitForPrimary polls until a test connection to a database reaches the primary, and no process
// uses another server or has blocked clients. If a test connection is impossible but the other
// checks pass, it returns errCannotProbe. It has its own retry loop, so that server_login_retry
// stays short in the meantime.
func (j *job) waitForPrimary(ctx context.Context, name string) error {
	var lastErr, cannotProbe error
	for {
		var err error
		if cannotProbe == nil {
			err = j.probePrimary(ctx, name)
		}
		if errors.Is(err, errCannotProbe) {
			cannotProbe = err
			err = nil
		}
		serversErr := j.forEachProcess(func(p *process) error { return j.checkServers(ctx, p, name) })
		if err == nil {
			err = serversErr
		}
		if err == nil {
			return cannotProbe
		}
		if lastErr == nil || !drain.IsContextDone(ctx) {
			lastErr = err
		}
		if errors.Is(err, errWrongServer) {
			_ = j.reconnectDatabase(ctx, name) // A failure closes the session, which ends the loop below.
		}
		isIntact := !slices.ContainsFunc(j.processes, (*process).IsClosed)
		if !isIntact || !retry.Sleep(ctx, drain.PollInterval) {
			return lastErr
		}
	}
}

// errWrongServer marks errors in which PgBouncer connects to a server other than the primary. Its
// text is the advice at the end of those errors.
var errWrongServer = errors.New(
	"check the database's host in pgbouncer.ini and the output of SHOW DNS_HOSTS. " +
		"Also check any load balancer behind PgBouncer",
)

// checkServers returns an error if a process uses another server than the primary, or has clients
// that are waiting for their pool's first connection.
func (j *job) checkServers(ctx context.Context, p *process, name string) error {
	servers, err := j.showRows(ctx, p, "SERVERS", "database")
	if err != nil {
		return err
	}
	for _, s := range servers {
		isReused := s["database"] == name && s["close_needed"] != "1"
		if member := j.otherServerAt(s["addr"], s["port"]); isReused && member != "" {
			return fmt.Errorf("database %s still connects to %s, which is not the primary. To find the cause, %w",
				name, member, errWrongServer)
		}
	}
	pools, err := j.showRows(ctx, p, "POOLS", "database")
	for _, pool := range pools {
		if pool["database"] == name && isBlocked(pool, servers) && !j.isFull(ctx, name) {
			return fmt.Errorf("clients of database %s are waiting, because PgBouncer has no server connection. "+
				"Check the PgBouncer log", name)
		}
	}
	return err
}

// isBlocked reports whether the clients of a pool are waiting for its first usable server
// connection.
func isBlocked(pool row, servers []row) bool {
	if pool.intColumn("cl_waiting") == 0 {
		return false
	}
	if pool.intColumn("sv_login") == 0 {
		return pool.intColumn("sv_active")+pool.intColumn("sv_idle")+pool.intColumn("sv_used") == 0
	}
	return !slices.ContainsFunc(servers, func(s row) bool {
		isInPool := s["database"] == pool["database"] && s["user"] == pool["user"]
		return isInPool && s["state"] != "new" && s["close_needed"] != "1"
	})
}

// errCannotProbe marks errors that prevent a test connection but do not show a wrong route.
var errCannotProbe = errors.New("the test connection failed")

// probeResult is what a test client has learned about the PostgreSQL behind a database.
type probeResult struct {
	isReplica bool
	address   string // address is empty for a Unix socket.
}

// probeDatabase connects to a database as an application would, and asks the PostgreSQL behind it
// for its role and address. It returns errCannotProbe if the account may not log in.
func (j *job) probeDatabase(ctx context.Context, database string) (probeResult, error) {
	c, err := j.connect(ctx, j.address, database)
	var result pgclient.Result
	if err == nil {
		defer c.Close()
		ctx, cancel := context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		result, err = c.Query(ctx, "SELECT pg_is_in_recovery(), host(inet_server_addr())")
	}
	rows := result.Rows
	if rejection, ok := errors.AsType[*pgclient.Error](err); ok && isLoginRejected(rejection) {
		return probeResult{}, fmt.Errorf("%w. User %s cannot log in to database %s (%s)",
			errCannotProbe, j.config.User, database, rejection.Message)
	}
	if err == nil && (len(rows) != 1 || len(rows[0]) != 2) {
		err = errors.New("no row was returned")
	}
	if err != nil {
		return probeResult{}, fmt.Errorf("a test query on database %s failed: %w", database, err)
	}
	return probeResult{isReplica: rows[0][0] != "f", address: rows[0][1]}, nil
}

// probePrimary returns nil if a test connection to a database reaches the primary. It returns
// errWrongServer if the connection reaches a replica or another member, and errCannotProbe if the
// login is rejected or the database has no connection to spare.
func (j *job) probePrimary(ctx context.Context, database string) error {
	found, err := j.probeDatabase(ctx, database)
	if err != nil && j.isFull(ctx, database) {
		return fmt.Errorf("%w (database %s has reached max_db_connections)", errCannotProbe, database)
	}
	if err != nil {
		return err
	}
	primary := j.step.Primary
	member := j.step.MemberAt(found.address, portOf(primary)).Member
	if found.isReplica || member != "" && member != primary.Member {
		return fmt.Errorf("a test connection to database %s reached %s instead of the primary. To find the cause, %w",
			database, cmp.Or(member, "a replica"), errWrongServer)
	}
	return nil
}

// isFull reports whether clients use all the server connections that a process allows for a
// database.
func (j *job) isFull(ctx context.Context, database string) bool {
	return slices.ContainsFunc(j.processes, func(p *process) bool {
		// An error gives empty lists, and the caller then reports its own error.
		entries, _ := p.queryRows(ctx, "SHOW DATABASES", func(db row) bool { return db["name"] == database })
		active, _ := p.queryRows(ctx, "SHOW SERVERS", func(s row) bool {
			// A connection from before RECONNECT may be waiting for the failed host.
			isCurrent := s["close_needed"] != "1" || j.serverAt(s["addr"], s["port"]) == j.step.Primary.Member
			return s["database"] == database && s["state"] == "active" && isCurrent
		})
		return slices.ContainsFunc(entries, func(db row) bool {
			limit := db.intColumn("max_connections")
			return limit > 0 && len(active) >= limit
		})
	})
}
