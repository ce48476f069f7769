package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// A record wraps one Raft log entry with a checksum. It is passed to raft-wal as the data of an
// entry with the same index. A custom codec would be the natural place for this, but raft-wal
// v0.4.2 cannot open a log that was written with one. The layout is, in little endian:
//
//	magic[4] crc[4] size[4] synced[8] entry…
//
// crc is the CRC-32C of all bytes that follow it. size is the length of the whole record. entry
// uses raft-wal's own encoding. synced is the index up to which all entries were on disk before
// this record was written. If a log ends before the synced index of any intact record, acknowledged
// entries have been lost.
const (
	magic      = "\xc3QL1"
	headerSize = 20
)

var (
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	binaryV1     wal.BinaryCodec
	errBadRecord = errors.New("the Raft log record has a wrong checksum")
)

// encodeRecord returns a log entry with the index of l, whose data is the record for l. synced is
// the index up to which the log is already on disk.
func encodeRecord(l *raft.Log, synced uint64) (*raft.Log, error) {
	var b bytes.Buffer
	b.Grow(headerSize + len(l.Data) + len(l.Extensions) + 64)
	b.Write(make([]byte, headerSize))
	if err := binaryV1.Encode(l, &b); err != nil {
		return nil, err
	}
	rec := b.Bytes()
	copy(rec, magic)
	binary.LittleEndian.PutUint32(rec[8:], uint32(len(rec)))
	binary.LittleEndian.PutUint64(rec[12:], synced)
	binary.LittleEndian.PutUint32(rec[4:], crc32.Checksum(rec[8:], castagnoli))
	return &raft.Log{Index: l.Index, Data: rec}, nil
}

// decodeRecord reverses encodeRecord and stores the original entry in l. It returns errBadRecord if
// the record is damaged or belongs to another index.
func decodeRecord(record, l *raft.Log) error {
	rec, _, ok := parseRecord(record.Data)
	if !ok || len(rec) != len(record.Data) {
		return errBadRecord
	}
	if err := binaryV1.Decode(rec[headerSize:], l); err != nil {
		return err
	}
	// An intact record can be at the wrong index if the disk misdirected a write.
	if l.Index != record.Index {
		return errBadRecord
	}
	return nil
}

// parseRecord returns the record at the start of b and its synced index. ok is false if b does not
// start with a complete record that has a valid checksum.
func parseRecord(b []byte) (rec []byte, synced uint64, ok bool) {
	if len(b) < headerSize || string(b[:4]) != magic {
		return nil, 0, false
	}
	size := binary.LittleEndian.Uint32(b[8:])
	if size < headerSize || uint64(size) > uint64(len(b)) {
		return nil, 0, false
	}
	rec = b[:size]
	if crc32.Checksum(rec[8:], castagnoli) != binary.LittleEndian.Uint32(rec[4:]) {
		return nil, 0, false
	}
	return rec, binary.LittleEndian.Uint64(rec[12:]), true
}

// findHighestSyncedIndex returns the highest synced index in any intact record of a segment, or 0
// if there is no such record. It searches from the offset from up to size. It reads in small blocks
// to keep memory use low, since most of a segment is empty.
func findHighestSyncedIndex(r io.ReaderAt, from, size int64) (uint64, error) {
	var highest uint64
	buf := make([]byte, 64<<10)
	for from < size {
		n, err := r.ReadAt(buf, from)
		if n == 0 && err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		i := bytes.Index(buf[:n], []byte(magic))
		if i < 0 {
			from += int64(max(n-len(magic)+1, 1)) // The magic may span the end of the block.
			continue
		}
		from += int64(i)
		// The frames of raft-wal cannot be followed past damage, so records are found by their
		// magic. A magic in the data of an entry counts only if it also has a valid checksum.
		synced, length, err := readRecordAt(r, from, size)
		if err != nil {
			return 0, err
		}
		highest = max(highest, synced)
		from += max(length, 1)
	}
	return highest, nil
}

// readRecordAt returns the synced index and the length of the record at an offset in a file of the
// given size. The length is 0 if there is no intact record at the offset.
func readRecordAt(r io.ReaderAt, offset, size int64) (synced uint64, length int64, err error) {
	header := make([]byte, headerSize)
	if offset+headerSize > size {
		return 0, 0, nil
	}
	if _, err := r.ReadAt(header, offset); err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, err
	}
	length = int64(binary.LittleEndian.Uint32(header[8:]))
	// Check the bounds before allocating, because the checksum has not verified the length yet.
	if length < headerSize || offset+length > size {
		return 0, 0, nil
	}
	record := make([]byte, length)
	if _, err := r.ReadAt(record, offset); err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, err
	}
	if _, synced, ok := parseRecord(record); ok {
		return synced, length, nil
	}
	return 0, 0, nil
}
