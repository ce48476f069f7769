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

// newClusterForMoves starts a cluster whose nodes publish their address in their metadata, on a
// network with a delay.
func newClusterForMoves(t *testing.T, names ...string) *testCluster {
	l := newSimulatedCluster(t, func(o *Options) { o.Meta["client"] = o.Advertise }, names...)
	l.net.SetDelay(func(_, _ string) time.Duration { return 10 * time.Millisecond })
	l.awaitUpgraded()
	time.Sleep(2 * helloInterval)
	return l
}

// moveNode kills a node and restarts it at another address. Messages to its old address get no
// response.
func (l *testCluster) moveNode(name, to string) {
	l.isolate(l.nodes[name].transport.addr)
	_ = l.stopAndWait(name)
	l.net.Rejoin(to)
	l.startAt(name, to)
}

// knowsVoterAt reports whether this node has the named witness as a voter at the given address, in
// the Raft configuration, in the metadata and in the state.
func (r *runningNode) knowsVoterAt(name, at string) bool {
	for _, m := range r.Witnesses() {
		if told := r.State().MovedPeerAddress(name); m.Name == name {
			isRecordedAt := told == at || told == "" && at == name
			isKnownAt := m.PeerAddr == at && m.Meta["client"] == at
			return m.Voter && isKnownAt && isRecordedAt
		}
	}
	return false
}

// awaitMove writes a key through the named witness, and waits until all nodes have applied it and
// know the witness at the given address.
func (l *testCluster) awaitMove(name, at string) {
	l.t.Helper()
	index := put(l.t, l.nodes[name].Node, "/at", at).Index
	for who, r := range l.nodes {
		waitUntil(l.t, who+" knows "+name+" at "+at, func() bool {
			return r.State().Index >= index && r.knowsVoterAt(name, at)
		})
	}
}

func TestAWitnessMoves(t *testing.T) {
	for _, names := range []string{"a", "a b c"} {
		synctest.Test(t, func(t *testing.T) {
			l := newClusterForMoves(t, strings.Fields(names)...)
			for i := range 6 { // The witness that moves is always the leader.
				name, to := l.leader().name, fmt.Sprint("place", i)
				l.moveNode(name, to)
				l.awaitMove(name, to)
			}
		})
	}
}

// The witness that has moved is the only one that can be elected, so it must record its own move.
func TestALeaderRecordsItsOwnMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterForMoves(t, abc...)
		name, down := l.leader().name, l.follower().name
		l.crash(down)
		l.moveNode(name, "new")
		l.awaitMove(name, "new")
		l.start(down) // This witness has not heard of the move.
		l.awaitMove(name, "new")
	})
}

func TestAMoveIsUndoneAtAnyMoment(t *testing.T) {
	for after := time.Duration(0); after < 12*time.Second; after += shortOrLong(1290*time.Millisecond,
		430*time.Millisecond) {
		synctest.Test(t, func(t *testing.T) {
			l := newClusterForMoves(t, abc...)
			lead, name := l.leader(), l.follower().name
			term := lead.runningRaft().CurrentTerm()
			l.moveNode(name, "new")
			time.Sleep(after)
			l.moveNode(name, name)
			time.Sleep(handshakeTimeout) // Wait for the operations in flight.
			l.awaitMove(name, name)
			if lead.runningRaft().CurrentTerm() != term {
				t.Errorf("back after %s: there was an election", after)
			}
		})
	}
}

// A leader failed between the two entries of a move, and the witness is back at its old address.
func TestAMoveThatWasOnlyRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterForMoves(t, abc...)
		must.Get(l.leader().Propose(t.Context(), membership.RecordChange{
			Op:         membership.OpUpdate,
			Name:       "c",
			FormerPeer: "c",
			Peer:       "new",
		}))(t)
		l.awaitMove("c", "c")
	})
}

func TestAMoveIsRefused(t *testing.T) {
	for reason, happens := range map[string]func(l *testCluster, name, down string){
		"cannot move to the address nowhere": func(l *testCluster, name, _ string) {
			l.configure = func(o *Options) { o.Advertise, o.Meta["client"] = "nowhere", "nowhere" }
			l.moveNode(name, "new")
		},
		"belongs to witness": func(l *testCluster, name, down string) {
			l.crash(down)
			l.moveNode(name, down)
		},
		"also responds at its old address": func(l *testCluster, name, _ string) {
			old := l.copyOf(name)
			l.configure = func(o *Options) {
				o.Name = name
				o.DataDir = old.dir
				o.LogStore = old.log
				o.StableStore = old.log
			}
			l.start("copy")
		},
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newClusterForMoves(t, "a", "b", "c", "d", "e")
				lead, others := l.leader(), l.followers()
				name, term := others[0].name, lead.runningRaft().CurrentTerm()
				seen := lead.peers.get(name).Seen.ProcessID
				happens(l, name, others[1].name)
				time.Sleep(20 * time.Second)
				mover := l.nodes[name]
				if clone := l.nodes["copy"]; clone != nil {
					moveToCopy := membership.Change{Op: membership.OpUpdate, Name: name, Peer: "copy"}
					if _, err := lead.ChangeMembership(t.Context(), moveToCopy); err == nil {
						t.Error("an operator could move the vote to the copy, want an error")
					}
					if lead.peers.get(name).Seen.ProcessID != seen || len(impairmentCauses(lead)) > 0 {
						t.Errorf("the copy affected the recorded health of the original: %v", impairmentCauses(lead))
					}
					mover = clone
					l.crash(name) // The copy must not take over while the original is down either.
					time.Sleep(20 * time.Second)
				} else if i := lead.impairmentOf(name, name); i == nil || !strings.Contains(i.Reason, reason) {
					t.Errorf("the leader why %+v", i)
				}
				if i := mover.impairmentOf(name, name); i == nil || !strings.Contains(i.Reason, reason) {
					t.Errorf("it why of itself %+v", i)
				}
				if !lead.knowsVoterAt(name, name) || !others[2].knowsVoterAt(name, name) ||
					lead.runningRaft().CurrentTerm() != term {
					t.Errorf("something has changed: %+v", lead.Witnesses())
				}
			})
		})
	}
}

// Behind a router, a witness may not know the address at which the others reach it.
func TestWitnessThatRespondsAtItsKnownAddressIsNotMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterForMoves(t, abc...)
		l.configure = func(o *Options) { o.Advertise, o.Meta["client"] = "inside", "c" }
		l.moveNode("c", "c")
		l.awaitMove("c", "c")
		waitUntil(t, "it leads", func() bool { return l.leader().TransferLeadership(t.Context(), "c") == nil })
		time.Sleep(20 * time.Second)
		l.awaitMove("c", "c")
	})
}

// A witness has returned to its old address and completed its handshake, just before the Raft
// configuration gets the address that it has left.
func TestAMoveThatCameTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterForMoves(t, abc...)
		lead, name := l.leader(), l.follower().name
		// hashicorp/raft v1.7.3 has a data race if a follower responds while its address changes
		// (docs/dev/consensus.md). The follower's messages are therefore held back until the change
		// is committed. Its connections stay open, so there is no new handshake.
		l.isolate(name)
		synctest.Wait()
		must.NoError(t, lead.runningRaft().AddNonvoter(raft.ServerID(name), "left", 0, 0).Error())
		l.net.Heal()
		time.Sleep(time.Second)
		l.awaitMove(name, name)
	})
}
