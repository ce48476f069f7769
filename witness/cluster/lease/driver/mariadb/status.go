package mariadb

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"time"

	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/driver"
)

// server is the MariaDB of this machine.
type server struct {
	Config
	db *sql.DB

	mu       sync.Mutex
	file     row // see options
	fileRead time.Time
	watch    watch
	settled  settled

	linking sync.Mutex // Tend must not end what Follow has begun
}

// state is what a server says of itself at one time.
type state struct {
	vars row
	link row // SHOW SLAVE STATUS; nil if it has no source
}

var variables = func() string {
	names := append([]string{
		"version", "read_only", "server_id", "gtid_domain_id", "gtid_binlog_state", "gtid_slave_pos", "log_bin_basename", "max_connections", "event_scheduler",
		"rpl_semi_sync_master_enabled", "rpl_semi_sync_slave_enabled", "slave_connections_needed_for_purge",
	}, filters...)
	for _, w := range wanted {
		names = append(names, w.name)
	}
	return "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('" + strings.Join(names, "','") + "')"
}()

func look(ctx context.Context, db *sql.DB) (st state, err error) {
	if st.link, err = first(ctx, db, "SHOW SLAVE STATUS"); err != nil {
		return st, err
	}
	if st.vars, err = show(ctx, db, variables); err != nil {
		return st, err
	}
	// SHOW VARIABLES cuts long values off.
	whole, err := first(ctx, db, "SELECT @@gtid_binlog_state AS logged, @@gtid_slave_pos AS replayed")
	st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"] = whole["logged"], whole["replayed"]
	return st, err
}

func (st state) primary() bool { return st.vars["read_only"] == "OFF" }

// applied is what its tables have.
func (st state) applied() lease.Position {
	return position(st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"])
}

// received counts its relay log, too.
func (st state) received() lease.Position {
	return merge(st.applied(), position(st.link["Gtid_IO_Pos"]))
}

func (st state) fetching() bool { return st.link["Slave_IO_Running"] == "Yes" }
func (st state) applying() bool { return st.link["Slave_SQL_Running"] == "Yes" }

// halted says that neither thread runs. Whichever starts next throws the relay log away.
func (st state) halted() bool { return st.link["Slave_IO_Running"] == "No" && !st.applying() }

// judge words all of a status but Sync and the settings.
func (st state) judge(n note, synchronous bool) driver.Status {
	// An empty copy has a history at 0, which any other covers.
	out := driver.Status{Role: driver.Replica, Position: merge(st.received(), n.Inherited)}
	if len(out.Position) == 0 {
		out.Position[st.vars["gtid_domain_id"]+"-"+st.vars["server_id"]] = 0
	}
	if st.primary() {
		out.Role = driver.Primary
		return out
	}
	own := st.vars["gtid_domain_id"] + "-" + st.vars["server_id"]
	caughtUp := out.Position.Covers(n.Owes)
	switch {
	case n.Broken != "":
		out.Unfit = n.Broken
	case st.link == nil, n.Led:
	case st.applied()[own] > head(position(st.vars["gtid_slave_pos"], st.link["Gtid_IO_Pos"]), own):
		out.Unfit = fmt.Sprintf("somebody has written %s-%d on this replica%s", own, st.applied()[own], rebuild)
	case !st.applying() && st.link["Last_SQL_Error"] != "":
		out.Unfit = "it cannot apply what it received: " + st.link["Last_SQL_Error"]
	case st.halted() && !st.applied().Covers(st.received()):
		out.Unfit = "its replication was stopped before all was applied, and MariaDB drops the rest" + behind
	case synchronous && (st.halted() && st.link["Gtid_IO_Pos"] == "" || !caughtUp):
		out.Unfit = "it has not caught up since it was started, and may lack what it once confirmed" + behind
	case st.fetching() && st.applying() && caughtUp && n.Epoch != 0:
		out.Source = st.link["Master_Host"]
	}
	return out
}

// The remedies.
const (
	rebuild = "; rebuild it from the holder (docs/mariadb.md, Rebuild a copy)"
	behind  = ": wait until it follows the holder, or accept the loss with STOP SLAVE; RESET SLAVE ALL"
)

// clip keeps a text within what a report takes.
func clip(text string) string {
	if len(text) <= 490 {
		return text
	}
	return strings.ToValidUTF8(text[:487], "") + "..."
}

// Status asks the server, twice if need be: Demote ends the agent's connections, too.
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	out, err := s.status(ctx)
	if err != nil && ctx.Err() == nil {
		return s.status(ctx)
	}
	return out, err
}

func (s *server) status(ctx context.Context) (driver.Status, error) {
	if pid, err := s.pid(); err != nil || pid == 0 {
		if err = cmp.Or(err, s.deaf(ctx)); err != nil {
			return driver.Status{}, err
		}
		return driver.Status{Role: driver.Stopped}, nil
	}
	st, err := look(ctx, s.db)
	if err != nil {
		return driver.Status{}, fmt.Errorf("the server does not answer at %s: %w", s.Socket, err)
	}
	n, noteErr := s.readNote()
	file, fileErr := s.options(ctx)
	accounts, err := query(ctx, s.db, `SELECT GRANTEE FROM information_schema.USER_PRIVILEGES WHERE PRIVILEGE_TYPE = 'READ_ONLY ADMIN'
		AND SUBSTRING_INDEX(GRANTEE, '@', -1) NOT IN (QUOTE('localhost'), QUOTE('127.0.0.1'), QUOTE('::1'))`)
	if err == nil {
		n.Inherited, err = s.withUnlogged(ctx, st, n.Inherited)
	}
	if err != nil {
		return driver.Status{}, err
	}
	var writers []string
	for _, a := range accounts {
		writers = append(writers, a["GRANTEE"])
	}
	out := st.judge(n, s.Synchronous)
	out.StartsReadOnly = fileErr == nil && len(unsafeAtStart(file)) == 0
	faults := s.unsafe(st.vars, file, writers)
	if err := cmp.Or(noteErr, fileErr); err != nil { // no reason to end a primary that has no successor
		faults = []string{err.Error()}
	}
	if out.Unfit != "" {
		faults = append([]string{out.Unfit}, faults...)
	}
	out.Unfit = clip(strings.Join(faults, "; "))
	counters, err := s.counters(ctx)
	if err != nil {
		return driver.Status{}, err
	}
	s.mu.Lock()
	s.settled = s.settled.next(out.Position, counters, time.Now(), st.primary() && (file == nil || truncates(file, st.vars["version"])))
	out.Position = s.settled.sure
	s.mu.Unlock()
	if s.Synchronous && st.primary() {
		out.Sync = s.sync(ctx, st, counters)
	}
	return out, nil
}
