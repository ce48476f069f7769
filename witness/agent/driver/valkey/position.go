package valkey

import (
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
	maxHistories = 24 // A report may have 32.

	// writeTimeout is how long Status waits for its test write before it looks for the cause.
	writeTimeout = 500 * time.Millisecond
)

// mark is the value of the key in which the primary records its position. A server that starts from
// its append-only file has its keys, but not its replication ID and offset. The mark is restored
// with the keys, and is never ahead of them.
//
// Until a replica connects, the mark also lists the histories that the primary had before its
// promotion, because the witnesses may not know a later one.
type mark struct {
	By       string       `json:"by,omitempty"` // The member that wrote the mark.
	Position api.Position `json:"position"`
	// Synced means that the primary was syncing each write to its disk before replicating it.
	Synced bool `json:"synced,omitempty"`
}

var historyName = regexp.MustCompile(`^([0-9a-f]{40}|beyond-[0-9a-f]{8}|empty)$`)

// parseMark ignores a value that the witnesses would reject, because any client can write the key.
func parseMark(text []byte) mark {
	var m mark
	if err := json.Unmarshal(text, &m); err != nil || len(m.Position) > maxHistories+2 {
		return mark{}
	}
	for history := range m.Position {
		if !historyName.MatchString(history) {
			return mark{}
		}
	}
	return m
}

func (m mark) set() command {
	text, _ := json.Marshal(m) // Strings and numbers cannot fail.
	return command{"SET", PositionKey, text}
}

// setMark stores the reply to GET. A key of another type counts as missing, and is overwritten.
func (st *state) setMark(reply any) {
	text, _ := reply.([]byte)
	st.mark = parseMark(text)
	st.markErr, _ = reply.(error)
	if hasCode(reply, "WRONGTYPE") {
		st.markErr = nil
	}
}

// point is a place in a replication stream.
type point struct {
	history string // The replication ID.
	offset  uint64 // In bytes.
}

// live returns where the running server is. The offset is at least 1, so that an empty copy does
// not cover data that was never counted.
func (st state) live() point {
	return point{st.info["master_replid"], max(st.info.number("master_repl_offset"), 1)}
}

// previous returns where the server's current history began. The offset is 0 if that is unknown.
func (st state) previous() point {
	return point{st.info["master_replid2"], max(st.info.number("second_repl_offset"), 1) - 1}
}

// beyond names the writes that a restarted server may have after its mark. No other member has that
// history, so no other member appears to have all data of this one.
func (st state) beyond() string { return fmt.Sprintf("beyond-%.8s", st.run()) }

// hasLostData reports whether a replica is empty for another reason than a replicated FLUSHALL.
// A failed full synchronization deletes the keys and resets slave_repl_offset, but leaves
// master_repl_offset unchanged.
func (st state) hasLostData() bool {
	offset := st.info.number("slave_repl_offset")
	inStream := offset > 1 && offset == st.info.number("master_repl_offset")
	return st.isEmpty() && !st.isPrimary() && !inStream
}

// position returns what the server has applied, or nil while that is unknown. Commands that a paused
// replica has only received do not count, because it drops them when its link breaks.
func (st state) position() api.Position {
	switch {
	case st.isLoading():
		return nil
	case st.hasLostData():
		return api.Position{"empty": 0}
	case st.restored != nil:
		return maps.Clone(st.restored)
	case hasCode(st.markErr, "MASTERDOWN") && st.info.number("master_repl_offset") == 0:
		return nil
	}
	at := api.Position{}
	for history, offset := range st.mark.Position {
		if offset > 0 {
			at[history] = offset
		}
	}
	now := st.live()
	if st.isPrimary() || st.info.number("master_repl_offset") > 0 || len(at) == 0 {
		at[now.history] = max(at[now.history], now.offset)
	} else {
		at[st.beyond()] = 1
	}
	return at
}

// replicaPosition returns the position of a replica. After a manual REPLICAOF NO ONE, that includes
// the point at which the server left the primary's history. hasAllWrites is [driver.Status.HasAllWrites].
func (s *server) replicaPosition(st state) (at api.Position, hasAllWrites bool) {
	self := s.members().Self.Member
	s.mu.Lock()
	defer s.mu.Unlock()
	at = st.position()
	hasAllWrites = s.raiseAfterRestart(st, at, self)
	if from := st.previous(); at != nil && from.offset > 0 && st.live().history == s.strayHistory {
		at[from.history] = max(at[from.history], from.offset)
	}
	return at, hasAllWrites
}

// durablePosition returns the position that a primary will still know after a clean restart.
func (st state) durablePosition() api.Position {
	if st.hasAOF() && len(st.mark.Position) > 0 {
		return st.mark.Position
	}
	return st.position()
}

// nextMark returns the mark that a primary should have now, and whether it must replace the old one.
// A snapshot contains the offset, so without an append-only file only a change of histories matters.
func (st state) nextMark(member string) (next mark, changed bool) {
	next = mark{By: member, Position: st.position()}
	next.Synced = st.settings["appendfsync"] == "always" && st.settings["no-appendfsync-on-rewrite"] == "no"
	if member == "" {
		next.By = st.mark.By
	}
	if now := st.live(); st.hasOnlineReplica() || len(next.Position) > maxHistories {
		next.Position = api.Position{now.history: now.offset}
	}
	sameHistories := maps.EqualFunc(next.Position, st.mark.Position, func(_, _ uint64) bool { return true })
	return next, st.hasAOF() || !sameHistories
}

// testWrite writes the mark on a primary, and adds the reason to r if the server rejects the write.
// It returns an error only if the server is busy or does not answer.
func (s *server) testWrite(ctx context.Context, st *state, r *report) error {
	next, changed := st.nextMark(s.members().Self.Member)
	write := next.set()
	if !changed {
		// The server checks this like any other write, but does not count it towards the next snapshot.
		write = append(write, "NX")
	}
	reply, err := s.sendWrite(ctx, st.run(), write)
	switch {
	case errors.Is(err, driver.ErrRefused):
		r.warn("the agent cannot test whether the primary accepts writes: %v", err)
	case err != nil:
		return err
	case errorText(reply) == "":
		if reply != nil {
			st.mark = next
		}
	case hasCode(reply, "BUSY"), hasCode(reply, "LOADING"):
		return rejection(write, reply)
	case hasCode(reply, "READONLY"): // The server was demoted in the meantime.
	case hasCode(reply, "NOREPLICAS"):
		if !s.Synchronous {
			r.blockWrites("the primary rejects writes because of min-replicas-to-write. Too few replicas are connected. "+
				"Reconnect a replica, or set min-replicas-to-write to 0. The server replied: %v", reply)
		}
	case hasCode(reply, "OOM"):
		r.blockWrites("the primary rejects writes at its memory limit. A failover would not help, because replicas hold the same data. "+
			"Raise maxmemory or delete keys. The server replied: %v", reply)
	case isUnavailable(reply):
		r.warn("the agent cannot test whether the primary accepts writes: %v", explain(write, reply))
	case hasCode(reply, "MISCONF"):
		r.reject(cannotPersist, reply)
	default:
		r.reject("the primary rejects writes (%v)", reply)
	}
	return nil
}

// sendWrite returns the reply to a write. If the write is late although the server answers on the
// control connection, writes are paused. A write that is merely slow delays both connections.
func (s *server) sendWrite(ctx context.Context, run string, write command) (reply any, err error) {
	for range 2 {
		brief, cancel := context.WithTimeout(ctx, writeTimeout)
		replies, err := s.writer.query(brief, run, write)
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
	_, _ = s.writer.query(ctx, anyRun, command{"PING"}) // The next Status tries again.
}
