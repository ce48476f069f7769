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

// connectOverTCP returns a connection pool for the member's IP address, as a user whose password is
// its name.
func (n *node) connectOverTCP(user string) *sql.DB {
	db := must.Get(sql.Open("mysql", fmt.Sprintf("%s:%[1]s@tcp(%s)/shop", user, n.Host.IP())))(n.t)
	n.t.Cleanup(func() { db.Close() })
	return db
}

// privilegedAccountsSQL creates two accounts that can write despite read_only, one through its
// privileges and one through a procedure.
const privilegedAccountsSQL = `CREATE USER dba@'%' IDENTIFIED BY 'dba', web@'%' IDENTIFIED BY 'web';
	GRANT ALL ON *.* TO dba@'%'; GRANT ALL ON shop.* TO web@'%';
	CREATE PROCEDURE put(x BIGINT) INSERT INTO t VALUES (x)`

// TestOnlyThePrimaryAcceptsClients checks that a firewall rule and the mode of the socket keep
// clients away from a server that is not the primary, even accounts that read_only does not stop.
func TestOnlyThePrimaryAcceptsClients(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.execSQL(privilegedAccountsSQL)
	row := 1
	requireAccepts := func(n *node, want bool) {
		t.Helper()
		for _, user := range []string{"dba", "web"} {
			row++
			_, err := n.connectOverTCP(user).Exec(fmt.Sprintf("CALL put(%d)", row))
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
	requireAccepts(a, true)
	requireAccepts(b, false)
	session := must.Get(a.connectOverTCP("dba").Conn(t.Context()))(t)
	defer session.Close()
	a.mustRun(a.Demote)
	if _, err := session.ExecContext(t.Context(), "CALL put(99)"); err == nil {
		t.Error("an established session wrote after the demotion")
	}
	requireAccepts(a, false)
	b.waitRows(1, 2, 3)
	a.mustFollow(b.mustPromote(2))
	requireAccepts(b, true)

	a.removeFirewall() // A reload of the host's firewall has the same effect.
	a.runReconcile()
	requireAccepts(a, false)
	a.mustRun(a.Stop)
	a.service.startServer(t, a.Member) // This is what systemd does while no agent is running.
	if err := a.connectOverTCP("dba").Ping(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a server that was restarted without its agent accepts clients: %v", err)
	}
}

func TestFirewallOfAnEarlierDataDirectoryIsRemoved(t *testing.T) {
	a, _ := newParallelPair(t, "", "")
	dataDir := a.config.DataDir
	a.config.DataDir = a.Dir + "/earlier"
	a.recreateDriver()
	a.mustRun(a.Stop)
	a.config.DataDir = dataDir
	a.recreateDriver()
	a.mustRun(a.Start)
	a.mustPromote(1)
	a.execSQL(privilegedAccountsSQL)
	must.NoError(t, a.connectOverTCP("web").Ping())
}

func TestReplicaClientsCanRead(t *testing.T) {
	a, b := startReplicatingPair(t, "", "replica_clients: [127.0.0.0/8]")
	a.execSQL(privilegedAccountsSQL)
	b.waitConditions(isEligible, warnsAbout("shop.put", "dba@%", "only on the primary"))
	var rows int
	must.NoError(t, b.connectOverTCP("web").QueryRow("SELECT COUNT(*) FROM t").Scan(&rows))
	_, err := b.connectOverTCP("web").Exec("INSERT INTO t VALUES (2)")
	must.NoError(t, lab.CheckContains(fmt.Sprint(rows, " ", err), "1 Error 1290"))
}

// TestRefusingServerIsAlive checks that a server which rejects new connections is not reported as
// failed. The driver keeps using its open connection, and a new driver returns ErrRefused.
func TestRefusingServerIsAlive(t *testing.T) {
	a, _ := startReplicatingPair(t, "max_connections = 20", "")
	a.waitConditions(isEligible)
	instance := a.mustStatus().Instance
	admin := a.openSession("root", "DO 1")
	var sessions []*sql.Conn
	closeSessions := func() {
		for _, conn := range sessions {
			conn.Close()
		}
	}
	defer closeSessions()
	for range 30 {
		conn, err := a.service.connectAs("root", a.Member).Conn(t.Context())
		if err != nil {
			must.NoError(t, lab.CheckContains(err.Error(), "Too many connections"))
			break
		}
		sessions = append(sessions, conn)
	}
	a.requireStableConditions(isEligible)
	connected := a.Synchronous
	requireRefusal := func(texts string) {
		t.Helper()
		a.recreateDriver()
		_, err := a.Status(t.Context())
		if !errors.Is(err, driver.ErrRefused) || lab.CheckContains(err.Error(), texts) != nil {
			t.Fatalf("got %v, want a refusal with %q", err, texts)
		}
		a.Synchronous = connected
	}
	requireRefusal("Too many connections")
	closeSessions()

	must.NoError(t, admin("SET sql_log_bin = 0; ALTER USER root@localhost IDENTIFIED BY 'changed'"))
	a.requireStableConditions(isEligible)
	requireRefusal("Access denied")
	if now := a.mustStatus().Instance; now != instance || now == "" {
		t.Errorf("the instance was %q and is %q", instance, now)
	}
	a.mustRun(a.Demote)
	a.restartServer()
	a.config.PasswordFile = lab.WriteFile(t, a.Dir, "root.password", "changed\n")
	a.recreateDriver()
	if a.mustStatus().Instance == instance {
		t.Error("the instance is the same after a restart")
	}
}

func TestBackupLocksAreNotAFailure(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	a.requireStableConditions(isEligible)
	for _, lock := range [][2]string{
		{"FLUSH TABLES WITH READ LOCK", "UNLOCK TABLES"},
		{"BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT", "BACKUP STAGE END"},
	} {
		onA, onB := a.openSession("root", lock[0]), b.openSession("root", lock[0])
		written := make(chan error, 1)
		go func() { written <- a.service.Write(t.Context(), a.Member, int64(len(lock[0]))) }()
		a.requireStableConditions(isEligible, isReplicated, isInSync)
		must.NoError(t, onA(lock[1]))
		must.NoError(t, <-written)
		b.requireStableConditions(isEligible, isLinked)
		must.NoError(t, onB(lock[1]))
	}
}

func TestServerThatCannotCommitIsUnfit(t *testing.T) {
	t.Parallel()
	t.Run("full disk", func(t *testing.T) {
		a, _ := newParallelPair(t, "", "")
		logs := a.Dir + "/logs"
		must.NoError(t, os.Mkdir(logs, 0o755))
		must.NoError(t, syscall.Mount("tmpfs", logs, "tmpfs", 0, "size=16m"))
		t.Cleanup(func() { must.NoError(t, syscall.Unmount(logs, syscall.MNT_DETACH)) })
		a.service.writeConfig(t, a.Member, "log_bin = "+logs+"/binlog")
		a.mustRun(a.Start)
		a.mustPromote(1)
		a.requireStableConditions(isEligible)
		if err := os.WriteFile(logs+"/filler", make([]byte, 16<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal("the disk is not full: ", err)
		}
		a.waitConditions(ineligibleWith(logs, "is full"))
		must.NoError(t, os.Remove(logs+"/filler"))
		a.waitConditions(isEligible)
	})
	t.Run("forced recovery", func(t *testing.T) {
		a, _ := newParallelPair(t, "innodb_force_recovery = 5", "")
		a.mustRun(a.Start)
		a.waitConditions(ineligibleWith("A test commit", "Error 1"))
	})
	t.Run("read-only transactions", func(t *testing.T) {
		a, _ := startReplicatingPair(t, "", "")
		a.execSQL("SET GLOBAL tx_read_only = ON")
		a.waitConditions(ineligibleWith("tx_read_only"))
	})
}

func TestServerMustListenAtItsAddress(t *testing.T) {
	_, b := startReplicatingPair(t, "", "")
	for option, texts := range map[string]string{
		"bind_address = " + b.Host.IP() + "0": "connection refused",
		"port = 3307":                         "port=3307",
		"skip_networking = ON":                "skip_networking",
	} {
		b.service.writeConfig(t, b.Member, option)
		b.restartServer()
		b.waitConditions(ineligibleWith(texts))
	}
	b.service.writeConfig(t, b.Member, "")
	b.restartServer()
	b.waitConditions(isEligible)
}

func TestLinkErrorQuotesTheServer(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.execSQL("SET STATEMENT sql_log_bin = 0 FOR ALTER USER replica@'%' IDENTIFIED BY 'changed'; KILL USER replica")
	b.waitConditions(func(st driver.Status) bool {
		return st.Source == "" && lab.CheckContains(st.LinkError, "Access denied for user 'replica'") == nil
	})
	b.requireFollowFails(a.asHolder(1), "Access denied")
}

// TestDelayedReplicaIsLeftAlone checks that a delayed replica is excluded from failover, and that
// the driver keeps its delay.
func TestDelayedReplicaIsLeftAlone(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	b.execSQL("STOP SLAVE; CHANGE MASTER TO master_delay = 3600; START SLAVE")
	a.writeRows(2)
	b.waitConditions(noFailoverWith("MASTER_DELAY is 3600"), func(st driver.Status) bool { return st.ApplyLag > 0 })
	b.restartServer()
	must.Get(b.Follow(t.Context(), a.asHolder(2)))(t)
	b.waitConditions(noFailoverWith("MASTER_DELAY is 3600"), isLinked)
	b.waitRows(1)
}

// TestStoppedReplicationIsLeftAlone checks that the driver does not restart replication that an
// operator has stopped, and excludes the replica from failover meanwhile.
func TestStoppedReplicationIsLeftAlone(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	rows := []int64{1}
	for i, thread := range []string{"SQL_THREAD", "IO_THREAD", ""} {
		b.execSQL("STOP SLAVE " + thread)
		a.writeRows(int64(i + 2))
		b.recreateDriver()
		must.Get(b.Follow(t.Context(), a.asHolder(1)))(t)
		b.requireStableConditions(noFailoverWith("An operator stopped replication", "START SLAVE"))
		b.waitRows(rows...)
		b.execSQL("START SLAVE")
		rows = append(rows, int64(i+2))
		b.waitRows(rows...)
		b.waitConditions(isEligible, isLinked)
	}
}

// TestUnfinishedPromotionCanBeRolledBack checks that a promotion that times out returns
// ErrNotPromoted, and that the server can then continue as a replica.
func TestUnfinishedPromotionCanBeRolledBack(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	locked := b.openSession("root", "LOCK TABLES t READ")
	a.writeRows(2)
	b.waitConditions(isEligible, func(st driver.Status) bool { return st.ApplyLag > 0 })
	a.mustRun(a.Demote)
	if err := b.Promote(shortContext(t), driver.Holder{Epoch: 2}); !errors.Is(err, driver.ErrNotPromoted) {
		t.Fatal("got ", err)
	}
	h := a.mustPromote(3)
	a.writeRows(3)
	b.mustFollow(h)
	must.NoError(t, locked("UNLOCK TABLES"))
	b.waitRows(1, 2, 3)
	b.requireStableConditions(isEligible, isLinked)
	b.waitConditions(func(st driver.Status) bool { return st.ApplyLag == 0 })

	// A server that accepts writes must never report that it was not promoted.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.Promote(ended, h); err == nil || errors.Is(err, driver.ErrNotPromoted) {
		t.Error("got ", err)
	}
}

func TestWarningsDoNotBlockFailover(t *testing.T) {
	t.Parallel()
	s := &service{driverKeys: "synchronous: true", options: "gtid_strict_mode = OFF\nsync_binlog = 0"}
	p := pairs.Open(t, pairs.Options{Service: s, Port: 3306, TTL: 10 * time.Second, RealClock: true})
	first := p.Heal(t)
	s.execAsRoot(t, first, "CREATE TABLE a_memory_table_with_a_long_name (n INT) ENGINE = MEMORY")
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
	a, _ := startReplicatingPair(t, "", "")
	a.execSQL(privilegedAccountsSQL)
	requireAccepts := func(want bool) {
		t.Helper()
		a.runReconcile()
		if err := a.connectOverTCP("web").Ping(); (err == nil) != want {
			t.Fatal("got ", err)
		}
	}
	a.execSQL("SET GLOBAL read_only = ON")
	requireAccepts(false)
	a.execSQL("SET GLOBAL read_only = OFF")
	requireAccepts(true)

	a.Synchronous.(driver.ClusterAware).SetCluster(driver.Cluster{Maintenance: true})
	a.execSQL("SET GLOBAL read_only = ON")
	requireAccepts(true)
	a.mustRun(a.Demote)
	a.execSQL("SET GLOBAL read_only = OFF")
	requireAccepts(false)
}

// TestBackupLocksDoNotOutlastAPromotion checks that a promotion succeeds, and the new primary
// accepts writes, although a backup held locks on it.
func TestBackupLocksDoNotOutlastAPromotion(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	rows := []int64{1}
	for i, c := range []struct {
		lock    string
		backlog bool
	}{
		{"FLUSH TABLES WITH READ LOCK", false},
		{"LOCK TABLES t READ", false},
		{"FLUSH TABLES WITH READ LOCK", true},
	} {
		b.openSession("root", c.lock)
		if c.backlog {
			a.writeRows(10)
			rows = append(rows, 10)
			b.waitConditions(func(st driver.Status) bool { return st.ApplyLag > 0 })
		}
		a.mustRun(a.Demote)
		h := b.mustPromote(uint64(i + 2))
		row := rows[len(rows)-1] + 1
		b.writeRows(row)
		rows = append(rows, row)
		a.mustFollow(h)
		a.waitRows(rows...)
		a, b = b, a
	}
}

func TestForgottenGlobalLockIsReported(t *testing.T) {
	a, _ := startReplicatingPair(t, "", "")
	a.requireStableConditions(isEligible)
	locked := a.openSession("root", "FLUSH TABLES WITH READ LOCK")
	a.waitConditions(isEligible, func(st driver.Status) bool { return st.WritesBlocked != "" })
	must.NoError(t, locked("UNLOCK TABLES"))
	a.waitConditions(isEligible, func(st driver.Status) bool { return st.WritesBlocked == "" })
}

func TestPrimaryReportsAnUnreachableMember(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	reachable := func(st driver.Status) bool { return len(st.Unreachable) == 0 }
	a.requireStableConditions(reachable)
	b.mustRun(b.Stop)
	a.waitConditions(isEligible, func(st driver.Status) bool {
		return len(st.Unreachable) == 1 && st.Unreachable[0] == b.Name
	})
	b.mustRun(b.Start)
	a.waitConditions(reachable)
}
