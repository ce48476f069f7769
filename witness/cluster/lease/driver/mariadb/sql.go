package mariadb

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
)

// row is one row of an answer, by the names of its columns; NULL is "".
type row map[string]string

func open(network, address, user, passwordFile string, secure func(*mysql.Config) error) *sql.DB {
	c := mysql.NewConfig()
	c.Net, c.Addr, c.User, c.Logger = network, address, user, &mysql.NopLogger{}
	c.InterpolateParams = true // CHANGE MASTER cannot be prepared
	// Read at each login, so that a new password needs no new agent.
	_ = c.Apply(mysql.BeforeConnect(func(_ context.Context, c *mysql.Config) (err error) { // this option never fails
		if c.Passwd, err = password(passwordFile); err != nil {
			return err
		}
		return secure(c)
	}))
	connector, _ := mysql.NewConnector(c) // it fails only for options that are not set here
	db := sql.OpenDB(connector)
	db.SetConnMaxIdleTime(time.Minute)
	return db
}

func (s *server) openLocal() *sql.DB {
	return open("unix", s.Socket, s.User, s.PasswordFile, func(c *mysql.Config) error {
		// Nothing of the agent gets a GTID: on a replica that would be a fork. Nor does a limit for applications bind it.
		c.Params = map[string]string{"sql_log_bin": "0", "autocommit": "1", "max_statement_time": "0"}
		return nil
	})
}

// openPeer is another member's server. The caller closes it.
func (s *server) openPeer(host, address string) *sql.DB {
	r := s.Replication
	return open("tcp", address, r.User, r.PasswordFile, func(c *mysql.Config) error {
		if r.CA == "" {
			return nil
		}
		c.TLS = &tls.Config{ServerName: host, RootCAs: x509.NewCertPool()}
		pem, err := os.ReadFile(r.CA)
		c.TLS.RootCAs.AppendCertsFromPEM(pem)
		if err == nil && r.Cert != "" {
			c.TLS.Certificates = make([]tls.Certificate, 1)
			c.TLS.Certificates[0], err = tls.LoadX509KeyPair(r.Cert, r.Key)
		}
		return err
	})
}

func password(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	raw, err := os.ReadFile(file)
	return strings.TrimRight(string(raw), "\r\n"), err
}

// session is a pool of connections, or one of them.
type session interface {
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
}

// discard closes a connection instead of giving it back, since its settings were changed.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // that error is the way to say so
}

// Numbers of the server's errors.
const (
	unknownThread = 1094
	notInBinlog   = "1236"
)

func is(err error, number uint16) bool { return errors.Is(err, &mysql.MySQLError{Number: number}) }

func query(ctx context.Context, db session, text string, args ...any) (all []row, err error) {
	rows, err := db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, _ := rows.Columns() // it fails only after Close
	for rows.Next() {
		values, targets := make([]sql.NullString, len(names)), make([]any, len(names))
		for i := range values {
			targets[i] = &values[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		r := row{}
		for i, name := range names {
			r[name] = values[i].String
		}
		all = append(all, r)
	}
	return all, rows.Err()
}

// first returns the first row of an answer, or nil.
func first(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := query(ctx, db, text)
	if len(all) == 0 {
		return nil, err
	}
	return all[0], err
}

// show makes one row of an answer that has a name and a value in each.
func show(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := query(ctx, db, text)
	values := row{}
	for _, r := range all {
		values[r["Variable_name"]] = r["Value"]
	}
	return values, err
}

// run has the local server carry out statements, up to the first that fails.
func (s *server) run(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		if _, err := s.db.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
	}
	return nil
}

// until asks again and again until the answer is yes or an error, or the context ends.
func until(ctx context.Context, done func() (bool, error)) error {
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}
