package raftlog

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
)

// TestFindHighestSyncedIndex checks that findHighestSyncedIndex finds a record at any offset,
// including across the blocks that it reads, and ignores damaged records.
func TestFindHighestSyncedIndex(t *testing.T) {
	l := must.Get(encodeRecord(&raft.Log{Index: 9, Data: bytes.Repeat([]byte("x"), 500)}, 7))(t)
	const size = 200 << 10
	for _, at := range []int{
		0, 1, 64<<10 - 600, 64<<10 - 3, 64<<10 - 2, 64<<10 - 1, 64 << 10, 100_000, size - len(l.Data),
	} {
		file := make([]byte, size)
		copy(file[at:], l.Data)
		if got, err := findHighestSyncedIndex(bytes.NewReader(file), 0, size); err != nil || got != 7 {
			t.Errorf("at %d: %d, %v", at, got, err)
		}
		file[at+len(l.Data)/2] ^= 1
		if got, err := findHighestSyncedIndex(bytes.NewReader(file), 0, size); err != nil || got != 0 {
			t.Errorf("damaged, at %d: %d, %v", at, got, err)
		}
	}
	file := make([]byte, size)
	copy(file[size-len(l.Data)+1:], l.Data) // The record is truncated.
	if got, err := findHighestSyncedIndex(bytes.NewReader(file), 0, size); err != nil || got != 0 {
		t.Errorf("cut short: %d, %v", got, err)
	}
}

// FuzzRecord checks that decoding arbitrary bytes never panics, and never yields an entry with the
// wrong index.
func FuzzRecord(f *testing.F) {
	l := must.Get(encodeRecord(&raft.Log{Index: 3, Term: 2, Data: []byte("data"), Extensions: []byte("more")}, 2))(f)
	f.Add(l.Data)
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var got raft.Log
		if err := decodeRecord(&raft.Log{Index: 3, Data: raw}, &got); err == nil && got.Index != 3 {
			t.Errorf("entry %d was accepted as entry 3", got.Index)
		}
		if _, err := findHighestSyncedIndex(bytes.NewReader(raw), 0, int64(len(raw))); err != nil {
			t.Error(err)
		}
	})
}
