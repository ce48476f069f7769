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

// If a majority of the witnesses was rolled back unnoticed, they have lost committed entries that
// this witness still has. Raft v1.8.0 would let a new leader remove those entries from the log,
// while the state that includes them continues as if nothing had happened.
//
// To detect that, the log tracks its commit index across restarts, by saving it with each write and
// at a graceful shutdown. Raft's RestoreCommittedLogs option can also keep the index, but Raft then
// applies all entries before it starts, and has buffer space for only some of them.

var errLostEntries = errors.New("this witness is stopping, because the other witnesses have lost committed Raft log " +
	"entries. Those witnesses may have been restored from snapshots. This witness saved the lost changes in " +
	"lost-*.jsonl in its data directory. Restart it, so that it discards those changes too and rejoins the others. " +
	"Then read the file, and redo the changes that you still need")

// withCommitIndex returns the entries of one write, with the current commit index stored in the
// Extensions field of the last entry.
func (l *watchedLog) withCommitIndex(es []*raft.Log) []*raft.Log {
	if len(es) == 0 {
		return es
	}
	// The entry is copied, because Raft keeps the original and sends it to other witnesses.
	last := *es[len(es)-1]
	last.Extensions = binary.AppendUvarint(nil, l.commitIndex.Load())
	return append(append(make([]*raft.Log, 0, len(es)), es[:len(es)-1]...), &last)
}

// GetLog implements raft.LogStore. It strips the stored commit index, and replaces an entry that an
// operator has skipped.
func (l *watchedLog) GetLog(index uint64, e *raft.Log) error {
	err := l.LogStore.GetLog(index, e)
	// The stored commit index is local to this disk, and must not be replicated.
	e.Extensions = nil
	if err != nil {
		return err
	}
	return l.replaceIfSkipped(e)
}

// loadCommitIndex restores the commit index that was stored with the last entry of the log.
func (l *watchedLog) loadCommitIndex() error {
	last, err := l.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	var e raft.Log
	if err := l.LogStore.GetLog(last, &e); err != nil {
		return err
	}
	if known, n := binary.Uvarint(e.Extensions); n > 0 {
		l.commitIndex.Store(min(known, last))
	}
	return nil
}

// advanceCommitIndex records that the log is committed up to index. It never lowers the commit
// index.
func (l *watchedLog) advanceCommitIndex(index uint64) {
	if index > l.commitIndex.Load() { // Only one goroutine writes at a time.
		l.commitIndex.Store(index)
	}
}

// lastCommittedInTruncation checks whether deleting the entries from first to last would cut
// committed entries off the end of the log. It returns the highest such index, or 0 if there is
// none or the log cannot be read.
//
// It is normal for a follower to drop a conflicting suffix (Raft thesis 3.5). Leader completeness
// (3.6) guarantees that the suffix has no committed entry, but only if no disk was rolled back.
func (l *watchedLog) lastCommittedInTruncation(first, last uint64) uint64 {
	commitIndex := l.commitIndex.Load()
	head, err := l.FirstIndex()
	end, eerr := l.LastIndex()
	if err != nil || eerr != nil {
		return 0
	}
	// Entries that are removed from the start of the log are covered by a snapshot.
	isSuffix := first > head && last >= end
	if !isSuffix || first > commitIndex {
		return 0
	}
	return min(commitIndex, end)
}

// saveLostEntries is called when a leader wants to remove the committed entries from first to
// commitIndex. It writes all commands from first on to a file for the operator, and stops this
// node, because its state includes them. It always returns an error, so that the entries are not
// removed.
func (n *Node) saveLostEntries(first, commitIndex uint64) error {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	if record.Rollback != nil && record.Rollback.SavedEntriesFile != "" {
		return errLostEntries // The entries are already saved. Raft retries until it is stopped.
	}
	// The whole rest of the log is saved, because entries after the known commit index may have
	// been committed too.
	last, err := n.stores.log.LastIndex()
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
		return fmt.Errorf("cannot save a copy of Raft log entries %d to %d, which the other witnesses have lost. "+
			"Cause: %w",
			first, last, err)
	}
	// The record is Resolved from the start, because this witness has forgotten nothing and need
	// not query its peers. restoreCommitIndex reads it at the next start.
	record.startRollback(&rollback{
		ExpectedIndex:    commitIndex,
		FoundIndex:       first - 1,
		FirstLostIndex:   first,
		Resolved:         true,
		SavedEntriesFile: path,
	})
	n.opts.Log.Error(record.Rollback.formatEvent(n.opts.Name))
	if err := record.save(); err != nil {
		return err
	}
	n.guard.signalFatal(errLostEntries)
	return errLostEntries
}

// restoreCommitIndex passes the saved commit index to the log at startup. If the previous process
// saved entries that the other witnesses have lost, it lowers the commit index to below them, so
// that the witness can follow the leader again. It returns an error if a snapshot includes those
// entries.
func (m *bootRecord) restoreCommitIndex(st *stores) error {
	incident := m.Rollback
	st.log.advanceCommitIndex(m.CommitIndex)
	if incident == nil || incident.SavedEntriesFile == "" {
		return nil
	}
	// The entries are saved in their file, so this time the leader may remove them. They cannot be
	// removed from a snapshot.
	st.log.commitIndex.Store(min(st.log.commitIndex.Load(), incident.FoundIndex))
	m.CommitIndex = 0
	if snaps, err := st.snaps.List(); err == nil && len(snaps) > 0 && snaps[0].Index >= incident.FirstLostIndex {
		return fmt.Errorf("this witness cannot start, because its data no longer matches the other witnesses. They "+
			"have lost Raft log entries that this witness still has. Entries %d to %d are saved in %s. "+
			"Copy that file to a safe place. Then remove this witness from the witness cluster, "+
			"empty its data directory, and join it under a new name",
			incident.FirstLostIndex, incident.ExpectedIndex, incident.SavedEntriesFile)
	}
	return nil
}
