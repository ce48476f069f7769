package consensus

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/audit"
)

// diskImage is a copy of everything that a stopped or running witness has on its disk.
type diskImage struct {
	log *stallStore
	dir string
}

// copyOf returns an image of a witness's disk, like a copy of its directory or a VM snapshot.
func (l *testCluster) copyOf(name string) diskImage {
	l.t.Helper()
	from, im := l.disks[name].log, diskImage{log: newStallStore(), dir: l.t.TempDir()}
	last := must.Get(from.LastIndex())(l.t)
	for i := uint64(1); i <= last; i++ {
		var e raft.Log
		must.NoError(l.t, from.GetLog(i, &e))
		_ = im.log.StoreLog(&e)
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		if v, err := from.GetUint64([]byte(key)); err == nil {
			_ = im.log.SetUint64([]byte(key), v)
		}
	}
	if v, err := from.Get([]byte("LastVoteCand")); err == nil {
		_ = im.log.Set([]byte("LastVoteCand"), v)
	}
	must.NoError(l.t, os.CopyFS(im.dir, os.DirFS(filepath.Join(l.dir, name))))
	return im
}

// restoreImage replaces the disk of a stopped witness with an image.
func (l *testCluster) restoreImage(name string, im diskImage) {
	l.t.Helper()
	dir := filepath.Join(l.dir, name)
	must.NoError(l.t, os.RemoveAll(dir))
	must.NoError(l.t, os.CopyFS(dir, os.DirFS(im.dir)))
	l.disks[name].log = im.log
}

// restartUntilAllFollow restarts the nodes that stop because of a rollback, as a supervisor would,
// until all nodes have recent contact with a leader.
func (l *testCluster) restartUntilAllFollow() {
	l.t.Helper()
	waitUntil(l.t, "all take part", func() bool {
		ready := true
		for name, r := range l.nodes {
			select {
			case err := <-r.done:
				if !errors.Is(err, errRolledBack) && !errors.Is(err, errLostEntries) {
					l.t.Fatalf("%s ended: %v", name, err)
				}
				l.start(name)
				ready = false
			default:
				leader, _ := r.Leader()
				ready = ready && leader != "" && r.ContactAge() < helloInterval
			}
		}
		return ready
	})
}

// A machine is restored from a snapshot while the only other witness that has an acknowledged entry
// is down. The third witness was down too, and has missed that entry. These two must not form a
// majority, which would lose the entry.
func TestRestoredMachineDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		generation := map[string]string{"a": "1", "b": "1", "c": "1"}
		l := newSimulatedCluster(t, func(o *Options) {
			id := generation[o.Name]
			o.VMGeneration = func() string { return id }
		}, abc...)
		l.put("/before", "v")
		l.awaitConvergence()
		old := l.copyOf("b")
		l.crash("c")
		l.put("/acknowledged", "v")
		waitUntil(t, "both have it", func() bool {
			return l.nodes["a"].State().KV.Len() == 2 && l.nodes["b"].State().KV.Len() == 2
		})
		l.crash("a", "b")
		l.restoreImage("b", old)
		generation["b"] = "2"
		l.startAll("b", "c")
		time.Sleep(time.Minute)
		for name, n := range l.nodes {
			if n.IsLeader() {
				t.Errorf("%s leads, with %d of 2 keys", name, n.State().KV.Len())
			}
		}
		l.start("a")
		l.awaitConvergence()
		if got := l.leader().State().KV.Len(); got != 2 {
			t.Errorf("%d of 2 keys are left", got)
		}
		l.crash("a") // From now on, the vote of b counts again.
		l.put("/after", "v")
	})
}

// Two of three data directories are rolled back, while the third witness keeps running and has all
// entries. No entry may be lost.
func TestRollbackOfTwoDataDirectoriesLosesNoEntry(t *testing.T) {
	for round := 0; round < 10; round += shortOrLong(3, 1) {
		withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
			l.put("/before", "v")
			l.awaitConvergence()
			images := map[string]diskImage{"a": l.copyOf("a"), "b": l.copyOf("b")}
			for range 20 {
				l.put("/acknowledged", "v")
			}
			l.awaitConvergence()
			time.Sleep(2 * helloInterval)
			for name := range images {
				l.crash(name)
				l.restoreImage(name, images[name])
			}
			l.net.Cut("c", "a")
			l.startAll("a", "b")
			time.Sleep(time.Duration(round) * 200 * time.Millisecond)
			l.net.Heal()
			l.restartUntilAllFollow()
			l.awaitConvergence()
			if got := l.leader().State().KV.Len(); got != 2 {
				t.Errorf("round %d: %d of 2 keys are left", round, got)
			}
			l.crash("c")
			l.put("/after", "v")
		})
	}
}

// Two of three data directories are rolled back while the third witness is down, so the rollback
// goes unnoticed. The third returns with entries that the others have lost. They must be reported
// and saved, and not silently removed from its log while they remain in its state.
func TestLostEntriesAreNamed(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.put("/before", "v")
		l.awaitConvergence()
		images := map[string]diskImage{"a": l.copyOf("a"), "b": l.copyOf("b")}
		l.putKeys("/acknowledged/", 5)
		l.awaitConvergence()
		l.crash("c", "a", "b")
		for name, im := range images {
			l.restoreImage(name, im)
			l.start(name)
		}
		l.putKeys("/later/", 3)
		l.start("c")
		time.Sleep(10 * time.Second)
		l.restartUntilAllFollow()
		l.awaitEvent("^" + audit.NoteRollback + ":.*are lost\\. Most witnesses were rolled back")
		l.awaitConvergence()
		kept, _ := filepath.Glob(filepath.Join(l.dir, "c", "lost-*.jsonl"))
		if len(kept) != 1 {
			t.Fatalf("kept: %v", kept)
		}
		raw, err := os.ReadFile(kept[0])
		if err != nil || strings.Count(string(raw), "\n") < 4 {
			t.Errorf("%s, %v", raw, err)
		}
	})
}

// Each write stores the commit index, so the index also survives a crash.
func TestCommitIndexIsWrittenWithTheLog(t *testing.T) {
	dir := t.TempDir()
	for i := uint64(1); i <= 3; i++ {
		st := must.Get(openStores(&Options{DataDir: dir, Log: slog.New(slog.DiscardHandler)}))(t)
		if got := st.log.commitIndex.Load(); got != max(i, 1)-1 {
			t.Errorf("after %d writes: confirmed up to %d", i-1, got)
		}
		st.log.advanceCommitIndex(i)
		must.NoError(t, errors.Join(st.log.StoreLogs([]*raft.Log{{Index: i, Term: 1, Data: []byte("x")}}), st.close()))
	}
}

// Two witnesses are rolled back and continue. The third then returns, and knows how far their logs
// had reached.
func TestThirdWitnessDetectsRollbackOfTheOtherTwo(t *testing.T) {
	for name, off := range map[string]bool{"off": true, "cut": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := newVMCluster(t)
				images := map[string]diskImage{"a": l.copyOf("a"), "b": l.copyOf("b")}
				l.putKeys("/acknowledged/", 50)
				time.Sleep(2 * helloInterval)
				// This prevents an election in between. A leader takes seconds to stop, and with a
				// newer term, the log of c would win.
				l.net.Cut("a", "b")
				if l.net.Isolate("c"); off {
					l.crash("c")
				}
				l.crash("a", "b")
				l.net.Heal()
				l.net.Isolate("c")
				for name, im := range images {
					l.restoreImage(name, im)
					l.start(name)
				}
				time.Sleep(5 * time.Second)
				put(t, l.leader("c").Node, "/later", "v")
				if l.net.Heal(); off {
					l.start("c")
				}
				for range 3 {
					time.Sleep(5 * time.Second)
					l.restartUntilAllFollow()
				}
				l.awaitEvent("c saved the entries in")
				l.awaitConvergence()
				if got := l.matchingEvents("witness c was rolled back"); got != nil {
					t.Error(got)
				}
			})
		})
	}
}
