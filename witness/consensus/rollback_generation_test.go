package consensus

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// newVMCluster starts three witnesses and writes one key. It also returns their VM generation IDs,
// which the test can change.
func newVMCluster(t *testing.T) (*testCluster, map[string]*atomic.Int32) {
	ids := map[string]*atomic.Int32{"a": {}, "b": {}, "c": {}}
	l := newSimulatedCluster(t, func(o *Options) {
		// The ID is as long as a real one, because the length of events is limited.
		o.VMGeneration = func() string { return fmt.Sprintf("%036d", ids[o.Name].Load()) }
	}, abc...)
	l.put("/before", "v")
	l.awaitConvergence()
	time.Sleep(2 * helloInterval)
	return l, ids
}

// requireWaitingFor checks that, after ten seconds, the rollback check of the named witness is
// still waiting for whom.
func (l *testCluster) requireWaitingFor(name, whom string) {
	l.t.Helper()
	time.Sleep(10 * time.Second)
	got := ""
	if err := l.nodes[name].checkRollbackResolved(); err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, "is waiting for "+whom) {
		l.t.Fatalf("%s does not wait for %s: %q", name, whom, got)
	}
}

// awaitEvent waits for an event that matches the regular expression.
func (l *testCluster) awaitEvent(pattern string) {
	l.t.Helper()
	waitUntil(l.t, "an event with "+pattern, func() bool { return l.matchingEvents(pattern) != nil })
}

func TestGenerationIsStillCheckedAfterAFalseAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ids := newVMCluster(t)
		l.crash("b")
		ids["b"].Add(1)
		l.start("b")
		l.restartUntilAllFollow()
		l.crash("a", "b")
		ids["b"].Add(1)
		l.start("b")
		l.requireWaitingFor("b", "a")
	})
}

// A running witness whose VM generation ID changes stops, even if it is asked to vote, store an
// entry or accept a peer immediately after the change.
func TestGenerationChangesUnderARunningWitness(t *testing.T) {
	forEachCase(t, map[string]func(*Node) error{
		"vote": func(n *Node) error { return n.stores.stable.Set(stableVoteFor, []byte("c")) },
		"entry": func(n *Node) error {
			return n.stores.log.StoreLog(&raft.Log{Index: n.stores.logEndBestEffort().Index + 1})
		},
		"handshake": func(n *Node) error {
			return n.acceptPeer(kindRPC, &handshake{From: "c", DiskID: n.peers.get("c").DiskID})
		},
		"idle": nil,
	}, func(t *testing.T, do func(*Node) error) {
		l, ids := newVMCluster(t)
		b := l.nodes["b"]
		ids["b"].Add(1)
		if do != nil && do(b.Node) == nil {
			t.Fatal("it goes on with its old memory")
		}
		time.Sleep(time.Second)
		if len(b.done) == 0 || !errors.Is(<-b.done, errRolledBack) {
			t.Fatal("it has not stopped for that")
		}
		l.crash("a")
		l.start("b")
		l.requireWaitingFor("b", "a")
		l.start("a")
		l.awaitEvent("No entries are known to be lost")
	})
}

// Some machines get a new VM generation ID whenever they are powered on.
func TestGenerationsAllChangeInAPowerCut(t *testing.T) {
	forEachCase(t, map[string]func(*testCluster){
		"the third comes": func(l *testCluster) {
			l.start("c")
			l.awaitEvent("It is unknown whether entries were lost")
		},
		"the owner knows better": func(l *testCluster) {
			l.configure = func(o *Options) { o.IgnoreVMGeneration = true }
			for _, name := range []string{"a", "b"} {
				l.crashAndRestart(0, name)
			}
		},
	}, func(t *testing.T, wayOut func(*testCluster)) {
		l, ids := newVMCluster(t)
		for name, id := range ids {
			l.crash(name)
			id.Add(1)
		}
		l.startAll("a", "b")
		l.requireWaitingFor("a", "c")
		wayOut(l)
		l.restartUntilAllFollow()
		l.awaitConvergence()
		if l.leader().State().KV.Len() != 1 {
			t.Error("the key is lost")
		}
	})
}

// IgnoreVMGeneration does not end the wait after a rollback that a peer has proven.
func TestGenerationIgnoredAfterAProvenRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ids := newVMCluster(t)
		old := l.copyOf("b")
		l.put("/acknowledged", "v")
		time.Sleep(2 * helloInterval)
		l.crash("a", "b")
		l.restoreImage("b", old)
		ids["b"].Add(1)
		l.start("b")
		l.requireWaitingFor("b", "a")
		l.crash("b", "c")
		l.configure = func(o *Options) { o.IgnoreVMGeneration = true }
		l.start("b")
		l.requireWaitingFor("b", "a")
	})
}
