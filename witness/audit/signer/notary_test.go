package signer

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// cluster is a log that commits at once, shared by witnesses of which one leads.
type cluster struct {
	t       *testing.T
	mu      sync.Mutex
	state   *witness.State
	changed chan struct{}
	members []string
}

func newCluster(t *testing.T, members ...string) *cluster {
	c := &cluster{t: t, state: witness.New(), changed: make(chan struct{}), members: members}
	c.write(witness.Bootstrap{ClusterID: 7, Level: 2})
	return c
}

func (c *cluster) write(cmd witness.Command) witness.Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	next, res, _ := c.state.Apply(witness.Entry{Index: c.state.Index + 1, Term: 1, Cmd: cmd, Stamp: witness.Stamp{Wall: time.Now().UnixMilli()}})
	c.state = next
	close(c.changed)
	c.changed = make(chan struct{})
	return res
}

func (c *cluster) now() *witness.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *cluster) notes(n int) {
	for range n {
		c.write(witness.AuditNote{Kind: witness.NoteResumed, Text: "x"})
	}
}

type node struct {
	*cluster
	name string
}

var _ Node = (*node)(nil)

func (n *node) Name() string { return n.name }

func (n *node) State() *witness.State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

func (n *node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *node) IsLeader() bool { return n.name == "w1" }

func (n *node) Propose(_ context.Context, cmd witness.Command) (witness.Result, error) {
	res := n.write(cmd)
	if res.Err != nil {
		return res, res.Err
	}
	return res, nil
}

func (n *node) Witnesses() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.members)
}

// start runs a notary whose archive has everything at once.
func (c *cluster) start(name, dir string) (*Notary, func()) {
	c.t.Helper()
	at := &node{c, name}
	n, err := Open(Options{Dir: dir, Node: at, Archived: func() (uint64, string, uint64) {
		s := at.State()
		return s.LastEvent(), s.Head(), s.Index
	}})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := n.Run(ctx); err != nil {
			c.t.Error(err)
		}
	}()
	return n, func() { cancel(); <-done }
}

func TestCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "w1", "w2")
		_, stop1 := c.start("w1", t.TempDir())
		defer stop1()
		_, stop2 := c.start("w2", t.TempDir())
		defer stop2()
		time.Sleep(time.Minute)
		at := func(name string) uint64 {
			g := c.now().Signer(name)
			if g == nil || g.Last == nil {
				return 0
			}
			return g.Last.Seq
		}
		first := at("w1")
		if first == 0 || at("w2") == 0 {
			t.Fatal("nobody signs")
		}
		c.notes(100)
		time.Sleep(time.Hour)
		if at("w1") != first {
			t.Error("a hundred events are signed already")
		}
		c.notes(200)
		time.Sleep(time.Minute)
		if at("w1") < first+256 || at("w2") < first+256 {
			t.Errorf("300 events are not signed: %d, %d", at("w1"), at("w2"))
		}
		c.notes(1)
		time.Sleep(25 * time.Hour)
		if c.now().LastEvent() != at("w1") {
			t.Error("a day passes without a signature")
		}
		before := c.now().Index
		time.Sleep(72 * time.Hour)
		if n := c.now().Index - before; n != 0 {
			t.Errorf("idle witnesses write %d entries", n)
		}
	})
}

// A new file makes a new key; the old one stays known. A key that was retired is
// replaced by itself, and that of a witness that is gone is retired.
func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newCluster(t, "w1", "w2"), t.TempDir()
		_, stop1 := c.start("w1", t.TempDir())
		defer stop1()
		_, stop2 := c.start("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		old, err := os.ReadFile(filepath.Join(dir, keyFile))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(dir, keyFile)); err != nil {
			t.Fatal(err)
		}
		_, stop2 = c.start("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		if g := c.now().Signer("w2"); len(g.Keys) != 2 || g.Keys[0].Until == 0 || g.InUse() == nil {
			t.Fatalf("%+v", g)
		}
		if err := os.WriteFile(filepath.Join(dir, keyFile), old, 0o600); err != nil {
			t.Fatal(err)
		}
		_, stop2 = c.start("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		if g := c.now().Signer("w2"); len(g.Keys) != 3 || g.InUse() == nil {
			t.Fatalf("after the old file came back: %+v", g)
		}
		c.mu.Lock()
		c.members = []string{"w1"}
		c.mu.Unlock()
		time.Sleep(10 * time.Minute)
		if c.now().Signer("w2").InUse() != nil || c.now().Signer("w1").InUse() == nil {
			t.Error("who is gone still signs")
		}
	})
}

// A witness whose chain is another one is found by all others.
func TestContradiction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "w1", "w2")
		w1, stop1 := c.start("w1", t.TempDir())
		defer stop1()
		at := &node{c, "w2"}
		liar, err := Open(Options{Dir: t.TempDir(), Node: at})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := at.Propose(t.Context(), witness.SignKey{Node: "w2", Public: liar.pair.public()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		lie := witness.Checkpoint{Cluster: "0000000000000007", Seq: 2, Head: strings.Repeat("0", 64)}
		if err := liar.Checkpoint(&lie); err != nil {
			t.Fatal(err)
		}
		if _, err := at.Propose(t.Context(), lie); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		alarms := 0
		for _, ev := range c.now().Events(0) {
			if ev.Kind == witness.NoteMismatch && ev.Level == witness.LevelAlert {
				alarms++
			}
		}
		if alarms != 1 || len(w1.Wrong()) != 1 {
			t.Errorf("%d alarms, %q", alarms, w1.Wrong())
		}
	})
}
