// Package mariadblab sets up the servers of a MariaDB pair as docs/guides/mariadb.md describes.
package mariadblab

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// smallServer keeps the memory and disk use of a test server low.
const smallServer = `innodb_buffer_pool_size = 16M
innodb_log_file_size = 8M
aria_pagecache_buffer_size = 1M
key_buffer_size = 1M
innodb_use_native_aio = OFF
`

// Service sets up MariaDB with the option file and the account of the guide.
type Service struct {
	options string // These lines are added to the option file.
	apps    map[*pairs.Member]*sql.DB
}

// New returns a service that adds the given lines to the option file.
func New(options string) *Service {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // It rejects only nil.
	return &Service{options: options, apps: map[*pairs.Member]*sql.DB{}}
}

// SetUp creates the data directory and the configuration of a member, and returns the driver
// section for its agent.yaml.
func (s *Service) SetUp(t testing.TB, m *pairs.Member) string {
	schema := lab.WriteFile(t, m.Dir, "schema.sql", "FLUSH PRIVILEGES;\n"+lab.ReadExample(t, "mariadb/account.sql")+`
CREATE DATABASE shop;
CREATE TABLE shop.t (n BIGINT PRIMARY KEY);
CREATE USER app@localhost;
GRANT ALL ON shop.* TO app@localhost;
`)
	// Each server needs its own tmpdir, because a starting server deletes all temporary tables there.
	lab.LocalHost(t).Run(t, "mariadb-install-db",
		"--defaults-file="+lab.WriteFile(t, m.Dir, "install.cnf", "[mariadbd]\n"+smallServer),
		"--user=root", "--datadir="+m.Dir+"/data", "--tmpdir="+m.Dir, "--skip-test-db", "--extra-file="+schema)
	lab.WriteFile(t, m.Dir, "my.cnf", lab.ReadExample(t, "mariadb/90-pair.cnf")+smallServer+fmt.Sprintf(`user = root
datadir = %s/data
tmpdir = %[1]s
socket = %[1]s/socket
pid_file = %[1]s/pid
log_error = %[1]s/log
bind_address = %s
report_host = %[2]s
server_id = %d
%s`, m.Dir, m.Host.IP(), m.Name[0]-'a'+1, s.options))
	lab.WriteFile(t, m.Dir, "secret", "SECRET\n")
	lab.WriteFile(t, m.Dir, "start",
		fmt.Sprintf("setsid -f mariadbd --defaults-file=%s/my.cnf >>%[1]s/out 2>&1\n", m.Dir))
	s.apps[m] = Open(t, m, "app")
	return fmt.Sprintf("mariadb: {synchronous: true, replication: {user: replica, password_file: %s/secret}, "+
		"socket: %[1]s/socket, datadir: %[1]s/data, defaults_file: %[1]s/my.cnf, start: [sh, %[1]s/start]}", m.Dir)
}

// Open connects to the database of a member over its socket, until the test ends.
func Open(t testing.TB, m *pairs.Member, user string) *sql.DB {
	db := must.Get(sql.Open("mysql", fmt.Sprintf("%s@unix(%s/socket)/shop?multiStatements=true", user, m.Dir)))(t)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// Write inserts a row on a member. Every error is reported as pairs.ErrRefused.
func (s *Service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	if _, err := s.apps[m].ExecContext(ctx, fmt.Sprintf("INSERT INTO t VALUES (%d)", row)); err != nil {
		return errors.Join(pairs.ErrRefused, err) // Only acknowledged writes matter here.
	}
	return nil
}

// Rows returns the rows of a member.
func (s *Service) Rows(ctx context.Context, m *pairs.Member) (rows []int64, err error) {
	result, err := s.apps[m].QueryContext(ctx, "SELECT n FROM t")
	if err != nil {
		return nil, err
	}
	defer result.Close()
	for result.Next() {
		var row int64
		if err := result.Scan(&row); err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, result.Err()
}

// PID returns the process ID of the server, or 0 if it is unknown.
func (s *Service) PID(m *pairs.Member) int {
	text, _ := os.ReadFile(m.Dir + "/pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}
