package mariadb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

// state is what a server reports about itself at one time.
type state struct {
	vars     row
	sources  []string // The names of all replication connections.
	link     row      // The status of the replication connection. It is nil unless there is exactly one.
	instance string   // Set for the local server only.
	semiSync bool     // Set by awaitMember only.
}

var variables = func() string {
	names := []string{
		"version", "wsrep_on", "read_only", "innodb_read_only", "tx_read_only", "server_id", "gtid_domain_id",
		"log_bin", "log_slave_updates", "log_bin_basename", "log_bin_index", "relay_log_basename", "binlog_format",
		"innodb_data_home_dir", "innodb_log_group_home_dir", "max_connections", "event_scheduler",
		"port", "extra_port", "bind_address", "skip_networking", "ssl_cert", "ssl_key",
		"rpl_semi_sync_master_enabled", "rpl_semi_sync_master_timeout", "rpl_semi_sync_master_wait_point",
		"rpl_semi_sync_master_wait_no_slave", "rpl_semi_sync_slave_enabled", "slave_connections_needed_for_purge",
	}
	for _, r := range recommended {
		names = append(names, r.name)
	}
	for _, f := range filters {
		names = append(names, f.name)
	}
	return "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('" + strings.Join(names, "','") + "')"
}()

// look queries a server. It uses no statement that waits for the binary log, such as SHOW MASTER
// STATUS, because commits hold that lock while they wait for a replica or for disk space.
func look(ctx context.Context, db *sql.DB) (st state, err error) {
	if st.vars, err = show(ctx, db, variables); err != nil {
		return state{}, err
	}
	if err := checkSupported(st.vars); err != nil {
		return state{}, err
	}
	links, err := query(ctx, db, "SHOW ALL SLAVES STATUS")
	if err != nil {
		return state{}, err
	}
	for _, link := range links {
		st.sources = append(st.sources, link["Connection_name"])
	}
	slices.Sort(st.sources)
	if len(links) == 1 {
		st.link = links[0]
	}
	// SHOW VARIABLES truncates long values.
	whole, err := first(ctx, db, "SELECT @@gtid_binlog_state AS logged, @@gtid_slave_pos AS replayed")
	st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"] = whole["logged"], whole["replayed"]
	return st, err
}

var errStopped = errors.New("the server is not running")

// lookLocal queries the server on this machine. It returns an error for an unsupported server.
func (s *server) lookLocal(ctx context.Context) (state, error) {
	pid, err := s.pid()
	if err != nil {
		return state{}, err
	}
	if pid == 0 {
		return state{}, cmp.Or(s.deaf(ctx), errStopped)
	}
	id := instance(pid)
	st, err := look(ctx, s.db)
	if errors.As(err, new(unsupportedError)) {
		return state{}, err
	} else if err != nil {
		return state{}, fmt.Errorf("cannot query the server at %s: %w", s.Socket, err)
	}
	if id == "" {
		return state{}, errors.New("the server process has just exited")
	}
	st.instance = id
	s.wasReadOnly.Store(!st.primary())
	return st, nil
}

func (s *server) lookWithNote(ctx context.Context) (state, note, error) {
	st, err := s.lookLocal(ctx)
	if err != nil {
		return st, note{}, err
	}
	n, err := s.readNote()
	return st, n, err
}

func (st state) primary() bool { return st.vars["read_only"] == "OFF" }

func (st state) ownHistory() string { return st.vars["gtid_domain_id"] + "-" + st.vars["server_id"] }

// applied returns the position of the data in the tables.
func (st state) applied() api.Position {
	return position(st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"])
}

// received also counts the relay log.
func (st state) received() api.Position {
	return merge(st.applied(), position(st.link["Gtid_IO_Pos"]))
}

func (st state) fetching() bool { return st.link["Slave_IO_Running"] == "Yes" }
func (st state) applying() bool { return st.link["Slave_SQL_Running"] == "Yes" }
func (st state) usesGTID() bool { return st.link["Using_Gtid"] != "No" }
func (st state) delayed() bool  { return cmp.Or(st.link["SQL_Delay"], "0") != "0" }

// halted reports that neither thread runs. The next thread to start discards the relay log.
func (st state) halted() bool { return st.link["Slave_IO_Running"] == "No" && !st.applying() }

// hasReplicated reports whether the replication connection has run since the server started.
func (st state) hasReplicated(n note) bool {
	return !st.halted() || st.link["Gtid_IO_Pos"] != "" || n.StartedIn == st.instance
}

// connection returns the quoted name of the replication connection, or "" for the default one.
func (st state) connection() string {
	name := st.link["Connection_name"]
	if name == "" {
		return ""
	}
	return "'" + strings.ReplaceAll(name, "'", "''") + "'"
}

// sourceAddress returns the IP address of the source. The agent keeps a host name in the connection
// only for TLS verification, and records the address that it stands for.
func (st state) sourceAddress(n note) string {
	host := st.link["Master_Host"]
	if _, err := netip.ParseAddr(host); err != nil && st.link["Master_SSL_Verify_Server_Cert"] == "Yes" {
		return cmp.Or(n.Address, host)
	}
	return host
}

func (st state) sourceEndpoint() string {
	return net.JoinHostPort(st.link["Master_Host"], st.link["Master_Port"])
}
