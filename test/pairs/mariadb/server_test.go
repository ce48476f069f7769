//go:build integration

// Package mariadb tests the MariaDB driver with real servers: on its own, under the agent in a
// campaign of faults, and in a benchmark against orchestrator. The servers use the option file and
// the account of docs/guides/mariadb.md.
package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

const guide = "guides/mariadb.md"

// smallServerOptions reduces the memory and disk use of a server, so that many servers can run on
// one machine.
const smallServerOptions = "innodb_buffer_pool_size = 16M\ninnodb_log_file_size = 8M\n" +
	"aria_pagecache_buffer_size = 1M\nkey_buffer_size = 1M\ninnodb_use_native_aio = OFF\n"

// templateDB is a data directory with the accounts and one empty table. It is created once for all
// tests.
var templateDB struct {
	sync.Once
	dir string
}

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // SetLogger fails only for a nil logger.
	// The tests mostly wait. A flag on the command line overrides this value.
	_ = flag.Set("test.parallel", "5")
	code := m.Run()
	os.RemoveAll(templateDB.dir)
	os.Exit(code)
}

// templateDataDir returns the data directory that each new server copies, and creates it on the
// first call.
func templateDataDir(t testing.TB) string {
	templateDB.Do(func() {
		templateDB.dir = must.Get(os.MkdirTemp("", "quorate-mariadb"))(t)
		more := lab.WriteFile(t, templateDB.dir, "more.sql",
			"FLUSH PRIVILEGES;\n"+lab.ReadExample(t, "mariadb/account.sql")+
				"CREATE DATABASE shop;\nCREATE TABLE shop.t (n BIGINT PRIMARY KEY);\nCREATE USER app@localhost;\n"+
				"GRANT ALL ON shop.* TO app@localhost;\n")
		lab.LocalHost(t).Run(t, "mariadb-install-db",
			"--defaults-file="+lab.WriteFile(t, templateDB.dir, "my.cnf", "[mariadbd]\n"+smallServerOptions),
			"--user=root", "--datadir="+templateDB.dir+"/data", "--tmpdir="+templateDB.dir,
			"--skip-test-db", "--extra-file="+more)
	})
	return templateDB.dir + "/data"
}

// service implements [pairs.DivergingService] for MariaDB.
type service struct {
	options    string // options holds additional lines for the option file.
	driverKeys string // driverKeys holds additional YAML keys for the driver's configuration.
	// pools caches a *sql.DB for each user and member.
	pools sync.Map
}

// SetUp gives the member a copy of the template database and its configuration files, and returns
// the driver's entry for agent.yaml.
func (s *service) SetUp(t testing.TB, m *pairs.Member) string {
	lab.LocalHost(t).Run(t, "cp", "-r", templateDataDir(t), m.Dir+"/data")
	s.writeConfig(t, m, "")
	t.Cleanup(func() { s.connectAs("root", m).Close(); s.connectAs("app", m).Close() })
	return fmt.Sprintf(`mariadb: {socket: %s/s, datadir: %[1]s/data, defaults_file: %[1]s/my.cnf, start: [sh, `+
		`%[1]s/start], replication: {user: replica, password_file: %[1]s/secret}, %s}`,
		m.Dir, s.driverKeys)
}

// writeConfig writes the member's password file, start script and option file. more is appended to
// the option file. For a call without more, a failed test also logs the end of the server's error
// log.
func (s *service) writeConfig(t testing.TB, m *pairs.Member, more string) {
	lab.WriteFile(t, m.Dir, "secret", "SECRET\n")
	lab.WriteFile(t, m.Dir, "start",
		fmt.Sprintf("setsid -f timeout -s KILL 2h mariadbd --defaults-file=%s/my.cnf >>%[1]s/out 2>&1\n", m.Dir))
	lab.WriteFile(t, m.Dir, "my.cnf", lab.ReadExample(t, "mariadb/90-pair.cnf")+smallServerOptions+fmt.Sprintf(
		"user = root\ndatadir = %s/data\ntmpdir = %[1]s\nsocket = %[1]s/s\npid_file = %[1]s/pid\n"+
			"log_error = %[1]s/log\nbind_address = %s\nserver_id = %d\n%s\n%s\n",
		m.Dir, m.Host.IP(), m.Name[0]-'a'+1, s.options, more))
	t.Cleanup(func() {
		if raw, _ := os.ReadFile(m.Dir + "/log"); t.Failed() && more == "" {
			t.Logf("the server of %s:\n%s", m.Name, raw[max(0, len(raw)-2500):])
		}
	})
}

// connectAs returns the connection pool for a user on the member's Unix socket.
func (s *service) connectAs(user string, m *pairs.Member) *sql.DB {
	db, known := s.pools.Load(user + m.Dir)
	if !known {
		// Open fails only for a malformed DSN.
		fresh, _ := sql.Open("mysql", fmt.Sprintf("%s@unix(%s/s)/shop?multiStatements=true", user, m.Dir))
		db, _ = s.pools.LoadOrStore(user+m.Dir, fresh)
	}
	return db.(*sql.DB)
}

// Write inserts a row as the application's user. The error wraps [pairs.ErrRefused] if no
// connection was possible, or if the server is read-only (error 1290).
func (s *service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := s.connectAs("app", m).Conn(ctx)
	if err != nil {
		return errors.Join(err, pairs.ErrRefused)
	}
	defer conn.Close()
	_, err = conn.ExecContext(ctx, fmt.Sprintf("INSERT INTO t VALUES (%d)", row))
	if errors.Is(err, &mysql.MySQLError{Number: 1290}) {
		return errors.Join(err, pairs.ErrRefused)
	}
	return err
}

// Rows returns the rows of the test table in ascending order.
func (s *service) Rows(ctx context.Context, m *pairs.Member) (all []int64, err error) {
	rows, err := s.connectAs("root", m).QueryContext(ctx, "SELECT n FROM t ORDER BY n")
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
	raw, _ := os.ReadFile(filepath.Join(m.Dir, "pid"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
	return pid
}

func (s *service) NeedsRebuild(reason string) bool { return strings.Contains(reason, "rebuild it") }

// Rebuild replaces the member's data with a backup of the primary, as the guide describes but
// without ssh. The old data directory with its binary logs is kept under the name "forked".
func (s *service) Rebuild(t testing.TB, m, primary *pairs.Member) {
	lab.LocalHost(t).Run(t, "bash", "-euo", "pipefail", "-c", `cd "$0"; rm -rf forked; mv data forked; mkdir data
		mariadb-backup --defaults-file="$1/my.cnf" --backup --skip-ssl --user=root --socket="$1/s" --stream=xbstream --target-dir="$1" | mbstream -x -C data
		mariadb-backup --no-defaults --prepare --target-dir=data`, m.Dir, primary.Dir)
}
