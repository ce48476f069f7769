//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestRestartsThatDoNotHelp: a witness with a fault that no start heals let its machine
// start again every five minutes for ever.
func TestRestartsThatDoNotHelp(t *testing.T) {
	dir := t.TempDir()
	file, news := filepath.Join(dir, "restarts"), filepath.Join(dir, "news")
	start := func() *guard {
		g := &guard{boot: time.Now()}
		g.recallRestarts(file, news)
		return g
	}
	later := func(g *guard, d time.Duration) { g.boot = g.boot.Add(-d) }
	for _, want := range []time.Duration{5, 10, 20, 40, 80, 160, 240, 240} {
		g := start()
		g.runs()
		later(g, want*time.Minute-time.Second)
		if g.hopeless() {
			t.Fatalf("after %d starts it waits less than %d minutes", g.restarts.Load(), want)
		}
		later(g, time.Minute)
		if !g.hopeless() {
			t.Fatalf("after %d starts it waits longer than %d minutes", g.restarts.Load(), want)
		}
		g.countRestart(file)
	}

	g := start()
	well := func(d time.Duration) {
		for ; d > 0; d -= silence / 2 {
			g.calm(file, news)
			later(g, silence/2)
		}
	}
	well(3 * time.Hour)
	later(g, time.Minute) // a break
	well(3 * time.Hour)
	if g.limit() != longestWait {
		t.Errorf("it waits for %s only, although the witness was never well for long", g.limit())
	}
	well(2 * time.Hour)
	left, _ := os.ReadDir(dir)
	if g.limit() != stuck || len(left) != 0 || start().limit() != stuck {
		t.Errorf("a witness that stays well has a patience of %s, and %v is left", g.limit(), left)
	}
}

// TestRestartThatDidNotCome: the witness became well in the last moment.
func TestRestartThatDidNotCome(t *testing.T) {
	file := filepath.Join(t.TempDir(), "restarts")
	g := &guard{boot: time.Now().Add(-time.Hour)}
	g.countRestart(file)
	for range 2*stuck/silence + 2 {
		g.calm(file, file+".news")
		g.boot = g.boot.Add(-silence / 2)
	}
	if there(file) {
		t.Error("a start that never was is counted")
	}
}

// TestTriesAreNotCounted: after a new version that was never well, the watchdog waited eight times as long
// for the old one.
func TestTriesAreNotCounted(t *testing.T) {
	for _, trying := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "restarts")
			g := &guard{boot: time.Now()}
			g.trying.Store(trying)
			g.runs()
			time.Sleep(stuck + 2*time.Second)
			if !g.givesUp(file) {
				t.Fatal("it waits on")
			}
			synctest.Wait()
			if _, err := os.Stat(file); (err == nil) == trying {
				t.Errorf("on trial: %t; the start is counted: %t", trying, err == nil)
			}
		})
	}
}

func TestOwnerWithPatience(t *testing.T) {
	if got := longer(6*time.Hour, 3); got != 6*time.Hour {
		t.Errorf("somebody who wants to wait for six hours waits for %s", got)
	}
}
