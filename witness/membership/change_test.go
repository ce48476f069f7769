package membership_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/zone"
)

// parseWitnesses parses a list such as "a b! c- d?". A plain name is a live voter. The suffix "!"
// marks a voter that is down, "-" a live non-voter, and "?" a non-voter that is down.
func parseWitnesses(text string) []membership.Witness {
	var out []membership.Witness
	for _, f := range strings.Fields(text) {
		name := strings.TrimRight(f, "!-?")
		out = append(out, membership.Witness{
			Name:  name,
			Peer:  name,
			Alive: !strings.ContainsAny(f, "!?"),
			Voter: !strings.ContainsAny(f, "-?"),
		})
	}
	return out
}

func TestEvaluateMembershipChange(t *testing.T) {
	l := memlog.NewEmpty(t)
	l.MustApply(membership.RecordChange{Op: "remove", Name: "old"})
	for _, c := range []struct {
		name, members string
		change        membership.Change
		rule          string
		code          entry.Code
		spare         int // spare is the failure tolerance after the change.
		steps         int
	}{
		{"a dead one of three goes", "a b c!", membership.Change{Op: "remove", Name: "c"}, "", "", 0, 1},
		{"a living one of three stays", "a b c", membership.Change{Op: "remove", Name: "c"}, "witness.spare", "", 0, 1},
		{
			"unless an operator forces it",
			"a b c",
			membership.Change{Op: "remove", Name: "c", Override: []string{"witness.spare"}},
			"",
			"",
			0,
			1,
		},
		{"the last living majority", "a b c!", membership.Change{Op: "remove", Name: "b"}, "witness.quorum", "", -1, 1},
		{
			"that cannot be forced",
			"a b c!",
			membership.Change{Op: "remove", Name: "b", Override: []string{"witness.quorum"}},
			"witness.quorum",
			"",
			-1,
			1,
		},
		{"the last voter", "a", membership.Change{Op: "remove", Name: "a"}, "witness.quorum", "", -1, 1},
		{
			"the last voter among copies",
			"a b-",
			membership.Change{Op: "demote", Name: "a"},
			"witness.quorum",
			"",
			-1,
			1,
		},
		{"one of two", "a b", membership.Change{Op: "remove", Name: "b"}, "", "", 0, 1},
		{"the leader hands over first", "a b", membership.Change{Op: "remove", Name: "a"}, "", "", 0, 2},
		{"one of five", "a b c d e", membership.Change{Op: "remove", Name: "e"}, "", "", 1, 1},
		{"a copy", "a b c d?", membership.Change{Op: "remove", Name: "d"}, "", "", 1, 1},
		{"a fourth", "a b c", membership.Change{Op: "add", Name: "d", Peer: "d"}, "", "", 1, 2},
		{"a sixth", "a b c d e", membership.Change{Op: "add", Name: "f", Peer: "f"}, "witness.count", "", 2, 2},
		{"a copy is promoted", "a b c d-", membership.Change{Op: "promote", Name: "d"}, "", "", 1, 1},
		{
			"not if all would depend on it",
			"a b c! d-",
			membership.Change{Op: "promote", Name: "d"},
			"witness.new-voter",
			"",
			0,
			1,
		},
		{
			"unless that is wanted",
			"a b c! d-",
			membership.Change{Op: "promote", Name: "d", Override: []string{"witness.new-voter"}},
			"",
			"",
			0,
			1,
		},
		{
			"a fourth only copies while one is down",
			"a b c!",
			membership.Change{Op: "add", Name: "d", Peer: "d"},
			"",
			"",
			0,
			1,
		},
		{"a second", "a", membership.Change{Op: "add", Name: "b", Peer: "b"}, "", "", 0, 2},
		{
			"the name of a removed one",
			"a b",
			membership.Change{Op: "add", Name: "old", Peer: "d"},
			"witness.name",
			"",
			1,
			2,
		},
		{"a voter again", "a b", membership.Change{Op: "add", Name: "b", Peer: "b"}, "", entry.CodeConflict, 0, 0},
		{"an address in use", "a b", membership.Change{Op: "add", Name: "c", Peer: "b"}, "", entry.CodeConflict, 0, 0},
		{"nobody", "a b", membership.Change{Op: "remove", Name: "x"}, "", entry.CodeNotFound, 0, 0},
		{
			"replace a dead one",
			"a b c!",
			membership.Change{Op: "replace", Name: "c", Replacement: "d", Peer: "d"},
			"",
			"",
			1,
			3,
		},
		{
			"replace half done",
			"a b c! d",
			membership.Change{Op: "replace", Name: "c", Replacement: "d", Peer: "d"},
			"",
			"",
			1,
			1,
		},
		{
			"replace done",
			"a b d",
			membership.Change{Op: "replace", Name: "old", Replacement: "d", Peer: "d"},
			"",
			"",
			1,
			0,
		},
		{
			"replace at the same address",
			"a b c!",
			membership.Change{Op: "replace", Name: "c", Replacement: "d", Peer: "c"},
			"",
			"",
			1,
			3,
		},
		{
			"replace under the old name",
			"a b c!",
			membership.Change{Op: "replace", Name: "c", Replacement: "c", Peer: "d"},
			"",
			entry.CodeInvalid,
			0,
			0,
		},
		{
			"replace two of five",
			"a b c d! e!",
			membership.Change{Op: "replace", Name: "e", Replacement: "f", Peer: "f"},
			"",
			"",
			1,
			3,
		},
		{
			"replace without a majority",
			"a b! c!",
			membership.Change{Op: "replace", Name: "c", Replacement: "d", Peer: "d"},
			"witness.quorum",
			"",
			0,
			3,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, err := l.State().EvaluateMembershipChange(parseWitnesses(c.members), "a", c.change)
			if entry.ErrorCode(err) != c.code && (err != nil || c.code != "") {
				t.Fatalf("error %v, want %q", err, c.code)
			}
			if err != nil {
				return
			}
			if v.Rule != c.rule || v.After.FailureTolerance != c.spare || len(v.Steps) != c.steps {
				t.Errorf("%+v; want rule %q, spare %d, %d steps", v, c.rule, c.spare, c.steps)
			}
			if (v.Err() != nil) != (c.rule != "") {
				t.Errorf("the error is %v", v.Err())
			}
		})
	}
}

// A removed name stays removed, even after a restart from a snapshot.
func TestRemovedNames(t *testing.T) {
	l := memlog.NewEmpty(t)
	l.DoAtIndex(7, membership.RecordChange{Op: "remove", Name: "c", By: "anna", Reason: "its disk died"})
	if len(l.LastEvents) != 1 || !strings.Contains(l.LastEvents[0].Text(), "by anna. Reason given: its disk died") {
		t.Errorf("events %+v", l.LastEvents)
	}
	l.Restart()
	l.ExpectRejectedAs(entry.CodeRefused, "witness.name", membership.RecordChange{Op: "add", Name: "c", Peer: "x:1"})
	l.Do(membership.NodeKey{Node: "c", PublicKey: "key"}) // The removed witness is still running.
	if s := l.State(); s.WitnessRemovalIndex("c") != 7 || s.WitnessPublicKey("c") != "" {
		t.Errorf("it was removed at %d, and has the key %q", s.WitnessRemovalIndex("c"), s.WitnessPublicKey("c"))
	}
	l.MustApply(membership.RecordChange{Op: "add", Name: "d", Peer: "x:1"})
}

// A removed witness stays removed after a restore. It may have been stolen, and its certificate was
// signed by the CA that the backup restores.
func TestRemovedStaysOutAfterARestore(t *testing.T) {
	l := newRestartingLog(t)
	for _, name := range []string{"w3", "w4"} {
		l.MustApply(membership.RecordChange{Op: membership.OpRemove, Name: name, By: "ann"})
	}
	l.MustApply(l.RestoreCommand("w4"))
	if l.State().WitnessRemovalIndex("w3") == 0 || l.State().WitnessRemovalIndex("w4") != 0 {
		t.Errorf("w3 was removed at %d, and w4, the first witness now, at %d",
			l.State().WitnessRemovalIndex("w3"), l.State().WitnessRemovalIndex("w4"))
	}
}

// An operator who replaces the witnesses with every system update has used hundreds of names after
// a few years. No limit may prevent the next witness from joining.
func TestHundredsOfWitnessesOverTheYears(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	for i := range 500 {
		name := fmt.Sprintf("w%d", i+1)
		l.MustApply(membership.NodeKey{Node: name, PublicKey: "key of " + name})
		public := make([]byte, ed25519.PublicKeySize)
		binary.BigEndian.PutUint32(public, uint32(i))
		l.MustApply(audit.SetSigningKey{Witness: name, PublicKey: base64.StdEncoding.EncodeToString(public)})
		l.MustApply(audit.SetSigningKey{Witness: name, Retire: true, Reason: "replaced"})
		l.MustApply(membership.RecordChange{Op: membership.OpRemove, Name: name})
	}
}

func TestNameServersFollowTheirWitness(t *testing.T) {
	l := newRestartingLog(t)
	l.MustApply(witness.Configure{
		Config: witness.Config{Zones: []zone.ZoneSpec{{Name: "db.example.", NS: []zone.NameServer{
			{Name: "ns1", Address: "10.0.1.11"}, {Name: "ns2", Address: "fd00:0::2"},
		}}}},
	})
	for _, c := range []struct{ op, from, to, ns, former string }{
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"},
		// The next leader repeats the command.
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"},
		{"update", "10.0.2.12:7400", "[fd00::2]:7400", "fd00::2", "10.0.2.12 true,"},
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"},
		{"remove", "10.0.2.12:7400", "", "10.0.2.12", "fd00::2 false,10.0.2.12 false,"},
	} {
		before, hash := l.State(), l.State().Hash()
		l.MustApply(membership.RecordChange{Op: c.op, Name: "w2", FormerPeer: c.from, Peer: c.to})
		ns, former := l.State().Config.Zones[0].NS, ""
		for _, f := range l.State().FormerAddresses(nil) {
			former += fmt.Sprintf("%s %t,", membership.CanonicalHost(f.Peer), f.Reverted)
		}
		if ns[0].Address != "10.0.1.11" || ns[1].Address != c.ns || former != c.former {
			t.Errorf("%+v: %v, former %s", c, ns, former)
		}
		if moved := l.State().MovedPeerAddress("w2"); moved != c.to {
			t.Errorf("%+v: the new peer address of w2 is %q", c, moved)
		}
		if changed := ns[1] != before.Config.Zones[0].NS[1]; changed != (l.State().ConfigVersion !=
			before.ConfigVersion) || before.Hash() != hash {
			t.Errorf("%+v: version %d after %d, or the old state was written to",
				c, l.State().ConfigVersion, before.ConfigVersion)
		}
	}
	if got := l.State().FormerAddresses([]string{"10.0.2.12:7400"}); len(got) != 1 {
		t.Errorf("with another witness in its place: %v", got)
	}
}

// Only one witness at a time may try a risky change. Two witnesses that try wrong network settings
// at once would cause a loss of quorum.
func TestOneRiskyChangeAtATime(t *testing.T) {
	l := newRestartingLog(t)
	for _, c := range []struct {
		at, risk           time.Duration
		node, step, change string
		ok                 bool
	}{
		{1, 60, "w2", "tried", "a", true},
		{2, 60, "w3", "tried", "b", false},
		{3, 0, "w3", "tried", "ntp", true},
		{4, 0, "w3", "kept", "ntp", true},
		{5, 0, "w2", "kept", "late news", true},
		{6, 60, "w3", "tried", "b", false},
		{7, 0, "w2", "returned", "a", true},
		{8, 60, "w3", "tried", "b", true},
		{69, 60, "w1", "tried", "c", true}, // The trial of w3 has timed out without a report.
	} {
		res := l.AdvanceTo(entry.Time(c.at * time.Second)).Do(membership.ApplianceSettingsChange{
			Node:         c.node,
			Step:         c.step,
			Change:       c.change,
			RiskDuration: c.risk * time.Second,
		})
		if (res.Err == nil) != c.ok {
			t.Errorf("%+v: %v", c, res.Err)
		}
	}
}

// Each step of an appliance update produces an event with the expected severity and text.
func TestApplianceUpdateEvents(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	c := membership.ApplianceUpdate{
		Node:            "w1",
		Version:         "0.3.0",
		PreviousVersion: "0.2.0",
		By:              "anna",
		KeyID:           "00ff",
		Reason:          "its signature is wrong",
	}
	for step, want := range map[string]string{
		membership.VersionInstalled: "info witness w1 installed version 0.3.0 and is starting it. " +
			"The previous version was 0.2.0, and the image was signed with key 00ff",
		membership.VersionConfirmed:  "info witness w1 is healthy after its upgrade from version 0.2.0 to 0.3.0",
		membership.VersionRolledBack: "warn witness w1 automatically rolled back to version 0.2.0",
		membership.VersionLost:       "warn witness w1 still runs version 0.2.0. It lost power before version 0.3.0",
		membership.VersionRejected:   "warn witness w1 rejected an upgrade. Cause: its signature is wrong",
		membership.VersionFound: "warn witness w1 changed from version 0.2.0 to 0.3.0. " +
			"The new version was written directly to its disk",
	} {
		c.Step = step
		if l.MustApply(c); len(l.LastEvents) != 1 {
			t.Fatalf("%s: %d events", step, len(l.LastEvents))
		}
		ev := l.LastEvents[0]
		if got := ev.Severity + " " + ev.Text(); !strings.HasPrefix(got, want) || ev.Kind != "version" ||
			ev.By != "anna" {
			t.Errorf("%s: %s by %q\nwant %s", step, got, ev.By, want)
		}
	}
	l.ExpectRejected(membership.ApplianceUpdate{Node: "w1", Step: "flashed"})
	l.ExpectRejected(membership.ApplianceUpdate{Step: membership.VersionConfirmed})
}
