package galera

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
)

const (
	checkInterval = 250 * time.Millisecond
	queryTimeout  = 3 * time.Second
	optionsMaxAge = 10 * time.Second
)

// loop is the state of [Node.RunTiebreak].
type loop struct {
	*Node
	voter
	log *slog.Logger

	conn       *sql.Conn // conn holds the agent's lock in the server, or is nil.
	file       values    // file has the options for the server's next start.
	fileReadAt time.Time
	received   uint64    // received counts the write sets that have reached the server.
	heardAt    time.Time // heardAt is the last sign that the other node responds.

	command       chan error // command is not nil while a start command runs.
	commandErr    error
	nextCommandAt time.Time
	recovered     observation // recovered is the last position that was read from a stopped server.
}

// RunTiebreak implements [driver.MultiPrimary].
func (n *Node) RunTiebreak(ctx context.Context, log *slog.Logger, report func(api.Component)) {
	go n.runProbes(ctx)
	go n.runCleanups(ctx, log)
	l := &loop{Node: n, log: log, heardAt: time.Now()}
	defer l.closeConn()
	var reported api.Component
	var lastErr error
	for ; ctx.Err() == nil; retry.Sleep(ctx, checkInterval) {
		n.mu.Lock()
		tiebreak, mayRepair, lastProbe := n.tiebreak, n.mayRepair, n.lastProbe
		n.mu.Unlock()
		seen := l.observeServer(ctx, lastProbe)
		next := l.nextReport(time.Now(), seen, tiebreak, lastProbe)
		err := l.applyOptions(ctx, seen, tiebreak)
		if err != nil {
			// Any other state could make the witnesses give the vote to the other member.
			next = api.Component{State: api.ComponentUnknown, Unsafe: next.Unsafe}
			seen.reason = err.Error()
		}
		n.mu.Lock()
		n.last = seen
		n.mu.Unlock()
		if next.State != reported.State {
			log.Info("the state of the Galera node has changed", "state", next.State, "detail", seen.reason)
		}
		if next != reported {
			reported = next
			report(next)
		}
		if next.State == api.ComponentInactive && mayRepair {
			err = l.repairServer(ctx, seen, tiebreak)
		}
		if err != nil && lastErr == nil {
			log.Warn("the agent cannot control the Galera node, and will try again", "err", err)
		}
		lastErr = err
	}
}

// runProbes repeats a read that completes only while the other node responds. Galera has no status
// variable that shows an unresponsive node before that node is removed.
func (n *Node) runProbes(ctx context.Context) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, checkInterval) {
		began := time.Now()
		if _, err := queryValues(ctx, n.synced, viewQuery); err == nil {
			n.mu.Lock()
			n.lastProbe = probe{began: began, ended: time.Now()}
			n.mu.Unlock()
		}
	}
}

// observeServer checks the server and its settings.
func (l *loop) observeServer(ctx context.Context, lastProbe probe) observation {
	if time.Since(l.fileReadAt) > optionsMaxAge {
		file, err := l.config.readOptionFiles(ctx)
		if err == nil {
			l.file = file
		} else if l.file == nil {
			return unknownBecause(err.Error())
		}
		l.fileReadAt = time.Now()
	}
	select {
	case l.commandErr = <-l.command:
		l.command = nil
		l.nextCommandAt = time.Now().Add(commandPause)
	default:
	}
	var seen observation
	began := time.Now()
	server, err := l.readServer(ctx)
	if err == nil {
		seen = interpretServer(server)
		l.commandErr = nil
	} else {
		seen = l.observeProcess(err)
	}
	unsafeAtStart := checkOptionFiles(l.file)
	seen.unsafe = append(seen.unsafe, unsafeAtStart...)
	seen.startsSafely = len(unsafeAtStart) == 0

	// A probe also waits for a backlog to be applied, so arriving write sets count as a response too.
	received := server.parseNumber("wsrep_received") + server.parseNumber("wsrep_local_recv_queue")
	if err == nil && (seen.state != api.ComponentPaired || received != l.received) {
		l.received = received
		l.heardAt = began
	}
	silence := min(began.Sub(l.heardAt), began.Sub(lastProbe.ended))
	if seen.state == api.ComponentPaired && silence > parsePeriod(configuredTimeout(l.file))/4 {
		seen.state = api.ComponentWaiting
	}
	return seen
}

// applyOptions changes the provider options of a running server to those that the vote calls for.
// It leaves a server with unsafe settings unchanged, unless that server has a vote to return.
func (l *loop) applyOptions(ctx context.Context, seen observation, tiebreak api.Tiebreak) error {
	if seen.provider == nil || len(seen.unsafe) > 0 && tiebreak.Granted == "" {
		return nil
	}
	wanted := l.wantedOptions(seen, tiebreak, configuredTimeout(l.file))
	// The order matters, because a shorter timeout can end the wait at once.
	for _, name := range []string{ignoreSplitBrain, suspectTimeout} {
		have, want := seen.provider[name], wanted[name]
		if isOn(have) == isOn(want) && parsePeriod(have) == parsePeriod(want) {
			continue
		}
		if err := l.execLocked(ctx, "SET GLOBAL wsrep_provider_options = ?", name+"="+want); err != nil {
			return fmt.Errorf("the agent cannot set %s: %w", name, err)
		}
		l.log.Info("changed a Galera option", "option", name, "value", want)
	}
	return nil
}
