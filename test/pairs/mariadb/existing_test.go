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

func TestMemoryTableDoesNotBreakAReplica(t *testing.T) {
	a, b := duo(t, "", "")
	a.sql("CREATE TABLE carts (n INT) ENGINE = MEMORY")
	a.reports(fit, warns("MEMORY", "shop.carts"))
	b.becomes(a.logged())
	a.do(a.Stop)
	h := b.promote(2)
	a.do(a.Start)
	a.follows(h)
	a.says("SELECT COUNT(*) FROM carts", "0")
	b.write(2)
	a.has(1, 2)
	a.keepsReporting(fit, linked)
}

func TestNamedConnectionIsTakenOver(t *testing.T) {
	a, b := two(t, "", "")
	a.do(a.Start)
	b.do(b.Start)
	h := a.promote(1)
	b.replicateFrom(a, "'main'", "master_ssl = 0")
	a.write(1)
	b.has(1)
	b.sql("CHANGE MASTER 'other' TO master_host = '127.0.0.1', master_port = 1")
	b.reports(unfit("multi-source", "'main', 'other'", "RESET SLAVE"))
	b.cannotFollow(h, "multi-source")
	b.sql("RESET SLAVE 'other' ALL")
	b.follows(h)
	a.write(2)
	b.has(1, 2)
	a.do(a.Demote)
	a.follows(b.promote(2))
	b.write(3)
	a.has(1, 2, 3)
}

// agent.yaml has no TLS settings, and the account does not require TLS.
func TestExistingTLSIsKept(t *testing.T) {
	a, b := two(t, "", synchronous)
	useCertificates(a, b)
	a.do(a.Start)
	b.do(b.Start)
	h := a.promote(1)
	b.replicateFrom(a, "", fmt.Sprintf("master_ssl = 1, master_ssl_verify_server_cert = 1, master_ssl_ca = '%s/pair.ca'", a.Dir))
	a.write(1)
	b.has(1)
	usesTLS := func(n *node, want ...string) {
		t.Helper()
		status := lab.LocalHost(t).Run(t, "mariadb", "--no-defaults", "-S", n.config.Socket, "-Ee", "SHOW SLAVE STATUS")
		must.NoError(t, lab.CheckContains(status, append(want, "Master_SSL_Allowed: Yes", "Slave_IO_Running: Yes")...))
	}
	verified := []string{"Master_SSL_Verify_Server_Cert: Yes", "pair.ca"}
	b.follows(h)
	usesTLS(b, verified...)
	a.waits()
	a.do(a.Demote)
	a.follows(b.promote(2))
	usesTLS(a)
	b.tend()
	b.do(b.Demote)
	b.follows(a.promote(3))
	usesTLS(b, verified...)
}

func TestGaleraIsNamedAndNotStarted(t *testing.T) {
	a, _ := two(t, "wsrep_on = ON", "")
	err := a.Start(t.Context())
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "Galera", "not supported", "Nothing was changed"))
	if st := a.status(); st.Role != driver.RoleStopped {
		t.Errorf("%+v", st)
	}
}

// Debian has no package of Oracle MySQL. QUORATE_MYSQLD names its server, for example from conda-forge.
func TestOracleMySQLIsNamedAndLeftRunning(t *testing.T) {
	mysqld := os.Getenv("QUORATE_MYSQLD")
	if mysqld == "" {
		t.Skip("QUORATE_MYSQLD is not set")
	}
	a, _ := two(t, "", "")
	must.NoError(t, os.RemoveAll(a.config.DataDir))
	options := "--defaults-file=" + lab.WriteFile(t, a.Dir, "my.cnf", fmt.Sprintf("[mysqld]\nuser = root\ndatadir = %s\n"+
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
	a, b := duo(t, "event_scheduler = DISABLED", "event_scheduler: true")
	a.reports(fit, warns("event_scheduler=DISABLED"))

	// The history marker is an event, and must work all the same.
	b.do(b.Stop)
	a.says("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'", "0")
	a.sql("RESET MASTER")
	a.keepsReporting(unreplicated("was reset"))
	b.rebuild(a)
	b.follows(a.holder(1))
	a.reports(replicated)
}

func TestLimitsForApplicationsDoNotAffectTheAgent(t *testing.T) {
	a, b := duo(t, "", synchronous)
	for _, n := range []*node{a, b} {
		n.sql("SET GLOBAL max_join_size = 1000, GLOBAL sql_safe_updates = ON, GLOBAL sql_select_limit = 1, " +
			"GLOBAL autocommit = OFF, GLOBAL sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'")
		n.forget()
	}
	a.waits()
	a.do(a.Demote)
	a.follows(b.promote(2))
	b.waits()
	b.keepsReporting(fit, inSync, replicated, noWarnings)
}
