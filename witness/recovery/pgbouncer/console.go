package pgbouncer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/recovery/drain"
	"github.com/quorate/quorate/witness/recovery/pgclient"
)

// responseTimeout limits the wait for a response that PgBouncer sends at once.
const responseTimeout = 3 * time.Second

// account holds what is needed to log in to PgBouncer.
type account struct {
	dial   drain.Dial
	config pgclient.Config
}

// console is a session on the admin console of one PgBouncer process.
type console struct {
	*pgclient.Conn
	application string // application is the application_name, which is unique to the session.
	localPort   string
	remoteHost  string // remoteHost is the IP address of the pooler.
	// mu lets several goroutines share the session through queryRows and IsClosed.
	mu sync.Mutex
}

// IsClosed reports whether the session has ended.
func (c *console) IsClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Conn.IsClosed()
}

// row is one line of a SHOW command, by column name. New versions add columns in the middle.
type row map[string]string

// intColumn returns the value of a numeric column.
func (r row) intColumn(column string) int {
	n, _ := strconv.Atoi(r[column]) // A missing column counts as 0.
	return n
}

// connect logs in to a database of the pooler. The database "pgbouncer" is the admin console.
func (a *account) connect(ctx context.Context, address, database string) (*console, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	raw, err := drain.Connect(ctx, a.dial, address)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to PgBouncer. The witnesses must be able to reach its listen_addr. "+
			"Cause: %w", err)
	}
	c := &console{application: "quorate-" + rand.Text()[:10]}
	_, c.localPort, _ = net.SplitHostPort(raw.LocalAddr().String())
	c.remoteHost, _, _ = net.SplitHostPort(raw.RemoteAddr().String())

	config := a.config
	config.Database = database
	config.Application = c.application
	config.HostNames = func(string) []string {
		host, _, _ := net.SplitHostPort(address)
		return []string{host}
	}
	if c.Conn, err = pgclient.Open(ctx, raw, config); err != nil {
		return nil, err
	}
	return c, nil
}

// connectConsole logs in to the admin console. It returns a permanent error if the account is
// rejected, because a retry would not help.
func (a *account) connectConsole(ctx context.Context, address string) (*console, error) {
	c, err := a.connect(ctx, address, "pgbouncer")
	if rejection, ok := errors.AsType[*pgclient.Error](err); ok && isLoginRejected(rejection) {
		return nil, drain.PermanentError(fmt.Sprintf("user %s cannot log in to the PgBouncer console. "+
			"Check admin_users and auth_file in pgbouncer.ini. Cause: %s",
			a.config.User, rejection.Message))
	}
	return c, err
}

// isLoginRejected reports whether an error means that the account is wrong, as opposed to a server
// that is down. PgBouncer sends both with the SQLSTATE 08P01, so the message has to be examined.
func isLoginRejected(e *pgclient.Error) bool {
	for _, text := range []string{
		"authentication failed", "does not exist", "pg_hba.conf", "permission denied", "not allowed",
		"no such user", "not permitted", "login failed", "login rejected", "wrong password type",
	} {
		if strings.Contains(e.Message, text) {
			return true
		}
	}
	return strings.HasPrefix(e.Code, "28")
}

// queryRows sends a command and returns the rows for which keep returns true, or all rows if keep
// is nil. The filter saves memory, because lists of clients can be long. Canceling ctx does not
// interrupt the command, because that would close a session that may be needed to end a pause.
func (c *console) queryRows(ctx context.Context, command string, keep func(row) bool) (rows []row, err error) {
	const maxRows = 20_000
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), responseTimeout)
	defer cancel()
	err = c.Scan(ctx, command, func(columns, values []string) error {
		r := row{}
		for i := range min(len(columns), len(values)) {
			r[columns[i]] = values[i]
		}
		if keep == nil || keep(r) {
			rows = append(rows, r)
		}
		if len(rows) > maxRows {
			return errors.New("PgBouncer returned more rows than Quorate can read")
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("the console command %s failed: %w", command, err)
	}
	return rows, nil
}

// execCommand sends a command that returns no rows. The console rejects a command with the SQLSTATE
// 08P01, which ends the session, so only commands that are expected to succeed may be sent.
func (c *console) execCommand(ctx context.Context, format string, args ...any) error {
	_, err := c.queryRows(ctx, fmt.Sprintf(format, args...), nil)
	return err
}

// readSetting returns a value of SHOW CONFIG, or "" if the key is not listed.
func (c *console) readSetting(ctx context.Context, key string) (string, error) {
	rows, err := c.queryRows(ctx, "SHOW CONFIG", func(r row) bool { return r["key"] == key })
	if len(rows) == 0 {
		return "", err
	}
	return rows[0]["value"], nil
}

// isListed reports whether a row of SHOW CLIENTS is this session. Versions before 1.18 do not show
// the application_name.
func (c *console) isListed(client row) bool {
	if name, ok := client["application_name"]; ok {
		return name == c.application
	}
	return client["port"] == c.localPort
}
