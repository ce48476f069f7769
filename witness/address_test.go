package witness_test

import (
	"fmt"
	"testing"

	"quorate/witness"
)

func TestNameServersFollowTheirWitness(t *testing.T) {
	l := newLedger(t)
	if res, _ := l.at(0, witness.Configure{Config: witness.Config{Zones: []witness.ZoneSpec{{Name: "db.example.", NS: []witness.NameServer{
		{Name: "ns1", Address: "10.0.1.11"}, {Name: "ns2", Address: "fd00:0::2"},
	}}}}}); res.Err != nil {
		t.Fatal(res.Err)
	}
	for _, c := range []struct{ op, from, to, ns, former string }{
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"},
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"}, // by the next leader
		{"update", "10.0.2.12:7400", "[fd00::2]:7400", "fd00::2", "10.0.2.12 true,"},
		{"update", "[fd00::2]:7400", "10.0.2.12:7400", "10.0.2.12", "fd00::2 false,"},
		{"remove", "10.0.2.12:7400", "", "10.0.2.12", "fd00::2 false,10.0.2.12 false,"},
	} {
		before, hash := l.s, l.s.Hash()
		l.at(0, witness.MemberCmd{Op: c.op, Name: "w2", From: c.from, Peer: c.to})
		ns, former := l.s.Config.Zones[0].NS, ""
		for _, f := range l.s.FormerAddresses(nil) {
			former += fmt.Sprintf("%s %t,", witness.HostOf(f.Peer), f.Tried)
		}
		if ns[0].Address != "10.0.1.11" || ns[1].Address != c.ns || former != c.former || l.s.MovedTo("w2") != c.to {
			t.Errorf("%+v: %v, former %s", c, ns, former)
		}
		if changed := ns[1] != before.Config.Zones[0].NS[1]; changed != (l.s.ConfigVersion != before.ConfigVersion) || before.Hash() != hash {
			t.Errorf("%+v: version %d after %d, or the old state was written to", c, l.s.ConfigVersion, before.ConfigVersion)
		}
	}
	if got := l.s.FormerAddresses([]string{"10.0.2.12:7400"}); len(got) != 1 {
		t.Errorf("with another witness in its place: %v", got)
	}
}
