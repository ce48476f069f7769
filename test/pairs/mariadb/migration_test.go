//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// TestMigrationOfARunningPair follows the guide to put a running pair with MariaDB's default
// settings under the agents. No server may be restarted, the primary must keep its sessions, and a
// switchover must lose no row.
func TestMigrationOfARunningPair(t *testing.T) {
	parallelUnlessFullRun(t)
	s := &service{driverKeys: "synchronous: true"}
	p := pairs.Prepare(t, pairs.Options{Service: s, Port: 3306, TTL: 10 * time.Second, RealClock: true})
	a, b := p.Members[0], p.Members[1]
	for _, m := range p.Members {
		s.writeConfig(t, m, "gtid_strict_mode = OFF\nsync_binlog = 0\nskip_slave_start = OFF\n"+
			"init_rpl_role = MASTER\nrpl_semi_sync_slave_enabled = OFF\n"+
			fmt.Sprint("innodb_flush_log_at_trx_commit = 1\nread_only = ", m == b))
		s.startServer(t, m)
		s.writeConfig(t, m, "")
		s.execAsRoot(t, m,
			"SET GLOBAL gtid_strict_mode = ON, GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 3")
	}
	s.startReplication(t, b)
	pids := lab.Map(p.Members, s.PID)
	session := must.Get(s.connectAs("app", a).Conn(t.Context()))(t)
	if primary := p.Heal(t); primary != a || session.PingContext(t.Context()) != nil {
		t.Fatalf("a was demoted on the way; %s holds it", primary.Name)
	}
	p.Witnesses.Ctl(t, "switchover", pairs.LeaseName, "--by", "anna", "--reason", "a drill")
	moved := time.Now()
	lab.Wait(t, lab.DefaultTimeout, "b to write", func(context.Context) error {
		return p.Client.CheckAckedSince(moved, "b")
	})
	p.Heal(t)
	writes, rows := p.Client.Writes(), must.Get(s.Rows(t.Context(), b))(t)
	for _, w := range writes {
		if w.Acked && !slices.Contains(rows, w.Row) {
			t.Errorf("row %d is lost", w.Row)
		}
	}
	if now := lab.Map(p.Members, s.PID); !slices.Equal(now, pids) {
		t.Errorf("a server was restarted: %v, then %v", pids, now)
	}
}

// startServer starts the member's server as an administrator without an agent would, and waits
// until it responds.
func (s *service) startServer(t testing.TB, m *pairs.Member) {
	m.Host.Run(t, "sh", m.Dir+"/start")
	lab.Wait(t, lab.DefaultTimeout, "the server", s.connectAs("root", m).PingContext)
}

// execAsRoot executes SQL statements as root on the member's server, and ends the test if they
// fail.
func (s *service) execAsRoot(t testing.TB, m *pairs.Member, text string) {
	t.Helper()
	must.Get(s.connectAs("root", m).ExecContext(t.Context(), text))(t)
}

// startReplication makes the member replicate from its peer, as an administrator without an agent
// would.
func (s *service) startReplication(t testing.TB, m *pairs.Member) {
	s.execAsRoot(t, m,
		fmt.Sprintf(`CHANGE MASTER TO master_host = '%s', master_user = 'replica', master_password = 'SECRET', master_use_gtid = slave_pos,
		master_connect_retry = 1, master_ssl = 0; START SLAVE`, m.Peer.Host.IP()))
}
