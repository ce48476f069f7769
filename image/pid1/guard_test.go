//go:build linux

package pid1

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestGivesUpAgain: the witness became well in the last moment, and months later the machine
// was started again without a word, and that was not counted.
func TestGivesUpAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "restarts")
	g := &guard{boot: time.Now()}
	g.runs()
	for range 2 {
		g.boot = g.boot.Add(-2 * stuck)
		if !g.givesUp(file) {
			t.Fatal("it does not give up")
		}
		for end := time.Now().Add(time.Minute); !there(file); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the start that comes is not counted")
			}
		}
		for range 2*stuck/silence + 2 {
			g.calm(file, file+".news")
			g.boot = g.boot.Add(-silence / 2)
		}
		if g.givesUp(file) || there(file) {
			t.Fatal("the witness is well again")
		}
	}
}

func TestHopeless(t *testing.T) {
	g := &guard{boot: time.Now()}
	later := func(d time.Duration) { g.boot = g.boot.Add(-d) }
	later(time.Hour)
	if g.hopeless() {
		t.Error("a witness that never ran has a fault that a new start does not heal")
	}
	g.runs()
	later(stuck / 2)
	if g.hopeless() {
		t.Errorf("it gives up after %s", stuck/2)
	}
	later(stuck)
	g.runs() // it was started once more, and hangs at once, as the last time
	if !g.hopeless() {
		t.Errorf("it does not give up after %s", stuck)
	}
	g.isWell()
	g.leave.Store(g.now())
	later(leaveTime / 2)
	g.isWell()
	if g.hopeless() {
		t.Error("the end has no time to be orderly")
	}
	later(leaveTime)
	g.isWell()
	if !g.hopeless() {
		t.Error("a machine that hangs at its end is fed for ever")
	}
}

// TestStuckWitness: a process that waits for a dead disk does not end, whatever it is
// told. Whoever waits for it hangs as well, and the machine is never started again.
func TestStuckWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nobody = 1 << 30 // more than there can be
		if err := stop(nobody, make(chan unix.WaitStatus)); !errors.Is(err, errStuck) {
			t.Error(err)
		}
	})
}
