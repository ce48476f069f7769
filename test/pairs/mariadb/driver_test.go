//go:build integration

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
)

// runReconcile calls the driver's Reconcile once, as the agent does periodically.
func (n *node) runReconcile() {
	n.t.Helper()
	n.mustRun(n.Synchronous.(driver.Reconciler).Reconcile)
}

// TestDemotionKillsSessions checks that a demotion ends sessions that hold locks, have open
// transactions, are idle or run slow statements.
func TestDemotionKillsSessions(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	a.execSQL("CREATE TABLE other (n INT)")
	sessions := []func(string) error{
		a.openSession("app", "LOCK TABLES other WRITE"),
		a.openSession("app", "BEGIN; INSERT INTO t VALUES (2)"),
		a.openSession("app", "DO 1"),
		a.openSession("root", "DO 1"),
	}
	slow := make(chan error, 1)
	go func() { slow <- a.openSession("app", "DO 1")("INSERT INTO t SELECT 3 + SLEEP(3600)") }()
	a.waitQueryResult("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'", "1")
	a.mustRun(a.Demote)
	for i, next := range sessions {
		if next("COMMIT") == nil {
			t.Errorf("session %d lives on", i)
		}
	}
	if err := a.service.Write(t.Context(), a.Member, 4); <-slow == nil || !errors.Is(err, pairs.ErrRefused) {
		t.Errorf("got %v for a write, want it refused", err)
	}
	a.mustFollow(b.mustPromote(2))
	b.waitInSync()
	b.writeRows(5)
	a.waitRows(1, 5)
}

// TestStopVerifiesTheProcess checks that Stop acts only on the server that uses the configured data
// directory. Stop must end a frozen server, and must not trust the PID file.
func TestStopVerifiesTheProcess(t *testing.T) {
	a, b := newParallelPair(t, "", "")
	a.mustRun(a.Start)
	a.mustPromote(1)
	// Member b now has the socket of a server that uses another data directory.
	b.config.Socket = a.config.Socket
	b.recreateDriver()
	must.NoError(t, lab.CheckContains(fmt.Sprint(b.Stop(t.Context())), "cannot find its process", "`datadir`"))
	// A missing data directory is no reason to reset the machine, so Stop must succeed.
	b.config.Socket = b.Dir + "/s"
	b.config.DataDir = "/not/mounted"
	b.recreateDriver()
	b.mustRun(b.Stop)

	a.signalServer(syscall.SIGSTOP)
	if _, err := a.Status(shortContext(t)); err == nil || a.Demote(shortContext(t)) == nil {
		t.Error("a frozen server answers")
	}
	bystander := a.Host.MustStart(t, lab.Command{Argv: []string{"sleep", "3600"}})
	lab.WriteFile(t, a.Dir, "pid", fmt.Sprintln(bystander.PID))
	a.mustRun(a.Stop)
	if st := a.mustStatus(); st.Role != driver.RoleStopped || bystander.Exited() {
		t.Errorf("%+v; the process of the pid file has ended: %t", st, bystander.Exited())
	}
	a.mustRun(a.Start)
	a.waitStatusText("Role:replica")
}

// TestScheduledEventsFollowThePrimary checks that enabled scheduled events run on the new primary
// after a switchover, and that disabled events stay disabled.
func TestScheduledEventsFollowThePrimary(t *testing.T) {
	a, b := startReplicatingPair(t, "", "event_scheduler: true")
	a.execSQL("CREATE TABLE ran (who INT, what TEXT)")
	a.openSession("app", "CREATE EVENT `o``n` ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ran VALUES (@@server_id, 'on')")
	a.openSession("app",
		"CREATE EVENT off ON SCHEDULE EVERY 1 SECOND DISABLE DO INSERT INTO ran VALUES (@@server_id, 'off')")
	const events = "SELECT GROUP_CONCAT(name, ' ', definer, ' ', status ORDER BY name) FROM mysql.event"
	b.waitQueryResult(events, "off app@localhost SLAVESIDE_DISABLED,o`n app@localhost SLAVESIDE_DISABLED")
	b.runReconcile()
	a.mustRun(a.Demote)
	b.waitStatusText(a.mustStatus().Position.String())
	a.mustFollow(b.mustPromote(2))
	a.runReconcile()
	b.waitQueryResult(events, "off app@localhost DISABLED,o`n app@localhost ENABLED")
	a.waitQueryResult("SELECT GROUP_CONCAT(DISTINCT what, ' ', @@event_scheduler) FROM ran WHERE who = 2", "on OFF")
}

// TestLogsExpireWithoutAReplica checks that binary logs expire while the replica is down, and that
// the replica then reports that it needs a rebuild.
func TestLogsExpireWithoutAReplica(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	const needed = "SELECT IFNULL(MAX(VARIABLE_VALUE), " +
		"%s) FROM information_schema.GLOBAL_VARIABLES WHERE VARIABLE_NAME = 'slave_connections_needed_for_purge'"
	a.runReconcile()
	a.waitQueryResult(fmt.Sprintf(needed, "1"), "1") // MariaDB 10.11 does not have this setting.
	b.mustRun(b.Stop)
	a.execSQL("SET GLOBAL binlog_expire_logs_seconds = 1")
	row := int64(1)
	lab.Wait(t, lab.DefaultTimeout, "the first two logs to expire", func(ctx context.Context) error {
		row++
		a.writeRows(row)
		a.runReconcile()
		a.execSQL("FLUSH BINARY LOGS")
		index := lab.ReadFile(t, a.Dir, "data/binlog.index")
		return lab.ErrorUnless(lab.CheckContains(index, "binlog.000002") != nil, index)
	})
	b.mustRun(b.Start)
	_, err := b.Follow(t.Context(), driver.Holder{Epoch: 1, Address: a.Host.IP()})
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "The primary refuses to replicate to this member", "rebuild it"))
	b.waitStatusText("rebuild it")
}

// TestUnsafeSettingsAreReported checks that the status names unsafe settings and direct writes on a
// replica, and that a server is not started without read_only.
func TestUnsafeSettingsAreReported(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	b.execSQL("INSERT INTO t VALUES (7)")
	b.waitStatusText("Transaction 0-2-", "written directly on this replica")
	a.execSQL("SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 1")
	a.waitStatusText("IneligibleReason: Warnings:", "Set sync_binlog=1", "Set innodb_flush_log_at_trx_commit=3")
	a.execSQL("SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 3")
	a.execSQL("GRANT ALL ON *.* TO dba@'10.%' IDENTIFIED BY 'x'")
	a.waitStatusText("IneligibleReason: Warnings:[]")
	a.service.writeConfig(t, a.Member, "[typo")
	a.recreateDriver()
	a.waitStatusText("Role:primary", "option files cannot be read")
	a.service.writeConfig(t, a.Member, "read-only = 0")
	a.recreateDriver()
	a.waitStatusText("IneligibleReason: Warnings:", "Add read_only=ON to its option file")
	a.mustRun(a.Stop)
	must.NoError(t, lab.CheckContains(fmt.Sprint(a.Start(t.Context())), "not started", "read_only=ON"))
}

// TestEmptyReplicaIsNotUpToDate checks that an empty server is not mistaken for an up-to-date
// replica. The test table predates the binary log, so replication cannot deliver it.
func TestEmptyReplicaIsNotUpToDate(t *testing.T) {
	a, b := newParallelPair(t, "", "")
	a.mustRun(a.Start)
	b.mustRun(b.Start)
	b.execSQL("SET STATEMENT sql_log_bin = 0 FOR DROP TABLE t")
	if full, none := a.mustStatus().Position, b.mustStatus().Position; none.Covers(full) {
		t.Errorf("the empty member could be promoted, because %v covers %v", none, full)
	}
	h := a.mustPromote(1)
	_, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "this member has no GTID", "rebuild it"))
	b.mustRun(b.Stop)
	b.service.Rebuild(t, b.Member, a.Member)
	b.mustRun(b.Start)
	b.mustFollow(h)
	a.writeRows(1)
	b.waitRows(1)
	b.waitStatusText("unlogged:1")
}

// TestReplicationByTLS checks replication with client certificates, and that a replica rejects a
// primary whose certificate is from another CA.
func TestReplicationByTLS(t *testing.T) {
	a, b := newParallelPair(t, "", syncDriverKeys)
	useCertificates(a, b)
	for _, n := range []*node{a, b} {
		r := &n.config.Replication
		r.CA = a.Dir + "/pair.ca"
		r.Cert = a.Dir + "/db.crt"
		r.Key = a.Dir + "/db.key"
		n.recreateDriver()
		n.mustRun(n.Start)
		n.execSQL("SET STATEMENT sql_log_bin = 0 FOR ALTER USER replica@'%' REQUIRE X509")
	}
	h := a.mustPromote(1)
	b.mustFollow(h)
	a.waitInSync()
	a.writeRows(1)
	b.waitRows(1)
	b.config.Replication.CA = a.Dir + "/stranger.ca"
	h.Epoch = 2
	b.recreateDriver()
	_, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "unknown authority"))
}

// useCertificates gives both servers a certificate from pair.ca, and also creates an unrelated
// stranger.ca.
func useCertificates(a, b *node) {
	t := a.t
	lab.LocalHost(t).Run(t, "sh", "-ec", `cd "$0"; for n in stranger pair; do
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$n -keyout $n-ca.key -out $n.ca; done
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -keyout db.key -out db.crt -CA pair.ca -CAkey pair-ca.key \
		-addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$1,IP:$2"`, a.Dir, a.Host.IP(), b.Host.IP())
	for _, n := range []*node{a, b} {
		n.service.writeConfig(t, n.Member, fmt.Sprintf(
			"ssl_ca = %s/pair.ca\nssl_cert = %[1]s/db.crt\nssl_key = %[1]s/db.key\nreport_host = %s",
			a.Dir, n.Host.IP(),
		))
	}
}
