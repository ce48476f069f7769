package consensus

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
)

// A rolled-back witness may vote again when the responding peers together have all committed
// entries.
func TestRolledBackWitnessNeedsEnoughPeerResponses(t *testing.T) {
	three := map[string]string{"a": "", "b": "", "c": ""}
	five := map[string]string{"a": "", "b": "", "c": "", "d": "", "e": ""}
	sound, back := peerReport{}, peerReport{RolledBack: true}
	present := peerReport{HadQuorum: true}
	for name, c := range map[string]struct {
		voters  map[string]string
		answers map[string]peerReport
		// missing is a part of the expected error. It is "" if the reports are enough, and "blind"
		// if the witness continues with a warning.
		missing string
	}{
		"no peer answers":                {three, nil, "is waiting for b and c"},
		"one of two":                     {three, map[string]peerReport{"b": sound}, "is waiting for c"},
		"one of two, there all the time": {three, map[string]peerReport{"b": present}, "is waiting for c"},
		"both":                           {three, map[string]peerReport{"b": sound, "c": sound}, ""},
		"one went back, too":             {three, map[string]peerReport{"b": back, "c": sound}, "blind"},
		"one went back, one was there":   {three, map[string]peerReport{"b": back, "c": present}, ""},
		"all went back":                  {three, map[string]peerReport{"b": back, "c": back}, "blind"},
		"two of two voters": {
			map[string]string{"a": "", "b": ""},
			map[string]peerReport{"b": sound},
			"",
		},
		"two of four": {
			five,
			map[string]peerReport{"b": sound, "c": sound},
			"is waiting for d and e",
		},
		"three of four": {five, map[string]peerReport{"b": sound, "c": sound, "d": sound}, ""},
		"three of four, one of them went back": {
			five,
			map[string]peerReport{"b": sound, "c": sound, "d": back},
			"is waiting for e",
		},
	} {
		for n, a := range c.answers {
			a.Voters = c.voters
			c.answers[n] = a
		}
		q := rollbackInquiry{self: "a", own: peerReport{Voters: c.voters}, answers: c.answers}
		got := ""
		if err := q.checkComplete(); err != nil {
			got = err.Error()
		}
		if got == "" && q.hasTooFewReliablePeers() {
			got = "blind"
		}
		if (got == "") != (c.missing == "") || !strings.Contains(got, c.missing) {
			t.Errorf("%s: %q, want %q", name, got, c.missing)
		}
	}

	// The local configuration is as old as the disk, so that of the most up-to-date log counts.
	q := rollbackInquiry{
		self: "a",
		own:  peerReport{Voters: three, Last: position{1, 9}},
		answers: map[string]peerReport{
			"b": {Last: position{2, 5}, Voters: map[string]string{"a": "", "b": "", "d": ""}},
			"c": {Last: position{1, 8}, Voters: three},
		},
	}
	if err := q.checkComplete(); !errorContains(err, "is waiting for d") {
		t.Errorf("a member that came later: %q", err)
	}
}

// openUnstartedNode opens a witness without running it.
func openUnstartedNode(t *testing.T, log raft.LogStore) *Node {
	n := must.Get(Open(Options{
		Name:     "a",
		Cluster:  "lab",
		DataDir:  t.TempDir(),
		Listen:   "127.0.0.1:0",
		Join:     true,
		LogStore: log,
		Log:      testLog(t, "a"),
	}))(t)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// A witness resolves a second rollback before it has caught up, and the peer with the longest log
// is unreachable by then. The vote floor and the first loss must be kept.
func TestSecondRollbackKeepsTheVoteFloor(t *testing.T) {
	n := openUnstartedNode(t, nil)
	five := map[string]string{"a": "", "b": "", "c": "", "d": "", "e": ""}
	for _, index := range []uint64{9, 7} {
		n.recordRollback(20, 0, "a test")
		a := peerReport{Term: 2, Last: position{2, index}, Voters: five}
		must.NoError(t, n.resolveRollback(&rollbackInquiry{
			self:    "a",
			answers: map[string]peerReport{"b": a, "c": a, "d": a},
		}))
	}
	if m := n.guard.record; m.VoteFloor.Index != 9 || n.stores.gate.floor != m.VoteFloor {
		t.Errorf("the floor has sunk: %v, %v", m.VoteFloor, n.stores.gate.floor)
	}
	if u := n.guard.record.UnreportedRollbacks; len(u) != 1 || u[0].FirstLostIndex != 10 {
		t.Errorf("the first rollback was forgotten before it was reported: %v", u)
	}
}

type unreadableLog struct {
	raft.LogStore
}

func (unreadableLog) GetLog(uint64, *raft.Log) error { return errors.New("read error") }

func TestUnreadableLogIsNotTreatedAsShort(t *testing.T) {
	n := openUnstartedNode(t, unreadableLog{raft.NewInmemStore()})
	must.NoError(t, n.stores.log.StoreLog(&raft.Log{Index: 5, Term: 1}))
	if n.detectRollback("b", &lastSeen{Index: 5}); n.isRollbackPending() {
		t.Error("it believes that it went back")
	}
	if raw, err := n.handleRollbackInquiry(t.Context(), "b", nil); err == nil {
		t.Errorf("the witness answered an inquiry with %s, want an error", raw)
	}
}

// Two of five witnesses may be rolled back. If the first has resolved its rollback but not caught
// up, it must report its vote floor to the second, and not its short log.
func TestVoteFloorIsReportedToPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, floor := newSimulatedCluster(t, nil, "a").leader(), position{Term: 9, Index: 900}
		n.guard.mu.Lock()
		n.guard.record.VoteFloor = floor
		n.guard.mu.Unlock()
		var got peerReport
		if raw, err := n.handleRollbackInquiry(t.Context(), "b", nil); err != nil || json.Unmarshal(raw, &got) != nil ||
			got.Last != floor {
			t.Errorf("%s, %v", raw, err)
		}
	})
}
