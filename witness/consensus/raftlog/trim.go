package raftlog

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// trimBlockSize is the unit in which the unused end of a segment is found and released.
const trimBlockSize = 16 << 10

// trimSealedSegment releases the unused space of the sealed segment that contains the given index.
//
// When the end of the log is deleted, raft-wal v0.4.2 seals the last segment and preallocates a new
// one (findings/raft-wal-truncation-keeps-space.sh). The sealed segment keeps its full size until
// its entries are compacted. On an idle witness, a few dozen elections could fill a small disk.
func trimSealedSegment(dir string, index uint64) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	// The name of a segment starts with its first index, so the names are sorted by that index.
	for _, file := range slices.Backward(files) {
		var first, id uint64
		if _, err := fmt.Sscanf(file.Name(), "%20d-%16x.wal", &first, &id); err == nil && first <= index {
			return trimTrailingZeros(filepath.Join(dir, file.Name()))
		}
	}
	return nil
}

// trimTrailingZeros shortens a segment file to its last block with data, plus one block. That block
// stays because the last frame or offset may itself end with zero bytes.
func trimTrailingZeros(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		return err
	}
	block, zeros := make([]byte, trimBlockSize), make([]byte, trimBlockSize)
	end := stat.Size()
	for ; end >= trimBlockSize; end -= trimBlockSize {
		if _, err := f.ReadAt(block, end-trimBlockSize); err != nil {
			return err
		}
		if !bytes.Equal(block, zeros) {
			break
		}
	}
	return f.Truncate(min(stat.Size(), end+trimBlockSize))
}
