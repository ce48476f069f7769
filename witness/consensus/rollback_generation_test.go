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

// virtual makes three witnesses with one key, on machines whose generations the test sets.
func virtual(t *testing.T) (*lab, map[string]*atomic.Int32) {
	ids := map[string]*atomic.Int32{"a": {}, "b": {}, "c": {}}
	l := newLab(t, func(o *Options) {
		o.VMGeneration = func() string { return fmt.Sprintf("%036d", ids[o.Name].Load()) } // as long as a real one: events have a limit
	}, abc...)
	l.put("/before", "v")
	l.settle()
	time.Sleep(2 * helloEvery)
	return l, ids
}

func (l *lab) waits(name, whom string) {
	l.t.Helper()
	time.Sleep(10 * time.Second)
	if got := l.live[name].rollbackStatus(); !strings.Contains(got, "is waiting for "+whom) {
		l.t.Fatalf("%s does not wait for %s: %q", name, whom, got)
	}
}

// told waits for an event.
func (l *lab) told(pattern string) {
	l.t.Helper()
	until(l.t, "an event with "+pattern, func() bool { return l.events(pattern) != nil })
}

func TestGenerationStaysASignAfterAFalseOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ids := virtual(t)
		l.crash("b")
		ids["b"].Add(1)
		l.start("b")
		l.supervise()
		l.crash("a", "b")
		ids["b"].Add(1)
		l.start("b")
		l.waits("b", "a")
	})
}

// No time passes between the restore and what the witness is asked to do.
func TestGenerationChangesUnderARunningWitness(t *testing.T) {
	each(t, map[string]func(*Node) error{
		"vote":  func(n *Node) error { return n.stores.stable.Set(stableVoteFor, []byte("c")) },
		"entry": func(n *Node) error { return n.stores.log.StoreLog(&raft.Log{Index: n.stores.end().Index + 1}) },
		"handshake": func(n *Node) error {
			return n.meetPeer(kindRPC, &handshake{From: "c", DiskID: n.peers.get("c").DiskID})
		},
		"idle": nil,
	}, func(t *testing.T, do func(*Node) error) {
		l, ids := virtual(t)
		b := l.live["b"]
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
		l.waits("b", "a")
		l.start("a")
		l.told("No entries are known to be lost")
	})
}

// Some machines get another generation whenever they are switched on.
func TestGenerationsAllChangeInAPowerCut(t *testing.T) {
	each(t, map[string]func(*lab){
		"the third comes": func(l *lab) {
			l.start("c")
			l.told("It is unknown whether entries were lost")
		},
		"the owner knows better": func(l *lab) {
			l.tune = func(o *Options) { o.IgnoreVMGeneration = true }
			for _, name := range []string{"a", "b"} {
				l.outage(0, name)
			}
		},
	}, func(t *testing.T, wayOut func(*lab)) {
		l, ids := virtual(t)
		for name, id := range ids {
			l.crash(name)
			id.Add(1)
		}
		l.startAll("a", "b")
		l.waits("a", "c")
		wayOut(l)
		l.supervise()
		l.settle()
		if l.leader().State().KV.Len() != 1 {
			t.Error("the key is lost")
		}
	})
}

// What another witness has seen is no doubt that a setting could end.
func TestGenerationIgnoredAfterAProvenRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ids := virtual(t)
		old := l.copyOf("b")
		l.put("/acknowledged", "v")
		time.Sleep(2 * helloEvery)
		l.crash("a", "b")
		l.putBack("b", old)
		ids["b"].Add(1)
		l.start("b")
		l.waits("b", "a")
		l.crash("b", "c")
		l.tune = func(o *Options) { o.IgnoreVMGeneration = true }
		l.start("b")
		l.waits("b", "a")
	})
}
