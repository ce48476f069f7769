package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// checkAndRepairTail inspects the last segment before raft-wal opens the log. It returns an error
// if the segment has lost entries that were synced. It can tell, because every record (a stored
// entry) carries a synced index, up to which the log was on disk when the record was written.
//
// It also completes a segment rotation that a crash interrupted. If the last segment is sealed
// (full) but has no successor yet, raft-wal v0.4.2 opens it and then refuses every write. The same
// happens if the write that should have sealed the segment was torn.
func checkAndRepairTail(dir string) (err error) {
	meta := &metadb.BoltMetaDB{}
	state, err := meta.Load(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, meta.Close()) }()
	if len(state.Segments) == 0 {
		return nil
	}
	tail := &state.Segments[len(state.Segments)-1]
	// If the metadata already records the segment as sealed, raft-wal creates the next one itself.
	if !tail.SealTime.IsZero() {
		return nil
	}
	path := filepath.Join(dir, segment.FileName(*tail))
	tailWriter, err := segment.NewFiler(dir, walfs.New()).RecoverTail(*tail)
	if errors.Is(err, fs.ErrNotExist) {
		// The process crashed between writing the metadata and creating the file. raft-wal creates
		// the file.
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tailWriter.Close()) }()
	// An empty segment reports index 0. The log then ends with the previous segment.
	last := max(tailWriter.LastIndex(), tail.BaseIndex-1)
	// raft-wal treats damage in the last segment as a torn write, and would drop everything after
	// the damage. A later record with a higher synced index proves that the dropped entries had
	// been acknowledged.
	if syncedIndex, err := findHighestSyncedIndexInFile(path); err != nil {
		return err
	} else if syncedIndex > last {
		return fmt.Errorf("entries are missing. The log ends at entry %d, but entries up to %d were written",
			last, syncedIndex)
	}
	sealed, _, err := tailWriter.Sealed()
	if err != nil || !sealed {
		return err
	}
	if tailWriter.LastIndex() == 0 {
		return os.Remove(path) // No entry in the segment was ever acknowledged.
	}
	writer, ok := tailWriter.(*segment.Writer)
	if !ok {
		return fmt.Errorf("internal error: unexpected segment writer type %T. Report this as a bug", tailWriter)
	}
	if tail.IndexStart, err = writeIndex(path, *tail, writer); err != nil {
		return err
	}
	// Complete the rotation as raft-wal would have done. The index is already synced, and the list
	// of segments changes in one transaction.
	tail.MaxIndex = last
	tail.SealTime = time.Now()
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		Codec: tail.Codec, CreateTime: time.Now(), SizeLimit: tail.SizeLimit,
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}

// findHighestSyncedIndexInFile returns the highest index that any intact record in a segment file
// states to have been on disk. It scans the whole file, including the part after the position that
// raft-wal regards as the end.
func findHighestSyncedIndexInFile(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return findHighestSyncedIndex(f, 0, stat.Size())
}

// writeIndex appends the offsets of all committed entries to a segment file, after any remains of a
// torn write, and syncs the file. It returns the position at which the offsets start.
func writeIndex(path string, info types.SegmentInfo, w *segment.Writer) (uint64, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		return 0, err
	}
	// raft-wal expects four bytes for each entry, starting with the first entry of the segment.
	var index []byte
	for i := info.BaseIndex; i <= w.LastIndex(); i++ {
		offset := uint32(0) // The offset of a deleted entry is never read.
		if i >= info.MinIndex {
			if offset, err = w.OffsetForFrame(i); err != nil {
				return 0, err
			}
		}
		index = binary.LittleEndian.AppendUint32(index, offset)
	}
	start := stat.Size()
	if _, err := f.WriteAt(index, start); err != nil {
		return 0, err
	}
	return uint64(start), f.Sync()
}
