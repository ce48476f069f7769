package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/witness/recovery/drain"
	"quorate/witness/recovery/postgres/wire"
)

// promptly bounds the wait for an answer that PgBouncer gives at once.
const promptly = 3 * time.Second

// login is the way into admin consoles.
type login struct {
	dial   drain.Dial
	config wire.Config
}

// console is a session at one. An order that is refused ends it.
type console struct {
	address string
	conn    *wire.Conn
}

// row is one line of a list, by the names of its columns: versions add some in the middle.
type row map[string]string

// read reads the settings of a login, and more.
func (l *login) read(faults *fencing.Faults, settings map[string]string, more fencing.Fields) {
	l.config = wire.Config{User: "quorate", Database: "pgbouncer"}
	var mode, ca, name string
	more["user"], more["password"], more["tls"], more["ca"], more["server_name"] = &l.config.User, &l.config.Password, &mode, &ca, &name
	faults.Read(settings, more)
	if strings.ContainsFunc(l.config.User+l.config.Password, func(r rune) bool { return r < ' ' || r > '~' }) {
		faults.Add("user and password may have printable ASCII only")
	}
	if err := l.config.Secure(mode, ca, name); err != nil {
		faults.Add("%w", err)
	}
}

func (l *login) connect(ctx context.Context, address string) (*console, error) {
	ctx, cancel := context.WithTimeout(ctx, promptly)
	defer cancel()
	raw, err := drain.Connect(ctx, l.dial, address)
	if err != nil {
		return nil, fmt.Errorf("%w; the witnesses must reach its listen_addr", err)
	}
	conn, err := wire.Open(ctx, raw, l.config)
	if refusal, ok := errors.AsType[*wire.Error](err); ok && !strings.Contains(refusal.Message, "no more connections") {
		return nil, drain.Refusal(fmt.Sprintf("%s may not log in: %s; see admin_users and auth_file there", l.config.User, refusal.Message))
	}
	if err != nil {
		return nil, err
	}
	return &console{address, conn}, nil
}

// once gives one order in a session of its own, and waits for the answer as long as ctx lasts.
func (l *login) once(ctx context.Context, address, order string) error {
	c, err := l.connect(ctx, address)
	if err != nil {
		return err
	}
	defer c.conn.Close()
	_, err = c.conn.Query(ctx, order)
	return err
}

func (c *console) ask(ctx context.Context, order string) (rows []row, err error) {
	ctx, cancel := context.WithTimeout(ctx, promptly)
	defer cancel()
	answer, err := c.conn.Query(ctx, order)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", order, err)
	}
	for _, values := range answer.Rows {
		r := row{}
		for i := range min(len(values), len(answer.Columns)) {
			r[answer.Columns[i]] = values[i]
		}
		rows = append(rows, r)
	}
	return rows, nil
}
