// Package pgclient runs simple queries on PostgreSQL and PgBouncer with pgconn. It adds what a
// witness needs: it works on a connection that the caller has opened, limits the size of a
// response, and never reveals a password to a server that has not been identified.
package pgclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorate/quorate/internal/textutil"
)

// maxResponse limits, in bytes, what a server can make a witness keep in memory.
const maxResponse = 1 << 20

// Conn is a session. Only one goroutine may use it at a time.
type Conn struct {
	raw      net.Conn
	pg       *pgconn.PgConn
	warnings []*Error
	closed   bool
}

// Error is an error or a warning of the server.
type Error struct {
	Severity string // Severity is a level such as ERROR, FATAL or WARNING.
	Code     string // Code is the SQLSTATE.
	Message  string
}

func (e *Error) Error() string { return fmt.Sprintf("%s (SQLSTATE %s)", e.Message, e.Code) }

// newError converts an error of pgconn. It truncates the texts and makes them valid UTF-8, because
// they come from the server.
func newError(e *pgconn.PgError) *Error {
	clean := func(text string) string { return textutil.TruncateDetail(textutil.ToValidUTF8([]byte(text))) }
	// Poolers send only the localized severity.
	return &Error{clean(cmp.Or(e.SeverityUnlocalized, e.Severity)), clean(e.Code), clean(e.Message)}
}

// endsSession reports whether the error is fatal or of SQLSTATE class 08, with which a pooler
// reports a lost server.
func (e *Error) endsSession() bool { return e.Severity != "ERROR" || strings.HasPrefix(e.Code, "08") }

// Result holds the rows and warnings that the statements of a query returned. NULL is "".
type Result struct {
	Columns  []string // Columns are those of the last statement that has any.
	Rows     [][]string
	Warnings []*Error
}

// IsClosed reports whether the session has ended, by Close or by any error other than the rejection
// of a statement.
func (c *Conn) IsClosed() bool { return c.closed }

// Close ends the session without waiting for the server.
func (c *Conn) Close() {
	if c.closed {
		return
	}
	c.closed = true
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
	defer cancel()
	_ = c.pg.Close(ctx) // The session ends in any case.
	_ = c.raw.Close()   // After an error, pgconn would keep the socket open for another 15 seconds.
}

// Query runs statements in one transaction. If it fails and the session is still open, nothing was
// committed. The error is an [*Error] if it comes from the server.
func (c *Conn) Query(ctx context.Context, sql string) (Result, error) {
	var result Result
	size := 0
	c.warnings = nil
	err := c.Scan(ctx, sql, func(columns, row []string) error {
		for _, value := range row {
			size += len(value) + 4 // Empty values take memory too.
		}
		size++
		if size > maxResponse {
			return errors.New("the server sent an unexpectedly large query result. " +
				"Check that the address belongs to the right PostgreSQL server")
		}
		result.Columns = columns
		result.Rows = append(result.Rows, row)
		return nil
	})
	result.Warnings = c.warnings
	return result, err
}

// Scan is like Query, but passes each row to visit and has no limit on their number. An error from
// visit ends the session.
func (c *Conn) Scan(ctx context.Context, sql string, visit func(columns, row []string) error) error {
	results := c.pg.Exec(ctx, sql)
	for results.NextResult() {
		if err := scanRows(results.ResultReader(), visit); err != nil {
			c.Close()
			return err
		}
	}
	err := translateError(ctx, results.Close(), c.raw)
	if rejection, ok := errors.AsType[*Error](err); err != nil && (!ok || rejection.endsSession()) {
		c.Close()
	}
	return err
}

// scanRows passes each row of one statement's result to visit, and returns the first error of
// visit.
func scanRows(rows *pgconn.ResultReader, visit func(columns, row []string) error) error {
	var columns []string
	for _, field := range rows.FieldDescriptions() {
		columns = append(columns, field.Name)
	}
	for rows.NextRow() {
		var row []string
		for _, value := range rows.Values() {
			row = append(row, string(value))
		}
		if err := visit(columns, row); err != nil {
			return err
		}
	}
	_, _ = rows.Close() // The reader of all results returns the same error.
	return nil
}

// recordNotice keeps a limited number of the server's warnings for the result of the current query.
func (c *Conn) recordNotice(_ *pgconn.PgConn, n *pgconn.Notice) {
	const maxWarnings = 16
	if e := newError((*pgconn.PgError)(n)); e.Severity == "WARNING" && len(c.warnings) < maxWarnings {
		c.warnings = append(c.warnings, e)
	}
}

// translateError replaces an error of pgconn with the server's own, or with a description of a
// timeout.
func translateError(ctx context.Context, err error, raw net.Conn) error {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return newError(e)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%s did not respond in time", raw.RemoteAddr())
	}
	return err
}

// Quote returns a string literal that is valid for any value of standard_conforming_strings.
func Quote(text string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`, "\x00", "").Replace(text) + "'"
}
