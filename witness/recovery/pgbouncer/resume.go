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
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/recovery/drain"
	"github.com/quorate/quorate/witness/recovery/pgclient"
)

// end lets clients through, whatever else fails, and then confirms that they reach the primary.
func (j *job) end(ctx context.Context) (string, error) {
	// The known processes come first, because a login can be blocked until they are resumed.
	known := len(j.processes)
	if err := j.release(ctx); err != nil {
		return "", err
	}
	var repaired string
	if known > 0 && j.step.IsUnplanned() {
		repaired = j.repairKnownPools(ctx)
	}
	if err := j.search(ctx, searchValidity, 0); err != nil {
		return "", err
	}
	if len(j.processes) > known {
		if err := j.release(ctx); err != nil {
			return "", err
		}
	} else if repaired != "" {
		return repaired, nil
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
	databases, err := j.show(ctx, j.processes[0], "DATABASES", "name")
	if err != nil || j.step.Primary.Member == "" {
		return ""
	}
	text, err := j.confirmRouting(ctx, databases)
	if err != nil || len(databases) < len(j.databases) {
		return ""
	}
	return text
}

// confirmRouting tests those databases that should lead to the primary, and describes the result.
func (j *job) confirmRouting(ctx context.Context, databases []row) (string, error) {
	holder, first := j.step.Primary.Member, j.processes[0]
	owner := j.owner(first).Member
	toHolder := slices.DeleteFunc(databases, func(db row) bool { return j.isLocal(first, db) && owner != holder })
	switch {
	case len(toHolder) > 0:
		return j.confirm(ctx, toHolder)
	case owner == j.step.PreviousPrimary:
		return "has disconnected the clients of the former primary " + owner, nil
	}
	return "is not paused", nil
}

// release resumes the known processes, after they have dropped what leads to the former primary.
func (j *job) release(ctx context.Context) error {
	return j.eachProcess(func(p *process) error {
		var err error
		if j.step.Primary.Member != "" {
			err = j.leaveFormerPrimary(ctx, p)
		}
		return errors.Join(err, j.resume(ctx, p))
	})
}

func (j *job) resumeAll(ctx context.Context) error {
	return j.eachProcess(func(p *process) error { return j.resume(ctx, p) })
}

// resume also works after the context has ended. It succeeds only if no database is listed as paused.
func (j *job) resume(ctx context.Context, p *process) error {
	for attempt := 0; ; attempt++ {
		databases, err := j.show(ctx, p, "DATABASES", "name")
		paused := slices.DeleteFunc(databases, func(db row) bool { return !isPaused(db) })
		if err == nil && len(paused) == 0 {
			return nil
		}
		if attempt > 0 {
			err = cmp.Or(err, errors.New("a database is still paused after RESUME"))
		}
		for _, db := range paused {
			if err == nil {
				err = p.exec(ctx, "RESUME %q", db["name"])
			}
		}
		if err != nil {
			return fmt.Errorf("clients may still be paused. Run `RESUME %s` in each PgBouncer process. Cause: %w", j.databases[0], err)
		}
	}
}

// leaveFormerPrimary returns when the next server connection of a process will go to the primary.
func (j *job) leaveFormerPrimary(ctx context.Context, p *process) error {
	if j.reload {
		if err := p.exec(ctx, "RELOAD"); err != nil {
			return err
		}
	}
	databases, err := j.show(ctx, p, "DATABASES", "name")
	if err != nil {
		return err
	}
	var wait time.Duration
	for _, db := range databases {
		if !j.isLocal(p, db) {
			if err := j.endStaleSessions(ctx, p, db); err != nil {
				return err
			}
			expiry, err := j.cacheExpiry(ctx, p, db)
			if err != nil {
				return err
			}
			wait = max(wait, expiry)
		} else if j.owner(p).Member == j.step.PreviousPrimary {
			// The clients would otherwise stay connected, and get read-only errors from a replica. A load
			// balancer cannot end the sessions of a process that a reload has replaced. KILL also pauses.
			if err := p.exec(ctx, "KILL %q", db["name"]); err != nil {
				return err
			}
		}
	}
	retry.Sleep(ctx, min(wait, j.step.Remaining*3/4))
	return nil
}

// endStaleSessions disconnects the clients in session pooling mode if a server connection has
// outlasted the former primary. That happens when a virtual IP leaves a host before the connection is
// closed, and the client would then wait forever. KILL affects all clients of a database, so it is not
// used if some of them are in another pooling mode.
func (j *job) endStaleSessions(ctx context.Context, p *process, db row) error {
	hasStaleConnections := j.step.PreviousPrimary != "" && isPaused(db) && db.number("current_connections") > 0
	if !hasStaleConnections {
		return nil
	}
	pools, err := j.show(ctx, p, "POOLS", "database")
	hasOtherClients := slices.ContainsFunc(pools, func(pool row) bool {
		hasClients := pool.number("cl_active")+pool.number("cl_waiting") > 0
		return pool["database"] == db["name"] && pool["pool_mode"] != "session" && hasClients
	})
	if err != nil || hasOtherClients {
		j.step.MarkUnconfirmed()
		return err
	}
	return p.exec(ctx, "KILL %q", db["name"])
}

// cacheExpiry returns how long a paused database may still resolve its host to another member than
// the primary. No command empties PgBouncer's DNS cache, and it sends no queries while it is paused.
func (j *job) cacheExpiry(ctx context.Context, p *process, db row) (wait time.Duration, err error) {
	hosts := hostsOf(db)
	for _, host := range hosts {
		if member := j.otherServerAt(host, db["port"]); member != "" {
			return 0, drain.PermanentError(fmt.Sprintf("database %s connects to %s, but the primary is %s. Correct pgbouncer.ini and run RELOAD",
				db["name"], member, j.step.Primary.Member))
		}
	}
	if !isPaused(db) {
		return 0, nil
	}
	names, err := p.run(ctx, "SHOW DNS_HOSTS", func(r row) bool { return slices.Contains(hosts, r["hostname"]) })
	for _, name := range names {
		for _, address := range options.SplitList(name["addrs"]) {
			if ip, _, _ := net.SplitHostPort(address); j.otherServerAt(ip, db["port"]) != "" {
				wait = max(wait, j.dnsWait, time.Duration(name.number("ttl")+1)*time.Second) // The TTL is rounded down.
			}
		}
	}
	return wait, err
}

// otherServerAt is like serverAt, but returns "" for the primary.
func (j *job) otherServerAt(host, port string) string {
	if member := j.serverAt(host, port); member != j.step.Primary.Member {
		return member
	}
	return ""
}

// confirm returns an error unless the clients of the databases reach the primary.
func (j *job) confirm(ctx context.Context, databases []row) (string, error) {
	for _, p := range j.processes {
		restore, err := shortenLoginRetry(ctx, p)
		if err != nil {
			return "", err
		}
		defer restore()
	}
	j.step.RecordEffect() // Without a test client, this is a lower bound for the end of the outage.
	text := "sends clients to " + j.step.Primary.Member
	for _, db := range databases {
		err := j.confirmDatabase(ctx, db)
		if errors.Is(err, errCannotProbe) {
			j.step.MarkUnconfirmed()
			text = fmt.Sprintf("has resumed its clients, and lists no connection to a member other than %s. However, %v",
				j.step.Primary.Member, err)
			continue
		}
		if err != nil {
			return "", err
		}
		j.step.RecordEffect()
	}
	return text, nil
}

// shortenLoginRetry keeps clients from waiting for server_login_retry, 15 s by default. PgBouncer
// opens no server connection for that long after one has failed, even if a new primary is ready.
func shortenLoginRetry(ctx context.Context, p *process) (restore func(), err error) {
	const setting, short = "server_login_retry", 0.1
	value, err := p.setting(ctx, setting)
	if seconds, _ := strconv.ParseFloat(value, 64); err != nil || seconds <= short {
		return func() {}, err
	}
	restore = func() {
		// If this fails, the session has ended. The setting is then restored by the next RELOAD.
		_ = p.exec(ctx, "SET %s = '%s'", setting, value)
	}
	return restore, p.exec(ctx, "SET %s = '%v'", setting, short)
}

// confirmDatabase returns when the clients of a database reach the primary.
//
// After a failover, the pools may have connections to a host that does not respond. PgBouncer opens
// one connection at a time, so a single such login blocks a pool for server_connect_timeout, 15 s by
// default. RECONNECT drops them. It is repeated, because a load balancer or a virtual IP behind the
// pooler may follow the primary later. The interval doubles, so that a slow login can finish.
func (j *job) confirmDatabase(ctx context.Context, db row) error {
	name := db["name"]
	if !j.step.IsUnplanned() || j.isLocal(j.processes[0], db) {
		return j.waitForPrimary(ctx, name)
	}
	for interval := 250 * time.Millisecond; ; interval *= 2 {
		if err := j.reconnect(ctx, name); err != nil {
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

// reconnect closes the idle server connections of a database, and the others when they become idle.
func (j *job) reconnect(ctx context.Context, name string) error {
	return j.eachProcess(func(p *process) error { return p.exec(ctx, "RECONNECT %q", name) })
}

// waitForPrimary has its own retry loop, so that server_login_retry stays short in the meantime.
func (j *job) waitForPrimary(ctx context.Context, name string) error {
	var problem, cannotProbe error
	for {
		var err error
		if cannotProbe == nil {
			err = j.probePrimary(ctx, name)
		}
		if errors.Is(err, errCannotProbe) {
			cannotProbe, err = err, nil
		}
		err = cmp.Or(err, j.eachProcess(func(p *process) error { return j.checkServers(ctx, p, name) }))
		if err == nil {
			return cannotProbe
		}
		if problem == nil || !drain.IsContextDone(ctx) {
			problem = err
		}
		if errors.Is(err, errWrongServer) {
			_ = j.reconnect(ctx, name) // A failure closes the session, which ends the loop below.
		}
		isIntact := !slices.ContainsFunc(j.processes, (*process).IsClosed)
		if !isIntact || !retry.Sleep(ctx, drain.PollInterval) {
			return problem
		}
	}
}

var errWrongServer = errors.New("check the database's host in pgbouncer.ini, SHOW DNS_HOSTS, and any load balancer behind PgBouncer")

// checkServers returns an error if a process uses another server than the primary, or has clients
// that are waiting for their pool's first connection.
func (j *job) checkServers(ctx context.Context, p *process, name string) error {
	servers, err := j.show(ctx, p, "SERVERS", "database")
	if err != nil {
		return err
	}
	for _, s := range servers {
		isReused := s["database"] == name && s["close_needed"] != "1"
		if member := j.otherServerAt(s["addr"], s["port"]); isReused && member != "" {
			return fmt.Errorf("database %s still connects to %s, which is not the primary. To find the cause, %w", name, member, errWrongServer)
		}
	}
	pools, err := j.show(ctx, p, "POOLS", "database")
	for _, pool := range pools {
		if pool["database"] == name && isBlocked(pool, servers) && !j.isFull(ctx, name) {
			return fmt.Errorf("clients of database %s are waiting, because PgBouncer has no server connection. Check the PgBouncer log", name)
		}
	}
	return err
}

// isBlocked reports whether the clients of a pool are waiting for its first usable server connection.
func isBlocked(pool row, servers []row) bool {
	if pool.number("cl_waiting") == 0 {
		return false
	}
	if pool.number("sv_login") == 0 {
		return pool.number("sv_active")+pool.number("sv_idle")+pool.number("sv_used") == 0
	}
	return !slices.ContainsFunc(servers, func(s row) bool {
		isInPool := s["database"] == pool["database"] && s["user"] == pool["user"]
		return isInPool && s["state"] != "new" && s["close_needed"] != "1"
	})
}

var errCannotProbe = errors.New("a test connection could not confirm the route to the primary")

// server is what a test client has learned about the PostgreSQL behind a database.
type server struct {
	isReplica bool
	address   string // Empty for a Unix socket.
}

// probe connects to a database as an application would.
func (j *job) probe(ctx context.Context, database string) (server, error) {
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
		return server{}, fmt.Errorf("%w, because user %s cannot log in to database %s (%s)",
			errCannotProbe, j.config.User, database, rejection.Message)
	}
	if err != nil || len(rows) != 1 || len(rows[0]) != 2 {
		return server{}, fmt.Errorf("a test query on database %s failed: %w", database, cmp.Or(err, errors.New("no row was returned")))
	}
	return server{isReplica: rows[0][0] != "f", address: rows[0][1]}, nil
}

func (j *job) probePrimary(ctx context.Context, database string) error {
	found, err := j.probe(ctx, database)
	if err != nil && j.isFull(ctx, database) {
		return fmt.Errorf("%w, because database %s has reached max_db_connections", errCannotProbe, database)
	}
	if err != nil {
		return err
	}
	holder := j.step.Primary
	member := j.step.MemberAt(found.address, portOf(holder)).Member
	if found.isReplica || member != "" && member != holder.Member {
		return fmt.Errorf("a test connection to database %s reached %s instead of the primary. To find the cause, %w",
			database, cmp.Or(member, "a replica"), errWrongServer)
	}
	return nil
}

// isFull reports whether clients use all the server connections that a process allows for a database.
func (j *job) isFull(ctx context.Context, database string) bool {
	return slices.ContainsFunc(j.processes, func(p *process) bool {
		// An error gives empty lists, and the caller then reports its own error.
		entries, _ := p.run(ctx, "SHOW DATABASES", func(db row) bool { return db["name"] == database })
		active, _ := p.run(ctx, "SHOW SERVERS", func(s row) bool {
			// A connection from before RECONNECT may be waiting for the failed host.
			isCurrent := s["close_needed"] != "1" || j.serverAt(s["addr"], s["port"]) == j.step.Primary.Member
			return s["database"] == database && s["state"] == "active" && isCurrent
		})
		return slices.ContainsFunc(entries, func(db row) bool {
			limit := db.number("max_connections")
			return limit > 0 && len(active) >= limit
		})
	})
}
