package witness_test

import (
	"strings"
	"testing"
	"time"

	"quorate/witness"
)

// ledger applies commands at a time of their own.
type ledger struct {
	t *testing.T
	s *witness.State
}

func newLedger(t *testing.T) *ledger {
	l := &ledger{t, witness.New()}
	l.at(0, witness.Bootstrap{ClusterID: 1, Level: witness.Level})
	return l
}

func (l *ledger) at(now time.Duration, cmd witness.Command) (witness.Result, []witness.Event) {
	var res witness.Result
	var evs []witness.Event
	l.s, res, evs = l.s.Apply(witness.Entry{Index: l.s.Index + 1, Term: 1, Stamp: witness.Stamp{Time: now}, Cmd: cmd})
	raw, err := l.s.Marshal()
	if err != nil {
		l.t.Fatal(err)
	}
	if again, err := witness.Unmarshal(raw); err != nil || again.Hash() != l.s.Hash() {
		l.t.Fatalf("the state is not the same after a snapshot: %v", err)
	}
	return res, evs
}

var ownAuthority = witness.Authority{Cert: "PEM", Key: "sealed:v1:a", Gossip: "sealed:v1:b"}

// An invitation lets one witness in, once, and in time; whoever comes again is refused on the record.
func TestInvitations(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	hash := strings.Repeat("a", 64)
	invite := witness.Invite{Hash: hash, TTL: time.Hour, By: "ann"}
	if res, _ := l.at(0, invite); res.Err == nil || res.Err.Code != witness.CodeRefused {
		t.Fatalf("an invitation without an authority: %v", res.Err)
	}
	l.at(0, ownAuthority)
	if res, _ := l.at(time.Minute, invite); res.Err != nil {
		t.Fatal(res.Err)
	}
	w2 := witness.Enrol{Hash: hash, Name: "w2", Peer: "10.0.2.11:7400", Key: "k2", From: "10.0.2.11"}
	for range 2 { // the answer may be lost
		if res, _ := l.at(2*time.Minute, w2); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	if got := l.s.Awaited(); len(got) != 1 || got[0] != w2 {
		t.Errorf("awaited: %+v", got)
	}
	thief := witness.Enrol{Hash: hash, Name: "w3", Peer: "10.0.66.6:7400", Key: "k3", From: "10.0.66.6"}
	res, evs := l.at(3*time.Minute, thief)
	if res.Err == nil || res.Err.Rule != "join.used" || len(evs) != 1 || !strings.Contains(evs[0].Text, "10.0.66.6") {
		t.Errorf("a used invitation: %v, %+v", res.Err, evs)
	}
	l.at(4*time.Minute, witness.Enrolled{Name: "w2"})
	if got := l.s.Awaited(); len(got) != 0 {
		t.Errorf("still awaited: %+v", got)
	}
	other := witness.Invite{Hash: strings.Repeat("b", 64), Name: "w3", TTL: time.Minute, By: "ann"}
	l.at(5*time.Minute, other)
	thief.Hash = other.Hash
	for _, tc := range []struct {
		at   time.Duration
		name string
		rule string
	}{{5 * time.Minute, "w4", "join.name"}, {7 * time.Minute, "w3", "join.expired"}} {
		thief.Name = tc.name
		if res, _ := l.at(tc.at, thief); res.Err == nil || res.Err.Rule != tc.rule {
			t.Errorf("%s: %v", tc.rule, res.Err)
		}
	}
}

// Whoever used an invitation that was not for them can be turned away before the
// leader takes them in.
func TestRemoveWhoIsAwaited(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	hash := strings.Repeat("a", 64)
	l.at(0, ownAuthority)
	l.at(0, witness.Invite{Hash: hash, TTL: time.Hour, By: "ann"})
	thief := witness.Enrol{Hash: hash, Name: "w6", Peer: "10.0.66.6:7400", Key: "k6", From: "10.0.66.6"}
	l.at(time.Minute, thief)
	seats := []witness.Seat{{Name: "w1", Voter: true, Alive: true}}
	if v, err := l.s.JudgeMember(seats, "w1", witness.MemberChange{Op: witness.MemberRemove, Name: "w6"}); err != nil || v.Rule != "" || len(v.Steps) != 1 {
		t.Errorf("%+v, %v", v, err)
	}
	l.at(2*time.Minute, witness.MemberCmd{Op: witness.MemberRemove, Name: "w6", By: "ann"})
	if got := l.s.Awaited(); len(got) != 0 {
		t.Errorf("still awaited: %+v", got)
	}
	if res, _ := l.at(3*time.Minute, thief); res.Err == nil || res.Err.Rule != "join.name-taken" {
		t.Errorf("and gets another certificate: %v", res.Err)
	}
}

func TestAuthorityIsNotReplacedByAccident(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	if res, _ := l.at(0, witness.Authority{Cert: "PEM", Key: "in clear"}); res.Err == nil {
		t.Error("a key in clear gets into the state")
	}
	l.at(0, ownAuthority)
	other := ownAuthority
	other.Cert = "OTHER"
	if res, _ := l.at(0, other); res.Err == nil || l.s.Authority().Cert != "PEM" {
		t.Errorf("replaced: %v", res.Err)
	}
	other.Replace = true
	if res, evs := l.at(0, other); res.Err != nil || len(evs) != 1 || l.s.Authority().Cert != "OTHER" {
		t.Errorf("not replaced: %v", res.Err)
	}
}

// Each warning is told once, and none of a certificate that was renewed.
func TestCertificateWarnings(t *testing.T) {
	t.Parallel()
	const day = 24 * 3600
	l := newLedger(t)
	c := witness.Certificate{Serial: "1", Kind: "principal", Name: "patroni", From: 0, Until: 365 * day, By: "ann"}
	l.at(0, c)
	told := 0
	for now := int64(0); now < 380*day; now += day / 2 {
		known := l.s.Certificates()[0]
		if due := l.s.Warning(known, now); due != known.Left {
			next := *known
			next.Left = due
			_, evs := l.at(0, next)
			told += len(evs)
		}
	}
	if told != 4 { // 30, 14, 7 days, and the end
		t.Errorf("%d warnings", told)
	}
	l.at(0, witness.Certificate{Serial: "2", Kind: "principal", Name: "patroni", From: 300 * day, Until: 665 * day, By: "ann"})
	if due := l.s.Warning(&c, 364*day); due != 0 {
		t.Errorf("a warning about a certificate that was renewed: %d", due)
	}
	short := witness.Certificate{Serial: "3", Kind: "principal", Name: "job", From: 0, Until: day}
	if l.s.Warning(&short, day/2) != 0 || l.s.Warning(&short, day*3/4) != 7 {
		t.Error("a certificate for a day is warned about in its last third")
	}
	// Of a witness only the latest is kept.
	l.at(0, witness.Certificate{Serial: "4", Kind: "witness", Name: "w1", Until: day})
	l.at(0, witness.Certificate{Serial: "5", Kind: "witness", Name: "w1", Until: 2 * day})
	if n := len(l.s.Certificates()); n != 3 {
		t.Errorf("%d certificates are kept", n)
	}
}

// Who could become a witness is listed, and can be shut out, for as long as that lasts.
func TestEntrants(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	want := func(wall time.Duration, list string) {
		t.Helper()
		got := ""
		for _, e := range l.s.Entrants([]string{"w1"}, wall.Milliseconds()) {
			got += e.Name + ":" + e.Has + " "
		}
		if got != list {
			t.Errorf("%q, want %q", got, list)
		}
	}
	hash, week := strings.Repeat("a", 64), 7*24*time.Hour
	l.at(0, ownAuthority)
	l.at(0, witness.Certificate{Serial: "1", Kind: "witness", Name: "w1", Until: 1e6})
	l.at(0, witness.Invite{Hash: hash, TTL: time.Hour, By: "ann"})
	want(0, ":invitation ")
	want(time.Hour, "")
	l.at(0, witness.Enrol{Hash: hash, Name: "w6", Peer: "10.0.66.6:7400", Key: "k6"})
	want(0, "w6:invitation ")
	l.at(0, witness.Certificate{Serial: "6", Kind: "witness", Name: "w6", Until: 1e6})
	want(0, "w6:certificate ")
	l.at(week, witness.Invite{}) // the invitation is forgotten
	want(week, "w6:certificate ")
	want(2*week, "")
	if _, err := l.s.JudgeMember([]witness.Seat{{Name: "w1", Voter: true, Alive: true}}, "w1", witness.MemberChange{Op: witness.MemberRemove, Name: "w6"}); err != nil {
		t.Errorf("its certificate cannot be made void: %v", err)
	}
	l.at(week, witness.MemberCmd{Op: witness.MemberRemove, Name: "w6"})
	want(week, "")
}
