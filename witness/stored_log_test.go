package witness_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"os"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

const storedLogFile = "testdata/stored-log.json.gz"

// This is not -update, so that accepting new wording cannot hide a change of the state hash.
var updateFormat = flag.Bool("update-format", false, "accept a change of the stored format")

// storedLog is a Raft log with a snapshot from its middle, and the hash of its final state.
type storedLog struct {
	Log []struct {
		Index, Term uint64
		Command     json.RawMessage
	}
	After    int // After is the number of entries that the snapshot contains.
	Snapshot json.RawMessage
	Hash     string
}

// replayRange applies the entries l.Log[from:to] to s and returns the resulting state.
func (l *storedLog) replayRange(t *testing.T, s *witness.State, from, to int) *witness.State {
	for _, e := range l.Log[from:to] {
		cmd, stamp, err := witness.DecodeCommand(e.Command)
		must.NoError(t, err)
		s, _, _ = s.Apply(entry.Entry{Index: e.Index, Term: e.Term, Stamp: stamp, Cmd: cmd})
	}
	return s
}

// rewriteFile recomputes the snapshot and the hash with the current code, and saves them in
// storedLogFile.
func (l *storedLog) rewriteFile(t *testing.T) {
	l.Snapshot = memlog.Snapshot(t, l.replayRange(t, witness.New(), 0, l.After))
	l.Hash = l.replayRange(t, witness.New(), 0, len(l.Log)).Hash()
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	must.NoError(t, json.NewEncoder(w).Encode(l))
	must.NoError(t, w.Close())
	must.NoError(t, os.WriteFile(storedLogFile, packed.Bytes(), 0o644))
}

// Renaming something in the code must not change a snapshot field or a message code by
// accident. Until 1.0 is released, -update-format accepts a deliberate change of the format.
func TestStoredFormatIsUnchanged(t *testing.T) {
	var stored storedLog
	plain := must.Get(gzip.NewReader(bytes.NewReader(must.ReadFile(t, storedLogFile))))(t)
	must.NoError(t, json.NewDecoder(plain).Decode(&stored))
	if *updateFormat {
		stored.rewriteFile(t)
	}
	middle := must.Get(witness.Unmarshal(stored.Snapshot))(t)
	for from, s := range map[int]*witness.State{0: witness.New(), stored.After: middle} {
		must.Equal(t, stored.replayRange(t, s, from, len(stored.Log)).Hash(), stored.Hash, "from entry", from)
	}
}
