package pairhost

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

// mariadbUnits lists the usual systemd units of the server. It includes MySQL's units, so that a
// MySQL server is found and refused with a message that names it.
var mariadbUnits = []string{"mariadb.service", "mysql.service", "mysqld.service"}

var usualSockets = []string{"/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock"}

// mariadbServer is the MariaDB server of this host.
type mariadbServer struct {
	request *pairproto.Request
	unit    *unit
	db      *sql.DB

	socket       string
	defaultsFile string // defaultsFile is empty if the server reads the usual option files.

	variables map[string]string
	links     []map[string]string // links has one status row for each replication source.
}

// openMariaDB logs in to the server that runs in the unit u, through its Unix socket. The session
// does not write to the binary log. A failed login is returned as an unsupportedError.
func openMariaDB(ctx context.Context, r *pairproto.Request, u *unit) (engine, error) {
	s := &mariadbServer{request: r, unit: u}
	command := readCommandLine(u.pid)
	s.defaultsFile = findOption(command, "defaults-file")
	s.socket = s.findSocket(ctx, command)
	config := mysql.NewConfig()
	config.Net = "unix"
	config.Addr = s.socket
	config.User = cmp.Or(r.Login.User, "root")
	config.Passwd = r.Login.Password
	// A statement in the binary log of a replica would make its data diverge from the primary's.
	config.Params = map[string]string{"sql_log_bin": "0", "autocommit": "1", "lock_wait_timeout": "10"}
	var err error
	if s.db, err = openDatabase(config); err != nil {
		return nil, err
	}
	if err := s.db.PingContext(ctx); err != nil {
		s.close()
		if name := describeProgram(ctx, command); name != "" && !strings.Contains(name, "MariaDB") {
			return nil, unsupportedServer(name)
		}
		return nil, unsupportedf("Cannot log in as %s at %s. Use --login to name an account that has all privileges. "+
			"The error is: %s", config.User, s.socket, err)
	}
	return s, nil
}

func openDatabase(config *mysql.Config) (*sql.DB, error) {
	config.Timeout = checkTimeout
	config.Logger = &mysql.NopLogger{}
	config.InterpolateParams = true // CHANGE MASTER and CREATE USER cannot be prepared.
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

func (s *mariadbServer) close() { _ = s.db.Close() }

// findOption returns the value of the last --name=value among the arguments, or "".
func findOption(arguments []string, name string) (value string) {
	for _, argument := range arguments {
		if rest, ok := strings.CutPrefix(argument, "--"+name+"="); ok {
			value = rest
		}
	}
	return value
}

// findSocket returns the path of the server's Unix socket. It prefers the server's command line,
// then its option files, and then the usual paths.
func (s *mariadbServer) findSocket(ctx context.Context, command []string) string {
	arguments := []string{"--mysqld"}
	if s.defaultsFile != "" {
		arguments = []string{"--defaults-file=" + s.defaultsFile, "--mysqld"}
	}
	// Without this program, the usual paths are tried.
	options, _ := exec.CommandContext(ctx, "my_print_defaults", arguments...).Output()
	if socket := findOption(append(strings.Split(string(options), "\n"), command...), "socket"); socket != "" {
		return socket
	}
	return cmp.Or(firstExisting(usualSockets), usualSockets[0])
}

// firstExisting returns the first of the paths that exists, or "".
func firstExisting(paths []string) string {
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// describeProgram returns the version text of /usr/sbin/mysqld if the command line runs that
// program, and "" otherwise. The text identifies a server that refuses the login.
func describeProgram(ctx context.Context, command []string) string {
	if len(command) == 0 || command[0] != "/usr/sbin/mysqld" {
		return ""
	}
	out, _ := exec.CommandContext(ctx, command[0], "--version").Output() // No output means unknown.
	_, version, _ := strings.Cut(strings.TrimSpace(string(out)), " Ver ")
	return version
}

// unsupportedServer returns the error for a server that is MySQL instead of MariaDB.
func unsupportedServer(version string) error {
	return unsupportedf("This server is MySQL %s. Oracle MySQL and Percona Server are not supported, because their "+
		"GTIDs differ from MariaDB's. Quorate requires MariaDB 10.11 or later.", version)
}

// query returns all rows, with their values by column name. NULL becomes "".
func (s *mariadbServer) query(ctx context.Context, statement string, args ...any) ([]map[string]string, error) {
	rows, err := s.db.QueryContext(ctx, statement, args...)
	if err != nil {
		return nil, fmt.Errorf("`%s` failed: %w", statement, err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	var all []map[string]string
	for rows.Next() {
		targets := make([]any, len(columns))
		for i := range targets {
			targets[i] = new(sql.NullString)
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		row := map[string]string{}
		for i, column := range columns {
			row[column] = targets[i].(*sql.NullString).String
		}
		all = append(all, row)
	}
	return all, rows.Err()
}

// exec runs a statement. Its error does not contain the arguments, which may be passwords.
func (s *mariadbServer) exec(ctx context.Context, statement string, args ...any) error {
	if _, err := s.db.ExecContext(ctx, statement, args...); err != nil {
		return fmt.Errorf("`%s` failed: %w", statement, err)
	}
	return nil
}

func (s *mariadbServer) execAll(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if err := s.exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func (s *mariadbServer) readVariables(ctx context.Context) error {
	rows, err := s.query(ctx, "SHOW GLOBAL VARIABLES")
	s.variables = map[string]string{}
	for _, row := range rows {
		s.variables[row["Variable_name"]] = row["Value"]
	}
	return err
}

func (s *mariadbServer) readLinks(ctx context.Context) (err error) {
	s.links, err = s.query(ctx, "SHOW ALL SLAVES STATUS")
	return err
}

// readStatus reads the server's variables and replication status into s. It fails if the server is
// not supported.
func (s *mariadbServer) readStatus(ctx context.Context) error {
	if err := s.readVariables(ctx); err != nil {
		return err
	}
	if err := checkMariaDBSupported(s.variables); err != nil {
		return err
	}
	return s.readLinks(ctx)
}

func checkMariaDBSupported(variables map[string]string) error {
	version := variables["version"]
	switch {
	case !strings.Contains(version, "MariaDB"):
		return unsupportedServer(version + " (" + variables["version_comment"] + ")")
	case isOlder(version, 10, 11):
		return unsupportedf("MariaDB %s is not supported. Upgrade to 10.11 or later.", version)
	case variables["wsrep_on"] == "ON":
		return unsupportedf("This server is a Galera node (wsrep_on = ON). Galera is not supported by this " +
			"command. Follow docs/guides/galera.md instead.")
	}
	return nil
}

// isOlder reports whether a version such as "10.6.18" is lower than major.minor.
func isOlder(version string, major, minor int) bool {
	parsed := make([]int, 2)
	_, _ = fmt.Sscanf(version, "%d.%d", &parsed[0], &parsed[1]) // An unknown format counts as old.
	return slices.Compare(parsed, []int{major, minor}) < 0
}

func parsePort(text string) uint16 {
	port, _ := strconv.ParseUint(text, 10, 16) // The server wrote this number.
	return uint16(port)
}

// describeServer returns the server's version, port, ID and replication source, and the settings
// that the peer's host needs for its plan. It fails for an unsupported server, such as one with
// several sources.
func (s *mariadbServer) describeServer(ctx context.Context, _ *pairproto.Findings) (*pairproto.Server, error) {
	if err := s.readStatus(ctx); err != nil {
		return nil, err
	}
	if len(s.links) > 1 {
		return nil, unsupportedf("This server has %d replication sources. Multi-source replication is not supported.",
			len(s.links))
	}
	number, _, _ := strings.Cut(s.variables["version"], "-")
	server := &pairproto.Server{
		Version:     "MariaDB " + number,
		Port:        parsePort(s.variables["port"]),
		ID:          s.variables["server_id"],
		Synchronous: s.variables["rpl_semi_sync_master_enabled"] == "ON",
		Settings:    map[string]string{"event_scheduler": s.variables["event_scheduler"]},
	}
	if len(s.links) == 0 {
		return server, nil
	}
	link := s.links[0]
	server.Source = &pairproto.Upstream{Host: link["Master_Host"], Port: parsePort(link["Master_Port"])}
	if link["Slave_IO_Running"] == "Yes" {
		server.Source.ID = link["Master_Server_Id"]
	}
	server.Settings["Master_SSL_Verify_Server_Cert"] = link["Master_SSL_Verify_Server_Cert"]
	server.Settings["rpl_semi_sync_slave_enabled"] = s.variables["rpl_semi_sync_slave_enabled"]
	return server, nil
}

// primaryAndReplica returns the two servers of a request by their roles.
func primaryAndReplica(r *pairproto.Request) (primary, replica *pairproto.Server) {
	if r.Self.IsPrimary() {
		return &r.Self, &r.Peer
	}
	return &r.Peer, &r.Self
}

// runDriverChecks returns the status that the agent's MariaDB driver reports for this server.
func (s *mariadbServer) runDriverChecks(
	ctx context.Context, d driver.Driver, cluster driver.Cluster,
) (driver.Status, error) {
	d.(driver.ClusterAware).SetCluster(cluster)
	return d.Status(ctx)
}

// checkPeer logs in to the other server with the replication account, and checks that the account
// may read the replication status. The adoption thus finds out in advance whether this host could
// replicate from the other server.
func (s *mariadbServer) checkPeer(ctx context.Context) error {
	config := mysql.NewConfig()
	config.Net = "tcp"
	config.Addr = joinPort(s.request.Peer.Address, s.request.Peer.Port)
	config.User = replicationUser
	config.Passwd = s.request.ReplicationPassword
	config.TLSConfig = "preferred"
	peer, err := openDatabase(config)
	if err != nil {
		return err
	}
	defer peer.Close()
	_, err = peer.ExecContext(ctx, "SHOW SLAVE STATUS")
	return err
}

// saveState records the server's settings and, on a replica, its replication connection in the
// journal. It records every variable that can be set, because the agent changes some of them too. A
// rollback of the adoption restores the server from this record.
func (s *mariadbServer) saveState(ctx context.Context, j *journal) (err error) {
	if j.Settings, err = s.readSettings(ctx); err != nil || len(s.links) == 0 {
		return err
	}
	link := s.links[0]
	password, err := s.readLinkPassword()
	j.Link = map[string]string{
		"master_host":                   link["Master_Host"],
		"master_user":                   link["Master_User"],
		"master_password":               password,
		"master_ssl_ca":                 link["Master_SSL_CA_File"],
		"master_ssl_cert":               link["Master_SSL_Cert"],
		"master_ssl_key":                link["Master_SSL_Key"],
		"master_connect_retry":          link["Connect_Retry"],
		"master_heartbeat_period":       link["Slave_heartbeat_period"],
		"master_ssl":                    sqlBool(link["Master_SSL_Allowed"]),
		"master_ssl_verify_server_cert": sqlBool(link["Master_SSL_Verify_Server_Cert"]),
	}
	return err
}

func sqlBool(yesOrNo string) string {
	if yesOrNo == "Yes" {
		return "1"
	}
	return "0"
}

// readSettings returns the global variables that can be set, by their lowercase names. It leaves
// out the variables that describe the data rather than configure the server.
func (s *mariadbServer) readSettings(ctx context.Context) (map[string]string, error) {
	rows, err := s.query(ctx, `SELECT LOWER(VARIABLE_NAME) AS name, GLOBAL_VALUE AS value
		FROM information_schema.SYSTEM_VARIABLES
		WHERE READ_ONLY = 'NO' AND GLOBAL_VALUE IS NOT NULL
		AND VARIABLE_NAME NOT IN ('GTID_SLAVE_POS', 'GTID_BINLOG_STATE')`)
	settings := map[string]string{}
	for _, row := range rows {
		settings[row["name"]] = row["value"]
	}
	return settings, err
}

// readLinkPassword returns the replica's current replication password. It reads the master.info
// file, because SQL does not reveal the password.
func (s *mariadbServer) readLinkPassword() (string, error) {
	const passwordLine = 5
	path := cmp.Or(s.variables["master_info_file"], "master.info")
	if !filepath.IsAbs(path) {
		path = filepath.Join(s.variables["datadir"], path)
	}
	info, err := readFile(path)
	if err != nil {
		return "", err
	}
	lines := strings.Split(string(info.Content), "\n")
	if len(lines) <= passwordLine {
		return "", fmt.Errorf("the file %s is too short to contain the replication password. Check that replication "+
			"is configured on this server", path)
	}
	return lines[passwordLine], nil
}

func (s *mariadbServer) setGlobal(ctx context.Context, name, value string) error {
	if _, err := strconv.ParseFloat(value, 64); err == nil { // A numeric variable rejects a quoted number.
		return s.exec(ctx, "SET GLOBAL "+name+" = "+value)
	}
	return s.exec(ctx, "SET GLOBAL "+name+" = ?", value)
}

// restoreState undoes the adoption's changes to the running server. It restores the saved
// variables, undoes the agent's changes, restores the replication connection, and drops the
// replication account. Once it has read the current settings, it continues after a failure and
// returns all errors.
func (s *mariadbServer) restoreState(ctx context.Context, j *journal, _ *pairproto.Findings) error {
	current, err := s.readSettings(ctx)
	if err = errors.Join(err, s.readVariables(ctx)); err != nil {
		return err
	}
	var failures []error
	for name, value := range j.Settings {
		if current[name] != value {
			failures = append(failures, s.setGlobal(ctx, name, value))
		}
	}
	if j.AgentStarted {
		failures = append(failures, mariadb.Unmanage(ctx, s.driverConfig(), s.db))
	}
	if j.Link != nil {
		failures = append(failures, s.restoreLink(ctx, j))
	}
	return errors.Join(append(failures, s.exec(ctx, "DROP USER IF EXISTS "+replicationAccount))...)
}

// restoreLink makes the replica replicate with its original connection settings again. If the agent
// has not replaced the account, it only starts replication. The replica keeps using GTIDs, so that
// no binary log position has to be guessed.
func (s *mariadbServer) restoreLink(ctx context.Context, j *journal) error {
	if err := s.readLinks(ctx); err != nil {
		return err
	}
	if len(s.links) == 1 && s.links[0]["Master_User"] != replicationUser {
		return s.startReplication(ctx)
	}
	clauses := []string{"master_use_gtid = slave_pos", fmt.Sprint("master_port = ", j.Request.Self.Source.Port)}
	var args []any
	for name, value := range j.Link {
		if slices.Contains(numericClauses, name) {
			clauses = append(clauses, name+" = "+value)
			continue
		}
		clauses = append(clauses, name+" = ?")
		args = append(args, value)
	}
	if err := s.exec(ctx, "STOP SLAVE"); err != nil {
		return err
	}
	if err := s.exec(ctx, "CHANGE MASTER TO "+strings.Join(clauses, ", "), args...); err != nil {
		return err
	}
	return s.startReplication(ctx)
}

// numericClauses lists the clauses of CHANGE MASTER whose values must not be quoted.
var numericClauses = []string{
	"master_connect_retry", "master_heartbeat_period", "master_ssl", "master_ssl_verify_server_cert",
}

// startReplication starts replication, and waits until both replication threads run.
func (s *mariadbServer) startReplication(ctx context.Context) error {
	if err := s.exec(ctx, "START SLAVE"); err != nil {
		return err
	}
	return pollUntilSuccess(ctx, 3*checkTimeout, func() error {
		if err := s.readLinks(ctx); err != nil {
			return err
		}
		if len(s.links) == 0 {
			return errors.New("the replica has no replication source")
		}
		return checkLinkRunning(s.links[0])
	})
}

// checkLinkRunning returns an error unless a row of SHOW SLAVE STATUS shows that both replication
// threads run.
func checkLinkRunning(link map[string]string) error {
	if link["Slave_IO_Running"] == "Yes" && link["Slave_SQL_Running"] == "Yes" {
		return nil
	}
	return fmt.Errorf("replication is not running (Slave_IO_Running: %s, Slave_SQL_Running: %s). Last error: %s",
		link["Slave_IO_Running"], link["Slave_SQL_Running"],
		cmp.Or(link["Last_IO_Error"], link["Last_SQL_Error"], "none"))
}
