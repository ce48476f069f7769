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

// TestRunningPairMovesIn goes by the page, from servers that have MariaDB's defaults.
func TestRunningPairMovesIn(t *testing.T) {
	beside(t)
	s := &service{driver: "synchronous: true"}
	p := pairs.Prepare(t, pairs.Options{Service: s, Port: 3306, TTL: 10 * time.Second, RealClock: true})
	a, b := p.Members[0], p.Members[1]
	for _, m := range p.Members {
		s.configure(t, m, "gtid_strict_mode = OFF\nsync_binlog = 0\nskip_slave_start = OFF\ninit_rpl_role = MASTER\nrpl_semi_sync_slave_enabled = OFF\n"+
			fmt.Sprint("innodb_flush_log_at_trx_commit = 1\nread_only = ", m == b))
		s.start(t, m)
		s.configure(t, m, "")
		s.root(t, m, "SET GLOBAL gtid_strict_mode = ON, GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 3")
	}
	s.replicate(t, b)
	pids := lab.Map(p.Members, s.PID)
	session := must.Get(s.as("app", a).Conn(t.Context()))(t)
	if holder := p.Heal(t); holder != a || session.PingContext(t.Context()) != nil {
		t.Fatalf("a was demoted on the way; %s holds it", holder.Name)
	}
	p.Witnesses.Ctl(t, "switchover", pairs.LeaseName, "--by", "anna", "--reason", "a drill")
	moved := time.Now()
	lab.Wait(t, lab.DefaultTimeout, "b to write", func(context.Context) error { return p.Client.CheckAckedSince(moved, "b") })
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

// start, root and replicate are what people do who have no agent.
func (s *service) start(t testing.TB, m *pairs.Member) {
	m.Host.Run(t, "sh", m.Dir+"/start")
	lab.Wait(t, lab.DefaultTimeout, "the server", s.as("root", m).PingContext)
}

func (s *service) root(t testing.TB, m *pairs.Member, text string) {
	t.Helper()
	must.Get(s.as("root", m).ExecContext(t.Context(), text))(t)
}

func (s *service) replicate(t testing.TB, m *pairs.Member) {
	s.root(t, m, fmt.Sprintf(`CHANGE MASTER TO master_host = '%s', master_user = 'replica', master_password = 'SECRET', master_use_gtid = slave_pos,
		master_connect_retry = 1, master_ssl = 0; START SLAVE`, m.Peer.Host.IP()))
}
