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

// Log is the log as a test of the state machine itself uses it: one witness, whose clocks stand still until the test
// moves them. The test fails at an entry that breaks an invariant.
type Log struct {
	*Node
	T                     testing.TB
	LastEvents            []entry.Event // of the latest entry
	RestartAfterEachEntry bool          // after each entry: see [Log.Restart]
}

// NewEmpty returns a log without an entry, and so without a feature level.
func NewEmpty(t testing.TB) *Log {
	l := &Log{Node: New(), T: t}
	l.FreezeClocks(time.UnixMilli(0))
	return l
}

// NewBootstrapped returns a log that has begun with the newest feature level.
func NewBootstrapped(t testing.TB) *Log {
	l := NewEmpty(t)
	l.Must(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return l
}

// Now is the cluster time of the next entry.
func (l *Log) Now() entry.Time { return l.ElapsedAt(time.Time{}).Add(-l.State().Leaderless) }

// AdvanceTo sets it.
func (l *Log) AdvanceTo(now entry.Time) *Log {
	l.Advance(now.Sub(l.Now()))
	return l
}

// Term is that of the next entry.
func (l *Log) Term() uint64 { return read(l.shared, &l.term) }

// SetTerm changes it.
func (l *Log) SetTerm(term uint64) { l.change(func() { l.term = term }) }

// SetState goes on from another state.
func (l *Log) SetState(s *witness.State) { l.change(func() { l.state = s }) }

// Restart goes on from a snapshot of the state.
func (l *Log) Restart() {
	l.T.Helper()
	l.SetState(RoundTripState(l.T, l.State()))
}

// Do applies a command, which may be refused.
func (l *Log) Do(cmd entry.Command) witness.Result {
	l.T.Helper()
	return l.DoAtIndex(l.State().Index+1, cmd)
}

// DoAtIndex is Do for an entry that skips indexes, as the first one after a restore does.
func (l *Log) DoAtIndex(index uint64, cmd entry.Command) (res witness.Result) {
	l.T.Helper()
	before := l.State()
	l.change(func() { res, l.LastEvents = l.commit(index, cmd) })
	for _, v := range witness.CheckInvariants(before, l.State()) {
		l.T.Errorf("entry %d: invariant broken: %s", index, v)
	}
	if l.RestartAfterEachEntry {
		l.Restart()
	}
	return res
}

// Must applies commands, and ends the test at one that is refused, or that nobody may propose at this feature level.
func (l *Log) Must(cmds ...entry.Command) {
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

// ExpectRejected applies a command that has to be refused, with a message that has all these parts.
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

// ExpectRejectedAs is Refused with this code and rule.
func (l *Log) ExpectRejectedAs(code entry.Code, rule string, cmd entry.Command, parts ...string) {
	l.T.Helper()
	if err := l.ExpectRejected(cmd, parts...); err.Code != code || err.Rule != rule {
		l.T.Errorf("%T%+[1]v: %s %v, want %s %s", cmd, err.Code, err, code, rule)
	}
}

// ExpectEvent wants an event of a kind from the latest entry, with this part in its text.
func (l *Log) ExpectEvent(kind, part string) {
	l.T.Helper()
	if !slices.ContainsFunc(l.LastEvents, func(e entry.Event) bool { return e.Kind == kind && strings.Contains(e.Text(), part) }) {
		l.T.Errorf("no event %s with %q: %+v", kind, part, l.LastEvents)
	}
}

// Snapshot returns the stored form of a state.
func Snapshot(t testing.TB, s *witness.State) []byte {
	t.Helper()
	raw, err := s.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// RoundTripState returns a state as it comes out of its snapshot, and ends the test if that has changed it.
func RoundTripState(t testing.TB, s *witness.State) *witness.State {
	t.Helper()
	raw := Snapshot(t, s)
	back, err := witness.Unmarshal(raw)
	if err != nil {
		t.Fatalf("snapshot does not restore: %v", err)
	}
	if again := Snapshot(t, back); !bytes.Equal(raw, again) {
		t.Fatalf("snapshot changes when it is restored:\n%s\n%s", raw, again)
	}
	return back
}

// EncodeCommand returns the log form of a command.
func EncodeCommand(t testing.TB, cmd entry.Command, stamp entry.Stamp) []byte {
	t.Helper()
	raw, err := witness.EncodeCommand(cmd, stamp)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// RoundTripCommand returns a command as it comes out of a real log.
func RoundTripCommand(t testing.TB, cmd entry.Command) entry.Command {
	t.Helper()
	cmd, _, err := witness.DecodeCommand(EncodeCommand(t, cmd, entry.Stamp{}))
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// RunSeeds plays the seeds from 1 to last, or only one if that is not 0. It stops at the first that fails, and names it.
func RunSeeds(t *testing.T, only, last uint64, play func(seed uint64)) {
	seed := max(only, 1)
	defer func() {
		if t.Failed() {
			t.Logf("replay: go test -run %s -args -seed %d", t.Name(), seed)
		}
	}()
	for ; seed <= cmp.Or(only, last); seed++ {
		if play(seed); t.Failed() {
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
