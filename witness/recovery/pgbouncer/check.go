package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/drain"
)

// checkConfiguration runs the step "check". It returns an error if a switchover would leave clients
// on the former primary. Otherwise it returns a text that says how many clients will have to
// reconnect. These are the clients in session pooling mode, and those of a local database on the
// primary's host. A local database always connects to the PostgreSQL on the pooler's own host, and
// is never paused.
func (j *job) checkConfiguration(ctx context.Context) (string, error) {
	// Several PgBouncer processes may share the address. Find them all again, without spare
	// sessions.
	if err := j.discoverProcesses(ctx, 0, 0); err != nil {
		return "", err
	}
	var localClients, sessionClients int
	hasPausable := false
	for _, p := range j.processes {
		databases, err := j.checkProcess(ctx, p)
		if err != nil {
			return "", err
		}
		pools, err := j.showRows(ctx, p, "POOLS", "database")
		if err != nil {
			return "", err
		}
		for _, db := range databases {
			isLocal := j.isLocal(p, db)
			hasPausable = hasPausable || !isLocal
			for _, pool := range pools {
				switch clients := pool.intColumn("cl_active") + pool.intColumn("cl_waiting"); {
				case pool["database"] != db["name"]:
				case isLocal && j.ownerOf(p).Member == j.step.Primary.Member:
					localClients += clients
				case !isLocal && pool["pool_mode"] == "session":
					sessionClients += clients
				}
			}
		}
	}
	text := "is ready to pause clients"
	if !hasPausable {
		text = "does not need to be paused, because it never switches to another server. " +
			"It connects only to the local member " + j.ownerOf(j.processes[0]).Member
	}
	if n := len(j.processes); n > 1 {
		text += fmt.Sprintf(" (%d processes)", n)
	}
	if localClients > 0 {
		text += fmt.Sprintf(". After the primary changes, %s will have to reconnect to the new primary's pooler",
			textutil.FormatCount(localClients, "client"))
	}
	if sessionClients > 0 {
		text += fmt.Sprintf(". Note that %s in session pooling mode will have to reconnect when the primary changes",
			textutil.FormatCount(sessionClients, "client"))
	}
	return text, nil
}

// checkProcess returns an error unless the account may pause a process, and all configured
// databases of that process would follow a switchover. It returns their rows of SHOW DATABASES.
func (j *job) checkProcess(ctx context.Context, p *process) ([]row, error) {
	admins, err := p.readSetting(ctx, "admin_users")
	if err != nil {
		return nil, err
	}
	if !slices.Contains(strings.Fields(strings.ReplaceAll(admins, ",", " ")), j.config.User) {
		return nil, drain.PermanentError("user " + j.config.User + " is not allowed to pause PgBouncer. " +
			"Add the user to admin_users in pgbouncer.ini")
	}
	databases, err := j.requireDatabases(ctx, p)
	if err != nil {
		return nil, err
	}
	for _, db := range databases {
		if err := j.checkDatabase(ctx, p, db); err != nil {
			return nil, err
		}
	}
	return databases, nil
}

// requireDatabases returns the rows of SHOW DATABASES for all configured databases of a process. It
// returns an error if the process does not have one of them.
func (j *job) requireDatabases(ctx context.Context, p *process) ([]row, error) {
	databases, err := j.showRows(ctx, p, "DATABASES", "name")
	for _, name := range j.databases {
		isListed := slices.ContainsFunc(databases, func(db row) bool { return db["name"] == name })
		if err == nil && !isListed {
			databases, err = j.registerDatabase(ctx, p, name)
		}
	}
	return databases, err
}

// registerDatabase makes a process list a database of its fallback entry "*", which it otherwise
// does only after a client has used it. It returns the new list.
func (j *job) registerDatabase(ctx context.Context, p *process, name string) ([]row, error) {
	// The number of logins makes it very likely that one of them reaches the process p.
	for range loginsToConfirm(len(j.processes)) {
		c, err := j.connect(ctx, j.address, name)
		if err == nil {
			c.Close()
		}
		databases, listErr := j.showRows(ctx, p, "DATABASES", "name")
		if listErr != nil || slices.ContainsFunc(databases, func(db row) bool { return db["name"] == name }) {
			return databases, listErr
		}
		if len(j.processes) == 1 || ctx.Err() != nil {
			break
		}
	}
	return nil, drain.PermanentError("PgBouncer has no database " + name +
		". Add it to [databases] in pgbouncer.ini, or correct the endpoint's `database` setting")
}

// checkDatabase returns a permanent error if a database is disabled, if it is local and paused, or
// if its host setting would keep clients from following a switchover. A local database is one that
// always connects to the PostgreSQL on the pooler's own host.
func (j *job) checkDatabase(ctx context.Context, p *process, db row) error {
	name := db["name"]
	if db["disabled"] == "1" {
		return drain.PermanentError(fmt.Sprintf("database %s is disabled and accepts no new clients. "+
			"Run `ENABLE %[1]s` in the PgBouncer console", name))
	}
	if j.isLocal(p, db) {
		if db["paused"] == "1" {
			return drain.PermanentError(fmt.Sprintf("database %s is paused. "+
				"Run `RESUME %[1]s` in the PgBouncer console", name))
		}
		return nil
	}
	if j.isBehindFloatingAddress(ctx, p, db) {
		return drain.PermanentError(fmt.Sprintf(
			"%[2]s may be a virtual IP, because it is not the address of any member. If it moves, Quorate would "+
				"pause database %[1]s on one PgBouncer and resume it on another. In the endpoint's `address`, list "+
				"each member's own address instead", name, p.remoteHost,
		))
	}
	hosts := hostsOf(db)
	for _, host := range hosts {
		member := j.serverAt(host, db["port"])
		switch {
		case member != "" && len(hosts) > 1:
			return drain.PermanentError(fmt.Sprintf("database %s lists several hosts in pgbouncer.ini. One of them "+
				"is member %s, which would receive writes even as a replica. Set the database's `host` to the "+
				"primary's DNS name or to a load balancer",
				name, member))
		case member != "" && !j.reload:
			return drain.PermanentError(fmt.Sprintf("database %s connects directly to %s. "+
				"It would not follow a switchover to another member. "+
				"In pgbouncer.ini, set its host to the primary's DNS name or to a load balancer. "+
				"Alternatively, rewrite pgbouncer.ini in a hook step, "+
				"and enable the endpoint's `reload` setting", name, member))
		}
	}
	return nil
}

// isBehindFloatingAddress reports whether the endpoint reaches the pooler of a member through an
// address that moves with the primary. PAUSE and RESUME would then go to different poolers. That is
// assumed if the pooler's address belongs to no member, although the database connects to a
// PostgreSQL on the pooler's own host.
func (j *job) isBehindFloatingAddress(ctx context.Context, p *process, db row) bool {
	if j.ownerOf(p).Member != "" {
		return false
	}
	mayBeLocal := isSocket(db["host"]) || isLoopback(db["host"]) && db["port"] == portOf(j.step.Primary)
	if !mayBeLocal {
		return false
	}
	// The socket or the port may also belong to a load balancer on an application's host.
	server, err := j.probeDatabase(ctx, db["name"])
	if errors.Is(err, errCannotProbe) {
		return isSocket(db["host"])
	}
	return err == nil && (server.address == "" || net.ParseIP(server.address).IsLoopback())
}
