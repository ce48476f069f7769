package audit_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// newConfiguredScenario returns a bootstrapped Raft log with one cluster.
func newConfiguredScenario(t *testing.T) *scenario.Scenario {
	sc := scenario.New(t)
	sc.MustApply(entry.Bootstrap{ClusterID: 0xabc, Level: entry.MaxFeatureLevel})
	sc.Run("config pg=pg1@h1,pg2@h2")
	return sc
}

// checkChain recomputes the hash chain of the stored events, as an external auditor would.
func checkChain(t *testing.T, s *witness.State) {
	t.Helper()
	var first uint64
	for seq := range s.Events(0) {
		first = seq
		break
	}
	before, ok := s.HashBefore(first)
	if !ok {
		t.Fatalf("the hash before event %d is not known", first)
	}
	for seq, ev := range s.Events(0) {
		if got := entry.ChainHash(before, ev.HashInput()); got != ev.Hash {
			t.Fatalf("event %d has hash %s, its content %s", seq, ev.Hash, got)
		}
		before = ev.Hash
	}
	if before != s.HeadHash() {
		t.Fatalf("the chain ends with %s, but the state has %s", before, s.HeadHash())
	}
}

func TestEventsAreChained(t *testing.T) {
	sc := newConfiguredScenario(t)
	if before, _ := sc.State().HashBefore(1); before != entry.ChainStart(0xabc) {
		t.Errorf("the chain starts at %s", before)
	}
	checkChain(t, sc.State())
	last := sc.State().LastEventSeq()
	sc.Do(entry.Noop{})
	if sc.State().LastEventSeq() != last {
		t.Error("an entry without an event changes the chain")
	}
	back := memlog.RoundTripState(t, sc.State())
	if back.HeadHash() != sc.State().HeadHash() {
		t.Errorf("restored with head %s", back.HeadHash())
	}
	checkChain(t, back)
}

// TestRefusalsAreEvents checks that each rejected command emits exactly one event of limited size.
// A version conflict emits none, because the client retries it.
func TestRefusalsAreEvents(t *testing.T) {
	sc := newConfiguredScenario(t)
	long := strings.Repeat("x", 600)
	for _, cmd := range []entry.Command{
		cluster.RequestCmd{
			Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "nowhere", By: "anna", Reason: "x"},
		},
		cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h1", By: long, Reason: "x"}},
		witness.Configure{By: "anna", Config: witness.Config{Hosts: []host.Host{{Name: "h 1"}}}},
		cluster.Approve{Request: 99, By: "anna", Reason: "x"},
		cluster.Approve{Request: 99, By: "anna", Reason: "x", Deny: true},
	} {
		last := sc.State().LastEventSeq()
		sc.ExpectRejected(cmd)
		for _, ev := range sc.State().Events(last + 1) {
			hasValidText := strings.Contains(ev.Text(), " could not ") && strings.Contains(ev.Text(), ". Cause: ") &&
				len(ev.Text()) <= 1000
			if ev.Kind != "refused" || ev.By == "" || !hasValidText {
				t.Errorf("%+v", ev)
			}
		}
		if sc.State().LastEventSeq() != last+1 {
			t.Errorf("%s: %d events", witness.CommandName(cmd), sc.State().LastEventSeq()-last)
		}
	}
	last := sc.State().LastEventSeq()
	if res := sc.Do(witness.Configure{BaseVersion: 99, By: "anna"}); res.Err == nil ||
		sc.State().LastEventSeq() != last {
		t.Errorf("a version conflict returned %+v and %d events, want an error and no events",
			res.Err, sc.State().LastEventSeq()-last)
	}
	checkChain(t, sc.State())
}

// testSigner is a witness with its private signing key.
type testSigner struct {
	node string
	key  ed25519.PrivateKey
}

func newSigner(t *testing.T, node string) testSigner {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return testSigner{node, key}
}

func (g testSigner) publicKey() ed25519.PublicKey { return g.key.Public().(ed25519.PublicKey) }

func (g testSigner) publishKeyCommand() audit.SetSigningKey {
	return audit.SetSigningKey{Witness: g.node, PublicKey: base64.StdEncoding.EncodeToString(g.publicKey())}
}

// signCheckpoint returns a signed checkpoint for the newest event of s.
func (g testSigner) signCheckpoint(s *witness.State) audit.Checkpoint {
	c := audit.Checkpoint{
		Witness:   g.node,
		KeyID:     audit.KeyID(g.publicKey()),
		ClusterID: fmt.Sprintf("%016x", s.ClusterID),
		Seq:       s.LastEventSeq(),
		HeadHash:  s.HeadHash(),
		Index:     s.Index,
	}
	c.Signature = base64.StdEncoding.EncodeToString(ed25519.Sign(g.key, c.SignedBytes()))
	return c
}

func TestCheckpoints(t *testing.T) {
	sc := newConfiguredScenario(t)
	w1, other := newSigner(t, "w1"), newSigner(t, "w1")
	sc.ExpectRejected(w1.signCheckpoint(sc.State())) // The key has not been published yet.
	sc.MustApply(w1.publishKeyCommand())
	good := w1.signCheckpoint(sc.State())
	changed, ofW2, elsewhere := good, good, good
	changed.Seq = good.Seq - 1
	ofW2.Witness = "w2"
	elsewhere.ClusterID = "0000000000000abd"
	for _, bad := range []audit.Checkpoint{other.signCheckpoint(sc.State()), changed, ofW2, elsewhere} {
		sc.ExpectRejected(bad)
	}
	events := sc.State().LastEventSeq()
	sc.MustApply(good)
	sc.ExpectRejected(good)
	if sc.State().LastEventSeq() != events {
		t.Error("a checkpoint is an event, so there would be always one more to sign")
	}
	sc.MustApply(other.publishKeyCommand())
	rotated := sc.State().Signer("w1")
	retiredOldKey := len(rotated.Keys) == 2 && rotated.Keys[0].UntilIndex != 0
	if !retiredOldKey || rotated.ActiveKey().ID != audit.KeyID(other.publicKey()) {
		t.Errorf("%+v", rotated)
	}
	sc.ExpectRejected(w1.publishKeyCommand()) // A retired key cannot be published again.
	sc.MustApply(audit.SetSigningKey{Witness: "w1", Retire: true, Reason: "it was taken out"})
	if g := sc.State().Signer("w1"); g.ActiveKey() != nil || len(g.Keys) != 2 {
		t.Errorf("%+v", g)
	}
}

// TestEventsWaitForArchives checks that the state keeps events for the slowest archive, but only up
// to a limit.
func TestEventsWaitForArchives(t *testing.T) {
	sc := newConfiguredScenario(t)
	note := audit.Note{Witness: "w1", Kind: audit.NoteResumed, Text: "x"}
	w1, w2 := newSigner(t, "w1"), newSigner(t, "w2")
	sc.MustApply(w1.publishKeyCommand())
	sc.MustApply(w2.publishKeyCommand())
	kept := func() uint64 {
		for seq := range sc.State().Events(0) {
			return sc.State().LastEventSeq() - seq + 1
		}
		return 0
	}
	alarms := 0
	write := func(n int) {
		for range n {
			sc.MustApply(note)
			for _, ev := range sc.LastEvents {
				if ev.Kind == audit.NoteGap {
					alarms++
				}
			}
		}
	}
	write(4000)
	sc.MustApply(w1.signCheckpoint(sc.State()))
	if n := kept(); n < 4000 || alarms != 0 {
		t.Errorf("%d events are kept, and w2 has archived none; %d alarms", n, alarms)
	}
	write(8000)
	if n := kept(); n != 10000 || alarms != 2 {
		t.Errorf("%d events are kept, %d alarms", n, alarms)
	}
	checkChain(t, sc.State())
	sc.MustApply(w1.signCheckpoint(sc.State()))
	sc.MustApply(w2.signCheckpoint(sc.State()))
	if n := kept(); n != 2000 {
		t.Errorf("%d events are kept when all are archived", n)
	}
	checkChain(t, sc.State())
	write(3000)
	sc.MustApply(audit.SetSigningKey{Witness: "w2", Retire: true})
	sc.MustApply(w1.signCheckpoint(sc.State()))
	if n := kept(); n != 2000 {
		t.Errorf("%d events are kept for a witness that is gone", n)
	}
}

func BenchmarkEvent(b *testing.B) {
	s, _, _ := witness.New().Apply(entry.Entry{
		Index: 1,
		Term:  1,
		Cmd:   entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel},
	})
	note := audit.Note{Kind: audit.NoteResumed, Text: "the archive of w1 is written again"}
	for b.Loop() {
		s, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: 1, Cmd: note})
	}
}

// TestRefusalsAreTheSameEverywhere checks that a configuration with several errors always causes
// the same event. The event is part of the replicated state, so it must depend only on the log
// entry.
func TestRefusalsAreTheSameEverywhere(t *testing.T) {
	bad := cluster.ClusterSpec{Name: "pg", Kind: patroni.Name, FenceLimit: -1, FenceWindow: -1, ApprovalTimeout: -1}
	seen := map[string]bool{}
	for range 50 {
		l := memlog.NewBootstrapped(t)
		if l.ExpectRejected(witness.Configure{
			Config: witness.Config{Clusters: []cluster.ClusterSpec{bad}},
			By:     "anna",
		}); len(l.LastEvents) != 1 {
			t.Fatalf("%+v", l.LastEvents)
		}
		seen[l.State().HeadHash()] = true
	}
	if len(seen) != 1 {
		t.Errorf("one entry made %d different histories", len(seen))
	}
}
