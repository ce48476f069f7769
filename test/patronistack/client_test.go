//go:build integration

package patronistack

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	writeInterval = 50 * time.Millisecond
	// attemptTimeout is longer than any pause of a switchover, so a paused client sees no error.
	attemptTimeout = 60 * time.Second
	// reconnectTimeout is for clients whose server may disappear without closing the connection.
	reconnectTimeout = time.Second
)

// client is an application that writes over one connection, and reconnects after an error.
type client struct {
	name    string
	config  *pgx.ConnConfig
	conn    *pgx.Conn
	stop    func()
	timeout time.Duration

	mu     sync.Mutex
	writes []ackedWrite
	errors []error
}

// ackedWrite is an acknowledged row.
type ackedWrite struct {
	id int64
	at time.Time
}

// startClient starts a client and waits for its first write. Errors before that write do not count.
func (s *stack) startClient(t *testing.T, address, database string) *client {
	t.Helper()
	return s.startClientWithTimeout(t, address, database, attemptTimeout)
}

// startClientWithTimeout is like startClient, with a custom timeout for each write attempt.
func (s *stack) startClientWithTimeout(t *testing.T, address, database string, timeout time.Duration) *client {
	t.Helper()
	address = s.expandPlaceholders(nil, address)
	c := &client{name: address + "/" + database, timeout: timeout}
	const options = "?sslmode=disable&default_query_exec_mode=simple_protocol"
	c.config = must.Get(pgx.ParseConfig("postgres://app:secret@" + c.name + options))(t)
	c.config.DialFunc = func(ctx context.Context, _, address string) (net.Conn, error) {
		return s.Client.DialTCP(ctx, address)
	}
	c.stop = must.Run(t, c.run)
	c.waitForWrite(t)
	c.takeErrors()
	return c
}

// startEntryClient starts a client of the layout's HAProxy.
func (s *stack) startEntryClient(t *testing.T) *client {
	return s.startClient(t, s.layout.entry, s.layout.entryDatabase())
}

// run inserts a row every writeInterval until ctx is canceled, and records each result.
func (c *client) run(ctx context.Context) error {
	defer c.disconnect()
	for ctx.Err() == nil {
		id, err := c.insertRow(ctx)
		c.mu.Lock()
		if err == nil {
			c.writes = append(c.writes, ackedWrite{id: id, at: time.Now()})
		} else if ctx.Err() == nil {
			c.errors = append(c.errors, fmt.Errorf("%s: %w", time.Now().Format("15:04:05.000"), err))
			c.disconnect()
		}
		c.mu.Unlock()
		time.Sleep(writeInterval)
	}
	return nil
}

// insertRow inserts one row and returns its ID. It connects first if necessary.
func (c *client) insertRow(ctx context.Context) (id int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if c.conn == nil {
		if c.conn, err = pgx.ConnectConfig(ctx, c.config); err != nil {
			return 0, err
		}
	}
	err = c.conn.QueryRow(ctx, "INSERT INTO orders DEFAULT VALUES RETURNING id").Scan(&id)
	return id, err
}

func (c *client) disconnect() {
	if c.conn != nil {
		_ = c.conn.PgConn().Conn().Close()
		c.conn = nil
	}
}

func (c *client) ackedWrites() []ackedWrite {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.writes)
}

// takeErrors returns the errors since the last call.
func (c *client) takeErrors() []error {
	c.mu.Lock()
	defer c.mu.Unlock()
	errs := c.errors
	c.errors = nil
	return errs
}

// waitForWrite waits for a write that starts after the call.
func (c *client) waitForWrite(t *testing.T) {
	t.Helper()
	want := len(c.ackedWrites()) + 2
	lab.Wait(t, lab.DefaultTimeout, "a write through "+c.name, func(context.Context) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		return lab.ErrorUnless(len(c.writes) >= want, c.errors[max(0, len(c.errors)-1):])
	})
}

// requireNoErrors checks that the client still writes, and has had no error since the last check.
func (c *client) requireNoErrors(t *testing.T, during string) {
	t.Helper()
	c.waitForWrite(t)
	if errs := c.takeErrors(); len(errs) > 0 {
		t.Errorf("%d writes through %s failed during %s. The first: %v", len(errs), c.name, during, errs[0])
	}
}

// longestGap returns the longest time without a write by any client that ended after since.
func longestGap(since time.Time, clients ...*client) time.Duration {
	var longest time.Duration
	writes := slices.Concat(lab.Map(clients, (*client).ackedWrites)...)
	slices.SortFunc(writes, func(a, b ackedWrite) int { return a.at.Compare(b.at) })
	for i := 1; i < len(writes); i++ {
		if writes[i].at.After(since) {
			longest = max(longest, writes[i].at.Sub(writes[i-1].at))
		}
	}
	return longest
}

// requireNoLoss stops the clients and checks that the primary has all acknowledged rows.
func (s *stack) requireNoLoss(t *testing.T, primary *member, clients ...*client) {
	t.Helper()
	for _, c := range clients {
		c.stop()
		ids := lab.Map(c.ackedWrites(), func(w ackedWrite) string { return fmt.Sprint(w.id) })
		present := s.runSQL(t, primary, "SELECT count(*) FROM orders WHERE id IN ("+strings.Join(ids, ",")+")")
		must.Equal(t, present, fmt.Sprint(len(ids)), "as the number of rows of", c.name)
	}
}
