package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/atomicfile"
)

// When a majority went back and nobody noticed, the others have lost entries that this
// witness has and that had been confirmed. Raft v1.8.0 lets a new leader remove them, and
// the state that has them goes on as if nothing had happened. So the log knows up to where
// it was confirmed, also after a restart: each write, and an orderly end, keep that. (Raft
// can do that by RestoreCommittedLogs; but then it applies all of it before it runs, and
// has room for a part only.)

var errLostEntries = errors.New("this witness is stopping, because the other witnesses have lost committed Raft log entries. " +
	"It has saved those entries to a file in its data directory. After a restart, it continues without them")

// marked returns the entries of one write, the last one with how far the log is known to
// be confirmed.
func (l *watchedLog) marked(es []*raft.Log) []*raft.Log {
	if len(es) == 0 {
		return es
	}
	// A copy: Raft keeps the entry, and sends it to others.
	last := *es[len(es)-1]
	last.Extensions = binary.AppendUvarint(nil, l.confirmed.Load())
	return append(append(make([]*raft.Log, 0, len(es)), es[:len(es)-1]...), &last)
}

// GetLog implements raft.LogStore.
func (l *watchedLog) GetLog(index uint64, e *raft.Log) error {
	err := l.LogStore.GetLog(index, e)
	// The mark is of this disk, and must not be replicated.
	e.Extensions = nil
	if err != nil {
		return err
	}
	return l.replaceIfSkipped(e)
}

// loadConfirmed reads how far the log was confirmed when it was last written.
func (l *watchedLog) loadConfirmed() error {
	last, err := l.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	var e raft.Log
	if err := l.LogStore.GetLog(last, &e); err != nil {
		return err
	}
	if known, n := binary.Uvarint(e.Extensions); n > 0 {
		l.confirmed.Store(min(known, last))
	}
	return nil
}

// confirm notes that an entry was applied, so that it had been confirmed.
func (l *watchedLog) confirm(index uint64) {
	if index > l.confirmed.Load() { // of one goroutine
		l.confirmed.Store(index)
	}
}

// loses returns the last of the confirmed entries that would be removed from the end of
// the log, or 0.
//
// A follower drops a conflicting suffix as a matter of course (thesis 3.5). That a
// committed entry is among it is what leader completeness (3.6) rules out, as long as all
// disks remember.
func (l *watchedLog) loses(first, last uint64) uint64 {
	confirmed := l.confirmed.Load()
	head, err := l.FirstIndex()
	end, eerr := l.LastIndex()
	if err != nil || eerr != nil || first > confirmed || first <= head || last < end {
		return 0 // what is removed from its beginning is in a snapshot
	}
	return min(confirmed, end)
}

// keepLost writes confirmed entries that the others have lost into a file, for people, and
// ends this node: its state has them.
func (n *Node) keepLost(first, confirmed uint64) error {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	m := n.guard.record
	if m.Rollback != nil && m.Rollback.SavedEntriesFile != "" {
		return errLostEntries // Raft tries again until it is stopped
	}
	last, err := n.stores.log.LastIndex() // behind what is known to be confirmed there may be more that was
	if err != nil {
		return err
	}
	var out bytes.Buffer
	for i := first; i <= last; i++ {
		var e raft.Log
		if err := n.stores.log.GetLog(i, &e); err != nil {
			return err
		}
		if e.Type == raft.LogCommand {
			fmt.Fprintf(&out, "%s\n", bytes.TrimSpace(e.Data))
		}
	}
	path := filepath.Join(n.opts.DataDir, fmt.Sprintf("lost-%d-%d.jsonl", first, last))
	if err := atomicfile.Write(path, out.Bytes(), 0o600); err != nil {
		return fmt.Errorf("cannot save Raft log entries %d to %d, which the other witnesses have lost: %w", first, last, err)
	}
	m.note(&rollback{ExpectedIndex: confirmed, FoundIndex: first - 1, FirstLostIndex: first, Resolved: true, SavedEntriesFile: path})
	n.opts.Log.Error(m.Rollback.text(n.opts.Name))
	if err := m.save(); err != nil {
		return err
	}
	n.guard.end(errLostEntries)
	return errLostEntries
}

// mayFollow tells the log how far it was confirmed, and lets a witness that has kept what
// the others lost start again.
func (m *bootRecord) mayFollow(st *stores) error {
	r := m.Rollback
	st.log.confirm(m.CommitIndex)
	if r == nil || r.SavedEntriesFile == "" {
		return nil
	}
	// The entries are in their file, so this time the leader may remove them. A snapshot
	// cannot be cut like that.
	st.log.confirmed.Store(min(st.log.confirmed.Load(), r.FoundIndex))
	m.CommitIndex = 0
	if snaps, err := st.snaps.List(); err == nil && len(snaps) > 0 && snaps[0].Index >= r.FirstLostIndex {
		return fmt.Errorf("this witness cannot start, because the other witnesses have lost Raft log entries. "+
			"Its Raft snapshot still contains those entries, so its state differs from theirs. "+
			"Entries %d to %d are saved in %s. "+
			"Remove this witness from the witness cluster, empty its data directory, and join it under a new name", r.FirstLostIndex, r.ExpectedIndex, r.SavedEntriesFile)
	}
	return nil
}
