//go:build integration

package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// administeredService adds the routine administration of a campaign to a service. Its client
// connects over TCP and calls a procedure that root has defined, so read_only does not stop it.
type administeredService struct{ *service }

const clientAccount = `SET sql_log_bin = 0;
CREATE USER IF NOT EXISTS client@'%';
GRANT EXECUTE ON shop.* TO client@'%';
CREATE DEFINER = root@localhost PROCEDURE IF NOT EXISTS shop.put(n BIGINT) ` +
	"EXECUTE IMMEDIATE CONCAT('INSERT INTO t VALUES (', n, ')');\n"

// SetUp also creates the client's account and procedure, and its TCP connection pool.
func (s administeredService) SetUp(t testing.TB, m *pairs.Member) string {
	s.options = "init_file = " + lab.WriteFile(t, m.Dir, "client.sql", clientAccount)
	config := must.Get(mysql.ParseDSN("client@tcp(" + m.Host.IP() + ":3306)/shop"))(t)
	config.DialFunc = m.Host.DialContext
	client := sql.OpenDB(must.Get(mysql.NewConnector(config))(t))
	t.Cleanup(func() { client.Close() })
	s.pools.Store("client"+m.Dir, client)
	return s.service.SetUp(t, m)
}

// Write inserts a row through the procedure. Only a failure to connect counts as a refusal.
func (s administeredService) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := s.connectAs("client", m).Conn(ctx)
	if err != nil {
		return errors.Join(err, pairs.ErrRefused)
	}
	defer conn.Close()
	_, err = conn.ExecContext(ctx, fmt.Sprintf("CALL put(%d)", row))
	return err
}

func (s administeredService) Tasks() []pairs.Task {
	return []pairs.Task{
		{Name: "dump", Run: dumpDatabases},
		{Name: "backup", Run: backUp},
		{Name: "snapshot", Run: s.lockForSnapshot},
		{Name: "import", Run: s.importDump},
		{Name: "grants", Run: s.changeGrants},
		{Name: "password", Run: s.changePassword},
		{Name: "settings", Run: s.changeSettings},
		{Name: "optimize", Run: optimizeTable},
		{Name: "purge-logs", Run: s.purgeLogs},
	}
}

func (administeredService) Shutdown(t testing.TB, m *pairs.Member) {
	runTool(t, m, "mariadb-admin", "shutdown")
}

func (administeredService) StartCommand(m *pairs.Member) []string {
	return []string{"sh", m.Dir + "/start"}
}

// Exclude stops replication, which keeps the replica from being promoted until undo is called.
func (s administeredService) Exclude(t testing.TB, replica *pairs.Member) (undo func()) {
	s.execAsRoot(t, replica, "STOP SLAVE")
	return func() { s.execAsRoot(t, replica, "START SLAVE") }
}

// runTool runs one of MariaDB's client programs as root on a member's host.
func runTool(t testing.TB, m *pairs.Member, tool string, args ...string) string {
	t.Helper()
	// MariaDB 11.8 generates a certificate at startup, and its tools check the validity period even
	// on the Unix socket. The campaign shifts only the server's clock, so that check would fail.
	argv := []string{tool, "--no-defaults", "--skip-ssl", "--user=root", "--socket=" + m.Dir + "/s"}
	return m.Host.Run(t, append(argv, args...)...)
}

// dumpDatabases runs mariadb-dump on a random member, with a random locking method.
func dumpDatabases(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	m := primary.PickSelfOrPeer(dice)
	methods := []string{"--single-transaction --master-data=2", "--lock-all-tables --flush-logs"}
	if m != primary {
		// This option stops the SQL thread during the dump.
		methods = append(methods, "--single-transaction --dump-slave=2")
	}
	args := strings.Fields(methods[dice.IntN(len(methods))] + " --all-databases --routines --events --gtid")
	t.Log("mariadb-dump on", m.Name, args)
	must.NoError(t, lab.CheckContains(runTool(t, m, "mariadb-dump", args...), "INSERT INTO `t`", "Dump completed"))
}

// backUp takes a physical backup of a random member with mariadb-backup, and discards it.
func backUp(t testing.TB, p *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	m, target := primary.PickSelfOrPeer(dice), p.Lab.DataDir()+"/backup"
	args := []string{
		"mariadb-backup", "--defaults-file=" + m.Dir + "/my.cnf", "--backup", "--user=root", "--socket=" + m.Dir + "/s",
		"--skip-ssl", "--target-dir=" + target,
	}
	if m != primary {
		args = append(args, "--slave-info", "--safe-slave-backup")
	}
	m.Host.Run(t, args...)
	must.NoError(t, os.RemoveAll(target))
}

// lockForSnapshot blocks all commits on a random member for a whole lease TTL, as a backup by a
// file system snapshot does.
func (s administeredService) lockForSnapshot(t testing.TB, p *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	s.execAsRoot(t, primary.PickSelfOrPeer(dice),
		fmt.Sprintf("FLUSH TABLES WITH READ LOCK; DO SLEEP(%f); UNLOCK TABLES", p.TTL.Seconds()))
}

// importDump restores a table of 20,000 rows from the output of mariadb-dump.
func (s administeredService) importDump(t testing.TB, p *pairs.Pair, primary *pairs.Member, _ *rand.Rand) {
	s.execAsRoot(t, primary, `CREATE DATABASE IF NOT EXISTS archive;
		CREATE TABLE IF NOT EXISTS archive.orders (PRIMARY KEY (id)) SELECT seq AS id, MD5(seq) AS note FROM seq_1_to_20000`)
	file := lab.WriteFile(t, p.Lab.DataDir(), "archive.sql",
		runTool(t, primary, "mariadb-dump", "--databases", "archive"))
	runTool(t, primary, "mariadb", "--execute=source "+file)
}

// changeGrants recreates an administrator's account with a random password and random privileges.
func (s administeredService) changeGrants(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	grants := []string{"ALL PRIVILEGES ON *.*", "SUPER, READ_ONLY ADMIN ON *.*", "SELECT, INSERT ON shop.*"}
	s.execAsRoot(t, primary, fmt.Sprintf(`CREATE OR REPLACE USER dba@'%%' IDENTIFIED BY 'p%d'; GRANT %s TO dba@'%%';
		FLUSH PRIVILEGES`, dice.Int(), grants[dice.IntN(len(grants))]))
}

// changePassword changes the password of the replication account, and the agents' password files.
func (s administeredService) changePassword(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	password := fmt.Sprint("p", dice.Int())
	s.execAsRoot(t, primary, "ALTER USER replica@'%' IDENTIFIED BY '"+password+"'")
	lab.WriteFile(t, primary.Dir, "secret", password+"\n")
	lab.WriteFile(t, primary.Peer.Dir, "secret", password+"\n")
}

// changeSettings sets global variables of a random member to random values, including values that
// the agent warns about.
func (s administeredService) changeSettings(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	settings := fmt.Sprintf(`SET GLOBAL max_connections = %d, GLOBAL slow_query_log = %d, GLOBAL wait_timeout = %d,
		GLOBAL sync_binlog = %d, GLOBAL gtid_strict_mode = %d`,
		50+dice.IntN(200), dice.IntN(2), 60+dice.IntN(600), dice.IntN(2), dice.IntN(2))
	m := primary.PickSelfOrPeer(dice)
	t.Log("on", m.Name, strings.Fields(settings))
	s.execAsRoot(t, m, settings)
}

// optimizeTable rebuilds the table that the client writes to.
func optimizeTable(t testing.TB, _ *pairs.Pair, primary *pairs.Member, _ *rand.Rand) {
	runTool(t, primary, "mariadb-check", "--optimize", "shop")
}

// purgeLogs starts a new binary log, and deletes all that are older than the previous one.
func (s administeredService) purgeLogs(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	m := primary.PickSelfOrPeer(dice)
	current := strings.Fields(runTool(t, m, "mariadb", "--skip-column-names", "--execute=SHOW MASTER STATUS"))[0]
	s.execAsRoot(t, m, "FLUSH BINARY LOGS; PURGE BINARY LOGS TO '"+current+"'")
}
