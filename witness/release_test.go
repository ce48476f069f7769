package witness_test

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"

	"quorate/witness"
	"quorate/witness/entry"
)

// TestWhatTheFirstReleaseWrote replays the logs of all scenarios of version 0.1.0 as that version wrote them: from the
// beginning, and from its snapshot in the middle. Witnesses of both versions run together, so both must come to the hash that
// it came to. The file is never regenerated. It lacks the four logs that released a primary after a delay alone,
// which is no longer possible.
func TestWhatTheFirstReleaseWrote(t *testing.T) { replayStored(t, "release-0.1.0", 62) }

// TestWhatLevelTwoWrote is the same for a log with the commands of the other rooms, and a refusal: a name that changes in the
// code must not change a field of a snapshot, or the text of an event.
func TestWhatLevelTwoWrote(t *testing.T) { replayStored(t, "level-2", 1) }

func replayStored(t *testing.T, name string, want int) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, err := os.Open("testdata/" + name + ".jsonl.gz")
	check(err)
	defer file.Close()
	plain, err := gzip.NewReader(file)
	check(err)
	logs := 0
	for lines := json.NewDecoder(plain); lines.More(); logs++ {
		var then struct {
			Log []struct {
				Index, Term uint64
				Command     json.RawMessage
			}
			After    int // entries that are in the snapshot
			Snapshot json.RawMessage
			Hash     string
		}
		check(lines.Decode(&then))
		middle, err := witness.Unmarshal(then.Snapshot)
		check(err)
		for from, s := range map[int]*witness.State{0: witness.New(), then.After: middle} {
			for _, e := range then.Log[from:] {
				cmd, stamp, err := witness.DecodeCommand(e.Command)
				check(err)
				s, _, _ = s.Apply(entry.Entry{Index: e.Index, Term: e.Term, Stamp: stamp, Cmd: cmd})
			}
			if s.Hash() != then.Hash {
				t.Errorf("log %d, from entry %d: the state is another one than it was", logs, from)
			}
		}
	}
	if logs != want {
		t.Errorf("%d logs were replayed", logs)
	}
}
