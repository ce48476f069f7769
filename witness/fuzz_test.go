package witness_test

import (
	"bytes"
	"encoding/json"
	"reflect"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// statePair holds the states of two witnesses that apply the same log. The second may be restarted
// from a snapshot, which must make no difference.
type statePair struct {
	t                *testing.T
	state, restarted *witness.State
}

func (w *statePair) restartFromSnapshot() { w.restarted = memlog.RoundTripState(w.t, w.restarted) }

// applyToBoth applies an entry to both states, compares their digests, and then runs the leader's
// rules.
func (w *statePair) applyToBoth(e entry.Entry) {
	w.state = applyChecked(w.t, w.state, e)
	w.restarted = applyChecked(w.t, w.restarted, e)
	if w.state.Digest() != w.restarted.Digest() {
		w.t.Fatalf("entry %d: a witness that was restored before it has another digest\n%s",
			e.Index, memlog.EncodeCommand(w.t, e.Cmd, e.Stamp))
	}
	evaluateAll(w.state)
}

func (w *statePair) checkSameHash() {
	if w.state.Hash() != w.restarted.Hash() {
		w.t.Fatal("a witness that was restored ends in another state")
	}
}

// applyChecked applies an entry and returns the next state. If the entry panics or breaks an
// invariant, it fails the test and prints the entry.
func applyChecked(t *testing.T, s *witness.State, e entry.Entry) *witness.State {
	defer func() {
		if p := recover(); p != nil {
			t.Fatalf("entry %d would stop every witness: %v\n%.9000s\n%s",
				e.Index, p, memlog.EncodeCommand(t, e.Cmd, e.Stamp), debug.Stack())
		}
	}()
	next, _, _ := s.Apply(e)
	for _, v := range witness.CheckInvariants(s, next) {
		t.Fatalf("entry %d: invariant broken: %s\n%.9000s", e.Index, v, memlog.EncodeCommand(t, e.Cmd, e.Stamp))
	}
	return next
}

// evaluateAll computes every decision and explanation for a state, to check that none of them
// panics.
func evaluateAll(s *witness.State) {
	v := witness.View{
		State:    s,
		Presence: host.Presence{Now: s.Now, Voters: []string{"w1", "w2", "w3"}, Alive: []string{"w1", "w2"}},
	}
	if p := witness.Decide(v); p != nil {
		_, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cluster.DecisionCmd{Decision: *p}})
	}
	plans := v.Recovery(time.UnixMilli(s.Wall))
	for name := range s.Clusters() {
		witness.Evaluate(v, name)
		_, _ = plans.BuildExecution(recovery.StartRequest{Plan: name, Who: entry.Attribution{By: "anna", Reason: "x"}})
		plans.PostFailoverCommand(name)
	}
	for _, cmd := range plans.DueCommands() {
		_, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cmd})
	}
	for _, r := range s.Requests() {
		witness.EvaluateRequest(v, r)
	}
}

// FuzzApply decodes a stream of commands, applies the valid ones, and runs the leader's rules after
// each. No decodable entry may panic, because it would stop every witness at the same index. The
// test also compares the result with a witness that restarts from a snapshot along the way.
func FuzzApply(f *testing.F) {
	for _, log := range scenarioLogs(f) {
		var stream []byte
		for _, e := range log {
			stream = append(append(stream, memlog.EncodeCommand(f, e.Cmd, e.Stamp)...), '\n')
		}
		f.Add(stream, uint8(len(log)/2))
	}
	f.Fuzz(func(t *testing.T, stream []byte, cut uint8) {
		w := statePair{t, witness.New(), witness.New()}
		dec := json.NewDecoder(bytes.NewReader(stream))
		for i := uint64(1); i < 120; i++ {
			var raw json.RawMessage
			if dec.Decode(&raw) != nil {
				break
			}
			cmd, stamp, err := witness.DecodeCommand(raw)
			if err != nil {
				continue
			}
			if uint64(cut) == i {
				w.restartFromSnapshot()
			}
			w.applyToBoth(entry.Entry{Index: i, Term: 1 + i/40, Stamp: stamp, Cmd: cmd})
		}
		w.checkSameHash()
	})
}

// FuzzUnmarshal checks that every accepted snapshot gives a usable state that survives another
// round trip unchanged.
func FuzzUnmarshal(f *testing.F) {
	for _, log := range scenarioLogs(f) {
		f.Add(memlog.Snapshot(f, replayLog(witness.New(), log)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if s, err := witness.Unmarshal(raw); err == nil {
			memlog.RoundTripState(t, s)
		}
	})
}

func TestUnmarshalErrors(t *testing.T) {
	// The cases below extend a valid state, so that none of them fails only because of its format.
	const valid = `{"format":2,"config":{}`
	if _, err := witness.Unmarshal([]byte(valid + "}")); err != nil {
		t.Fatalf("the valid state is rejected: %v", err)
	}
	for _, raw := range []string{
		"",
		"{",
		"null",
		`{"format":2}`,
		`{"format":1,"config":{}}`,
		valid + `,"clusters":[null]}`,
		valid + `,"clusters":[{"name":"x"}]}`,
		valid + `,"hosts":[null]}`,
		valid + `,"actions":[null]}`,
		valid + `,"requests":[null]}`,
		valid + `,"events":[null]}`,
	} {
		if _, err := witness.Unmarshal([]byte(raw)); err == nil {
			t.Errorf("%q is accepted as a state", raw)
		}
	}
}

// FuzzDecodeCommand checks that any input gives either an error or a command that can be encoded
// again.
func FuzzDecodeCommand(f *testing.F) {
	seen := map[string]bool{} // The scenarios start with the same commands.
	for _, e := range slices.Concat(scenarioLogs(f)...) {
		if raw := memlog.EncodeCommand(f, e.Cmd, e.Stamp); !seen[string(raw)] {
			seen[string(raw)] = true
			f.Add(raw)
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if cmd, stamp, err := witness.DecodeCommand(raw); err == nil {
			memlog.EncodeCommand(t, cmd, stamp)
		}
	})
}

func TestDecodeCommandErrors(t *testing.T) {
	for _, raw := range []string{
		"", "{", "null", `{"k":"nosuch","c":{}}`, `{"k":"txn","c":7}`, `{"k":"finished","c":{"action":7}}`,
	} {
		if _, _, err := witness.DecodeCommand([]byte(raw)); err == nil {
			t.Errorf("%q is accepted as a log entry", raw)
		}
	}
}

func TestEncodeDecodeRoundTrip(t *testing.T) {
	// No scenario contains these commands.
	cmds := []entry.Command{
		entry.Bootstrap{ClusterID: 7},
		entry.Noop{},
		entry.FeatureLevelCmd{Level: entry.MaxFeatureLevel},
		cluster.Compact{Rev: 3},
	}
	for _, e := range slices.Concat(scenarioLogs(t)...) {
		cmds = append(cmds, e.Cmd)
	}
	seen, stamp := map[string]bool{}, entry.Stamp{Time: entry.Time(3 * time.Second), Wall: 1_800_000_000_123}
	for _, cmd := range cmds {
		seen[cmd.CommandName()] = true
		back, gotStamp, err := witness.DecodeCommand(memlog.EncodeCommand(t, cmd, stamp))
		if err != nil || !reflect.DeepEqual(back, cmd) || gotStamp != stamp {
			t.Errorf("%#v came back as %#v: %v", cmd, back, err)
		}
	}
	if len(seen) != 28 {
		t.Errorf("the samples have %d kinds of command, there are 28", len(seen))
	}
}
