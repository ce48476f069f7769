package raft

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// One of three is down, and a newcomer is lost at any moment of its coming, or after it.
// The running two keep their leader, and confirm every write.
func TestANewcomerNeverHurtsWhatRuns(t *testing.T) {
	for _, op := range []string{witness.MemberAdd, witness.MemberReplace} {
		for lost := time.Duration(0); lost <= 600*time.Millisecond; lost += 20 * time.Millisecond {
			t.Run(fmt.Sprint(op, " ", lost), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := newLab(t, nil, "a", "b", "c")
					l.net.Delay(func(_, _ string) time.Duration { return 10 * time.Millisecond })
					lead, down := l.leader(), l.followers()[0].opts.Name
					l.crash(down)
					l.start("d")
					term := lead.rt().CurrentTerm()
					change := witness.MemberChange{Op: op, Name: "d", Peer: "d"}
					if op == witness.MemberReplace {
						change.Name, change.With = down, "d"
					}
					go func() { _, _ = lead.ChangeMember(t.Context(), change) }()
					until(t, "it begins", func() bool { return lead.isMember("d") })
					time.Sleep(lost)
					l.net.Isolate("d")
					for range 10 {
						if _, err := lead.Propose(t.Context(), putCmd("/k", "v", 0)); err != nil || lead.rt().CurrentTerm() != term {
							t.Fatalf("term %d after %d: %v", lead.rt().CurrentTerm(), term, err)
						}
						time.Sleep(300 * time.Millisecond)
					}
				})
			})
		}
	}
}

func TestANewcomerVotesOnceNobodyDependsOnIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		lead, down := l.leader(), l.followers()[0].opts.Name
		l.crash(down)
		l.start("d")
		if err := lead.AddMember(t.Context(), "d", "d"); err != nil || !lead.isMember("d") || lead.votes("d") {
			t.Fatalf("%v: %+v", err, lead.servers())
		}
		l.start(down)
		until(t, "it votes", func() bool { return lead.AddMember(t.Context(), "d", "d") == nil && lead.votes("d") })
	})
}
