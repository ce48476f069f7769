package consensus

import (
	"cmp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Followers do not use the Raft connections between them. A connection that a restart or a drill has
// closed therefore stays in the pool until the next election.
func TestClosedConnectionsDoNotDelayAnElection(t *testing.T) {
	forEachCase(t, map[string]func(*testCluster, *runningNode){
		"restart": func(l *testCluster, n *runningNode) { l.crashAndRestart(time.Second, n.name) },
		"drill":   func(_ *testCluster, n *runningNode) { n.SimulateOutage("")() },
	}, func(t *testing.T, disconnect func(*testCluster, *runningNode)) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.net.SetDelay(func(string, string) time.Duration { return time.Millisecond })
		l.awaitUpgraded()
		followers := l.followersByName()
		first, second := followers[0], followers[1]
		fillRaftPool(t, second, first.name) // The second candidate is the one that wins.
		disconnect(l, first)
		time.Sleep(10 * time.Second)
		l.awaitConvergence()
		l.checkLeaderIsReplacedPromptly(t)
	})
}

// A leader that fails during a write leaves followers whose logs have different lengths.
func TestLaggingFollowerDoesNotDelayAnElection(t *testing.T) {
	type setup struct {
		nodes   []string
		lagging int // lagging is the position of the lagging follower in the order of the candidates.
	}
	five := []string{"a", "b", "c", "d", "e"}
	forEachCase(t, map[string]setup{
		"first of three":  {abc, 0},
		"second of three": {abc, 1},
		"second of five":  {five, 1},
		"third of five":   {five, 2},
	}, func(t *testing.T, c setup) {
		l := newSimulatedCluster(t, useDefaultTimeouts, c.nodes...)
		l.net.SetDelay(func(string, string) time.Duration { return time.Millisecond })
		lead := l.awaitUpgraded()
		time.Sleep(3 * time.Second)
		l.net.Cut(lead.name, l.followersByName()[c.lagging].name)
		l.put("/k", "v")
		l.checkLeaderIsReplacedPromptly(t)
	})
}

func (l *testCluster) followersByName() []*runningNode {
	followers := l.followers()
	slices.SortFunc(followers, func(a, b *runningNode) int { return cmp.Compare(a.name, b.name) })
	return followers
}

func (l *testCluster) checkLeaderIsReplacedPromptly(t *testing.T) {
	t.Helper()
	if took := l.measureLeaderReplacement(t, l.net.Isolate); took > 1300*time.Millisecond {
		t.Errorf("the leader was replaced after %s, want at most 1.3 heartbeat timeouts", took)
	}
}

// fillRaftPool leaves idle connections to a peer in the pool, as an earlier term as the leader does.
func fillRaftPool(t *testing.T, from *runningNode, to string) {
	var requests sync.WaitGroup
	for range maxPooledConns {
		requests.Go(func() {
			// The peer rejects this request without any effect, because its term is 0.
			req := raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
			err := from.commits.NetworkTransport.AppendEntries(
				raft.ServerID(to), raft.ServerAddress(to), &req, &raft.AppendEntriesResponse{})
			if err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
}
