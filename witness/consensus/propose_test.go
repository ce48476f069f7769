package consensus

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// TestProposalsShareAWrite stalls the leader's disk while many clients propose. Proposals that wait
// together must be written together, or each would wait for a separate write of all earlier ones.
func TestProposalsShareAWrite(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		log := l.disks[lead.name].log
		log.stall()
		const clients = 40
		before := log.writes.Load()
		var work sync.WaitGroup
		for i := range clients {
			work.Go(func() {
				if _, err := lead.Propose(t.Context(), putCmd("/k", string(rune('a'+i)), 0)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond) // In virtual time, all clients are blocked after this.
		log.resume()
		work.Wait()
		if n := log.writes.Load() - before; n > clients/4 {
			t.Errorf("%d proposals that waited together took %d writes of the log", clients, n)
		}
	})
}

// A fence request that failed for lack of a quorum is not executed when the quorum returns, at
// whatever moment around the loss of the quorum it was made.
func TestRequestFromBeforeAQuorumLossIsNotExecuted(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		logged := 0
		for range 5 {
			old := l.leader()
			must.Get(old.Propose(t.Context(), witness.Configure{
				By:     "anna",
				Config: witness.Config{Hosts: []host.Host{{Name: "h1", Addresses: []string{"10.0.0.1"}}}},
			}))(t)
			var answers sync.WaitGroup
			cut := make(chan struct{})
			for i := range 20 { // Some requests are sent before the partition, so their outcome is unknown.
				answers.Go(func() {
					time.Sleep(time.Duration(i) * 100 * time.Microsecond)
					if i == 10 {
						l.isolate(abc...)
						close(cut)
					}
					_, _ = old.Propose(t.Context(), cluster.RequestCmd{Request: cluster.Request{
						Kind: cluster.RequestFenceOn, Host: "h1", By: "anna", Reason: "test", Timeout: 5 * time.Second,
					}})
				})
			}
			<-cut
			answers.Wait()
			time.Sleep(34 * time.Second)
			l.healAndConverge()
			s := l.leader().State()
			for id, r := range s.Requests() {
				if !r.IsOpen() {
					continue
				}
				logged++
				ver := witness.EvaluateRequest(
					witness.View{State: s, Presence: host.Presence{Now: s.Now, Alive: []string{"a"}}}, r,
				)
				if ver.Decision == nil || !ver.Decision.Refuse || ver.DecisiveRule != "request.late" {
					t.Fatalf("request %d would be carried out after the outage: %+v", id, ver)
				}
				must.Get(l.leader().ProposeLocal(t.Context(), cluster.DecisionCmd{Decision: *ver.Decision}))(t)
			}
		}
		if logged == 0 {
			t.Error("no request reached the Raft log, so the test is ineffective")
		}
	})
}

// A witness can be stopped while entries are in flight, although hashicorp/raft v1.8.0 does not
// complete all their futures.
func TestShutdownWithEntriesUnderWay(t *testing.T) {
	for round := range 10 {
		synctest.Test(t, func(t *testing.T) {
			l := newSimulatedCluster(t, nil, "a")
			n := l.leader()
			var asking sync.WaitGroup
			for i := range 64 {
				asking.Go(func() {
					for range 50 {
						if _, err := n.Propose(t.Context(), putCmd(fmt.Sprintf("/k/%d", i), "v", 0)); err != nil {
							return
						}
					}
				})
			}
			time.Sleep(time.Duration(round) * 5 * time.Microsecond)
			l.crash("a")
			asking.Wait()
		})
	}
}

// A write through a follower reaches the follower's state without waiting for a Raft timer. The
// test uses virtual time.
func TestFollowerIsNotifiedOfACommitImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newVMCluster(t)
		for _, n := range l.nodes {
			began := time.Now()
			for range 20 {
				put(t, n.Node, "/k", "v")
				must.NoError(t, n.waitApplied(t.Context(), l.leader().State().Index))
			}
			if each := time.Since(began) / 20; each > 15*time.Millisecond {
				t.Errorf("%s for each", each)
			}
		}
	})
}

func TestCommitNoticeNamesOnlyWhatTheFollowerHas(t *testing.T) {
	f := followerProgress{
		awaitedIndex: 12,
		next:         raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, LeaderCommitIndex: 8},
	}
	if commit, ok := f.nextCommit(12, 3); !ok || commit != 10 {
		t.Errorf("%d, %t", commit, ok)
	}
	if _, ok := f.nextCommit(9, 4); ok {
		t.Error("entry 9 of a later leader is not the entry 9 that the follower has")
	}
}
