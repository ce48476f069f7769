package consensus

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// This file tests the workarounds for defects of hashicorp/raft.

// A deposed leader receives a heartbeat of its successor, and a proposal at about the same time. It
// must not append the proposal in the successor's term (hashicorp/raft issue 695).
func TestDeposedLeaderAppendsNothingInTheNewTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, nil, abc...)
		l.net.SetDelay(randomDelay(4, 20*time.Millisecond, time.Millisecond, 0, 1))
		l.awaitUpgraded()
		for range 25 {
			old := l.leader()
			// After a stall of a follower, the leader waits longer than its followers do.
			l.follower().recordStall(old.opts.HeartbeatTimeout)
			time.Sleep(2 * helloInterval)
			l.measureLeaderReplacement(t, l.net.Isolate)
			l.net.Heal()
			time.Sleep(stallMemory + 2*helloInterval)
			if l.awaitConvergence(); t.Failed() {
				return
			}
		}
	})
}

// Two transfers to an unreachable witness and a loss of the leadership must not block the writes
// of a later leadership (hashicorp/raft issue 696). The defect depends on the order of goroutines,
// so the scenario is repeated.
func TestInterruptedTransferDoesNotBlockALaterLeadership(t *testing.T) {
	for range 10 {
		runAllowingBlockedGoroutines(t, func(t *testing.T) {
			l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
			lead, successor := l.awaitUpgraded(), l.follower().name
			l.isolate(successor)
			l.put("/k", "v")
			for range 2 {
				if lead.TransferLeadership(t.Context(), successor) == nil {
					t.Fatal("an unreachable witness became the leader")
				}
			}
			l.isolateFor(time.Minute, lead.name)
			waitUntil(t, "the first leader leads again", func() bool {
				_ = l.leader().TransferLeadership(t.Context(), lead.name) // The result shows in the next line.
				return lead.runningRaft().State() == raft.Leader
			})
			put(t, lead.Node, "/k", "w")
		})
	}
}

// runAllowingBlockedGoroutines is synctest.Test for a test in which hashicorp/raft leaks goroutines.
func runAllowingBlockedGoroutines(t *testing.T, test func(*testing.T)) {
	defer func() {
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "blocked goroutines remain") {
			panic(p)
		}
	}()
	synctest.Test(t, test)
}

// The disks of both followers take longer for a write than the leader waits for a majority.
func TestFollowersAnswerHeartbeatsDuringASlowWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		term, followers := lead.Term(), l.followers()
		for _, f := range followers {
			l.disks[f.name].log.stall()
		}
		go func() { _, _ = lead.Propose(t.Context(), entry.Noop{}) }() // The proposal may time out.
		time.Sleep(2500 * time.Millisecond)
		must.Equal(t, lead.IsLeader(), true, "for the leadership during the write")
		for _, f := range followers {
			must.Equal(t, time.Since(f.runningRaft().LastContact()) < time.Second, true, "for a recent contact")
			l.disks[f.name].log.resume()
		}
		l.put("/k", "v")
		must.Equal(t, l.leader().Term(), term, "as the term after the write")
	})
}

// Raft repeats a stored vote without comparing the logs. A crash between the two writes of a vote
// must therefore not leave the new term together with the candidate of an earlier term.
func TestInterruptedVoteIsNotAVoteForAnEarlierCandidate(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		stable := l.follower().stores.stable.(watchedStable)
		disk := &crashingStore{InmemStore: raft.NewInmemStore(), writesLeft: 3}
		stable.StableStore, stable.gate = disk, new(voteGate)
		vote := func(term uint64, candidate string) error {
			return errors.Join(stable.SetUint64(stableVoteTerm, term), stable.Set(stableVoteFor, []byte(candidate)))
		}
		must.NoError(t, vote(1, "a"))
		if vote(2, "b") == nil {
			t.Fatal("the interrupted vote succeeded")
		}
		must.Equal(t, must.Get(disk.GetUint64(stableVoteTerm))(t), 1, "as the term of the last complete vote")
	})
}

// crashingStore is a stable store that loses all writes after the given number.
type crashingStore struct {
	*raft.InmemStore
	writesLeft int
}

func (s *crashingStore) write(do func() error) error {
	if s.writesLeft--; s.writesLeft < 0 {
		return errors.New("the machine has crashed")
	}
	return do()
}

func (s *crashingStore) Set(k, v []byte) error {
	return s.write(func() error { return s.InmemStore.Set(k, v) })
}

func (s *crashingStore) SetUint64(k []byte, v uint64) error {
	return s.write(func() error { return s.InmemStore.SetUint64(k, v) })
}
