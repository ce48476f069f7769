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

func (n *node) tend() {
	n.t.Helper()
	n.do(n.Synchronous.(driver.Reconciler).Reconcile)
}

func TestDemotionEndsWhatIsInItsWay(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	a.sql("CREATE TABLE other (n INT)")
	sessions := []func(string) error{a.hold("app", "LOCK TABLES other WRITE"), a.hold("app", "BEGIN; INSERT INTO t VALUES (2)"), a.hold("app", "DO 1"), a.hold("root", "DO 1")}
	slow := make(chan error, 1)
	go func() { slow <- a.hold("app", "DO 1")("INSERT INTO t SELECT 3 + SLEEP(3600)") }()
	a.says("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'", "1")
	a.do(a.Demote)
	for i, next := range sessions {
		if next("COMMIT") == nil {
			t.Errorf("session %d lives on", i)
		}
	}
	if err := a.s.Write(t.Context(), a.Member, 4); <-slow == nil || !errors.Is(err, pairs.ErrRefused) {
		t.Errorf("it takes writes: %v", err)
	}
	a.follows(b.promote(2))
	b.waits()
	b.write(5)
	a.has(1, 5)
}

func TestStopLooksAtTheProcess(t *testing.T) {
	a, b := two(t, "", "")
	a.do(a.Start)
	a.promote(1)
	b.config.Socket = a.config.Socket // with a datadir that is not its own
	b.forget()
	must.NoError(t, lab.CheckContains(fmt.Sprint(b.Stop(t.Context())), "holds no lock", "Set `datadir`"))
	b.config.Socket, b.config.DataDir = b.Dir+"/s", "/not/mounted" // which is no reason to reset the machine
	b.forget()
	b.do(b.Stop)

	a.signal(syscall.SIGSTOP)
	if _, err := a.Status(briefly(t)); err == nil || a.Demote(briefly(t)) == nil {
		t.Error("a frozen server answers")
	}
	bystander := a.Host.MustStart(t, lab.Command{Argv: []string{"sleep", "3600"}})
	lab.WriteFile(t, a.Dir, "pid", fmt.Sprintln(bystander.PID))
	a.do(a.Stop)
	if st := a.status(); st.Role != driver.RoleStopped || bystander.Exited() {
		t.Errorf("%+v; the process of the pid file has ended: %t", st, bystander.Exited())
	}
	a.do(a.Start)
	a.becomes("Role:replica")
}

func TestEventsMove(t *testing.T) {
	a, b := duo(t, "", "event_scheduler: true")
	a.sql("CREATE TABLE ran (who INT, what TEXT)")
	a.hold("app", "CREATE EVENT `o``n` ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ran VALUES (@@server_id, 'on')")
	a.hold("app", "CREATE EVENT off ON SCHEDULE EVERY 1 SECOND DISABLE DO INSERT INTO ran VALUES (@@server_id, 'off')")
	const events = "SELECT GROUP_CONCAT(name, ' ', definer, ' ', status ORDER BY name) FROM mysql.event"
	b.says(events, "off app@localhost SLAVESIDE_DISABLED,o`n app@localhost SLAVESIDE_DISABLED")
	b.tend()
	a.do(a.Demote)
	b.becomes(a.status().Position.String())
	a.follows(b.promote(2))
	a.tend()
	b.says(events, "off app@localhost DISABLED,o`n app@localhost ENABLED")
	a.says("SELECT GROUP_CONCAT(DISTINCT what, ' ', @@event_scheduler) FROM ran WHERE who = 2", "on OFF")
}

func TestLogsExpireWithoutAReplica(t *testing.T) {
	a, b := duo(t, "", "")
	const needed = "SELECT IFNULL(MAX(VARIABLE_VALUE), %s) FROM information_schema.GLOBAL_VARIABLES WHERE VARIABLE_NAME = 'slave_connections_needed_for_purge'"
	a.tend()
	a.says(fmt.Sprintf(needed, "1"), "1") // 10.11 has no such setting
	b.do(b.Stop)
	a.sql("SET GLOBAL binlog_expire_logs_seconds = 1")
	row := int64(1)
	lab.Wait(t, lab.DefaultTimeout, "the first two logs to expire", func(ctx context.Context) error {
		row++
		a.write(row)
		a.tend()
		a.sql("FLUSH BINARY LOGS")
		index := lab.ReadFile(t, a.Dir, "data/binlog.index")
		return lab.ErrorUnless(lab.CheckContains(index, "binlog.000002") != nil, index)
	})
	b.do(b.Start)
	_, err := b.Follow(t.Context(), driver.Holder{Epoch: 1, Address: a.Host.IP()})
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "The primary refuses to replicate to this member", "rebuild it"))
	b.becomes("rebuild it")
}

func TestUnsafeSettingsAreNamed(t *testing.T) {
	a, b := duo(t, "", "")
	b.sql("INSERT INTO t VALUES (7)")
	b.becomes("Transaction 0-2-", "written directly on this replica")
	a.sql("SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 1")
	a.becomes("Unfit: Warnings:", "Set sync_binlog=1", "Set innodb_flush_log_at_trx_commit=3")
	a.sql("SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 3")
	a.sql("GRANT ALL ON *.* TO dba@'10.%' IDENTIFIED BY 'x'")
	a.becomes("Unfit: Warnings:[]")
	a.s.configure(t, a.Member, "[typo")
	a.forget()
	a.becomes("Role:primary", "option files cannot be read")
	a.s.configure(t, a.Member, "read-only = 0")
	a.forget()
	a.becomes("Unfit: Warnings:", "Add read_only=ON to its option file")
	a.do(a.Stop)
	must.NoError(t, lab.CheckContains(fmt.Sprint(a.Start(t.Context())), "not started", "read_only=ON"))
}

// The table of the laboratory is from before the binary log.
func TestEmptyCopyIsNoTrueOne(t *testing.T) {
	a, b := two(t, "", "")
	a.do(a.Start)
	b.do(b.Start)
	b.sql("SET STATEMENT sql_log_bin = 0 FOR DROP TABLE t")
	if full, none := a.status().Position, b.status().Position; none.Covers(full) {
		t.Errorf("the empty one could be granted: %v, %v", none, full)
	}
	h := a.promote(1)
	_, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "This member has no GTID", "rebuild it"))
	b.do(b.Stop)
	b.s.Rebuild(t, b.Member, a.Member)
	b.do(b.Start)
	b.follows(h)
	a.write(1)
	b.has(1)
	b.becomes("unlogged:1")
}

func TestReplicationByTLS(t *testing.T) {
	a, b := two(t, "", synchronous)
	useCertificates(a, b)
	for _, n := range []*node{a, b} {
		r := &n.config.Replication
		r.CA, r.Cert, r.Key = a.Dir+"/pair.ca", a.Dir+"/db.crt", a.Dir+"/db.key"
		n.forget()
		n.do(n.Start)
		n.sql("SET STATEMENT sql_log_bin = 0 FOR ALTER USER replica@'%' REQUIRE X509")
	}
	h := a.promote(1)
	b.follows(h)
	a.waits()
	a.write(1)
	b.has(1)
	b.config.Replication.CA, h.Epoch = a.Dir+"/stranger.ca", 2
	b.forget()
	_, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "unknown authority"))
}

// useCertificates gives both servers a certificate from pair.ca, and also creates an unrelated stranger.ca.
func useCertificates(a, b *node) {
	t := a.t
	lab.LocalHost(t).Run(t, "sh", "-ec", `cd "$0"; for n in stranger pair; do
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$n -keyout $n-ca.key -out $n.ca; done
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -keyout db.key -out db.crt -CA pair.ca -CAkey pair-ca.key \
		-addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$1,IP:$2"`, a.Dir, a.Host.IP(), b.Host.IP())
	for _, n := range []*node{a, b} {
		n.s.configure(t, n.Member, fmt.Sprintf("ssl_ca = %s/pair.ca\nssl_cert = %[1]s/db.crt\nssl_key = %[1]s/db.key\nreport_host = %s", a.Dir, n.Host.IP()))
	}
}
