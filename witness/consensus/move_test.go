package consensus

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/membership"
)

// movers is a lab whose nodes publish their address, on a network that takes some time.
func movers(t *testing.T, names ...string) *lab {
	l := newLab(t, func(o *Options) { o.Meta["client"] = o.Advertise }, names...)
	l.net.SetDelay(func(_, _ string) time.Duration { return 10 * time.Millisecond })
	l.upgraded()
	time.Sleep(2 * helloEvery)
	return l
}

// move kills a node and starts it elsewhere. Its old address swallows what is sent there.
func (l *lab) move(name, to string) {
	l.isolate(l.live[name].transport.addr)
	_ = l.end(name)
	l.net.Rejoin(to)
	l.startAt(name, to)
}

// knows why whether a node has a voter at this address, in all that it knows of it.
func (r *running) knows(name, at string) bool {
	for _, m := range r.Witnesses() {
		if told := r.State().MovedPeerAddress(name); m.Name == name {
			return m.Voter && m.PeerAddr == at && m.Meta["client"] == at && (told == at || told == "" && at == name)
		}
	}
	return false
}

func (l *lab) arrives(name, at string) {
	l.t.Helper()
	index := put(l.t, l.live[name].Node, "/at", at).Index
	for who, r := range l.live {
		until(l.t, who+" knows "+name+" at "+at, func() bool { return r.State().Index >= index && r.knows(name, at) })
	}
}

func TestAWitnessMoves(t *testing.T) {
	for _, names := range []string{"a", "a b c"} {
		synctest.Test(t, func(t *testing.T) {
			l := movers(t, strings.Fields(names)...)
			for i := range 6 { // always the leader
				name, to := l.leader().name, fmt.Sprint("place", i)
				l.move(name, to)
				l.arrives(name, to)
			}
		})
	}
}

// The one that has moved is the only one that can be elected.
func TestALeaderRecordsItsOwnMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := movers(t, abc...)
		name, down := l.leader().name, l.follower().name
		l.crash(down)
		l.move(name, "new")
		l.arrives(name, "new")
		l.start(down) // which has heard nothing of it
		l.arrives(name, "new")
	})
}

func TestAMoveIsUndoneAtAnyMoment(t *testing.T) {
	for after := time.Duration(0); after < 12*time.Second; after += size(1290*time.Millisecond, 430*time.Millisecond) {
		synctest.Test(t, func(t *testing.T) {
			l := movers(t, abc...)
			lead, name := l.leader(), l.follower().name
			term := lead.rt().CurrentTerm()
			l.move(name, "new")
			time.Sleep(after)
			l.move(name, name)
			time.Sleep(handshakeTimeout) // for what was under way
			l.arrives(name, name)
			if lead.rt().CurrentTerm() != term {
				t.Errorf("back after %s: there was an election", after)
			}
		})
	}
}

// A leader was lost between its two entries, and the witness is back at its old address.
func TestAMoveThatWasOnlyRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := movers(t, abc...)
		must.Get(l.leader().Propose(t.Context(), membership.RecordChange{Op: membership.OpUpdate, Name: "c", FormerPeer: "c", Peer: "new"}))(t)
		l.arrives("c", "c")
	})
}

func TestAMoveIsRefused(t *testing.T) {
	for why, happens := range map[string]func(l *lab, name, down string){
		"is unreachable at nowhere": func(l *lab, name, _ string) {
			l.tune = func(o *Options) { o.Advertise, o.Meta["client"] = "nowhere", "nowhere" }
			l.move(name, "new")
		},
		"belongs to witness": func(l *lab, name, down string) {
			l.crash(down)
			l.move(name, down)
		},
		"also responds at its old address": func(l *lab, name, _ string) {
			old := l.copyOf(name)
			l.tune = func(o *Options) {
				o.Name, o.DataDir, o.LogStore, o.StableStore = name, old.folder, old.log, old.log
			}
			l.start("copy")
		},
	} {
		t.Run(why, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := movers(t, "a", "b", "c", "d", "e")
				lead, others := l.leader(), l.followers()
				name, term := others[0].name, lead.rt().CurrentTerm()
				seen := lead.peers.get(name).Seen.ProcessID
				happens(l, name, others[1].name)
				time.Sleep(20 * time.Second)
				mover := l.live[name]
				if clone := l.live["copy"]; clone != nil {
					if _, err := lead.ChangeMembership(t.Context(), membership.Change{Op: membership.OpUpdate, Name: name, Peer: "copy"}); err == nil {
						t.Error("a person could give the vote to the copy")
					}
					if lead.peers.get(name).Seen.ProcessID != seen || len(impairments(lead)) > 0 {
						t.Errorf("the copy is held against the original: %v", impairments(lead))
					}
					mover = clone
					l.crash(name) // nor does it take over at the next restart
					time.Sleep(20 * time.Second)
				} else if i := lead.impairment(name, name); i == nil || !strings.Contains(i.Reason, why) {
					t.Errorf("the leader why %+v", i)
				}
				if i := mover.impairment(name, name); i == nil || !strings.Contains(i.Reason, why) {
					t.Errorf("it why of itself %+v", i)
				}
				if !lead.knows(name, name) || !others[2].knows(name, name) || lead.rt().CurrentTerm() != term {
					t.Errorf("something has changed: %+v", lead.Witnesses())
				}
			})
		})
	}
}

// Behind a router a witness may not know the address at which the others reach it.
func TestWhoAnswersWhereItIsKnownStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := movers(t, abc...)
		l.tune = func(o *Options) { o.Advertise, o.Meta["client"] = "inside", "c" }
		l.move("c", "c")
		l.arrives("c", "c")
		until(t, "it leads", func() bool { return l.leader().TransferLeadership(t.Context(), "c") == nil })
		time.Sleep(20 * time.Second)
		l.arrives("c", "c")
	})
}

// The witness is back, and has shaken hands, just before the membership gets the address that it has left.
func TestAMoveThatCameTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := movers(t, abc...)
		lead, name := l.leader(), l.follower().name
		must.NoError(t, lead.rt().AddNonvoter(raft.ServerID(name), "left", 0, 0).Error())
		time.Sleep(time.Second)
		l.arrives(name, name)
	})
}
