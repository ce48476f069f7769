package consensus

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// FuzzReadSnapshot checks that any input gives a state or an error, and that further entries can be
// applied to such a state.
func FuzzReadSnapshot(f *testing.F) {
	s := someState(1)
	var whole bytes.Buffer
	must.NoError(f, (snapshot{s}).write(&whole))
	f.Add(whole.Bytes(), false)
	f.Add(must.Get(s.Marshal())(f), true)
	f.Fuzz(func(t *testing.T, raw []byte, seal bool) {
		if seal { // Add a valid header and hash, as a witness would write them.
			s, err := witness.Unmarshal(raw)
			if err != nil {
				return
			}
			head := must.Get(json.Marshal(snapshotHeader{Format: snapshotFormat, Index: s.Index}))(t)
			raw = fmt.Appendf(nil, "%s\n%s\n%s", head, raw, s.Hash())
		}
		s, err := readSnapshot(bytes.NewReader(raw))
		if err != nil {
			return
		}
		for _, cmd := range []entry.Command{
			entry.Noop{},
			putCmd("/k", "w", 0),
			cluster.LeaseRevoke{ID: 1},
			witness.Configure{},
		} {
			s, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cmd})
		}
	})
}

// someState returns a state with one lease and the given number of keys attached to it.
func someState(keys int) *witness.State {
	cmds := []entry.Command{
		entry.Bootstrap{ClusterID: 7, Level: entry.MaxFeatureLevel},
		cluster.LeaseGrant{ID: 1, TTL: 9},
		membership.NodeKey{Node: "a", PublicKey: "b"},
	}
	for i := range keys {
		cmds = append(cmds, putCmd(fmt.Sprint("/k", i), strings.Repeat("v", 256), 1))
	}
	s := witness.New()
	for _, cmd := range cmds {
		s, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: 1, Cmd: cmd})
	}
	return s
}

// A snapshot consists of a header and the encoded state, and encodes the state only once. The cost
// is measured in allocations, which do not depend on the load of the machine.
func TestSnapshotEncodesOnce(t *testing.T) {
	s := someState(1000)
	var got strings.Builder
	must.NoError(t, snapshot{s}.write(&got))
	want := fmt.Sprintf("{\"format\":2,\"index\":1003}\n%s\n%s", must.Get(s.Marshal())(t), s.Hash())
	if got.String() != want {
		t.Errorf("the stored form has changed: %.200s", got.String())
	}
	once := testing.AllocsPerRun(3, func() { _, _ = s.Marshal() })
	if all := testing.AllocsPerRun(3, func() { _ = snapshot{s}.write(io.Discard) }); all > once*5/4 {
		t.Errorf("%v allocations for a snapshot, %v for encoding its state", all, once)
	}
}

func BenchmarkSnapshot(b *testing.B) {
	s := someState(10_000)
	for name, f := range map[string]func(){
		"encode": func() { _, _ = s.Marshal() },
		"write":  func() { _ = snapshot{s}.write(io.Discard) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}
