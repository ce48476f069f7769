//go:build integration

// Package galera tests the witnesses as the tiebreaker of two real Galera nodes, with the files in
// examples/galera. The checkers use only the servers' own logs and what the clients were told.
package galera

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// smallServerOptions lets many servers run on one machine.
const smallServerOptions = "innodb_buffer_pool_size = 16M\ninnodb_log_file_size = 8M\nskip_name_resolve\n" +
	"aria_pagecache_buffer_size = 1M\nkey_buffer_size = 1M\ninnodb_use_native_aio = OFF\nuser = mysql\n"

// startScript does what Debian's systemd unit does: it recovers the position, starts the server, and
// returns when the server is ready or has exited. Like systemd, it runs one server at a time.
const startScript = `cd %s; rm -f ended; install -d -o mysql run
setsid -f flock -n lock sh -c 'o=--defaults-file=$PWD/my.cnf
	p=$(galera_recovery $o) && timeout -s KILL 1h mariadbd $o $p "$@"; touch ended' sh "$@" >>out 2>&1
for i in $(seq 600); do
	sleep 0.3
	[ ! -e ended ] || exit 1
	! mariadb-admin --no-defaults -S run/s ping >/dev/null 2>&1 || exit 0
done
exit 1
`

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // SetLogger fails only for a nil logger.
	_ = flag.Set("test.parallel", "4")      // The tests mostly wait.
	os.Exit(m.Run())
}

// service implements [pairs.Service] for Galera.
type service struct {
	pools sync.Map // pools has a *sql.DB for each member.
}

// SetUp creates the files of a member. Only member a gets a database, which b copies when it joins.
func (s *service) SetUp(t testing.TB, m *pairs.Member) string {
	options := strings.NewReplacer(
		"10.0.1.21", m.Host.IP(), "10.0.2.21", m.Peer.Host.IP(), `"pc.`, `"gcache.size=16M;pc.`,
	).Replace(lab.ReadExample(t, "galera/90-galera.cnf"))
	config := lab.WriteFile(t, m.Dir, "my.cnf", options+smallServerOptions+fmt.Sprintf(
		"datadir = %s/data\ntmpdir = %[1]s\nsocket = %[1]s/run/s\npid_file = %[1]s/run/pid\n"+
			"log_error = %[1]s/server.log\nwsrep_node_address = %s\nwsrep_node_name = %s\n",
		m.Dir, m.Host.IP(), m.Name))
	lab.WriteFile(t, m.Dir, "start", fmt.Sprintf(startScript, m.Dir))
	m.Host.Run(t, "install", "-d", "-o", "mysql", m.Dir, m.Dir+"/data")
	if m.Name == "a" {
		m.Host.Run(t, "mariadb-install-db", "--defaults-file="+config, "--skip-test-db")
	}
	t.Cleanup(func() {
		s.connect(m).Close()
		if raw, _ := os.ReadFile(m.Dir + "/server.log"); t.Failed() {
			t.Logf("the server of %s:\n%s", m.Name, raw[max(0, len(raw)-6000):])
		}
	})
	return driverSection(m)
}

func driverSection(m *pairs.Member) string {
	return fmt.Sprintf("galera: {socket: %s/run/s, datadir: %[1]s/data, defaults_file: %[1]s/my.cnf, "+
		"start: [sh, %[1]s/start], bootstrap: [sh, %[1]s/start, --wsrep-new-cluster]}", m.Dir)
}

// startCluster creates a Galera cluster as an operator would, without any agent.
func (s *service) startCluster(t testing.TB, members []*pairs.Member) {
	a, b := members[0], members[1]
	a.Host.Run(t, "sh", a.Dir+"/start", "--wsrep-new-cluster")
	s.waitSynced(t, 1, a)
	s.execSQL(t, a, "CREATE DATABASE shop; CREATE TABLE shop.t (n BIGINT PRIMARY KEY)")
	startServer(t, b)
	s.waitSynced(t, 2, a, b)
}

// startServer starts a server in the background, as systemd does at boot.
func startServer(t testing.TB, m *pairs.Member) {
	m.Host.MustStart(t, lab.Command{Argv: []string{"sh", m.Dir + "/start"}})
}

func (s *service) connect(m *pairs.Member) *sql.DB {
	db, isKnown := s.pools.Load(m)
	if !isKnown {
		// Open fails only for a malformed DSN.
		fresh, _ := sql.Open("mysql", fmt.Sprintf("root@unix(%s/run/s)/?multiStatements=true", m.Dir))
		db, _ = s.pools.LoadOrStore(m, fresh)
	}
	return db.(*sql.DB)
}

func (s *service) execSQL(t testing.TB, m *pairs.Member, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
	defer cancel()
	must.Get(s.connect(m).ExecContext(ctx, text))(t)
}

// waitStatus waits until a status variable of the server has the given value.
func (s *service) waitStatus(t testing.TB, m *pairs.Member, name, want string) {
	t.Helper()
	what := fmt.Sprint(name, " of ", m.Name, " to be ", want)
	must.NoError(t, lab.PollEvery(t.Context(), lab.DefaultTimeout, 200*time.Millisecond, what,
		func(ctx context.Context) error {
			var got string
			err := s.connect(m).QueryRowContext(ctx, "SHOW STATUS LIKE '"+name+"'").Scan(new(string), &got)
			return errors.Join(err, lab.ErrorUnless(got == want, got))
		}))
}

// waitSynced waits until the members are synced in a component of the given size.
func (s *service) waitSynced(t testing.TB, size int, members ...*pairs.Member) {
	t.Helper()
	for _, m := range members {
		s.waitStatus(t, m, "wsrep_cluster_size", strconv.Itoa(size))
		s.waitStatus(t, m, "wsrep_local_state_comment", "Synced")
		s.waitStatus(t, m, "wsrep_ready", "ON")
	}
}

// Write inserts a row.
func (s *service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := s.connect(m).Conn(ctx)
	if err != nil {
		return errors.Join(err, pairs.ErrRefused)
	}
	defer conn.Close()
	_, err = conn.ExecContext(ctx, fmt.Sprintf("INSERT INTO shop.t VALUES (%d)", row))
	return err
}

// Rows returns the rows of a member after it has applied everything that its component committed.
func (s *service) Rows(ctx context.Context, m *pairs.Member) (all []int64, err error) {
	rows, err := s.connect(m).QueryContext(ctx, "SET wsrep_sync_wait = 1; SELECT n FROM shop.t")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		all = append(all, 0)
		err = errors.Join(err, rows.Scan(&all[len(all)-1]))
	}
	return all, errors.Join(err, rows.Err())
}

// PID returns the process ID in the server's PID file, or 0 if there is none.
func (s *service) PID(m *pairs.Member) int {
	raw, _ := os.ReadFile(m.Dir + "/run/pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
	return pid
}
