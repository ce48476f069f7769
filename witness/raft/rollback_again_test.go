package raft

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Two are put back and go on; then the third comes, and knows how far they had been.
func TestThirdKnowsThatTwoWentBack(t *testing.T) {
	for _, away := range []string{"off", "cut"} {
		t.Run(away, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := virtual(t)
				images := map[string]image{"a": l.copyOf("a"), "b": l.copyOf("b")}
				for i := range 50 {
					put(t, l.leader().Node, fmt.Sprint("/acknowledged/", i), "v")
				}
				time.Sleep(2 * helloEvery)
				// No election in between: a leader takes seconds to end, and with a newer term the log of c would count.
				l.net.Cut("a", "b")
				if l.net.Isolate("c"); away == "off" {
					l.crash("c")
				}
				l.crash("a")
				l.crash("b")
				l.net.Heal()
				l.net.Isolate("c")
				for name, im := range images {
					l.putBack(name, im)
					l.start(name)
				}
				time.Sleep(5 * time.Second)
				put(t, l.leader("c").Node, "/later", "v")
				if l.net.Heal(); away == "off" {
					l.start("c")
				}
				for range 3 {
					time.Sleep(5 * time.Second)
					l.supervise()
				}
				l.told("c has kept them in")
				l.settle()
				for _, e := range l.leader().State().Events(0) {
					if strings.Contains(e.Text, "witness c was put back") {
						t.Error(e.Text)
					}
				}
			})
		})
	}
}

// unstarted opens a witness that does not run.
func unstarted(t *testing.T, log raft.LogStore) *Node {
	n, err := Open(Options{Name: "a", Cluster: "lab", DataDir: t.TempDir(), Listen: "127.0.0.1:0", Join: true, LogStore: log, Log: testLog(t, "a")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// It asks again before it has caught up, and the one with the longest log is silent now.
func TestSettleTwice(t *testing.T) {
	n := unstarted(t, nil)
	five := map[string]string{"a": "", "b": "", "c": "", "d": "", "e": ""}
	for _, index := range []uint64{9, 7} {
		n.wentBack(20, 0, "a test")
		a := recollection{Term: 2, Last: position{2, index}, Voters: five}
		if err := n.settle(&inquiry{self: "a", answers: map[string]recollection{"b": a, "c": a, "d": a}}); err != nil {
			t.Fatal(err)
		}
	}
	if m := n.recall.m; m.Floor.Index != 9 || n.stores.gate.floor != m.Floor {
		t.Errorf("the floor has sunk: %v, %v", m.Floor, n.stores.gate.floor)
	}
	if u := n.recall.m.Untold; len(u) != 1 || u[0].Lost != 10 {
		t.Errorf("the first loss is forgotten before it was told: %v", u)
	}
}

type unreadableLog struct {
	raft.LogStore
}

func (unreadableLog) GetLog(uint64, *raft.Log) error { return errors.New("read error") }

func TestUnreadableLogIsNoShortOne(t *testing.T) {
	n := unstarted(t, unreadableLog{raft.NewInmemStore()})
	if err := n.stores.log.StoreLog(&raft.Log{Index: 5, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if n.compare("b", &sighting{Index: 5}); n.asking() {
		t.Error("it believes that it went back")
	}
	if raw, err := n.answerRecall(t.Context(), "b", nil); err == nil {
		t.Errorf("it tells another one %s", raw)
	}
}

func TestRecoverForgetsWhatWasKept(t *testing.T) {
	r := newReal(t, nil, "a", "b", "c")
	put(t, r.leader().Node, "/k", "v")
	r.settle()
	o := r.options("a")
	o.Listener, o.Listen = nil, "127.0.0.1:0"
	for _, name := range []string{"a", "b", "c"} {
		r.stop(name)
	}
	if err := writeJSON(filepath.Join(o.DataDir, memoryFile), memory{Rollback: &rollback{Had: 4, Has: 2, Lost: 3, Settled: true, Kept: "lost"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c")); err != nil {
		t.Fatal(err)
	}
	n, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	_ = n.Close()
}
