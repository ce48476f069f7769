//go:build integration

package postgresdriver

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

var quick = map[string]string{"timeout": "1s"}

func TestStandbyThatStandsStill(t *testing.T) {
	g := newGroup(t, 2, quick)
	a, b := g.servers[0], g.servers[1]
	g.check("pg2", "", "pg2 is receiving WAL", "asynchronous")

	a.set("wal_sender_timeout", "1h")
	receiver := b.sql("SELECT pid FROM pg_stat_wal_receiver")
	b.sh("kill -STOP " + receiver)
	o := g.check("pg2", "standby.receiving", "although pg1 reports it as streaming")
	t.Logf("replay_lag says %s, we say %s", a.sql("SELECT replay_lag FROM pg_stat_replication"), o.TargetLag.Lag)
	if o.TargetLag.LagBytes == 0 || o.TargetLag.Lag == 0 {
		t.Errorf("a frozen standby has no lag: %+v", o.TargetLag)
	}
	a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	g.check("pg2", "standby.receiving", "is not connected to pg1")

	a.KillAll(t)
	g.run.Mode, g.run.Targets[0].RPO = recovery.ModeFailover, new(time.Second)
	g.publish()
	g.check("pg2", "loss.expected", "missing writes would be lost. The RPO is 1s", "pg1 is not responding as primary")
	g.run.Override = []string{"loss.expected"}
	g.publish()
	g.check("pg2", "", "overridden")
}

func TestWhatMakesAPromotionSlow(t *testing.T) {
	g := newGroup(t, 2, quick)
	b := g.servers[1]
	b.set("restore_command", "cp /nowhere/%f %p # none")
	g.check("pg2", "", "the WAL archive of pg2 responded")
	b.set("restore_command", "sleep 2.1; cp /nowhere/%f %p")
	g.check("pg2", "standby.archive", "may be unreachable")
	b.set("restore_command", "")
	b.set("recovery_min_apply_delay", "1h")
	g.check("pg2", "standby.delayed", "delays WAL replay")
	g.verify("rejoin", "")
}

// A client that gives up the wait for a standby is told that it has committed.
func TestCancelledCommitIsNoSuccessButALoss(t *testing.T) {
	g := newGroup(t, 2, map[string]string{"timeout": "1m"})
	a, b := g.servers[0], g.servers[1]
	a.set("synchronous_standby_names", "pg2")
	g.check("pg2", "", "is synchronous, so no acknowledged commit would be lost")
	g.lab.Cut(t, a.Host, b.Host)
	for range 3 {
		n := a.sql("SELECT n FROM quorate.marker")
		a.until("SELECT count(pg_cancel_backend(pid)) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'quorate'")
		a.until("SELECT n > " + n + " FROM quorate.marker")
	}
	a.until("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'quorate'")
	told, _ := strconv.ParseInt(a.sql("SELECT n FROM quorate.marker"), 10, 64)
	a.KillAll(t)
	has, _ := strconv.ParseInt(b.sql("SELECT n FROM quorate.marker"), 10, 64) // one more than was confirmed, if only its answer was cut
	g.promote(recovery.StepFailover, b)
	l := g.verify("loss timeline", "", "had been committed with a warning", "only pg1 has the WAL").Measurement.Loss
	if l.Transactions != told-has || l.Transactions < 2 || l.InDoubt != 1 || l.Confirmed != told || l.Bytes == 0 {
		t.Errorf("told of %d, %d survived: %+v", told, has, l)
	}
}

// The wrong standby is promoted, and then the right one too: both are on timeline 2.
func TestForks(t *testing.T) {
	g := newGroup(t, 3, quick)
	a, b, c := g.servers[0], g.servers[1], g.servers[2]
	a.set("synchronous_standby_names", "pg3")
	g.lab.Cut(t, a.Host, b.Host)
	a.writes()
	a.KillAll(t)
	g.promote(recovery.StepFailover, b)
	g.verify("loss timeline", "loss.synchronous", "so the wrong replica was promoted", "timeline 2 continues timeline 1")

	c.sh("pg_ctl -w -t 120 promote; pg_ctl -w -t 120 stop")
	b.sql("CREATE TABLE filler AS SELECT generate_series(1, 1000); SELECT pg_switch_wal()")
	c.follow(b)
	g.lab.Heal(t, a.Host)
	a.follow(b)
	g.check("pg1", "standby.eligible", "it diverged", "on its current timeline 1")
	g.check("pg3", "standby.eligible", "it diverged", "on its current timeline 2")
	g.verify("rejoin", "rejoin.verified", "pg1 has not rejoined: it diverged", "pg3 has not rejoined: it diverged")

	for _, s := range []*server{a, c} {
		s.sh("pg_ctl -w -t 120 stop; rm -r data; pg_basebackup -N -c fast -D data -h " + b.dir)
		s.follow(b)
	}
	g.verify("rejoin", "", "every replica has the same timeline history as pg2")
}

// There and back: each move has its own measurement.
func TestTables(t *testing.T) {
	g := newGroup(t, 2, map[string]string{"tables": "public.orders"})
	a, b := g.servers[0], g.servers[1]
	move := func(from, to *server) {
		from.sh("pg_ctl -w -t 120 stop")
		g.promote(recovery.StepSwitchover, to)
		from.follow(to)
	}
	g.check("pg2", "")
	move(a, b)
	first := g.verify("loss timeline rows checksums rejoin", "", "No acknowledged write was lost", "1 of 1 table verified as unchanged")
	b.sql("UPDATE orders SET n = -1 WHERE n = 1")
	g.verify("checksums", "", "on both pg2 and pg1")

	g.step(recovery.StepSpec{Kind: recovery.StepDrain, Action: recovery.DrainBegin}, g.now(), 0, recovery.Outcome{})
	g.check("pg1", "")
	move(b, a)
	second := g.verify("loss timeline checksums", "", "timeline 3 continues timeline 2")
	if x, y := first.Measurement, second.Measurement; y.Loss.Survived <= x.Loss.Survived || y.Loss.Transactions != 0 {
		t.Errorf("there %+v, back %+v", x.Loss, y.Loss)
	}
	a.sql("UPDATE orders SET n = -2 WHERE n = 2")
	g.verify("rows", "")
	g.verify("checksums", "tables.same", "although clients were drained")

	g.step(recovery.StepSpec{Kind: recovery.StepDrain, Action: recovery.DrainEnd}, g.now(), 0, recovery.Outcome{})
	file := "data/" + b.sql("SELECT pg_relation_filepath('orders')")
	a.sql("CHECKPOINT")
	b.until("pg_last_wal_replay_lsn() >= '" + a.sql("SELECT pg_current_wal_lsn()") + "'")
	b.sh("pg_ctl -w -t 120 stop; : >" + file)
	b.start()
	g.verify("rows checksums", "tables.same", "but 0 rows", "One of the two copies is corrupt")
}

func TestFailoverSlots(t *testing.T) {
	g := newGroup(t, 2, quick)
	a, b := g.servers[0], g.servers[1]
	a.sql("SELECT pg_create_logical_replication_slot('plain', 'pgoutput')")
	g.check("pg2", "")
	if a.sql("SELECT current_setting('server_version_num')::int >= 170000") != "t" {
		return // there are none
	}
	a.sql("SELECT pg_create_physical_replication_slot('pg2'); SELECT pg_create_logical_replication_slot('feed', 'test_decoding', failover => true)")
	g.check("pg2", "standby.slots", "feed is missing")
	a.sql("CREATE TABLE gone (); DROP TABLE gone; CHECKPOINT") // the standby is past what the slot needs
	b.until("pg_last_wal_replay_lsn() >= '" + a.sql("SELECT pg_current_wal_lsn()") + "'")
	b.sql("CHECKPOINT")
	b.set("primary_slot_name", "pg2")
	b.set("sync_replication_slots", "on")
	g.check("pg2", "standby.slots", "feed is still temporary")
	lab.Wait(t, lab.DefaultTimeout, "a slot that lasts", func(context.Context) error {
		a.sql("SELECT pg_log_standby_snapshot(); SELECT count(*) FROM pg_logical_slot_get_changes('feed', NULL, NULL)")
		return lab.CheckContains(b.sql("SELECT temporary FROM pg_replication_slots"), "f")
	})
	g.check("pg2", "")
	a.sh("pg_ctl -w -t 120 stop")
	g.promote(recovery.StepSwitchover, b)
	a.follow(b)
	g.check("pg1", "standby.slots", "feed is left over from when this member was primary")
}

func TestLoginAndRights(t *testing.T) {
	g := newGroup(t, 1, nil)
	a := g.servers[0]
	a.sql("CREATE TABLE secret ()")
	for _, sql := range []string{
		"SELECT * FROM orders", "SELECT quorate.digest('public.secret')", "SELECT quorate.digest('pg_authid')", "DELETE FROM quorate.marker",
		"CREATE TABLE quorate.more ()", "SELECT pg_read_file('pg_hba.conf')",
	} {
		if _, err := a.try(t.Context(), psql+" -U quorate postgres", sql); err == nil || !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("%s: %v", sql, err)
		}
	}
	try := func(says string, settings ...string) {
		t.Helper()
		all := map[string]string{"timeout": "300ms"}
		for i := 0; i < len(settings); i += 2 {
			all[settings[i]] = settings[i+1]
		}
		d := must.Get(g.driverWith(all))(t)
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			return fmt.Sprintf("%+v", d.RunStep(ctx, recovery.StepInput{Remaining: time.Millisecond, Step: recovery.StepSpec{Kind: recovery.StepVerify, Checks: []string{"timeline"}}})), nil
		}, says)
	}
	const in = "OK:true "
	certificate := func(name string) string {
		return a.sh("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -addext subjectAltName=DNS:db -keyout data/" + name + ".key | tee data/" + name + ".crt")
	}
	own, other := certificate("server"), certificate("other")
	try("password authentication failed", "password", "wrong")
	try("does not offer TLS", "tls", "require")
	a.set("ssl", "on")
	try(in, "tls", "require")
	try(in, "ca", own, "server_name", "db")
	try("unknown authority", "ca", other)
	try("not elsewhere", "ca", own, "server_name", "elsewhere")
	a.sh("sed -i /quorate/s/scram-sha-256/password/ data/pg_hba.conf; pg_ctl reload")
	try("did not request SCRAM", "tls", "off")
	try("did not request SCRAM", "tls", "require")
	try("did not request SCRAM", "ca", own)
	try(in, "ca", own, "server_name", "db")
	try(in, "ca", own, "server_name", "elsewhere, db")

	// A certificate for the member's address identifies the server without a server_name.
	const selfSigned = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
	byAddress := a.sh(selfSigned + "-subj /CN=db -addext subjectAltName=IP:" + a.IP() +
		" -keyout data/server.key | tee data/server.crt")
	a.sh("pg_ctl reload")
	try(in, "ca", byAddress)

	client := a.sh(selfSigned + "-subj /CN=quorate -keyout data/client.key | tee data/client.crt")
	a.sh("sed -i '/quorate/{s/^host /hostssl /; s/password/cert/}' data/pg_hba.conf")
	a.set("ssl_ca_file", "client.crt")
	try("client certificate", "ca", byAddress)
	try(in, "ca", byAddress, "password", "", "client_cert", client, "client_key", a.sh("cat data/client.key"))
}
