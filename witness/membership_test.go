package witness_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"quorate/witness"
)

// seats reads "a b! c- d?": ! = the voter is dead, - = no vote, ? = neither.
func seats(text string) []witness.Seat {
	var out []witness.Seat
	for _, f := range strings.Fields(text) {
		name := strings.TrimRight(f, "!-?")
		out = append(out, witness.Seat{Name: name, Peer: name, Alive: !strings.ContainsAny(f, "!?"), Voter: !strings.ContainsAny(f, "-?")})
	}
	return out
}

func TestJudgeMember(t *testing.T) {
	for _, c := range []struct {
		name, seats string
		change      witness.MemberChange
		rule        string
		code        witness.Code
		spare       int // after it
		steps       int
	}{
		{"a dead one of three goes", "a b c!", witness.MemberChange{Op: "remove", Name: "c"}, "", "", 0, 1},
		{"a living one of three stays", "a b c", witness.MemberChange{Op: "remove", Name: "c"}, "member.spare", "", 0, 1},
		{"unless somebody says so", "a b c", witness.MemberChange{Op: "remove", Name: "c", Override: []string{"member.spare"}}, "", "", 0, 1},
		{"the last living majority", "a b c!", witness.MemberChange{Op: "remove", Name: "b"}, "member.quorum", "", -1, 1},
		{"nobody overrides that", "a b c!", witness.MemberChange{Op: "remove", Name: "b", Override: []string{"member.quorum"}}, "member.quorum", "", -1, 1},
		{"the last voter", "a", witness.MemberChange{Op: "remove", Name: "a"}, "member.quorum", "", -1, 1},
		{"the last voter among copies", "a b-", witness.MemberChange{Op: "demote", Name: "a"}, "member.quorum", "", -1, 1},
		{"one of two", "a b", witness.MemberChange{Op: "remove", Name: "b"}, "", "", 0, 1},
		{"the leader hands over first", "a b", witness.MemberChange{Op: "remove", Name: "a"}, "", "", 0, 2},
		{"one of five", "a b c d e", witness.MemberChange{Op: "remove", Name: "e"}, "", "", 1, 1},
		{"a copy", "a b c d?", witness.MemberChange{Op: "remove", Name: "d"}, "", "", 1, 1},
		{"a fourth", "a b c", witness.MemberChange{Op: "add", Name: "d", Peer: "d"}, "", "", 1, 2},
		{"a sixth", "a b c d e", witness.MemberChange{Op: "add", Name: "f", Peer: "f"}, "member.count", "", 2, 2},
		{"a copy is promoted", "a b c d-", witness.MemberChange{Op: "promote", Name: "d"}, "", "", 1, 1},
		{"not if all would depend on it", "a b c! d-", witness.MemberChange{Op: "promote", Name: "d"}, "member.newcomer", "", 0, 1},
		{"unless that is wanted", "a b c! d-", witness.MemberChange{Op: "promote", Name: "d", Override: []string{"member.newcomer"}}, "", "", 0, 1},
		{"a fourth only copies while one is down", "a b c!", witness.MemberChange{Op: "add", Name: "d", Peer: "d"}, "", "", 0, 1},
		{"a second", "a", witness.MemberChange{Op: "add", Name: "b", Peer: "b"}, "", "", 0, 2},
		{"the name of a removed one", "a b", witness.MemberChange{Op: "add", Name: "old", Peer: "d"}, "member.name", "", 1, 2},
		{"a voter again", "a b", witness.MemberChange{Op: "add", Name: "b", Peer: "b"}, "", witness.CodeConflict, 0, 0},
		{"an address in use", "a b", witness.MemberChange{Op: "add", Name: "c", Peer: "b"}, "", witness.CodeConflict, 0, 0},
		{"nobody", "a b", witness.MemberChange{Op: "remove", Name: "x"}, "", witness.CodeNotFound, 0, 0},
		{"replace a dead one", "a b c!", witness.MemberChange{Op: "replace", Name: "c", With: "d", Peer: "d"}, "", "", 1, 3},
		{"replace half done", "a b c! d", witness.MemberChange{Op: "replace", Name: "c", With: "d", Peer: "d"}, "", "", 1, 1},
		{"replace done", "a b d", witness.MemberChange{Op: "replace", Name: "old", With: "d", Peer: "d"}, "", "", 1, 0},
		{"replace at the same address", "a b c!", witness.MemberChange{Op: "replace", Name: "c", With: "d", Peer: "c"}, "", "", 1, 3},
		{"replace under the old name", "a b c!", witness.MemberChange{Op: "replace", Name: "c", With: "c", Peer: "d"}, "", witness.CodeInvalid, 0, 0},
		{"replace two of five", "a b c d! e!", witness.MemberChange{Op: "replace", Name: "e", With: "f", Peer: "f"}, "", "", 1, 3},
		{"replace without a majority", "a b! c!", witness.MemberChange{Op: "replace", Name: "c", With: "d", Peer: "d"}, "member.quorum", "", 0, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, _, _ := witness.New().Apply(witness.Entry{Index: 7, Term: 1, Cmd: witness.MemberCmd{Op: "remove", Name: "old"}})
			v, err := s.JudgeMember(seats(c.seats), "a", c.change)
			if witness.ErrorCode(err) != c.code && (err != nil || c.code != "") {
				t.Fatalf("error %v, want %q", err, c.code)
			}
			if err != nil {
				return
			}
			if v.Rule != c.rule || v.After.Spare != c.spare || len(v.Steps) != c.steps {
				t.Errorf("%+v; want rule %q, spare %d, %d steps", v, c.rule, c.spare, c.steps)
			}
			if (v.Err() != nil) != (c.rule != "") {
				t.Errorf("the error is %v", v.Err())
			}
		})
	}
}

// TestRemovedNames: a name stays removed, also for a witness that was restored.
func TestRemovedNames(t *testing.T) {
	s, _, evs := witness.New().Apply(witness.Entry{Index: 7, Term: 1, Cmd: witness.MemberCmd{Op: "remove", Name: "c", By: "anna", Reason: "its disk died"}})
	if len(evs) != 1 || !strings.Contains(evs[0].Text, "by anna: its disk died") {
		t.Errorf("events %+v", evs)
	}
	raw, err := s.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if s, err = witness.Unmarshal(raw); err != nil {
		t.Fatal(err)
	}
	next, res, _ := s.Apply(witness.Entry{Index: 8, Term: 1, Cmd: witness.MemberCmd{Op: "add", Name: "c", Peer: "x:1"}})
	if res.Err == nil || res.Err.Rule != "member.name" || next.Removed("c") != 7 {
		t.Errorf("the name of a removed witness was taken again: %+v", res.Err)
	}
	if next, _, _ := s.Apply(witness.Entry{Index: 8, Term: 1, Cmd: witness.NodeKey{Node: "c", Public: "key"}}); next.NodePublic("c") != "" {
		t.Error("a removed witness that still runs has published its key again")
	}
	if _, res, _ := s.Apply(witness.Entry{Index: 8, Term: 1, Cmd: witness.MemberCmd{Op: "add", Name: "d", Peer: "x:1"}}); res.Err != nil {
		t.Error(res.Err)
	}
}

// A witness that was removed, perhaps since somebody had stolen it, has a
// certificate by the authority that comes back with a backup.
func TestRemovedStaysOutAfterARestore(t *testing.T) {
	l := newLedger(t)
	for _, name := range []string{"w3", "w4"} {
		l.at(0, witness.MemberCmd{Op: witness.MemberRemove, Name: name, By: "ann"})
	}
	l.at(0, witness.Reborn{ClusterID: 2, Level: witness.Level, From: "a backup", Node: "w4", Public: "key"})
	if l.s.Removed("w3") == 0 || l.s.Removed("w4") != 0 {
		t.Errorf("w3 was removed at %d, and w4, the first witness now, at %d", l.s.Removed("w3"), l.s.Removed("w4"))
	}
}

// Whoever replaces the witnesses with each update of their systems has had hundreds of
// them after some years. The newest is taken as the first was.
func TestHundredsOfWitnessesOverTheYears(t *testing.T) {
	s := witness.New()
	do := func(name string, cmd witness.Command) {
		t.Helper()
		next, res, _ := s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: cmd})
		if res.Err != nil {
			t.Fatalf("witness %s: %s: %v", name, witness.Kind(cmd), res.Err)
		}
		s = next
	}
	do("w1", witness.Bootstrap{ClusterID: 1, Level: witness.Level})
	for i := range 500 {
		name := fmt.Sprintf("w%d", i+1)
		do(name, witness.NodeKey{Node: name, Public: "key of " + name})
		public := make([]byte, ed25519.PublicKeySize)
		binary.BigEndian.PutUint32(public, uint32(i))
		do(name, witness.SignKey{Node: name, Public: base64.StdEncoding.EncodeToString(public)})
		do(name, witness.SignKey{Node: name, Retire: true, Reason: "replaced"})
		do(name, witness.MemberCmd{Op: witness.MemberRemove, Name: name})
	}
}
