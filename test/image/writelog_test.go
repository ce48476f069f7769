//go:build integration

package image

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
)

// diskWrite is one write of a virtual machine to its disk. A flush has no data, and makes all
// earlier writes durable.
type diskWrite struct {
	offset int64
	data   []byte
	flush  bool
}

// readWrites parses the log of QEMU's blklogwrites driver. The log has the format of the kernel's
// dm-log-writes, which Documentation/admin-guide/device-mapper/log-writes.rst describes.
func readWrites(file string) ([]diskWrite, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const magic = 0x6a736677736872
	// These are the flags of a log entry.
	const (
		flushed = 1
		discard = 4
		mark    = 8
	)
	le := binary.LittleEndian
	header := make([]byte, 512)
	if _, err := io.ReadFull(f, header); err != nil || le.Uint64(header) != magic {
		return nil, errors.Join(errors.New("this is no log of writes"), err)
	}
	count, sectorSize := le.Uint64(header[16:]), int64(le.Uint32(header[24:]))
	out := make([]diskWrite, 0, count)
	for at := sectorSize; uint64(len(out)) < count; at += sectorSize {
		if _, err := f.ReadAt(header[:32], at); err != nil {
			return nil, fmt.Errorf("write %d of %d: %w", len(out), count, err)
		}
		kind := le.Uint64(header[16:])
		size := int64(le.Uint64(header[8:])) * sectorSize
		w := diskWrite{offset: int64(le.Uint64(header)) * sectorSize, flush: kind&flushed != 0}
		switch {
		case kind&mark != 0:
			return nil, errors.New("there is a mark in the log, which QEMU does not make")
		case kind&discard != 0:
			w.data = make([]byte, size) // The log contains no data for a discard.
		case size > 0:
			w.data = make([]byte, size)
			if _, err := f.ReadAt(w.data, at+sectorSize); err != nil {
				return nil, fmt.Errorf("write %d of %d: %w", len(out), count, err)
			}
			at += size
		}
		out = append(out, w)
	}
	return out, nil
}

// firstUnflushedIndex returns the index of the first write that a disk may still lose if the power
// is cut after n writes.
func firstUnflushedIndex(writes []diskWrite, n int) int {
	for n > 0 && !writes[n-1].flush {
		n--
	}
	return n
}
