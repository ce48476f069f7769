//go:build integration

package postgresdriver

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

var shortTimeout = map[string]string{"timeout": "1s"}

// TestStalledStandbyIsRejected checks that the driver rejects a standby whose WAL receiver is
// frozen or disconnected, and that a failover to it needs an override if it would exceed the RPO.
func TestStalledStandbyIsRejected(t *testing.T) {
	g := newGroup(t, 2, shortTimeout)
	pg1, pg2 := g.servers[0], g.servers[1]
	g.expectCheck("pg2", "", "pg2 is receiving WAL", "asynchronous")

	pg1.setParameter("wal_sender_timeout", "1h")
	receiver := pg2.runSQL("SELECT pid FROM pg_stat_wal_receiver")
	pg2.runScript("kill -STOP " + receiver)
	outcome := g.expectCheck("pg2", "standby.receiving", "primary pg1 still reports the replica as streaming")
	t.Logf("replay_lag is %s, and Quorate reports %s",
		pg1.runSQL("SELECT replay_lag FROM pg_stat_replication"), outcome.TargetLag.Lag)
	if outcome.TargetLag.LagBytes == 0 || outcome.TargetLag.Lag == 0 {
		t.Errorf("a frozen standby has no lag: %+v", outcome.TargetLag)
	}
	pg1.runSQL("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	g.expectCheck("pg2", "standby.receiving", "is not connected to pg1")

	pg1.KillAll(t)
	g.execution.Mode = recovery.ModeFailover
	g.execution.Targets[0].RPO = new(time.Second)
	g.publishState()
	g.expectCheck("pg2", "loss.expected", "writes that it has not received. That loss could exceed the RPO of 1s",
		"pg1 is not responding as primary")
	g.execution.Override = []string{"loss.expected"}
	g.publishState()
	g.expectCheck("pg2", "", "overridden")
}

// TestSlowArchiveOrReplayIsRejected checks that the driver rejects a standby with a slow WAL
// archive or with delayed replay.
func TestSlowArchiveOrReplayIsRejected(t *testing.T) {
	g := newGroup(t, 2, shortTimeout)
	pg2 := g.servers[1]
	pg2.setParameter("restore_command", "cp /nowhere/%f %p # none")
	g.expectCheck("pg2", "", "the WAL archive of pg2 responded")
	pg2.setParameter("restore_command", "sleep 2.1; cp /nowhere/%f %p")
	g.expectCheck("pg2", "standby.archive", "may be unreachable")
	pg2.setParameter("restore_command", "")
	pg2.setParameter("recovery_min_apply_delay", "1h")
	g.expectCheck("pg2", "standby.delayed", "delays WAL replay")
	g.expectVerify("rejoin", "")
}

// TestCanceledCommitCountsAsLost cancels commits that wait for an unreachable synchronous
// standby. PostgreSQL then tells the client that they have committed, so the driver must count them
// as lost after a failover.
func TestCanceledCommitCountsAsLost(t *testing.T) {
	g := newGroup(t, 2, map[string]string{"timeout": "1m"})
	pg1, pg2 := g.servers[0], g.servers[1]
	pg1.setParameter("synchronous_standby_names", "pg2")
	g.expectCheck("pg2", "", "is synchronous, so no acknowledged commit would be lost")
	g.lab.Cut(t, pg1.Host, pg2.Host)
	for range 3 {
		n := pg1.runSQL("SELECT n FROM quorate.marker")
		pg1.waitUntilTrue("SELECT count(pg_cancel_backend(pid)) = 1 FROM pg_stat_activity WHERE wait_event = " +
			"'SyncRep' AND usename = 'quorate'")
		pg1.waitUntilTrue("SELECT n > " + n + " FROM quorate.marker")
	}
	pg1.waitUntilTrue("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'quorate'")
	committed, _ := strconv.ParseInt(pg1.runSQL("SELECT n FROM quorate.marker"), 10, 64)
	pg1.KillAll(t)
	// The standby may have one more write than was acknowledged, if only its response was cut off.
	survived, _ := strconv.ParseInt(pg2.runSQL("SELECT n FROM quorate.marker"), 10, 64)
	g.promoteServer(recovery.StepFailover, pg2)
	loss := g.expectVerify("loss timeline", "", "warning that replication was unconfirmed",
		"Only pg1 has the WAL").Measurement.Loss
	isCountWrong := loss.Transactions != committed-survived || loss.Transactions < 2 || loss.InDoubt != 1
	if isCountWrong || loss.Confirmed != committed || loss.Bytes == 0 {
		t.Errorf("the reported loss does not match %d committed and %d surviving transactions: %+v",
			committed, survived, loss)
	}
}

// TestDivergedTimelines promotes the wrong standby and then also the right one, so that both are on
// timeline 2. The driver must notice that their histories have diverged.
func TestDivergedTimelines(t *testing.T) {
	g := newGroup(t, 3, shortTimeout)
	pg1, pg2, pg3 := g.servers[0], g.servers[1], g.servers[2]
	pg1.setParameter("synchronous_standby_names", "pg3")
	g.lab.Cut(t, pg1.Host, pg2.Host)
	pg1.waitForWrites()
	pg1.KillAll(t)
	g.promoteServer(recovery.StepFailover, pg2)
	g.expectVerify("loss timeline", "loss.synchronous", "The wrong replica was promoted",
		"timeline 2 continues timeline 1")

	pg3.runScript("pg_ctl -w -t 120 promote; pg_ctl -w -t 120 stop")
	pg2.runSQL("CREATE TABLE filler AS SELECT generate_series(1, 1000); SELECT pg_switch_wal()")
	pg3.startAsStandbyOf(pg2)
	g.lab.Heal(t, pg1.Host)
	pg1.startAsStandbyOf(pg2)
	g.expectCheck("pg1", "standby.eligible", "it diverged", "on timeline 1, and pg2 lacks that WAL")
	g.expectCheck("pg3", "standby.eligible", "it diverged", "on timeline 2, and pg2 lacks that WAL")
	g.expectVerify("rejoin", "rejoin.verified", "pg1 has not rejoined: it diverged",
		"pg3 has not rejoined: it diverged")

	for _, s := range []*server{pg1, pg3} {
		s.runScript("pg_ctl -w -t 120 stop; rm -r data; pg_basebackup -N -c fast -D data -h " + pg2.dir)
		s.startAsStandbyOf(pg2)
	}
	g.expectVerify("rejoin", "", "all replicas follow pg2. Each replica has the same timeline history")
}

// TestDivergedStandbyIsRejectedWhileItReconnects checks a standby that has diverged within one WAL
// segment. At each of its retries, the primary briefly lists it as streaming beyond the branch point.
func TestDivergedStandbyIsRejectedWhileItReconnects(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("this test takes a minute. Set QUORATE_FULL=1 to run it")
	}
	g := newGroup(t, 2, nil)
	pg1, pg2 := g.servers[0], g.servers[1]
	g.promoteServer(recovery.StepFailover, pg2)
	pg1.runSQL("INSERT INTO orders VALUES (101)")
	pg1.runScript("pg_ctl -w -t 120 stop; echo 'wal_retrieve_retry_interval = 1ms' >>data/postgresql.conf")
	pg1.startAsStandbyOf(pg2)
	g.expectCheck("pg1", "standby.eligible", "it diverged")
	for range 100 {
		outcome := g.driver.RunStep(t.Context(), failoverCheck("pg1"))
		if findings := fmt.Sprint(outcome.Findings); strings.Contains(findings, "pg1 has not diverged") {
			t.Fatal(findings)
		}
	}
}

// failoverCheck returns the input of a step that checks the target of a failover.
func failoverCheck(target string) recovery.StepInput {
	return recovery.StepInput{
		Execution: 1,
		Mode:      recovery.ModeFailover,
		Step:      recovery.StepSpec{Kind: recovery.StepCheck},
		Remaining: time.Minute,
		Target:    recovery.MemberLocation{Member: target},
	}
}

// TestStandbyThatStartsDuringACheckHasNotDiverged starts the former primary as a standby between the
// driver's queries to the two servers. The standby replays WAL of the new timeline, but still reports
// the old one, and the primary's first response does not list it.
func TestStandbyThatStartsDuringACheckHasNotDiverged(t *testing.T) {
	g := newGroup(t, 2, shortTimeout)
	pg1, pg2 := g.servers[0], g.servers[1]
	// A test write would reveal the new timeline.
	g.stopDriver()
	pg1.runScript("pg_ctl -w -t 120 stop")
	g.promoteServer(recovery.StepSwitchover, pg2)

	primaryQueried, standbyStarted := make(chan struct{}), make(chan struct{})
	notify := sync.OnceFunc(func() { close(primaryQueried) })
	g.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, pg1.IP()+":") {
			notify()
			select {
			case <-standbyStarted:
			case <-ctx.Done():
			}
		}
		return g.client.DialContext(ctx, network, address)
	}
	driver := must.Get(g.openDriver(map[string]string{"timeout": "1m"}))(t)
	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
	defer cancel()
	outcome := make(chan recovery.Outcome, 1)
	go func() {
		defer notify()
		outcome <- driver.RunStep(ctx, failoverCheck("pg1"))
	}()
	<-primaryQueried
	pg1.startAsStandbyOf(pg2)
	pg2.waitUntilTrue("SELECT replay_lsn = pg_current_wal_flush_lsn() FROM pg_stat_replication")
	close(standbyStarted)
	must.Contain(t, fmt.Sprint((<-outcome).Findings), "pg1 has not diverged")
}

// TestRowCountsAndChecksums switches over and back, and checks that each switchover has its own
// measurement. It also checks that row counts and checksums reveal a write during a drain and a
// corrupt table.
func TestRowCountsAndChecksums(t *testing.T) {
	g := newGroup(t, 2, map[string]string{"tables": "public.orders"})
	pg1, pg2 := g.servers[0], g.servers[1]
	switchOver := func(from, to *server) {
		from.runScript("pg_ctl -w -t 120 stop")
		g.promoteServer(recovery.StepSwitchover, to)
		from.startAsStandbyOf(to)
	}
	g.expectCheck("pg2", "")
	switchOver(pg1, pg2)
	first := g.expectVerify("loss timeline rows checksums rejoin", "", "No acknowledged write was lost",
		"1 of 1 table verified as unchanged")
	pg2.runSQL("UPDATE orders SET n = -1 WHERE n = 1")
	g.expectVerify("checksums", "", "on both pg2 and pg1")

	g.recordStep(recovery.StepSpec{Kind: recovery.StepDrain, Action: recovery.DrainBegin}, g.now(), 0,
		recovery.Outcome{})
	g.expectCheck("pg1", "")
	switchOver(pg2, pg1)
	second := g.expectVerify("loss timeline checksums", "", "timeline 3 continues timeline 2")
	if there, back := first.Measurement, second.Measurement; back.Loss.Survived <= there.Loss.Survived ||
		back.Loss.Transactions != 0 {
		t.Errorf("there %+v, back %+v", there.Loss, back.Loss)
	}
	pg1.runSQL("UPDATE orders SET n = -2 WHERE n = 2")
	g.expectVerify("rows", "")
	g.expectVerify("checksums", "tables.same", "although clients were drained")

	g.recordStep(recovery.StepSpec{Kind: recovery.StepDrain, Action: recovery.DrainEnd}, g.now(), 0, recovery.Outcome{})
	file := "data/" + pg2.runSQL("SELECT pg_relation_filepath('orders')")
	pg1.runSQL("CHECKPOINT")
	pg2.waitUntilTrue("pg_last_wal_replay_lsn() >= '" + pg1.runSQL("SELECT pg_current_wal_lsn()") + "'")
	pg2.runScript("pg_ctl -w -t 120 stop; : >" + file)
	pg2.start()
	g.expectVerify("rows checksums", "tables.same", "but 0 rows", "One of the two copies is corrupt")
}

// TestFailoverSlots checks that the driver rejects a standby on which a logical failover slot is
// missing, still temporary, or left over from its time as primary.
func TestFailoverSlots(t *testing.T) {
	g := newGroup(t, 2, shortTimeout)
	pg1, pg2 := g.servers[0], g.servers[1]
	pg1.runSQL("SELECT pg_create_logical_replication_slot('plain', 'pgoutput')")
	g.expectCheck("pg2", "")
	if pg1.runSQL("SELECT current_setting('server_version_num')::int >= 170000") != "t" {
		return // Failover slots require PostgreSQL 17.
	}
	pg1.runSQL("SELECT pg_create_physical_replication_slot('pg2'); SELECT pg_create_logical_replication_slot('feed', " +
		"'test_decoding', failover => true)")
	g.expectCheck("pg2", "standby.slots", "feed is missing")
	// Move the standby past the position that the slot needs.
	pg1.runSQL("CREATE TABLE gone (); DROP TABLE gone; CHECKPOINT")
	pg2.waitUntilTrue("pg_last_wal_replay_lsn() >= '" + pg1.runSQL("SELECT pg_current_wal_lsn()") + "'")
	pg2.runSQL("CHECKPOINT")
	pg2.setParameter("primary_slot_name", "pg2")
	pg2.setParameter("sync_replication_slots", "on")
	g.expectCheck("pg2", "standby.slots", "feed is still temporary")
	lab.Wait(t, lab.DefaultTimeout, "a slot that lasts", func(context.Context) error {
		pg1.runSQL(
			"SELECT pg_log_standby_snapshot(); SELECT count(*) FROM pg_logical_slot_get_changes('feed', NULL, NULL)",
		)
		return lab.CheckContains(pg2.runSQL("SELECT temporary FROM pg_replication_slots"), "f")
	})
	g.expectCheck("pg2", "")
	pg1.runScript("pg_ctl -w -t 120 stop")
	g.promoteServer(recovery.StepSwitchover, pg2)
	pg1.startAsStandbyOf(pg2)
	g.expectCheck("pg1", "standby.slots", "feed is an outdated slot from this replica's time as primary")
}

// TestLoginAndPrivileges checks that the driver's database role has no unnecessary privileges, and
// tries each combination of TLS and authentication settings.
func TestLoginAndPrivileges(t *testing.T) {
	g := newGroup(t, 1, nil)
	pg1 := g.servers[0]
	pg1.runSQL("CREATE TABLE secret ()")
	for _, sql := range []string{
		"SELECT * FROM orders",
		"SELECT quorate.digest('public.secret')",
		"SELECT quorate.digest('pg_authid')",
		"DELETE FROM quorate.marker",
		"CREATE TABLE quorate.more ()",
		"SELECT pg_read_file('pg_hba.conf')",
	} {
		_, err := pg1.tryScript(t.Context(), psqlCommand+" -U quorate postgres", sql)
		if err == nil || !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("%s: %v", sql, err)
		}
	}
	// expectLogin opens a driver with the given keys and values, and waits for wantText in the
	// outcome of a step.
	expectLogin := func(wantText string, settings ...string) {
		t.Helper()
		all := map[string]string{"timeout": "300ms"}
		for i := 0; i < len(settings); i += 2 {
			all[settings[i]] = settings[i+1]
		}
		driver := must.Get(g.openDriver(all))(t)
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			return fmt.Sprintf("%+v", driver.RunStep(ctx, recovery.StepInput{
				Remaining: time.Millisecond,
				Step:      recovery.StepSpec{Kind: recovery.StepVerify, Checks: []string{"timeline"}},
			})), nil
		}, wantText)
	}
	const loggedIn = "OK:true "
	newCertificate := func(name string) string {
		return pg1.runScript("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db " +
			"-addext subjectAltName=DNS:db -keyout data/" + name + ".key | tee data/" + name + ".crt")
	}
	own, other := newCertificate("server"), newCertificate("other")
	expectLogin("password authentication failed", "password", "wrong")
	expectLogin("does not offer TLS", "tls", "require")
	pg1.setParameter("ssl", "on")
	expectLogin(loggedIn, "tls", "require")
	expectLogin(loggedIn, "ca", own, "server_name", "db")
	expectLogin("unknown authority", "ca", other)
	expectLogin("not elsewhere", "ca", own, "server_name", "elsewhere")
	pg1.runScript("sed -i /quorate/s/scram-sha-256/password/ data/pg_hba.conf; pg_ctl reload")
	expectLogin("password was not sent", "tls", "off")
	expectLogin("password was not sent", "tls", "require")
	expectLogin("password was not sent", "ca", own)
	expectLogin(loggedIn, "ca", own, "server_name", "db")
	expectLogin(loggedIn, "ca", own, "server_name", "elsewhere, db")

	// A certificate for the member's address identifies the server without a server_name.
	const selfSigned = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
	byAddress := pg1.runScript(selfSigned + "-subj /CN=db -addext subjectAltName=IP:" + pg1.IP() +
		" -keyout data/server.key | tee data/server.crt")
	pg1.runScript("pg_ctl reload")
	expectLogin(loggedIn, "ca", byAddress)

	client := pg1.runScript(selfSigned + "-subj /CN=quorate -keyout data/client.key | tee data/client.crt")
	pg1.runScript("sed -i '/quorate/{s/^host /hostssl /; s/password/cert/}' data/pg_hba.conf")
	pg1.setParameter("ssl_ca_file", "client.crt")
	expectLogin("client certificate", "ca", byAddress)
	expectLogin(loggedIn, "ca", byAddress, "password", "", "client_cert", client, "client_key",
		pg1.runScript("cat data/client.key"))
}
