//go:build integration

package drain

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
)

// sessionKind is one row of the table in docs/guides/connection-draining.md.
type sessionKind struct {
	label string
	// setUp creates the state of the session, and use depends on that state. name is unique.
	setUp, use func(ctx context.Context, conn *pgx.Conn, name string) error
}

// execSQL returns a step of a sessionKind that runs SQL, with NAME replaced by the session's name.
func execSQL(sql string) func(context.Context, *pgx.Conn, string) error {
	return func(ctx context.Context, conn *pgx.Conn, name string) error {
		_, err := conn.Exec(ctx, strings.ReplaceAll(sql, "NAME", name))
		return err
	}
}

// sessionKinds returns the rows of the table, in the order in which their sessions must be set up.
// The open transaction occupies a server connection of the transaction pool, so that the later
// sessions all use the same other server connection.
func (r *testEnv) sessionKinds(t *testing.T) []sessionKind {
	const write = "INSERT INTO sessions VALUES ('NAME')"
	receiveNotification := func(ctx context.Context, conn *pgx.Conn, name string) error {
		r.cluster.Exec(t, "NOTIFY "+name)
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := conn.WaitForNotification(ctx)
		return err
	}
	prepare := func(ctx context.Context, conn *pgx.Conn, name string) error {
		_, err := conn.PgConn().Prepare(ctx, name, "SELECT 1", nil)
		return err
	}
	executePrepared := func(ctx context.Context, conn *pgx.Conn, name string) error {
		return conn.PgConn().ExecPrepared(ctx, name, nil, nil, nil).Read().Err
	}
	return []sessionKind{
		{"`LISTEN`", execSQL("LISTEN NAME"), receiveNotification},
		{"Transaction that stays open", execSQL("BEGIN; " + write), execSQL("SELECT 1")},
		{"Idle session", execSQL(write), execSQL(write)},
		{"Statement prepared with `PREPARE`", execSQL("PREPARE NAME AS SELECT 1"), execSQL("EXECUTE NAME")},
		{"Named statement prepared by the driver", prepare, executePrepared},
	}
}

// clientSession is one cell of the table.
type clientSession struct {
	name string
	conn *pgx.Conn // conn is nil if the session does not work even without a switchover.
}

// describeResult uses a session after the switchover, and returns the text of its cell.
func (s clientSession) describeResult(t *testing.T, kind sessionKind) string {
	if s.conn == nil {
		return "Never works"
	}
	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
	defer cancel()
	err := kind.use(ctx, s.conn, s.name)
	t.Log(s.name, err)
	switch {
	case err == nil:
		return "Survives"
	case s.conn.Ping(ctx) != nil:
		return "Disconnected"
	}
	return "Lost, but the client stays connected"
}

// TestSessionsAcrossSwitchover observes what a switchover with draining does to client sessions, and
// compares the result with the table in the guide.
func TestSessionsAcrossSwitchover(t *testing.T) {
	r := newTestEnv(t)
	if !strings.Contains(r.app.Run(t, "pgbouncer", "--version"), "PgBouncer 1.1") {
		// The table applies without this feature, which is on by default since PgBouncer 1.24.
		r.runPgBouncerCommand(t, "SET max_prepared_statements = 0")
	}
	first, second := r.cluster.Members[0], r.cluster.Members[1]
	r.cluster.Exec(t, "CREATE TABLE sessions (name text)")
	connect := func(address, database string) *pgx.Conn {
		conn := must.Get(r.connectTo(t.Context(), address, database))(t)
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		return conn
	}
	switchOver := func(poolerSettings string) error {
		r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{FastFailover: "off", ExtraYAML: fmt.Sprintf(`endpoints:
- {name: pool, driver: pgbouncer, cluster: demo, settings: {address: %q, password: hush, database: "behind, session"%s}}
- {name: proxy, driver: haproxy, cluster: demo, settings: {address: %q, backend: slow}}`,
			r.appAddress(poolPort), poolerSettings, r.appAddress(9999))})
		r.WaitView(t, "full protection", isProtected)
		output, code := r.CtlWithInput(t, "", "switchover", "demo", "--by", "alice", "--reason", "test")
		return lab.ErrorUnless(code == 0, output)
	}

	// By default, a long transaction in a transaction pool cancels the switchover, and can commit.
	long := connect(r.appAddress(poolPort), "behind")
	must.Get(long.Exec(t.Context(), "BEGIN; INSERT INTO sessions VALUES ('long')"))(t)
	must.Contain(t, fmt.Sprint(switchOver("")), "1 transaction")
	must.Get(long.Exec(t.Context(), "COMMIT"))(t)
	must.Equal(t, lab.WaitValue(t, lab.DefaultTimeout, "a leader", r.cluster.Leader), first)

	paths := []struct{ address, database string }{
		{first.Host.IP() + ":5432", "postgres"},
		{r.appAddress(slowPort), "postgres"},
		{r.appAddress(poolPort), "session"},
		{r.appAddress(poolPort), "behind"},
	}
	kinds := r.sessionKinds(t)
	sessions := make([][]clientSession, len(kinds))
	var short *pgx.Conn
	for row, kind := range kinds {
		for column, path := range paths {
			s := clientSession{name: fmt.Sprintf("s%d_%d", row, column), conn: connect(path.address, path.database)}
			must.NoError(t, kind.setUp(t.Context(), s.conn, s.name))
			if err := kind.use(t.Context(), s.conn, s.name); err != nil {
				t.Log(s.name, "fails before the switchover:", err)
				s.conn = nil
			}
			sessions[row] = append(sessions[row], s)
		}
		if row == 0 {
			// PgBouncer closes an idle server connection that has received a notification. That must
			// not happen later, when the connection has the prepared statements.
			r.runPgBouncerCommand(t, "RECONNECT behind")
			short = connect(r.appAddress(poolPort), "behind")
			must.Get(short.Exec(t.Context(), "BEGIN; INSERT INTO sessions VALUES ('short')"))(t)
		}
	}

	// A transaction that ends within drain_timeout commits, and its client stays connected.
	switched := make(chan error, 1)
	go func() { switched <- switchOver(", on_drain_timeout: terminate") }()
	lab.WaitFor(t, lab.DefaultTimeout, "the pause", func() bool {
		if len(switched) > 0 {
			t.Fatal("the switchover ended before the pause was seen: ", <-switched)
		}
		return r.isPaused(t, "behind")
	})
	_, commitErr := short.Exec(t.Context(), "COMMIT")
	must.NoError(t, errors.Join(commitErr, <-switched))
	must.Equal(t, lab.WaitValue(t, lab.DefaultTimeout, "a leader", r.cluster.Leader), second)

	// The rows of the transactions that stayed open, whose names start with s1, must be missing.
	var committed string
	must.NoError(t, short.QueryRow(t.Context(),
		"SELECT string_agg(name, ' ' ORDER BY name) FROM sessions WHERE name NOT LIKE 's2%'").Scan(&committed))
	must.Equal(t, committed, "long short")

	var observed []string
	for row, kind := range kinds {
		cells := lab.Map(sessions[row], func(s clientSession) string { return s.describeResult(t, kind) })
		observed = append(observed, "| "+kind.label+" | "+strings.Join(cells, " | ")+" |")
	}
	expectSessionTable(t, observed)
}

// expectSessionTable fails the test unless the table in the guide has exactly the observed rows.
func expectSessionTable(t *testing.T, observed []string) {
	const header = "| Session | Direct | HAProxy | PgBouncer, session pooling | PgBouncer, transaction pooling |\n" +
		"|---|---|---|---|---|\n"
	_, rest, _ := strings.Cut(lab.ReadFile(t, lab.ModuleRoot(t), "docs/guides/connection-draining.md"), header)
	table, _, _ := strings.Cut(rest, "\n\n")
	if err := lab.CheckContains(table, observed...); err != nil || strings.Count(table, "\n")+1 != len(observed) {
		t.Errorf("the guide has the rows:\n%s\nbut the test observed:\n%s", table, strings.Join(observed, "\n"))
	}
}
