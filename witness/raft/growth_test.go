package raft

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"quorate/witness"
)

// No timer of Raft lies between a put through a follower and its state; the time is virtual.
func TestFollowerHearsOfACommitAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := virtual(t)
		for _, n := range l.live {
			began := time.Now()
			for range 20 {
				put(t, n.Node, "/k", "v")
				if err := n.waitApplied(t.Context(), l.leader().State().Index); err != nil {
					t.Fatal(err)
				}
			}
			if each := time.Since(began) / 20; each > 15*time.Millisecond {
				t.Errorf("%s for each", each)
			}
		}
	})
}

func TestHeraldNamesOnlyWhatTheFollowerHas(t *testing.T) {
	f := follower{wanted: 12, next: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, LeaderCommitIndex: 8}}
	if commit, ok := f.news(12, 3); !ok || commit != 10 {
		t.Errorf("%d, %t", commit, ok)
	}
	if _, ok := f.news(9, 4); ok {
		t.Error("entry 9 of a later leader is not the entry 9 that the follower has")
	}
}

func TestLeasesAreLookedAtWhenTheyAreDue(t *testing.T) {
	s, l, now := witness.New(), newLessor(time.Second), time.Now()
	for id := range int64(1000) {
		s, _, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: witness.LeaseGrant{ID: id + 1, TTL: 30 + 100*min(id, 1)}})
	}
	l.due(now, s)
	if early, late := l.agenda.Due(now.Add(10*time.Second)), l.agenda.Due(now.Add(30*time.Second)); len(early) != 0 || len(late) != 1 {
		t.Errorf("%d leases would be looked at within 10 s, %d within 30", len(early), len(late))
	}
}
