package signer

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// cluster is a set of witnesses that share an in-memory Raft log. The first witness is the leader.
type cluster struct {
	*memlog.Node
	t *testing.T
}

func newCluster(t *testing.T, members ...string) *cluster {
	c := &cluster{memlog.New(members...), t}
	c.Must(t, entry.Bootstrap{ClusterID: 7, Level: entry.MaxFeatureLevel})
	return c
}

func (c *cluster) emitEvents(n int) {
	for range n {
		c.Must(c.t, audit.Note{Kind: audit.NoteResumed, Text: "x"})
	}
}

// startSigner runs a signer whose archive is always up to date. It returns the signer and a
// function that stops it.
func (c *cluster) startSigner(name, dir string) (*Signer, func()) {
	c.t.Helper()
	at := c.Witness(name)
	n, err := Open(Options{Dir: dir, Node: at, ArchivePosition: func() (uint64, string, uint64) {
		state := at.State()
		return state.LastEventSeq(), state.HeadHash(), state.Index
	}})
	must.NoError(c.t, err)
	return n, must.Run(c.t, n.Run)
}

func TestCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "w1", "w2")
		c.startSigner("w1", t.TempDir())
		c.startSigner("w2", t.TempDir())
		time.Sleep(time.Minute)
		signedSeq := func(name string) uint64 {
			g := c.State().Signer(name)
			if g == nil || g.LastCheckpoint == nil {
				return 0
			}
			return g.LastCheckpoint.Seq
		}
		first := signedSeq("w1")
		if first == 0 || signedSeq("w2") == 0 {
			t.Fatal("a witness has not signed, want signatures from both")
		}
		c.emitEvents(100)
		time.Sleep(time.Hour)
		if signedSeq("w1") != first {
			t.Error("a hundred events are signed already")
		}
		c.emitEvents(200)
		time.Sleep(time.Minute)
		if signedSeq("w1") < first+256 || signedSeq("w2") < first+256 {
			t.Errorf("300 events are not signed: %d, %d", signedSeq("w1"), signedSeq("w2"))
		}
		c.emitEvents(1)
		time.Sleep(25 * time.Hour)
		if c.State().LastEventSeq() != signedSeq("w1") {
			t.Error("a day passes without a signature")
		}
		before := c.State().Index
		time.Sleep(72 * time.Hour)
		if n := c.State().Index - before; n != 0 {
			t.Errorf("idle witnesses write %d entries", n)
		}
	})
}

// TestRotation checks that deleting the key file rotates the key and keeps the old public key, that
// a retired key is replaced automatically, and that the key of a removed witness is retired.
func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newCluster(t, "w1", "w2"), t.TempDir()
		c.startSigner("w1", t.TempDir())
		_, stop2 := c.startSigner("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		old := must.ReadFile(t, filepath.Join(dir, keyFile))
		must.NoError(t, os.Remove(filepath.Join(dir, keyFile)))
		_, stop2 = c.startSigner("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		if g := c.State().Signer("w2"); len(g.Keys) != 2 || g.Keys[0].UntilIndex == 0 || g.ActiveKey() == nil {
			t.Fatalf("%+v", g)
		}
		must.WriteFile(t, filepath.Join(dir, keyFile), old)
		_, stop2 = c.startSigner("w2", dir)
		time.Sleep(time.Minute)
		stop2()
		if g := c.State().Signer("w2"); len(g.Keys) != 3 || g.ActiveKey() == nil {
			t.Fatalf("after the old file came back: %+v", g)
		}
		c.SetVoters("w1")
		time.Sleep(10 * time.Minute)
		if c.State().Signer("w2").ActiveKey() != nil || c.State().Signer("w1").ActiveKey() == nil {
			t.Error("who is gone still signs")
		}
	})
}

// TestCheckpointMismatch checks that a checkpoint with a different hash causes exactly one alert.
func TestCheckpointMismatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "w1", "w2")
		w1, _ := c.startSigner("w1", t.TempDir())
		at := c.Witness("w2")
		liar := must.Get(Open(Options{Dir: t.TempDir(), Node: at}))(t)
		must.Get(at.Propose(t.Context(), audit.SetSigningKey{Witness: "w2", PublicKey: liar.pair.publicKeyBase64()}))(t)
		time.Sleep(time.Minute)
		lie := audit.Checkpoint{ClusterID: "0000000000000007", Seq: 2, HeadHash: strings.Repeat("0", 64)}
		must.NoError(t, liar.SignCheckpoint(&lie))
		must.Get(at.Propose(t.Context(), lie))(t)
		time.Sleep(time.Minute)
		alarms := 0
		for _, ev := range c.State().Events(0) {
			if ev.Kind == audit.NoteMismatch && ev.Severity == entry.SeverityAlert {
				alarms++
			}
		}
		if alarms != 1 || len(w1.Mismatches()) != 1 {
			t.Errorf("%d alarms, %q", alarms, w1.Mismatches())
		}
	})
}
