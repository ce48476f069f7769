//go:build integration

// Package mariadb tests the driver with real servers: by itself, under the agent in a campaign of faults, and beside orchestrator.
// The servers have the option file and the account of docs/guides/mariadb.md.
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

const page = "guides/mariadb.md"

// small lets many servers run on one machine.
const small = "innodb_buffer_pool_size = 16M\ninnodb_log_file_size = 8M\naria_pagecache_buffer_size = 1M\nkey_buffer_size = 1M\ninnodb_use_native_aio = OFF\n"

// empty is a database with the accounts and one table, made once for all tests.
var empty struct {
	sync.Once
	dir string
}

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // it refuses only nil
	_ = flag.Set("test.parallel", "5")      // they mostly wait; the command line wins
	code := m.Run()
	os.RemoveAll(empty.dir)
	os.Exit(code)
}

func emptyData(t testing.TB) string {
	empty.Do(func() {
		empty.dir = must.Get(os.MkdirTemp("", "quorate-mariadb"))(t)
		more := lab.WriteFile(t, empty.dir, "more.sql", "FLUSH PRIVILEGES;\n"+lab.ReadExample(t, "mariadb/account.sql")+
			"CREATE DATABASE shop;\nCREATE TABLE shop.t (n BIGINT PRIMARY KEY);\nCREATE USER app@localhost;\nGRANT ALL ON shop.* TO app@localhost;\n")
		lab.LocalHost(t).Run(t, "mariadb-install-db", "--defaults-file="+lab.WriteFile(t, empty.dir, "my.cnf", "[mariadbd]\n"+small),
			"--user=root", "--datadir="+empty.dir+"/data", "--skip-test-db", "--extra-file="+more)
	})
	return empty.dir + "/data"
}

// service is MariaDB as the laboratory of pairs sees it.
type service struct {
	options string // more lines of the option file
	driver  string // more keys of the driver
	pools   sync.Map
}

func (s *service) SetUp(t testing.TB, m *pairs.Member) string {
	lab.LocalHost(t).Run(t, "cp", "-r", emptyData(t), m.Dir+"/data")
	s.configure(t, m, "")
	t.Cleanup(func() { s.as("root", m).Close(); s.as("app", m).Close() })
	return fmt.Sprintf(`mariadb: {socket: %s/s, datadir: %[1]s/data, defaults_file: %[1]s/my.cnf, start: [sh, %[1]s/start], replication: {user: replica, password_file: %[1]s/secret}, %s}`,
		m.Dir, s.driver)
}

func (s *service) configure(t testing.TB, m *pairs.Member, more string) {
	lab.WriteFile(t, m.Dir, "secret", "SECRET\n")
	lab.WriteFile(t, m.Dir, "start", fmt.Sprintf("setsid -f timeout -s KILL 2h mariadbd --defaults-file=%s/my.cnf >>%[1]s/out 2>&1\n", m.Dir))
	lab.WriteFile(t, m.Dir, "my.cnf", lab.ReadExample(t, "mariadb/90-pair.cnf")+small+fmt.Sprintf(
		"user = root\ndatadir = %s/data\ntmpdir = %[1]s\nsocket = %[1]s/s\npid_file = %[1]s/pid\nlog_error = %[1]s/log\nbind_address = %s\nserver_id = %d\n%s\n%s\n",
		m.Dir, m.Host.IP(), m.Name[0]-'a'+1, s.options, more))
	t.Cleanup(func() {
		if raw, _ := os.ReadFile(m.Dir + "/log"); t.Failed() && more == "" {
			t.Logf("the server of %s:\n%s", m.Name, raw[max(0, len(raw)-2500):])
		}
	})
}

// as is a member's server for a user.
func (s *service) as(user string, m *pairs.Member) *sql.DB {
	db, known := s.pools.Load(user + m.Dir)
	if !known {
		fresh, _ := sql.Open("mysql", fmt.Sprintf("%s@unix(%s/s)/shop?multiStatements=true", user, m.Dir)) // this is well formed
		db, _ = s.pools.LoadOrStore(user+m.Dir, fresh)
	}
	return db.(*sql.DB)
}

func (s *service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := s.as("app", m).Conn(ctx)
	if err != nil {
		return errors.Join(err, pairs.ErrRefused)
	}
	defer conn.Close()
	if _, err = conn.ExecContext(ctx, fmt.Sprintf("INSERT INTO t VALUES (%d)", row)); errors.Is(err, &mysql.MySQLError{Number: 1290}) {
		return errors.Join(err, pairs.ErrRefused)
	}
	return err
}

func (s *service) Rows(ctx context.Context, m *pairs.Member) (all []int64, err error) {
	rows, err := s.as("root", m).QueryContext(ctx, "SELECT n FROM t ORDER BY n")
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

func (s *service) PID(m *pairs.Member) int {
	raw, _ := os.ReadFile(filepath.Join(m.Dir, "pid")) // none is 0
	pid, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
	return pid
}

func (s *service) NeedsRebuild(why string) bool { return strings.Contains(why, "rebuild it") }

// Rebuild is that of the page, without ssh. The old binary logs are kept aside.
func (s *service) Rebuild(t testing.TB, m, holder *pairs.Member) {
	lab.LocalHost(t).Run(t, "bash", "-euo", "pipefail", "-c", `cd "$0"; rm -rf forked; mv data forked; mkdir data
		mariadb-backup --defaults-file="$1/my.cnf" --backup --skip-ssl --user=root --socket="$1/s" --stream=xbstream --target-dir="$1" | mbstream -x -C data
		mariadb-backup --no-defaults --prepare --target-dir=data`, m.Dir, holder.Dir)
}
