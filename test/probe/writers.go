package probe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// Target is one database host, which is reached through its Unix socket. The socket is a file, so a
// network failure cannot hide a primary that still accepts writes.
type Target struct {
	Name string
	// SocketDir is the directory of PostgreSQL's Unix socket.
	SocketDir string
	Port      string
}

// AcceptedWrite is one write that a host accepted. It was committed at some instant
// between Start and End.
type AcceptedWrite struct {
	Host       string
	Start, End time.Time
	// Series is the number of the host's uninterrupted series of accepted writes to which this
	// write belongs.
	Series int
	// Timeline is the PostgreSQL timeline of the write.
	Timeline int64
}

// SplitBrainProbe tries to write on all hosts continuously. Pass its accepted writes to [Conflicts]
// to detect two simultaneous primaries.
type SplitBrainProbe struct {
	Targets []Target
	// Interval is the time between two attempts on one host, e.g. 20 ms.
	Interval time.Duration
	// Timeout limits one attempt. The default is one second.
	Timeout time.Duration

	mu       sync.Mutex
	accepted []AcceptedWrite
}

// Run tries to write on every host, each in its own goroutine, until ctx is canceled. It then
// returns nil.
func (w *SplitBrainProbe) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, target := range w.Targets {
		group.Go(func() { w.probeTarget(ctx, target) })
	}
	group.Wait()
	return nil
}

// Accepted returns the writes that were accepted so far, sorted by their end time.
func (w *SplitBrainProbe) Accepted() []AcceptedWrite {
	w.mu.Lock()
	defer w.mu.Unlock()
	accepted := slices.Clone(w.accepted)
	slices.SortFunc(accepted, func(a, b AcceptedWrite) int { return a.End.Compare(b.End) })
	return accepted
}

// probeTarget tries to write on one host every Interval, and records the accepted writes. A failed
// attempt ends the current series.
func (w *SplitBrainProbe) probeTarget(ctx context.Context, target Target) {
	var conn *pgx.Conn
	disconnect := func() {
		if conn != nil {
			_ = closeNow(conn) // The connection has already failed, or is no longer needed.
			conn = nil
		}
	}
	defer disconnect()
	tick := time.NewTicker(w.Interval)
	defer tick.Stop()
	series, accepting := 0, false
	for ctx.Err() == nil {
		write, err := w.tryWrite(ctx, &conn, target, accepting)
		if err == nil {
			if !accepting {
				series++
				accepting = true
			}
			write.Series = series
			w.mu.Lock()
			w.accepted = append(w.accepted, write)
			w.mu.Unlock()
		} else {
			accepting = false
			if !errors.Is(err, errRecovery) {
				disconnect()
			}
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// tryWrite writes one row, and connects first if *conn is nil. Unless the host accepted the
// previous write, tryWrite first checks whether the host is in recovery, so that the host's log
// does not fill up with refused writes.
func (w *SplitBrainProbe) tryWrite(
	ctx context.Context, conn **pgx.Conn, target Target, accepting bool,
) (AcceptedWrite, error) {
	timeout := cmp.Or(w.Timeout, statementTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if *conn == nil {
		c, err := connectNode(ctx, nil, target.SocketDir, target.Port, timeout)
		if err != nil {
			return AcceptedWrite{}, err
		}
		*conn = c
	}
	if !accepting {
		if err := checkPrimary(ctx, *conn); err != nil {
			return AcceptedWrite{}, err
		}
	}
	write := AcceptedWrite{Host: target.Name, Start: time.Now()}
	err := (*conn).QueryRow(ctx, `INSERT INTO probe_writers (host) VALUES ($1)
		RETURNING ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::bigint`,
		target.Name).Scan(&write.Timeline)
	write.End = time.Now()
	return write, err
}
