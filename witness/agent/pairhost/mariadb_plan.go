package pairhost

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
)

// Each member of the pair logs in to the other with this account. It has a random password.
const (
	replicationUser    = "quorate_replica"
	replicationAccount = replicationUser + "@'%'"
)

var replicationGrants = []string{
	"REPLICATION SLAVE, SLAVE MONITOR ON *.*",
	"SELECT (db, name, definer, status) ON mysql.event",
}

// optionDirs are the directories that the option files of Debian and of Red Hat include.
var optionDirs = []string{"/etc/mysql/mariadb.conf.d", "/etc/my.cnf.d"}

// optionFileName sorts after the usual names, so that its settings override theirs.
const optionFileName = "zz-quorate.cnf"

// runtimeOptions are set both on the running server and in the option file.
var runtimeOptions = map[string]string{
	"gtid_strict_mode":               "ON",
	"sync_binlog":                    "1",
	"innodb_flush_log_at_trx_commit": "3",
	"slave_net_timeout":              "4",
}

// startOptions are set only in the option file. docs/guides/mariadb.md explains them.
var startOptions = map[string]string{
	"read_only":                    "ON",
	"skip_slave_start":             "ON",
	"log_slave_updates":            "ON",
	"init_rpl_role":                "SLAVE",
	"rpl_semi_sync_slave_enabled":  "ON",
	"rpl_semi_sync_master_enabled": "OFF",
	"event_scheduler":              "OFF",
}

// planChanges adds to the plan everything that the MariaDB server needs before the agent can manage
// it. It then runs the driver's checks against the planned settings. It changes nothing on the
// host.
func (s *mariadbServer) planChanges(ctx context.Context, p *plan) error {
	if err := s.readStatus(ctx); err != nil {
		return err
	}
	options := maps.Clone(startOptions)
	maps.Copy(options, runtimeOptions)
	// planned has the variables as they will be when the agent starts.
	planned := maps.Clone(runtimeOptions)
	if s.request.Self.IsPrimary() {
		s.planPrimary(p)
	} else {
		s.planReplica(p, options, planned)
	}
	s.planRuntimeOptions(p)
	s.planOptionFile(p, options)
	if err := s.planAccounts(ctx, p); err != nil {
		return err
	}
	s.planDriver(p)
	// The agent keeps its state in this file. Listing it makes a rollback restore or remove it.
	p.touched = append(p.touched, filepath.Join(s.variables["datadir"], "quorate.json"))
	if err := s.checkSessions(ctx, p); err != nil {
		return err
	}

	planned["rpl_semi_sync_slave_enabled"] = "ON" // The agent sets it when it starts replication.
	problems, warnings, err := mariadb.Preview(ctx, s.driverConfig(), s.db, planned, options)
	addStatus(&p.Findings, driver.Status{Warnings: warnings})
	for _, problem := range problems {
		addStatus(&p.Findings, driver.Status{IneligibleReason: problem})
	}
	return err
}

// driverConfig returns the agent's settings for this server, without its accounts and its start
// command.
func (s *mariadbServer) driverConfig() mariadb.Config {
	primary, _ := primaryAndReplica(s.request)
	return mariadb.Config{
		Socket:         s.socket,
		DataDir:        filepath.Clean(s.variables["datadir"]),
		Synchronous:    s.request.Synchronous,
		EventScheduler: primary.Settings["event_scheduler"] == "ON",
		ReplicaClients: s.request.ReplicaClients,
	}
}

// checkSessions reports the other replicas of the primary, and the clients that the replica will
// reject.
func (s *mariadbServer) checkSessions(ctx context.Context, p *plan) error {
	sessions, err := s.query(ctx, "SELECT USER, HOST, COMMAND FROM information_schema.PROCESSLIST")
	if err != nil {
		return err
	}
	var replicas int
	var clients []string
	for _, session := range sessions {
		colon := strings.LastIndexByte(session["HOST"], ':')
		if session["COMMAND"] == "Binlog Dump" {
			replicas++
		} else if colon > 0 {
			clients = append(clients, session["USER"]+"@"+session["HOST"][:colon])
		}
	}
	if !s.request.Self.IsPrimary() {
		planReplicaAccess(p, s.request.ReplicaClients, clients)
		return nil
	}
	if replicas <= 1 {
		return nil
	}
	rows, err := s.query(ctx, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_clients'")
	if err != nil {
		return err
	}
	acknowledging, _ := strconv.Atoi(rows[0]["Value"]) // The server wrote this number.
	// The pair's own replica is not one of the other replicas.
	if s.request.Peer.Settings["rpl_semi_sync_slave_enabled"] == "ON" {
		acknowledging--
	}
	p.reportOtherReplicas(s.request.Synchronous && acknowledging > 0)
	return nil
}

// planReplicaAccess tells the operator that the replica will reject all clients except the admitted
// ones. If no clients are admitted, it warns about those that are connected now.
func planReplicaAccess(p *plan, admitted, connected []string) {
	if len(admitted) > 0 {
		p.addChange(nil, "Block all client connections to the replica, except connections from "+
			"%s.", strings.Join(admitted, ", "))
		return
	}
	p.addChange(nil,
		"Block all client connections to the replica. Use --replica-clients to allow readers, backups and monitoring.")
	if len(connected) > 0 {
		slices.Sort(connected)
		p.Warnf("These clients of the replica will be disconnected: %s. They cannot reconnect after the adoption "+
			"unless you allow them with --replica-clients.", strings.Join(slices.Compact(connected), ", "))
	}
}

// planPrimary records a problem if the primary is read-only.
func (s *mariadbServer) planPrimary(p *plan) {
	if s.variables["read_only"] != "OFF" {
		p.Problemf("The primary is read-only. Run SET GLOBAL read_only = OFF if it should accept writes.")
	}
}

// planReplica checks that the replica has a healthy, undelayed default replication connection. It
// plans to make the replica read-only, to switch it to GTIDs and to restart it, where necessary. It
// may add entries to options, which go into the option file, and to planned, which holds the
// variables as they will be when the agent starts.
func (s *mariadbServer) planReplica(p *plan, options, planned map[string]string) {
	if len(s.links) == 0 {
		p.Problemf("The replica no longer has a replication source. Set up replication again, and then repeat " +
			"this command.")
		return
	}
	link := s.links[0]
	if name := link["Connection_name"]; name != "" {
		p.Problemf("The replica uses the named connection '%s'. To replace it with the default connection, run STOP "+
			"SLAVE '%[1]s' and RESET SLAVE '%[1]s' ALL. Then run CHANGE MASTER without a connection name.", name)
	} else if _, err := s.readLinkPassword(); err != nil {
		p.Problemf("Cannot read the current replication password. A rollback of the adoption would need it. Cause: "+
			"%s.", err)
	}
	if err := checkLinkRunning(link); err != nil {
		p.Problemf("Repair the replica before you adopt the pair. On the replica, %s.", err)
	}
	if link["SQL_Delay"] != "0" {
		p.Problemf("The replica is delayed by %s s, so it would be too far behind to take over in a failover. Set "+
			"master_delay = 0 with CHANGE MASTER.",
			link["SQL_Delay"])
	}
	if s.variables["read_only"] == "OFF" {
		p.addChange(func(ctx context.Context) error { return s.setGlobal(ctx, "read_only", "ON") },
			"Set read_only = ON.")
	}
	if link["Using_Gtid"] == "No" {
		p.addChange(s.switchToGTIDs, "Switch replication to GTIDs. A rollback of the adoption does not undo this "+
			"change.")
	}
	s.planRestart(p, options, planned)
	p.addChange(nil, "Replicate with the account %s instead of %s.", replicationUser, link["Master_User"])
}

// switchToGTIDs restarts replication with GTID positioning. It relies on gtid_slave_pos, which a
// replica maintains even while it does not use GTIDs.
func (s *mariadbServer) switchToGTIDs(ctx context.Context) error {
	if err := s.execAll(ctx, "STOP SLAVE", "CHANGE MASTER TO master_use_gtid = slave_pos"); err != nil {
		return err
	}
	return s.startReplication(ctx)
}

// planRestart plans a restart of the replica if it needs settings that cannot be changed at run
// time: the binary log, log_slave_updates, or an additional bind address. It adds those settings to
// options and planned.
func (s *mariadbServer) planRestart(p *plan, options, planned map[string]string) {
	var reasons []string
	if s.variables["log_bin"] != "ON" {
		options["log_bin"] = "binlog"
		planned["log_bin"] = "ON"
		reasons = append(reasons, "log_bin")
	}
	if s.variables["log_slave_updates"] != "ON" {
		planned["log_slave_updates"] = "ON"
		reasons = append(reasons, "log_slave_updates")
	}
	bound := s.variables["bind_address"]
	own := s.request.Self.Address
	if !listensOn(strings.Split(bound, ","), own) {
		options["bind_address"] = bound + "," + own
		planned["bind_address"] = options["bind_address"]
		reasons = append(reasons, "connections to the address "+own)
	}
	if len(reasons) == 0 {
		return
	}
	if s.request.Peer.Synchronous {
		p.Warnf("While the replica restarts, commits on the primary can stall. " +
			"The stall can last as long as rpl_semi_sync_master_timeout.")
	}
	restart := func(ctx context.Context) error {
		if err := systemctl(ctx, "restart", s.unit.name); err != nil {
			return err
		}
		return s.startReplication(ctx)
	}
	p.addChange(restart, "Restart the replica, while the primary keeps running. The "+
		"restart enables %s.", strings.Join(reasons, " and "))
}

// listensOn reports whether a list of bind addresses covers an IP address. Host names are not
// resolved, and any name other than localhost is assumed to cover the address.
func listensOn(bound []string, address string) bool {
	return slices.ContainsFunc(bound, func(entry string) bool {
		entry = strings.TrimPrefix(strings.TrimSpace(entry), "-")
		if ip := net.ParseIP(entry); ip != nil {
			return ip.IsUnspecified() || ip.Equal(net.ParseIP(address))
		}
		return entry != "localhost"
	})
}

// planRuntimeOptions plans a SET GLOBAL for each of the runtimeOptions that has another value now.
func (s *mariadbServer) planRuntimeOptions(p *plan) {
	for _, name := range slices.Sorted(maps.Keys(runtimeOptions)) {
		value := runtimeOptions[name]
		if s.variables[name] != value {
			p.addChange(func(ctx context.Context) error { return s.setGlobal(ctx, name, value) },
				"Set %s = %s.", name, value)
		}
	}
	if s.variables["sync_binlog"] != "1" || s.variables["innodb_flush_log_at_trx_commit"] != "3" {
		p.Warnf("Commits will be slower, because the new durability settings make the server sync to disk more often.")
	}
}

// planOptionFile plans a new option file with the given options. It records a problem if the server
// does not read one of the usual option directories.
func (s *mariadbServer) planOptionFile(p *plan, options map[string]string) {
	dir := firstExisting(optionDirs)
	if dir == "" || s.defaultsFile != "" {
		p.Problemf("The server does not read option files from %s. The adoption therefore cannot add its settings "+
			"there. Configure the agent manually (docs/guides/mariadb.md).",
			strings.Join(optionDirs, " or "))
		return
	}
	text := fileHeader + "[mariadbd]\n"
	for _, name := range slices.Sorted(maps.Keys(options)) {
		text += fmt.Sprintf("%s = %s\n", name, options[name])
	}
	path := filepath.Join(dir, optionFileName)
	p.files = append(p.files, file{Path: path, Content: []byte(text), Mode: 0o644})
	p.addChange(nil, "Write %s, so that the server always starts read-only.", path)
}

// managerAccounts maps prefixes of account names to the failover managers that usually have such
// accounts.
var managerAccounts = map[string]string{
	"orchestrator": "orchestrator",
	"orc_":         "orchestrator",
	"maxscale":     "MaxScale",
	"mha":          "MHA",
	"repman":       "replication-manager",
}

// planAccounts plans the creation of the replication account, and records a problem if the account
// already exists. It also warns about accounts that suggest another failover manager.
func (s *mariadbServer) planAccounts(ctx context.Context, p *plan) error {
	accounts, err := s.query(ctx, "SELECT DISTINCT User FROM mysql.user ORDER BY User")
	if err != nil {
		return err
	}
	for _, account := range accounts {
		user := account["User"]
		if user == replicationUser {
			p.Problemf("The account %s already exists, but the adoption needs that name for its replication account. "+
				"Run SET sql_log_bin = 0, so that the next statement is not replicated. Then run DROP USER for the "+
				"account in the same session.", user)
		}
		for prefix, product := range managerAccounts {
			if strings.HasPrefix(strings.ToLower(user), prefix) {
				p.Warnf("The database account %s suggests that %s manages this pair. "+
					"%s", user, product, otherManagerAdvice)
			}
		}
	}
	p.addChange(s.createAccount, "Create the replication account %s, without writing to the "+
		"binary log.", replicationAccount)
	return nil
}

// createAccount creates the replication account and grants its privileges. It stops at the first
// error.
func (s *mariadbServer) createAccount(ctx context.Context) error {
	err := s.exec(ctx, "CREATE USER "+replicationAccount+" IDENTIFIED BY ?", s.request.ReplicationPassword)
	if err != nil {
		return err
	}
	for _, grant := range replicationGrants {
		if err := s.exec(ctx, "GRANT "+grant+" TO "+replicationAccount); err != nil {
			return err
		}
	}
	return nil
}

// planDriver plans the MariaDB section of agent.yaml and the password files that it names.
func (s *mariadbServer) planDriver(p *plan) {
	r := s.request
	config := s.driverConfig()
	p.driver = map[string]any{
		"socket":  config.Socket,
		"datadir": config.DataDir,
		"replication": map[string]string{
			"user":          replicationUser,
			"password_file": p.addSecret(clusterFile(r, "-replication.password"), r.ReplicationPassword+"\n"),
		},
		"synchronous":     config.Synchronous,
		"event_scheduler": config.EventScheduler,
	}
	if len(config.ReplicaClients) > 0 {
		p.driver["replica_clients"] = config.ReplicaClients
	}
	if r.Self.IsPrimary() && r.Peer.Settings["Master_SSL_Verify_Server_Cert"] == "Yes" {
		p.Warnf("If this server becomes a replica after a failover, it will not verify the primary's TLS " +
			"certificate. To turn verification on, set `replication.ca` in agent.yaml on this host.")
	}
	if r.Login.User != "" {
		p.driver["user"] = r.Login.User
		p.driver["password_file"] = p.addSecret(clusterFile(r, ".password"), r.Login.Password+"\n")
	}
}
