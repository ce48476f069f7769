//go:build integration

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
)

// TestMemoryTableDoesNotBreakAReplica checks that a MEMORY table causes only a warning, and that a
// restarted server with such a table can still replicate.
func TestMemoryTableDoesNotBreakAReplica(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.execSQL("CREATE TABLE carts (n INT) ENGINE = MEMORY")
	a.waitConditions(isEligible, warnsAbout("MEMORY", "shop.carts"))
	b.waitStatusText(a.binlogPosition())
	a.mustRun(a.Stop)
	h := b.mustPromote(2)
	a.mustRun(a.Start)
	a.mustFollow(h)
	a.waitQueryResult("SELECT COUNT(*) FROM carts", "0")
	b.writeRows(2)
	a.waitRows(1, 2)
	a.requireStableConditions(isEligible, isLinked)
}

// TestNamedConnectionIsTakenOver checks that the driver takes over a single named replication
// connection, but refuses multi-source replication.
func TestNamedConnectionIsTakenOver(t *testing.T) {
	a, b := newParallelPair(t, "", "")
	a.mustRun(a.Start)
	b.mustRun(b.Start)
	h := a.mustPromote(1)
	b.replicateFrom(a, "'main'", "master_ssl = 0")
	a.writeRows(1)
	b.waitRows(1)
	b.execSQL("CHANGE MASTER 'other' TO master_host = '127.0.0.1', master_port = 1")
	b.waitConditions(ineligibleWith("multi-source", "'main', 'other'", "RESET SLAVE"))
	b.requireFollowFails(h, "multi-source")
	b.execSQL("RESET SLAVE 'other' ALL")
	b.mustFollow(h)
	a.writeRows(2)
	b.waitRows(1, 2)
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	b.writeRows(3)
	a.waitRows(1, 2, 3)
}

// TestExistingTLSIsKept checks that replication keeps using TLS across switchovers, although
// agent.yaml has no TLS settings and the account does not require TLS.
func TestExistingTLSIsKept(t *testing.T) {
	a, b := newParallelPair(t, "", syncDriverKeys)
	useCertificates(a, b)
	a.mustRun(a.Start)
	b.mustRun(b.Start)
	h := a.mustPromote(1)
	b.replicateFrom(a, "",
		fmt.Sprintf("master_ssl = 1, master_ssl_verify_server_cert = 1, master_ssl_ca = '%s/pair.ca'", a.Dir))
	a.writeRows(1)
	b.waitRows(1)
	usesTLS := func(n *node, want ...string) {
		t.Helper()
		status := lab.LocalHost(t).Run(t, "mariadb", "--no-defaults", "-S", n.config.Socket, "-Ee", "SHOW SLAVE STATUS")
		must.NoError(t, lab.CheckContains(status, append(want, "Master_SSL_Allowed: Yes", "Slave_IO_Running: Yes")...))
	}
	verified := []string{"Master_SSL_Verify_Server_Cert: Yes", "pair.ca"}
	b.mustFollow(h)
	usesTLS(b, verified...)
	a.waitInSync()
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	usesTLS(a)
	b.runReconcile()
	b.mustRun(b.Demote)
	b.mustFollow(a.mustPromote(3))
	usesTLS(b, verified...)
}

func TestGaleraIsDetectedAndNotStarted(t *testing.T) {
	a, _ := newParallelPair(t, "wsrep_on = ON", "")
	err := a.Start(t.Context())
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "Galera", "not supported", "standard replication"))
	if st := a.mustStatus(); st.Role != driver.RoleStopped {
		t.Errorf("%+v", st)
	}
}

// TestOracleMySQLIsDetectedAndLeftRunning checks that the driver identifies Oracle MySQL and
// refuses to control it. Debian has no package of it, so QUORATE_MYSQLD must name its server
// program, for example from conda-forge.
func TestOracleMySQLIsDetectedAndLeftRunning(t *testing.T) {
	mysqld := os.Getenv("QUORATE_MYSQLD")
	if mysqld == "" {
		t.Skip("QUORATE_MYSQLD is not set")
	}
	a, _ := newParallelPair(t, "", "")
	must.NoError(t, os.RemoveAll(a.config.DataDir))
	options := "--defaults-file=" +
		lab.WriteFile(t, a.Dir, "my.cnf", fmt.Sprintf("[mysqld]\nuser = root\ndatadir = %s\n"+
			"socket = %s\nskip_networking\nmysqlx = OFF\nperformance_schema = OFF\ninnodb_use_native_aio = OFF\n",
			a.config.DataDir, a.config.Socket))
	lab.LocalHost(t).Run(t, mysqld, options, "--initialize-insecure")
	must.NoError(t, lab.CheckContains(fmt.Sprint(a.Start(t.Context())), "Oracle MySQL", "not supported"))

	server := a.Host.MustStart(t, lab.Command{Argv: []string{mysqld, options}})
	defer server.Kill()
	lab.WaitFor(t, lab.DefaultTimeout, "the server to be identified", func() bool {
		_, err := a.Status(t.Context())
		return errors.Is(err, driver.ErrRefused)
	})
	for _, err := range []error{a.Promote(t.Context(), driver.Holder{}), a.Demote(t.Context()), a.Stop(t.Context())} {
		must.NoError(t, lab.CheckContains(fmt.Sprint(err), "Oracle MySQL", "not supported"))
	}
	if server.Exited() {
		t.Error("the server was stopped")
	}
}

func TestDisabledEventSchedulerIsOnlyAWarning(t *testing.T) {
	a, b := startReplicatingPair(t, "event_scheduler = DISABLED", "event_scheduler: true")
	a.waitConditions(isEligible, warnsAbout("event_scheduler=DISABLED"))

	// The driver's history marker, which detects a reset of the binary log, is an event. It must
	// work without the scheduler.
	b.mustRun(b.Stop)
	a.waitQueryResult("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'", "0")
	a.execSQL("RESET MASTER")
	a.requireStableConditions(unreplicatedWith("was reset"))
	b.rebuildFrom(a)
	b.mustFollow(a.asHolder(1))
	a.waitConditions(isReplicated)
}

func TestLimitsForApplicationsDoNotAffectTheAgent(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	for _, n := range []*node{a, b} {
		n.execSQL("SET GLOBAL max_join_size = 1000, GLOBAL sql_safe_updates = ON, GLOBAL sql_select_limit = 1, " +
			"GLOBAL autocommit = OFF, GLOBAL sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'")
		n.recreateDriver()
	}
	a.waitInSync()
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	b.waitInSync()
	b.requireStableConditions(isEligible, isInSync, isReplicated, hasNoWarnings)
}
