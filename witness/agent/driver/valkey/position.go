package valkey

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// PositionKey is the only key that the driver writes. It is in database 0.
const PositionKey = "quorate:position"

const (
	maxHistories = 24 // maxHistories limits the replication IDs in a mark. A status report may have 32.

	// writeTimeout is how long Status waits for its test write before it looks for the cause.
	writeTimeout = 500 * time.Millisecond
)

// positionMark, or mark for short, is the value of the key in which the primary records its
// position. A position maps each history (a replication ID) to an offset. A server that starts from
// its append-only file has its keys, but not its replication ID and offset. The mark is restored
// with the keys, and is never ahead of them.
//
// The mark also lists the primary's earlier histories until a replica has connected and the
// witnesses have recorded the current history. Until then, only the earlier ones can be compared.
type positionMark struct {
	By       string       `json:"by,omitempty"` // By is the member that wrote the mark.
	Position api.Position `json:"position"`
	// History is the replication ID in Position that continues all the others, or "" if unknown.
	History string `json:"history,omitempty"`
	// Synced means that the primary was syncing each write to its disk before replicating it.
	Synced bool `json:"synced,omitempty"`
}

var historyName = regexp.MustCompile(`^([0-9a-f]{40}|beyond-[0-9a-f]{8}|empty)$`)

// parseMark decodes the value of the position key. It returns an empty mark for a value that the
// witnesses would reject, because any client can write the key.
func parseMark(text []byte) positionMark {
	var m positionMark
	if err := json.Unmarshal(text, &m); err != nil || len(m.Position) > maxHistories+2 {
		return positionMark{}
	}
	for history := range m.Position {
		if !historyName.MatchString(history) {
			return positionMark{}
		}
	}
	return m
}

// minimalPosition returns the position without the histories that the mark's History continues.
func (m positionMark) minimalPosition() api.Position {
	if offset := m.Position[m.History]; offset > 0 {
		return api.Position{m.History: offset}
	}
	return m.Position
}

// setCommand returns the SET command that stores the mark.
func (m positionMark) setCommand() command {
	text, _ := json.Marshal(m) // Strings and numbers cannot fail.
	return command{"SET", PositionKey, text}
}

// setMark stores the reply to a GET of the position key in st. A key of another type counts as
// missing, and is overwritten later.
func (st *serverState) setMark(reply any) {
	text, _ := reply.([]byte)
	st.mark = parseMark(text)
	st.markErr, _ = reply.(error)
	if hasCode(reply, "WRONGTYPE") {
		st.markErr = nil
	}
}

// streamPoint is a place in a replication stream.
type streamPoint struct {
	history string // history is the replication ID.
	offset  uint64 // offset is in bytes.
}

// currentPoint returns the replication ID and offset of the running server. The offset is at least
// 1, so that an empty copy does not cover data that was never counted.
func (st serverState) currentPoint() streamPoint {
	return streamPoint{st.info["master_replid"], max(st.info.number("master_repl_offset"), 1)}
}

// previousHistoryEnd returns the server's previous replication ID, and the offset at which the
// current history branched from it. The offset is 0 if that is unknown.
func (st serverState) previousHistoryEnd() streamPoint {
	return streamPoint{st.info["master_replid2"], max(st.info.number("second_repl_offset"), 1) - 1}
}

// afterMarkHistory returns the name of a placeholder history, which stands for the writes that a
// restarted server may have after its mark. No other member has that history, so no other member
// appears to have all data of this one.
func (st serverState) afterMarkHistory() string { return fmt.Sprintf("beyond-%.8s", st.runID()) }

// hasLostData reports whether a replica is empty for another reason than a replicated FLUSHALL.
// A failed full synchronization deletes the keys and resets slave_repl_offset, but leaves
// master_repl_offset unchanged.
func (st serverState) hasLostData() bool {
	offset := st.info.number("slave_repl_offset")
	inStream := offset > 1 && offset == st.info.number("master_repl_offset")
	return st.isEmpty() && !st.isPrimary() && !inStream
}

// position returns the position of the data that the server has applied, or nil while that is
// unknown. It combines the mark with the current offset. Commands that a paused replica has only
// received do not count, because the replica drops them when its link breaks.
func (st serverState) position() api.Position {
	switch {
	case st.isLoading():
		return nil
	case st.hasLostData():
		return api.Position{"empty": 0}
	case st.restored != nil:
		// A checkpoint file has recorded the exact position of this restarted replica.
		return maps.Clone(st.restored.Position)
	case hasCode(st.markErr, "MASTERDOWN") && st.info.number("master_repl_offset") == 0:
		// A disconnected replica has refused to return the mark, and has no offset either.
		return nil
	}
	position := api.Position{}
	for history, offset := range st.mark.Position {
		if offset > 0 {
			position[history] = offset
		}
	}
	now := st.currentPoint()
	if st.isPrimary() || st.info.number("master_repl_offset") > 0 || len(position) == 0 {
		position[now.history] = max(position[now.history], now.offset)
	} else {
		// The replica has restarted without its offset, and may have more than its mark shows.
		position[st.afterMarkHistory()] = 1
	}
	return position
}

// currentHistory returns the replication ID that continues all other histories in the server's
// position, or "" if that is unknown. A server that has restarted without its offset has a new
// random ID, which is not part of its position.
func (st serverState) currentHistory(position api.Position) string {
	history := st.currentPoint().history
	if st.restored != nil {
		history = st.restored.History
	}
	if position[history] == 0 {
		return ""
	}
	return history
}

// replicaPosition returns the position that a replica reports. After a manual REPLICAOF NO ONE,
// that includes the point at which the server left the primary's history. hasAllWrites is true for
// a restarted former primary that has on disk every write that it replicated (see
// [driver.Status.HasAllWrites]).
func (s *server) replicaPosition(st serverState) (position api.Position, hasAllWrites bool) {
	self := s.clusterConfig().Self.Member
	s.mu.Lock()
	defer s.mu.Unlock()
	position = st.position()
	// A former primary that has restarted with all of its writes on disk has at least what its
	// replicas have, so its position is raised to theirs.
	hasAllWrites = s.raiseAfterRestart(st, position, self)
	wasPromotedManually := st.currentPoint().history == s.manualPromotionID
	if from := st.previousHistoryEnd(); position != nil && from.offset > 0 && wasPromotedManually {
		position[from.history] = max(position[from.history], from.offset)
	}
	return position, hasAllWrites
}

// durablePosition returns the position that a primary will still know after a clean restart.
func (st serverState) durablePosition() api.Position {
	if st.hasAOF() && len(st.mark.Position) > 0 {
		return st.mark.Position
	}
	return st.position()
}

// nextMark returns the mark that a primary should have now, and whether it must replace the old
// one. A snapshot contains the offset, so without an append-only file only a change of histories
// matters.
func (st serverState) nextMark(cluster driver.Cluster) (next positionMark, changed bool) {
	now := st.currentPoint()
	next = positionMark{By: cmp.Or(cluster.Self.Member, st.mark.By), Position: st.position(), History: now.history}
	next.Synced = st.settings["appendfsync"] == "always" && st.settings["no-appendfsync-on-rewrite"] == "no"
	isKnownToAll := st.hasOnlineReplica() && cluster.ReportedHistory == now.history
	if isKnownToAll || len(next.Position) > maxHistories {
		next.Position = api.Position{now.history: now.offset}
	}
	// The comparison ignores the offsets.
	sameHistories := maps.EqualFunc(next.Position, st.mark.Position, func(_, _ uint64) bool { return true })
	return next, st.hasAOF() || !sameHistories
}

// testWrite checks that a primary accepts writes by writing the mark, and updates st.mark. If the
// server rejects the write, it adds the reason to findings. It returns an error only if the server
// is busy or does not respond.
func (s *server) testWrite(ctx context.Context, st *serverState, findings *report) error {
	next, changed := st.nextMark(s.clusterConfig())
	write := next.setCommand()
	if !changed {
		// With NX, the server checks the command like any other write, but does not count it toward
		// the next snapshot.
		write = append(write, "NX")
	}
	reply, err := s.sendWrite(ctx, st.runID(), write)
	switch {
	case errors.Is(err, driver.ErrRefused):
		findings.addWarning("the agent cannot test whether the primary accepts writes. Details: %v", err)
	case err != nil:
		return err
	case errorText(reply) == "":
		if reply != nil {
			st.mark = next
		}
	case hasCode(reply, "BUSY"), hasCode(reply, "LOADING"):
		return replyError(write, reply)
	case hasCode(reply, "READONLY"): // The server was demoted in the meantime.
	case hasCode(reply, "NOREPLICAS"):
		if !s.Synchronous {
			findings.blockWrites("fewer replicas are connected than min-replicas-to-write requires. The primary "+
				"therefore rejects writes. Reconnect a replica, or set min-replicas-to-write to 0. The server "+
				"replied: %v", reply)
		}
	case hasCode(reply, "OOM"):
		findings.blockWrites("the primary rejects writes because it has reached its memory limit. A failover would "+
			"not help, because replicas hold the same data. Raise maxmemory or delete keys. The server replied: "+
			"%v", reply)
	case isUnavailable(reply):
		findings.addWarning("the agent cannot test whether the primary accepts writes. Details: %v",
			explainReply(write, reply))
	case hasCode(reply, "MISCONF"):
		findings.markIneligible(cannotPersist, reply)
	default:
		findings.markIneligible("the primary rejects writes. The server replied to the agent's test write: %v", reply)
	}
	return nil
}

// sendWrite sends a write on the writer connection and returns its reply. If the write times out
// twice although the server responds on the control connection, writes are paused, and the error
// wraps [driver.ErrBusy]. A write that is merely slow delays both connections.
func (s *server) sendWrite(ctx context.Context, runID string, write command) (reply any, err error) {
	for range 2 {
		brief, cancel := context.WithTimeout(ctx, writeTimeout)
		replies, err := s.writer.query(brief, runID, write)
		cancel()
		if err == nil {
			return replies[0], nil
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		if _, err := s.queryLocal(ctx, command{"PING"}); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w. Writes are paused by CLIENT PAUSE, FAILOVER or SHUTDOWN. "+
		"To end a pause, run CLIENT UNPAUSE", driver.ErrBusy)
}

// keepWriterOpen keeps the second connection of a replica open, so that it is available after a
// promotion even if clients then use up maxclients.
func (s *server) keepWriterOpen(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	_, _ = s.writer.query(ctx, anyRunID, command{"PING"}) // The next Status tries again.
}
