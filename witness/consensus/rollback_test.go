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

// image is a copy of all that a stopped or running witness has on its disk.
type image struct {
	log    *stallStore
	folder string
}

// copyOf makes an image, as whoever copies a folder or takes a snapshot of a machine.
func (l *lab) copyOf(name string) image {
	l.t.Helper()
	from, im := l.disks[name].log, image{log: newStallStore(), folder: l.t.TempDir()}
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
	must.NoError(l.t, os.CopyFS(im.folder, os.DirFS(filepath.Join(l.dir, name))))
	return im
}

// putBack gives a stopped witness the disk of an image.
func (l *lab) putBack(name string, im image) {
	l.t.Helper()
	dir := filepath.Join(l.dir, name)
	must.NoError(l.t, os.RemoveAll(dir))
	must.NoError(l.t, os.CopyFS(dir, os.DirFS(im.folder)))
	l.disks[name].log = im.log
}

// supervise starts those again that end because they went back, until all follow one leader.
func (l *lab) supervise() {
	l.t.Helper()
	until(l.t, "all take part", func() bool {
		ready := true
		for name, r := range l.live {
			select {
			case err := <-r.done:
				if !errors.Is(err, errRolledBack) && !errors.Is(err, errLostEntries) {
					l.t.Fatalf("%s ended: %v", name, err)
				}
				l.start(name)
				ready = false
			default:
				leader, _ := r.Leader()
				ready = ready && leader != "" && r.ContactAge() < helloEvery
			}
		}
		return ready
	})
}

// A machine is restored from a snapshot while the only other witness that has what it acknowledged is away. The third
// one was off as well, and knows nothing: together they would be a majority that has lost an acknowledged entry.
func TestRestoredMachineDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		generation := map[string]string{"a": "1", "b": "1", "c": "1"}
		l := newLab(t, func(o *Options) {
			id := generation[o.Name]
			o.VMGeneration = func() string { return id }
		}, abc...)
		l.put("/before", "v")
		l.settle()
		old := l.copyOf("b")
		l.crash("c")
		l.put("/acknowledged", "v")
		until(t, "both have it", func() bool { return l.live["a"].State().KV.Len() == 2 && l.live["b"].State().KV.Len() == 2 })
		l.crash("a", "b")
		l.putBack("b", old)
		generation["b"] = "2"
		l.startAll("b", "c")
		time.Sleep(time.Minute)
		for name, n := range l.live {
			if n.IsLeader() {
				t.Errorf("%s leads, with %d of 2 keys", name, n.State().KV.Len())
			}
		}
		l.start("a")
		l.settle()
		if got := l.leader().State().KV.Len(); got != 2 {
			t.Errorf("%d of 2 keys are left", got)
		}
		l.crash("a") // and from here on it counts as before
		l.put("/after", "v")
	})
}

// Two of three folders are put back, while the third witness runs and has everything.
func TestFoldersPutBack(t *testing.T) {
	for round := 0; round < 10; round += size(3, 1) {
		trio(t, func(t *testing.T, l *lab) {
			l.put("/before", "v")
			l.settle()
			images := map[string]image{"a": l.copyOf("a"), "b": l.copyOf("b")}
			for range 20 {
				l.put("/acknowledged", "v")
			}
			l.settle()
			time.Sleep(2 * helloEvery)
			for name := range images {
				l.crash(name)
				l.putBack(name, images[name])
			}
			l.net.Cut("c", "a")
			l.startAll("a", "b")
			time.Sleep(time.Duration(round) * 200 * time.Millisecond)
			l.net.Heal()
			l.supervise()
			l.settle()
			if got := l.leader().State().KV.Len(); got != 2 {
				t.Errorf("round %d: %d of 2 keys are left", round, got)
			}
			l.crash("c")
			l.put("/after", "v")
		})
	}
}

// Two of three folders are put back while the third witness is off, so nobody notices. It comes back with entries that
// the others have lost: they are named and kept, instead of removed in silence from the log and not from the state.
func TestLostEntriesAreNamed(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		l.put("/before", "v")
		l.settle()
		images := map[string]image{"a": l.copyOf("a"), "b": l.copyOf("b")}
		l.fill("/acknowledged/", 5)
		l.settle()
		l.crash("c", "a", "b")
		for name, im := range images {
			l.putBack(name, im)
			l.start(name)
		}
		l.fill("/later/", 3)
		l.start("c")
		time.Sleep(10 * time.Second)
		l.supervise()
		l.told("^" + audit.NoteRollback + ":.*are lost, because the other witnesses were rolled back")
		l.settle()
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

// How far the log was confirmed is on the disk after a crash, too: each write carries it.
func TestConfirmedIsWrittenWithTheLog(t *testing.T) {
	dir := t.TempDir()
	for i := uint64(1); i <= 3; i++ {
		st := must.Get(openStores(&Options{DataDir: dir, Log: slog.New(slog.DiscardHandler)}))(t)
		if got := st.log.confirmed.Load(); got != max(i, 1)-1 {
			t.Errorf("after %d writes: confirmed up to %d", i-1, got)
		}
		st.log.confirm(i)
		must.NoError(t, errors.Join(st.log.StoreLogs([]*raft.Log{{Index: i, Term: 1, Data: []byte("x")}}), st.close()))
	}
}

// Two are put back and go on; then the third comes, and knows how far they had been.
func TestThirdKnowsThatTwoWentBack(t *testing.T) {
	for name, off := range map[string]bool{"off": true, "cut": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := virtual(t)
				images := map[string]image{"a": l.copyOf("a"), "b": l.copyOf("b")}
				l.fill("/acknowledged/", 50)
				time.Sleep(2 * helloEvery)
				// No election in between: a leader takes seconds to end, and with a newer term the log of c would count.
				l.net.Cut("a", "b")
				if l.net.Isolate("c"); off {
					l.crash("c")
				}
				l.crash("a", "b")
				l.net.Heal()
				l.net.Isolate("c")
				for name, im := range images {
					l.putBack(name, im)
					l.start(name)
				}
				time.Sleep(5 * time.Second)
				put(t, l.leader("c").Node, "/later", "v")
				if l.net.Heal(); off {
					l.start("c")
				}
				for range 3 {
					time.Sleep(5 * time.Second)
					l.supervise()
				}
				l.told("c saved the entries in")
				l.settle()
				if got := l.events("witness c was rolled back"); got != nil {
					t.Error(got)
				}
			})
		})
	}
}
