package memlog

import (
	"bytes"
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Log is an in-memory log for tests of the state machine itself. It has one witness, whose clocks
// are frozen until the test advances them. An entry that violates an invariant fails the test.
type Log struct {
	*Node
	T                     testing.TB
	LastEvents            []entry.Event // LastEvents holds the events of the latest entry.
	RestartAfterEachEntry bool          // RestartAfterEachEntry makes the log call [Log.Restart] after each entry.
}

// NewEmpty returns a log without entries, which therefore has no feature level yet.
func NewEmpty(t testing.TB) *Log {
	l := &Log{Node: New(), T: t}
	l.FreezeClocks(time.UnixMilli(0))
	return l
}

// NewBootstrapped returns a log that is bootstrapped at the newest feature level.
func NewBootstrapped(t testing.TB) *Log {
	l := NewEmpty(t)
	l.MustApply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return l
}

// Now returns the cluster time that the next entry will have.
func (l *Log) Now() entry.Time { return l.ElapsedAt(time.Time{}).Add(-l.State().Leaderless) }

// AdvanceTo moves the clocks so that [Log.Now] returns now. It returns l for chaining.
func (l *Log) AdvanceTo(now entry.Time) *Log {
	l.Advance(now.Sub(l.Now()))
	return l
}

// Term returns the Raft term that the next entry will have.
func (l *Log) Term() uint64 { return readLocked(l.shared, &l.term) }

// SetTerm sets the Raft term of the following entries.
func (l *Log) SetTerm(term uint64) { l.updateAndNotify(func() { l.term = term }) }

// SetState replaces the state to which the following entries are applied.
func (l *Log) SetState(s *witness.State) { l.updateAndNotify(func() { l.state = s }) }

// Restart simulates a restart of the witness by saving the state to a snapshot and restoring it.
func (l *Log) Restart() {
	l.T.Helper()
	l.SetState(RoundTripState(l.T, l.State()))
}

// Do applies a command and returns its result. A rejected command does not fail the test.
func (l *Log) Do(cmd entry.Command) witness.Result {
	l.T.Helper()
	return l.DoAtIndex(l.State().Index+1, cmd)
}

// DoAtIndex is like [Log.Do], but gives the entry an explicit index. The first entry after a
// restore skips indexes in this way.
func (l *Log) DoAtIndex(index uint64, cmd entry.Command) (res witness.Result) {
	l.T.Helper()
	before := l.State()
	l.updateAndNotify(func() { res, l.LastEvents = l.commitEntry(index, cmd) })
	for _, v := range witness.CheckInvariants(before, l.State()) {
		l.T.Errorf("entry %d: invariant broken: %s", index, v)
	}
	if l.RestartAfterEachEntry {
		l.Restart()
	}
	return res
}

// MustApply applies commands. It ends the test if a command is rejected, or if it requires a higher
// feature level than the state has.
func (l *Log) MustApply(cmds ...entry.Command) {
	l.T.Helper()
	for _, cmd := range cmds {
		if need, has := witness.RequiredFeatureLevel(cmd), l.State().FeatureLevel; has > 0 && need > has {
			l.T.Fatalf("%s needs level %d", cmd.CommandName(), need)
		}
		if err := l.Do(cmd).Err; err != nil {
			l.T.Fatalf("%s: %v", cmd.CommandName(), err)
		}
	}
}

// ExpectRejected applies a command that must be rejected with a message that contains all parts,
// and returns the error. The command must not change any principal.
func (l *Log) ExpectRejected(cmd entry.Command, parts ...string) *entry.Error {
	l.T.Helper()
	before := maps.Collect(l.State().Principals())
	err := l.Do(cmd).Err
	if err == nil || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(err.Msg, part) }) {
		l.T.Fatalf("%T%+[1]v: %v, want a refusal with %q", cmd, err, parts)
	}
	if !reflect.DeepEqual(before, maps.Collect(l.State().Principals())) {
		l.T.Errorf("%s was refused and changed a principal", cmd.CommandName())
	}
	return err
}

// ExpectRejectedAs is like [Log.ExpectRejected], but also requires the given error code and rule.
func (l *Log) ExpectRejectedAs(code entry.Code, rule string, cmd entry.Command, parts ...string) {
	l.T.Helper()
	if err := l.ExpectRejected(cmd, parts...); err.Code != code || err.Rule != rule {
		l.T.Errorf("%T%+[1]v: %s %v, want %s %s", cmd, err.Code, err, code, rule)
	}
}

// ExpectEvent fails the test unless the latest entry has produced an event of the given kind whose
// text contains part.
func (l *Log) ExpectEvent(kind, part string) {
	l.T.Helper()
	matches := func(e entry.Event) bool { return e.Kind == kind && strings.Contains(e.Text(), part) }
	if !slices.ContainsFunc(l.LastEvents, matches) {
		l.T.Errorf("no event %s with %q: %+v", kind, part, l.LastEvents)
	}
}

// Snapshot returns the serialized form of a state.
func Snapshot(t testing.TB, s *witness.State) []byte {
	t.Helper()
	raw, err := s.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// RoundTripState saves a state to a snapshot, and returns the restored state. It ends the test if
// the restored state has a different snapshot.
func RoundTripState(t testing.TB, s *witness.State) *witness.State {
	t.Helper()
	raw := Snapshot(t, s)
	restored, err := witness.Unmarshal(raw)
	if err != nil {
		t.Fatalf("snapshot does not restore: %v", err)
	}
	if again := Snapshot(t, restored); !bytes.Equal(raw, again) {
		t.Fatalf("snapshot changes when it is restored:\n%s\n%s", raw, again)
	}
	return restored
}

// EncodeCommand returns a command in the encoding of the Raft log.
func EncodeCommand(t testing.TB, cmd entry.Command, stamp entry.Stamp) []byte {
	t.Helper()
	raw, err := witness.EncodeCommand(cmd, stamp)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// RoundTripCommand encodes and decodes a command, as a real Raft log does.
func RoundTripCommand(t testing.TB, cmd entry.Command) entry.Command {
	t.Helper()
	cmd, _, err := witness.DecodeCommand(EncodeCommand(t, cmd, entry.Stamp{}))
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// RunSeeds calls run for each seed from 1 to last. If only is not 0, it runs just that seed. It
// stops at the first seed that fails the test, and logs how to replay it.
func RunSeeds(t *testing.T, only, last uint64, run func(seed uint64)) {
	seed := max(only, 1)
	defer func() {
		if t.Failed() {
			t.Logf("replay: go test -run %s -args -seed %d", t.Name(), seed)
		}
	}()
	for ; seed <= cmp.Or(only, last); seed++ {
		run(seed)
		if t.Failed() {
			return
		}
	}
}

// MarkDevicesTested returns the command that marks every configured fence device as tested.
func MarkDevicesTested(s *witness.State) host.Observe {
	cmd := host.Observe{Witness: "w1"}
	for _, h := range s.Config.Hosts {
		for _, step := range h.Fence {
			tested := host.Observation{Kind: host.SignalPower, Host: h.Name, Device: step.Device, FollowsHost: true}
			cmd.Items = append(cmd.Items, tested)
		}
	}
	return cmd
}
