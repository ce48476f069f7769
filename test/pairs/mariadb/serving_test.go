//go:build integration

package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
)

// overTCP connects to the member's address as a user whose password is its name.
func (n *node) overTCP(user string) *sql.DB {
	db := must.Get(sql.Open("mysql", fmt.Sprintf("%s:%[1]s@tcp(%s)/shop", user, n.Host.IP())))(n.t)
	n.t.Cleanup(func() { db.Close() })
	return db
}

// read_only stops neither of these accounts.
const privileged = `CREATE USER dba@'%' IDENTIFIED BY 'dba', web@'%' IDENTIFIED BY 'web';
	GRANT ALL ON *.* TO dba@'%'; GRANT ALL ON shop.* TO web@'%';
	CREATE PROCEDURE put(x BIGINT) INSERT INTO t VALUES (x)`

func TestOnlyThePrimaryAcceptsClients(t *testing.T) {
	a, b := duo(t, "", "")
	a.sql(privileged)
	row := 1
	accepts := func(n *node, want bool) {
		t.Helper()
		for _, user := range []string{"dba", "web"} {
			row++
			_, err := n.overTCP(user).Exec(fmt.Sprintf("CALL put(%d)", row))
			wronglyRejected := want && err != nil
			wronglyAdmitted := !want && !errors.Is(err, syscall.ECONNREFUSED)
			if wronglyRejected || wronglyAdmitted {
				t.Fatalf("%s at %s: %v", user, n.Name, err)
			}
		}
		if mode := must.Get(os.Stat(n.config.Socket))(t).Mode().Perm(); (mode&0o002 != 0) != want {
			t.Fatalf("the socket of %s has mode %o", n.Name, mode)
		}
	}
	accepts(a, true)
	accepts(b, false)
	session := must.Get(a.overTCP("dba").Conn(t.Context()))(t)
	defer session.Close()
	a.do(a.Demote)
	if _, err := session.ExecContext(t.Context(), "CALL put(99)"); err == nil {
		t.Error("an established session wrote after the demotion")
	}
	accepts(a, false)
	b.has(1, 2, 3)
	a.follows(b.promote(2))
	accepts(b, true)

	a.removeFirewall() // As a reload of the host's firewall does.
	a.tend()
	accepts(a, false)
	a.do(a.Stop)
	a.s.start(t, a.Member) // As systemd does while no agent is running.
	if err := a.overTCP("dba").Ping(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a server that was restarted without its agent accepts clients: %v", err)
	}
}

func TestFirewallOfAnEarlierDataDirectoryIsRemoved(t *testing.T) {
	a, _ := two(t, "", "")
	dataDir := a.config.DataDir
	a.config.DataDir = a.Dir + "/earlier"
	a.forget()
	a.do(a.Stop)
	a.config.DataDir = dataDir
	a.forget()
	a.do(a.Start)
	a.promote(1)
	a.sql(privileged)
	must.NoError(t, a.overTCP("web").Ping())
}

func TestReplicaClientsCanRead(t *testing.T) {
	a, b := duo(t, "", "replica_clients: [127.0.0.0/8]")
	a.sql(privileged)
	b.reports(fit, warns("shop.put", "dba@%", "On the primary only"))
	var rows int
	must.NoError(t, b.overTCP("web").QueryRow("SELECT COUNT(*) FROM t").Scan(&rows))
	_, err := b.overTCP("web").Exec("INSERT INTO t VALUES (2)")
	must.NoError(t, lab.CheckContains(fmt.Sprint(rows, " ", err), "1 Error 1290"))
}

func TestRefusingServerIsAlive(t *testing.T) {
	a, _ := duo(t, "max_connections = 20", "")
	a.reports(fit)
	instance := a.status().Instance
	admin := a.hold("root", "DO 1")
	var sessions []*sql.Conn
	closeSessions := func() {
		for _, conn := range sessions {
			conn.Close()
		}
	}
	defer closeSessions()
	for range 30 {
		conn, err := a.s.as("root", a.Member).Conn(t.Context())
		if err != nil {
			must.NoError(t, lab.CheckContains(err.Error(), "Too many connections"))
			break
		}
		sessions = append(sessions, conn)
	}
	a.keepsReporting(fit)
	connected := a.Synchronous
	refused := func(words string) {
		t.Helper()
		a.forget()
		_, err := a.Status(t.Context())
		if !errors.Is(err, driver.ErrRefused) || lab.CheckContains(err.Error(), words) != nil {
			t.Fatalf("got %v, want a refusal with %q", err, words)
		}
		a.Synchronous = connected
	}
	refused("Too many connections")
	closeSessions()

	must.NoError(t, admin("SET sql_log_bin = 0; ALTER USER root@localhost IDENTIFIED BY 'changed'"))
	a.keepsReporting(fit)
	refused("Access denied")
	if now := a.status().Instance; now != instance || now == "" {
		t.Errorf("the instance was %q and is %q", instance, now)
	}
	a.do(a.Demote)
	a.restart()
	a.config.PasswordFile = lab.WriteFile(t, a.Dir, "root.password", "changed\n")
	a.forget()
	if a.status().Instance == instance {
		t.Error("the instance is the same after a restart")
	}
}

func TestBackupLocksAreNoFailure(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	a.keepsReporting(fit)
	for _, lock := range [][2]string{
		{"FLUSH TABLES WITH READ LOCK", "UNLOCK TABLES"},
		{"BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT", "BACKUP STAGE END"},
	} {
		onA, onB := a.hold("root", lock[0]), b.hold("root", lock[0])
		written := make(chan error, 1)
		go func() { written <- a.s.Write(t.Context(), a.Member, int64(len(lock[0]))) }()
		a.keepsReporting(fit, replicated, inSync)
		must.NoError(t, onA(lock[1]))
		must.NoError(t, <-written)
		b.keepsReporting(fit, linked)
		must.NoError(t, onB(lock[1]))
	}
}

func TestServerThatCannotCommitIsUnfit(t *testing.T) {
	t.Parallel()
	t.Run("full disk", func(t *testing.T) {
		a, _ := two(t, "", "")
		logs := a.Dir + "/logs"
		must.NoError(t, os.Mkdir(logs, 0o755))
		must.NoError(t, syscall.Mount("tmpfs", logs, "tmpfs", 0, "size=16m"))
		t.Cleanup(func() { must.NoError(t, syscall.Unmount(logs, syscall.MNT_DETACH)) })
		a.s.configure(t, a.Member, "log_bin = "+logs+"/binlog")
		a.do(a.Start)
		a.promote(1)
		a.keepsReporting(fit)
		if err := os.WriteFile(logs+"/filler", make([]byte, 16<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal("the disk is not full: ", err)
		}
		a.reports(unfit(logs, "is full"))
		must.NoError(t, os.Remove(logs+"/filler"))
		a.reports(fit)
	})
	t.Run("forced recovery", func(t *testing.T) {
		a, _ := two(t, "innodb_force_recovery = 5", "")
		a.do(a.Start)
		a.reports(unfit("A test commit", "Error 1"))
	})
	t.Run("read-only transactions", func(t *testing.T) {
		a, _ := duo(t, "", "")
		a.sql("SET GLOBAL tx_read_only = ON")
		a.reports(unfit("tx_read_only"))
	})
}

func TestServerMustListenAtItsAddress(t *testing.T) {
	_, b := duo(t, "", "")
	for option, words := range map[string]string{
		"bind_address = " + b.Host.IP() + "0": "connection refused",
		"port = 3307":                         "port=3307",
		"skip_networking = ON":                "skip_networking",
	} {
		b.s.configure(t, b.Member, option)
		b.restart()
		b.reports(unfit(words))
	}
	b.s.configure(t, b.Member, "")
	b.restart()
	b.reports(fit)
}

func TestLinkErrorQuotesTheServer(t *testing.T) {
	a, b := duo(t, "", "")
	a.sql("SET STATEMENT sql_log_bin = 0 FOR ALTER USER replica@'%' IDENTIFIED BY 'changed'; KILL USER replica")
	b.reports(func(st driver.Status) bool {
		return st.Source == "" && lab.CheckContains(st.LinkError, "Access denied for user 'replica'") == nil
	})
	b.cannotFollow(a.holder(1), "Access denied")
}

func TestDelayedReplicaIsLeftAlone(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	b.sql("STOP SLAVE; CHANGE MASTER TO master_delay = 3600; START SLAVE")
	a.write(2)
	b.reports(noFailover("MASTER_DELAY is 3600"), func(st driver.Status) bool { return st.ApplyLag > 0 })
	b.restart()
	must.Get(b.Follow(t.Context(), a.holder(2)))(t)
	b.reports(noFailover("MASTER_DELAY is 3600"), linked)
	b.has(1)
}

func TestStoppedReplicationIsLeftAlone(t *testing.T) {
	a, b := duo(t, "", "")
	rows := []int64{1}
	for i, thread := range []string{"SQL_THREAD", "IO_THREAD", ""} {
		b.sql("STOP SLAVE " + thread)
		a.write(int64(i + 2))
		b.forget()
		must.Get(b.Follow(t.Context(), a.holder(1)))(t)
		b.keepsReporting(noFailover("An operator stopped replication", "START SLAVE"))
		b.has(rows...)
		b.sql("START SLAVE")
		rows = append(rows, int64(i+2))
		b.has(rows...)
		b.reports(fit, linked)
	}
}

func TestUnfinishedPromotionCanBeRolledBack(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	locked := b.hold("root", "LOCK TABLES t READ")
	a.write(2)
	b.reports(fit, func(st driver.Status) bool { return st.ApplyLag > 0 })
	a.do(a.Demote)
	if err := b.Promote(briefly(t), driver.Holder{Epoch: 2}); !errors.Is(err, driver.ErrNotPromoted) {
		t.Fatal("got ", err)
	}
	h := a.promote(3)
	a.write(3)
	b.follows(h)
	must.NoError(t, locked("UNLOCK TABLES"))
	b.has(1, 2, 3)
	b.keepsReporting(fit, linked)
	b.reports(func(st driver.Status) bool { return st.ApplyLag == 0 })

	// A server that accepts writes must never claim that it was not opened.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.Promote(ended, h); err == nil || errors.Is(err, driver.ErrNotPromoted) {
		t.Error("got ", err)
	}
}

func TestWarningsDoNotBlockFailover(t *testing.T) {
	t.Parallel()
	s := &service{driver: "synchronous: true", options: "gtid_strict_mode = OFF\nsync_binlog = 0"}
	p := pairs.Open(t, pairs.Options{Service: s, Port: 3306, TTL: 10 * time.Second, RealClock: true})
	first := p.Heal(t)
	s.root(t, first, "CREATE TABLE a_memory_table_with_a_long_name (n INT) ENGINE = MEMORY")
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return p.Witnesses.TryCtl(ctx, "cluster", "show", pairs.LeaseName)
	}, "a_memory_table_with_a_long_name", "gtid_strict_mode", "sync_binlog")
	if p.Heal(t) != first {
		t.Fatal("a warning has moved the primary")
	}
	crashed := time.Now()
	first.Signal(t, syscall.SIGKILL, s.PID(first))
	lab.Wait(t, lab.DefaultTimeout, "a failover", func(context.Context) error {
		return p.Client.CheckAckedSince(crashed, first.Peer.Name)
	})
}

func TestPrimaryThatWasReadOnlyAcceptsClientsAgain(t *testing.T) {
	a, _ := duo(t, "", "")
	a.sql(privileged)
	accepts := func(want bool) {
		t.Helper()
		a.tend()
		if err := a.overTCP("web").Ping(); (err == nil) != want {
			t.Fatal("got ", err)
		}
	}
	a.sql("SET GLOBAL read_only = ON")
	accepts(false)
	a.sql("SET GLOBAL read_only = OFF")
	accepts(true)

	a.Synchronous.(driver.ClusterAware).SetCluster(driver.Cluster{Maintenance: true})
	a.sql("SET GLOBAL read_only = ON")
	accepts(true)
	a.do(a.Demote)
	a.sql("SET GLOBAL read_only = OFF")
	accepts(false)
}

func TestBackupLocksDoNotOutlastAPromotion(t *testing.T) {
	a, b := duo(t, "", "")
	rows := []int64{1}
	for i, c := range []struct {
		lock    string
		backlog bool
	}{
		{"FLUSH TABLES WITH READ LOCK", false},
		{"LOCK TABLES t READ", false},
		{"FLUSH TABLES WITH READ LOCK", true},
	} {
		b.hold("root", c.lock)
		if c.backlog {
			a.write(10)
			rows = append(rows, 10)
			b.reports(func(st driver.Status) bool { return st.ApplyLag > 0 })
		}
		a.do(a.Demote)
		h := b.promote(uint64(i + 2))
		row := rows[len(rows)-1] + 1
		b.write(row)
		rows = append(rows, row)
		a.follows(h)
		a.has(rows...)
		a, b = b, a
	}
}

func TestForgottenGlobalLockIsReported(t *testing.T) {
	a, _ := duo(t, "", "")
	a.keepsReporting(fit)
	locked := a.hold("root", "FLUSH TABLES WITH READ LOCK")
	a.reports(fit, func(st driver.Status) bool { return st.WritesBlocked != "" })
	must.NoError(t, locked("UNLOCK TABLES"))
	a.reports(fit, func(st driver.Status) bool { return st.WritesBlocked == "" })
}

func TestPrimaryReportsAnUnreachableMember(t *testing.T) {
	a, b := duo(t, "", "")
	reachable := func(st driver.Status) bool { return len(st.Unreachable) == 0 }
	a.keepsReporting(reachable)
	b.do(b.Stop)
	a.reports(fit, func(st driver.Status) bool { return len(st.Unreachable) == 1 && st.Unreachable[0] == b.Name })
	b.do(b.Start)
	a.reports(reachable)
}
