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

// serverState is a snapshot of a server's global variables and replication status.
type serverState struct {
	// vars holds the global variables that the driver uses.
	vars            row
	connectionNames []string // connectionNames lists all replication connections.
	// slaveStatus is the row of SHOW ALL SLAVES STATUS. It is nil unless there is exactly one
	// replication connection.
	slaveStatus row
	instance    string // instance identifies the server process. It is set only for the local server.
	semiSync    bool   // semiSync reports that a replica acknowledges commits. Only awaitMember sets it.
}

// variablesQuery is the statement that reads the global variables that the driver uses.
var variablesQuery = func() string {
	names := []string{
		"version", "wsrep_on", "read_only", "innodb_read_only", "tx_read_only", "server_id", "gtid_domain_id",
		"log_bin", "log_slave_updates", "log_bin_basename", "log_bin_index", "relay_log_basename", "binlog_format",
		"innodb_data_home_dir", "innodb_log_group_home_dir", "max_connections", "event_scheduler",
		"port", "extra_port", "bind_address", "skip_networking", "ssl_cert", "ssl_key",
		"rpl_semi_sync_master_enabled", "rpl_semi_sync_master_timeout", "rpl_semi_sync_master_wait_point",
		"rpl_semi_sync_master_wait_no_slave", "rpl_semi_sync_slave_enabled", "slave_connections_needed_for_purge",
	}
	for _, r := range recommendedSettings {
		names = append(names, r.name)
	}
	for _, f := range skipSettings {
		names = append(names, f.name)
	}
	return "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('" + strings.Join(names, "','") + "')"
}()

// queryState returns the state of a local or remote server. It uses no statement that waits for the
// lock of the binary log, such as SHOW MASTER STATUS, because commits hold that lock while they
// wait for a replica or for disk space.
func queryState(ctx context.Context, db *sql.DB) (st serverState, err error) {
	if st.vars, err = queryNameValues(ctx, db, variablesQuery); err != nil {
		return serverState{}, err
	}
	if err := checkSupported(st.vars); err != nil {
		return serverState{}, err
	}
	links, err := queryRows(ctx, db, "SHOW ALL SLAVES STATUS")
	if err != nil {
		return serverState{}, err
	}
	for _, link := range links {
		st.connectionNames = append(st.connectionNames, link["Connection_name"])
	}
	slices.Sort(st.connectionNames)
	if len(links) == 1 {
		st.slaveStatus = links[0]
	}
	// SHOW VARIABLES truncates long values.
	whole, err := queryFirstRow(ctx, db, "SELECT @@gtid_binlog_state AS logged, @@gtid_slave_pos AS replayed")
	st.vars["gtid_binlog_state"] = whole["logged"]
	st.vars["gtid_slave_pos"] = whole["replayed"]
	return st, err
}

var errStopped = errors.New("the server is not running")

// queryLocalState returns the state of the server on this machine. It returns errStopped if the
// server is not running, and an [unsupportedError] for a server that the driver does not manage.
func (s *server) queryLocalState(ctx context.Context) (serverState, error) {
	pid, err := s.findPID()
	if err != nil {
		return serverState{}, err
	}
	if pid == 0 {
		if err := s.checkSocketUnused(ctx); err != nil {
			return serverState{}, err
		}
		return serverState{}, errStopped
	}
	id := instanceID(pid)
	st, err := queryState(ctx, s.db)
	if errors.As(err, new(unsupportedError)) {
		return serverState{}, err
	} else if err != nil {
		return serverState{}, fmt.Errorf("cannot query the server at %s: %w", s.Socket, err)
	}
	if id == "" {
		return serverState{}, errors.New("the server process has just exited")
	}
	st.instance = id
	s.wasReadOnly.Store(!st.isPrimary())
	return st, nil
}

// queryLocalAndSavedState returns the state of the local server and the content of the agent's
// state file.
func (s *server) queryLocalAndSavedState(ctx context.Context) (serverState, savedState, error) {
	st, err := s.queryLocalState(ctx)
	if err != nil {
		return st, savedState{}, err
	}
	saved, err := s.readSavedState()
	return st, saved, err
}

// isPrimary reports whether the server accepts writes.
func (st serverState) isPrimary() bool { return st.vars["read_only"] == "OFF" }

// ownHistory returns the "domain-server" prefix of the GTIDs that this server writes itself.
func (st serverState) ownHistory() string {
	return st.vars["gtid_domain_id"] + "-" + st.vars["server_id"]
}

// appliedPosition returns the position of the data in the tables.
func (st serverState) appliedPosition() api.Position {
	return parsePosition(st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"])
}

// receivedPosition is like appliedPosition, but also counts the transactions in the relay log.
func (st serverState) receivedPosition() api.Position {
	return mergePositions(st.appliedPosition(), parsePosition(st.slaveStatus["Gtid_IO_Pos"]))
}

func (st serverState) isIOThreadRunning() bool { return st.slaveStatus["Slave_IO_Running"] == "Yes" }

func (st serverState) isSQLThreadRunning() bool { return st.slaveStatus["Slave_SQL_Running"] == "Yes" }
func (st serverState) usesGTID() bool           { return st.slaveStatus["Using_Gtid"] != "No" }
func (st serverState) isDelayed() bool          { return cmp.Or(st.slaveStatus["SQL_Delay"], "0") != "0" }

// areBothThreadsStopped reports whether neither replication thread runs. The next thread to start
// then discards the relay log.
func (st serverState) areBothThreadsStopped() bool {
	return st.slaveStatus["Slave_IO_Running"] == "No" && !st.isSQLThreadRunning()
}

// hasReplicated reports whether the replication connection has run since the server started.
func (st serverState) hasReplicated(saved savedState) bool {
	return !st.areBothThreadsStopped() || st.slaveStatus["Gtid_IO_Pos"] != "" || saved.StartedIn == st.instance
}

// quotedConnectionName returns the quoted name of the replication connection, or "" for the default
// one.
func (st serverState) quotedConnectionName() string {
	name := st.slaveStatus["Connection_name"]
	if name == "" {
		return ""
	}
	return "'" + strings.ReplaceAll(name, "'", "''") + "'"
}

// sourceAddress returns the IP address of the source. The agent keeps a host name in the connection
// only for TLS verification, and records the address that it stands for.
func (st serverState) sourceAddress(saved savedState) string {
	host := st.slaveStatus["Master_Host"]
	if _, err := netip.ParseAddr(host); err != nil && st.slaveStatus["Master_SSL_Verify_Server_Cert"] == "Yes" {
		return cmp.Or(saved.Address, host)
	}
	return host
}

// sourceEndpoint returns the host:port from which the server is configured to replicate.
func (st serverState) sourceEndpoint() string {
	return net.JoinHostPort(st.slaveStatus["Master_Host"], st.slaveStatus["Master_Port"])
}
