package probe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	// connectTimeout and statementTimeout are the timeouts that a careful client would set.
	connectTimeout   = time.Second
	statementTimeout = time.Second
)

// Schema is the SQL that creates the tables to which the probes write.
const Schema = `
CREATE TABLE IF NOT EXISTS probe_writes  (run bigint, id bigint, at timestamptz DEFAULT clock_timestamp(), PRIMARY KEY (run, id));
CREATE TABLE IF NOT EXISTS probe_writers (host text, at timestamptz DEFAULT clock_timestamp());`

// WriteProbe inserts numbered rows on the primary as an application would, and records which rows
// were acknowledged and when.
type WriteProbe struct {
	// Finder locates the primary at each new connection.
	Finder Finder
	// Dial opens the connections to PostgreSQL.
	Dial DialFunc
	// Port is PostgreSQL's TCP port.
	Port string
	// Interval is the time between two writes, e.g. 20 ms.
	Interval time.Duration
	// Log receives one JSON line for each change of node and for each new error. It may be nil.
	Log io.Writer

	runID           int64
	conn            *pgx.Conn
	node            string
	lastLoggedError string

	mu     sync.Mutex
	acked  []Ack
	failed []time.Time
}

// Ack is one acknowledged row.
type Ack struct {
	ID   int64
	Node string
	At   time.Time // At is the time at which the acknowledgment arrived.
}

// Run inserts a row every Interval until ctx is canceled, and then returns nil. After a failed
// write, it finds the primary again and reconnects.
func (w *WriteProbe) Run(ctx context.Context) error {
	w.runID = time.Now().UnixNano()
	tick := time.NewTicker(w.Interval)
	defer tick.Stop()
	defer w.disconnect()
	for id := int64(1); ; id++ {
		if err := w.insertRow(ctx, id); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			w.mu.Lock()
			w.failed = append(w.failed, time.Now())
			w.mu.Unlock()
			w.logError(err)
			w.disconnect()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// insertRow inserts one row, and connects first if necessary. A row whose acknowledgment did not
// arrive may still exist, so its ID is never reused.
func (w *WriteProbe) insertRow(ctx context.Context, id int64) error {
	if w.conn == nil {
		conn, node, err := w.connectToPrimary(ctx)
		if err != nil {
			return err
		}
		w.conn = conn
		w.node = node
	}
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	if _, err := w.conn.Exec(ctx, "INSERT INTO probe_writes (run, id) VALUES ($1, $2)", w.runID, id); err != nil {
		return err
	}
	ack := Ack{ID: id, Node: w.node, At: time.Now()}
	w.mu.Lock()
	changed := len(w.acked) == 0 || w.acked[len(w.acked)-1].Node != ack.Node
	w.acked = append(w.acked, ack)
	w.mu.Unlock()
	if changed {
		w.logJSON(map[string]any{"at": ack.At, "event": "node", "node": ack.Node, "id": id})
	}
	w.lastLoggedError = ""
	return nil
}

// connectToPrimary returns a connection to the first host from the Finder that is not in recovery,
// and that host's address.
func (w *WriteProbe) connectToPrimary(ctx context.Context) (*pgx.Conn, string, error) {
	nodes, err := w.Finder.Find(ctx)
	if err != nil {
		return nil, "", err
	}
	var errs []error
	for _, node := range nodes {
		conn, err := connectIfPrimary(ctx, w.Dial, node, w.Port)
		if err == nil {
			return conn, node, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", node, err))
	}
	return nil, "", errors.Join(errs...)
}

// errRecovery means that a host is running, but is not the primary.
var errRecovery = errors.New("in recovery")

// connectIfPrimary connects to the node, and returns errRecovery if the node is a standby.
func connectIfPrimary(ctx context.Context, dial DialFunc, node, port string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := connectNode(ctx, dial, node, port, statementTimeout)
	if err != nil {
		return nil, err
	}
	if err := checkPrimary(ctx, conn); err != nil {
		return nil, errors.Join(err, closeNow(conn))
	}
	return conn, nil
}

// connectNode connects to a host's PostgreSQL, regardless of its role. If node is a path, it is the
// directory of a Unix socket. The server cancels a statement after the timeout.
func connectNode(ctx context.Context, dial DialFunc, node, port string, timeout time.Duration) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("host=" + node + " port=" + port +
		" user=postgres dbname=postgres sslmode=disable application_name=probe statement_timeout=" +
		fmt.Sprint(timeout.Milliseconds()))
	if err != nil {
		return nil, err
	}
	// The simple protocol needs one round trip, and has no cache to invalidate.
	config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	if dial != nil {
		config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			return dial(ctx, network, address)
		}
	}
	return pgx.ConnectConfig(ctx, config)
}

// checkPrimary returns errRecovery if the server is a standby.
func checkPrimary(ctx context.Context, conn *pgx.Conn) error {
	var recovery bool
	if err := conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&recovery); err != nil {
		return err
	}
	if recovery {
		return errRecovery
	}
	return nil
}

// closeNow closes the connection without waiting for the server, which may be down.
func closeNow(conn *pgx.Conn) error {
	return conn.PgConn().Conn().Close()
}

func (w *WriteProbe) disconnect() {
	if w.conn != nil {
		_ = closeNow(w.conn) // The reason for disconnecting has already been reported.
		w.conn = nil
	}
}

// logError logs an error, unless it repeats the previous one.
func (w *WriteProbe) logError(err error) {
	if text := err.Error(); text != w.lastLoggedError {
		w.lastLoggedError = text
		w.logJSON(map[string]any{"at": time.Now(), "event": "error", "node": w.node, "error": text})
	}
}

// logJSON writes v to the log as one line of JSON, if there is a log.
func (w *WriteProbe) logJSON(v any) {
	if w.Log == nil {
		return
	}
	b, err := json.Marshal(v)
	if err == nil {
		_, _ = w.Log.Write(append(b, '\n')) // A lost log line is not a failure of the cluster.
	}
}

// Acked returns the rows acknowledged so far, oldest first.
func (w *WriteProbe) Acked() []Ack {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acked)
}

// FailedBetween reports whether a write attempt failed between from and to, inclusive. This
// distinguishes a cluster that refuses writes from one that is slow.
func (w *WriteProbe) FailedBetween(from, to time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.failed, func(at time.Time) bool { return !at.Before(from) && !at.After(to) })
}

// LostRows queries the current primary for the rows of this run, and returns the IDs of the
// acknowledged rows that it does not have. Call it after Run has returned.
func (w *WriteProbe) LostRows(ctx context.Context) ([]int64, error) {
	conn, _, err := w.connectToPrimary(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = closeNow(conn) }()
	rows, err := conn.Query(ctx, "SELECT id FROM probe_writes WHERE run = $1", w.runID)
	if err != nil {
		return nil, err
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if err != nil {
		return nil, err
	}
	return findMissingIDs(w.Acked(), ids), nil
}

// findMissingIDs returns the IDs of the acknowledged rows that are not in present.
func findMissingIDs(acked []Ack, present []int64) []int64 {
	has := make(map[int64]bool, len(present))
	for _, id := range present {
		has[id] = true
	}
	var lost []int64
	for _, a := range acked {
		if !has[a.ID] {
			lost = append(lost, a.ID)
		}
	}
	return lost
}
