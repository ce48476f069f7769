//go:build integration

package adoption

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const smallServer = `[mariadbd]
innodb_buffer_pool_size = 16M
innodb_log_file_size = 8M
innodb_use_native_aio = OFF
`

// mariadbProbe is a shell command that describes a server for [site.captureState].
const mariadbProbe = `mariadb -Ne "SHOW GLOBAL VARIABLES WHERE Variable_name RLIKE
	'read_only|sync_binlog|strict|at_trx|semi_sync|max_conn|init_conn|net_timeout'; SELECT User, Host FROM mysql.user;
	SHOW TABLES FROM mysql"; nft list ruleset; stat -c %a /run/mysqld/mysqld.sock;
	mariadb -e 'SHOW SLAVE STATUS\G' | grep -E 'Master_User|_Running:' || true`

// runSQL executes statements on the named host, and returns their output without column names.
func (s *site) runSQL(name, statements string) string {
	s.t.Helper()
	s.writeFile(name, "root/input.sql", statements)
	return strings.TrimSpace(s.runShell(name, "mariadb -N <input.sql"))
}

// startMariaDB sets up replication as a tutorial does: the stock configuration with a few lines
// added, an account that works in one direction only, and no GTIDs.
func (s *site) startMariaDB(primaryOptions, replicaOptions string) {
	options := []string{"bind-address = 0.0.0.0\nlog_bin = mysql-bin\n" + primaryOptions, replicaOptions}
	for i, name := range databaseHosts {
		lab.LocalHost(s.t).Run(s.t, "cp", "-rL", "/etc/mysql", s.hosts[name].RootDir()+"/etc/")
		s.writeFile(name, "etc/mysql/mariadb.conf.d/60-replication.cnf",
			fmt.Sprintf("%sserver_id = %d\n%s", smallServer, i+1, options[i]))
		// These commands do the work of the package's installation script.
		s.runShell(name, "useradd --system mysql && install -d -o mysql /run/mysqld && "+
			"mariadb-install-db --user=mysql --skip-test-db && systemctl enable --now mariadb")
	}
	s.runSQL("db1", `SET sql_log_bin = 0; CREATE USER repl@'10.0.2.21' IDENTIFIED BY 'old';
		GRANT REPLICATION SLAVE ON *.* TO repl@'10.0.2.21'; SET sql_log_bin = 1;
		CREATE DATABASE shop; CREATE TABLE shop.t (n BIGINT PRIMARY KEY);
		CREATE USER app IDENTIFIED BY 'app'; GRANT ALL ON shop.* TO app`)
	s.runSQL("db2", `CHANGE MASTER TO master_host = '10.0.1.21', master_user = 'repl', master_password = 'old',
		master_log_file = 'mysql-bin.000001', master_log_pos = 4, master_use_gtid = no; START SLAVE`)
	s.waitOutput("db2", "mariadb -e 'SELECT User FROM mysql.user'", "app")
}

// openShop connects an application on w3 to a server.
func (s *site) openShop(name string) *sql.DB {
	config := mysql.NewConfig()
	config.User = "app"
	config.Passwd = "app"
	config.Net = "tcp"
	config.Addr = addresses[name] + ":3306"
	config.DBName = "shop"
	config.Logger = &mysql.NopLogger{}
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		return s.hosts["w3"].DialContext(ctx, network, address)
	}
	db := sql.OpenDB(must.Get(mysql.NewConnector(config))(s.t))
	s.t.Cleanup(func() { _ = db.Close() })
	return db
}

// startMariaDBWriter starts a client that inserts numbered rows on db1 over a single connection.
func (s *site) startMariaDBWriter() *writer {
	conn := must.Get(s.openShop("db1").Conn(s.t.Context()))(s.t)
	return startWriter(s.t, func(row int64) error {
		_, err := conn.ExecContext(s.t.Context(), fmt.Sprintf("INSERT INTO t VALUES (%d)", row))
		return err
	})
}

// TestMariaDBInEightCommands adopts a running pair by following the guide, while a client writes.
// After db1 crashes, db2 must take over with all rows.
func TestMariaDBInEightCommands(t *testing.T) {
	s := newSite(t)
	bmcs := s.addBMCs()
	s.startMariaDB("log_slave_updates = ON\n", "")
	load := s.startMariaDBWriter()
	out := s.runGuideCommand(mariadbGuide, adoptHeading, "shop", "secret-db1", "secret-db2")
	must.NoError(t, lab.CheckContains(out, "db2: Restart the replica", "Adopted shop. db1 is the primary"))
	rows := load.stopAndCount(t)

	s.runGuideCommand(mariadbGuide, "## Test fencing", "shop")
	s.requireProtected(mariadbGuide, "shop")

	cut := time.Now()
	s.hosts["db1"].Panic(t)
	bmcs["db1"].WaitOff(t, waitTimeout, cut)
	successor := s.openShop("db2")
	lab.Wait(t, waitTimeout, "a write on db2", func(ctx context.Context) error {
		_, err := successor.ExecContext(ctx, "REPLACE INTO t VALUES (0)")
		return err
	})
	must.Equal(t, s.runSQL("db2", "SELECT COUNT(*) FROM shop.t WHERE n > 0"), fmt.Sprint(rows),
		"rows on the new primary")
	s.waitOutput("w1", "witnessctl cluster list", `shop *\| db2 .*\| protected `)
}

// TestMariaDBRefusalAndRollback checks that a refused or failed adoption leaves both servers
// unchanged, and that a later attempt succeeds.
func TestMariaDBRefusalAndRollback(t *testing.T) {
	s := newSite(t)
	const logs = "log_bin = mysql-bin\nlog_slave_updates = ON\nbind-address = 0.0.0.0\n"
	s.startMariaDB(logs+"rpl_semi_sync_master_enabled = ON\n", logs+"rpl_semi_sync_slave_enabled = ON\n")
	load := s.startMariaDBWriter()
	const adopt = "witnessctl cluster adopt --mariadb db2,db1 --name shop --site db1=north,db2=south --fencing self"

	t.Log("All problems of both hosts are listed at once, and nothing is changed.")
	s.runSQL("db2", `STOP SLAVE; SET GLOBAL replicate_ignore_db = 'reports';
		CHANGE MASTER TO master_delay = 1; START SLAVE;
		SET sql_log_bin = 0; CREATE USER orchestrator`)
	s.runSQL("db1", "CREATE TABLE shop.sessions (n INT) ENGINE = MEMORY")
	reader := s.openShop("db2")
	must.NoError(t, reader.PingContext(t.Context()))
	s.runShell("db1", "systemctl stop labwatchdog && umount /dev/watchdog0 && rm /dev/watchdog0")
	before := s.captureState(mariadbProbe)
	s.expectFailure(adopt+" --yes", 2, "replicate_ignore_db", "db2: The replica is delayed",
		"db1: --fencing self requires a hardware watchdog", "suggests that orchestrator", "shop.sessions",
		"will be disconnected: app@10.0.3.11", "nothing was changed")
	must.Equal(t, s.captureState(mariadbProbe), before, "after the refusal")
	s.runSQL("db2", "STOP SLAVE; SET GLOBAL replicate_ignore_db = ''; CHANGE MASTER TO master_delay = 0; START SLAVE")
	s.runShell("db1", "systemctl start labwatchdog")

	t.Log("An agent that does not start on the primary causes a rollback without a failed write.")
	s.breakAgent("db1")
	before = s.captureState(mariadbProbe)
	s.expectFailure(adopt+" --yes -o json", 1, `"result": "rolled-back"`, "start-agent failed on db1")
	must.Equal(t, s.captureState(mariadbProbe), before, "after the rollback")
	s.repairAgent("db1")
	rows := load.stopAndCount(t)

	t.Log("A rollback after the primary has acquired the lease opens both servers to clients again.")
	s.failAfterLeaseAcquired(adopt + " --yes")
	must.Equal(t, s.captureState(mariadbProbe), before, "after the late rollback")
	must.Equal(t, s.runSQL("db1", "SELECT COUNT(*) FROM shop.t; TRUNCATE shop.t"), fmt.Sprint(rows), "rows")
	load = s.startMariaDBWriter()

	t.Log("The next attempt succeeds, keeps the pair synchronous, and admits the reader to the replica.")
	out := s.runShell("w1", adopt+" --yes -o json --name second-shop --replica-clients 10.0.3.0/24")
	must.NoError(t, lab.CheckContains(out, `"result": "adopted"`, `"replication": "sync"`))
	must.NoError(t, reader.PingContext(t.Context()))
	must.NoError(t, lab.CheckContains(s.runShell("db2", "nft list ruleset"), "reject with tcp reset"))
	load.stopAndCount(t)
}

// TestOracleMySQLIsRefused checks that the adoption identifies Oracle MySQL and refuses it. Debian
// has no package of it, so QUORATE_MYSQLD must name its server program, for example from
// conda-forge.
func TestOracleMySQLIsRefused(t *testing.T) {
	program := os.Getenv("QUORATE_MYSQLD")
	if program == "" {
		t.Skip("QUORATE_MYSQLD is not set")
	}
	dir := filepath.Dir(filepath.Dir(program)) // It contains the libraries too.
	s := newSite(t, dir+":"+dir)
	mysqld := program + " --no-defaults --user=root --datadir=/var/lib/mysql --socket=/run/mysql.sock " +
		"--mysqlx=OFF --performance-schema=OFF --innodb-use-native-aio=OFF"
	for _, name := range databaseHosts {
		s.runShell(name, mysqld+" --initialize-insecure && systemd-run --unit oracle "+mysqld)
		s.waitOutput(name, "mariadb-admin --socket=/run/mysql.sock ping", "alive")
	}
	before := s.captureState("true")
	s.expectFailure("witnessctl cluster adopt --mariadb db1,db2 --unit oracle --name shop --fencing self --yes", 2,
		"This server is MySQL", "1 problem above", "nothing was changed")
	must.Equal(t, s.captureState("true"), before, "after the refusal")
}
