package consensus

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/health"
)

// copies runs three witnesses, and a copy of witness c under the lab name "copy".
type copies struct {
	*lab
	copy Options
}

// newCopies makes the copy while c is stopped, and leaves both stopped. If the two are to look the
// same, the machine check is off, because their directories would give the copy away.
func newCopies(t *testing.T, distinguishable bool) *copies {
	l := newLab(t, func(o *Options) {
		if id := filepath.Base(o.DataDir); distinguishable {
			o.MachineIdentity = func() map[string][]string { return map[string][]string{"DMI UUID": {id}} }
		}
	}, abc...)
	l.put("/before", "v")
	l.settle()
	l.stop("c")
	image := l.copyOf("c")
	must.NoError(t, os.CopyFS(filepath.Join(l.dir, "copy"), os.DirFS(image.folder)))
	l.disks["copy"] = &disk{log: image.log, snaps: raft.NewInmemSnapshotStore()}
	return &copies{lab: l}
}

// startCopy starts the copy at its own network address, from which it claims the given one.
func (c *copies) startCopy(claims string) *running {
	c.copy = c.options("copy", "copy")
	c.copy.Name, c.copy.Advertise = "c", claims
	return c.run("copy", must.Get(Open(c.copy))(c.t))
}

func (r *running) impairedBy() string {
	if i := r.selfImpaired(); i != nil {
		return i.Cause
	}
	return ""
}

// restartEnded plays the supervisor for one witness.
func (c *copies) restartEnded(name string, start func()) {
	select {
	case err := <-c.live[name].done:
		if !errors.Is(err, errRolledBack) && !errors.Is(err, errSuperseded) {
			c.t.Fatalf("%s ended: %v", name, err)
		}
		start()
	default:
	}
}

func TestMovedWitnessVotesOnlyAfterConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCopies(t, true)
		moved := c.startCopy("copy")
		c.stop("b")
		time.Sleep(time.Minute)
		if c.any(func(r *running) bool { return r.IsLeader() }) || moved.rt() != nil {
			t.Fatal("the unconfirmed copy takes part")
		}
		if cause := context.Cause(moved.ServingContext()); !says(cause, "DMI UUID") || !says(cause, "witnessd confirm-move") {
			t.Errorf("the copy reports: %v", cause)
		}

		// The original and b could still form a majority, because b has not heard of the move.
		must.NoError(t, ConfirmMove(c.copy, "anna", false))
		time.Sleep(time.Minute)
		if moved.rt() != nil {
			t.Fatal("the copy votes before b has recorded the move")
		}
		c.start("b")
		until(t, "the move is complete", func() bool {
			at, _ := c.leader().addressOf("c")
			return at == "copy" && len(c.events("has moved to another machine .confirmed by anna")) == 1
		})
		c.stop("a")
		c.put("/after", "v")
		if err := ConfirmMove(c.copy, "anna", false); !says(err, "has not moved") {
			t.Errorf("a second confirmation returned %v", err)
		}

		// Peers remember the move across restarts, also while the moved witness is down.
		c.stop("copy", "b")
		c.startAll("b", "c")
		for range 60 {
			time.Sleep(time.Second)
			c.restartEnded("c", func() { c.start("c") })
			if c.any(func(r *running) bool { return r.IsLeader() }) {
				t.Fatal("the original has voted after the confirmation")
			}
		}
		must.Equal(t, c.live["c"].impairedBy(), health.ImpairedMovedOrCopied)
	})
}

func TestConfirmationDisconnectsARunningOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCopies(t, true)
		original := c.start("c")
		moved := c.startCopy("copy")
		until(t, "the original leads", func() bool { return c.leader().TransferLeadership(t.Context(), "c") == nil })
		must.NoError(t, ConfirmMove(c.copy, "anna", false))
		until(t, "the copy takes part", func() bool { return moved.rt() != nil })
		if _, err := original.ProposeLocal(t.Context(), putCmd("/late", "v", 0)); err == nil {
			t.Error("the original has committed an entry after the copy began to vote")
		}
		until(t, "the original stops", func() bool { return len(original.done) > 0 })
		if err := c.end("c"); !errors.Is(err, errSuperseded) {
			t.Errorf("the original ended with %v", err)
		}
		c.put("/after", "v")
		c.settle()
	})
}

func TestOthersReportAnUnconfirmedMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCopies(t, true)
		c.tune = func(o *Options) {
			o.MachineIdentity = func() map[string][]string { return map[string][]string{"DMI UUID": {"new"}} }
		}
		c.start("c")
		until(t, "the leader knows why c does not vote", func() bool {
			i := c.leader().impairment("c", "c")
			return i != nil && i.Cause == health.ImpairedMovedOrCopied
		})
	})
}

// Both copies claim the same address, and each reaches only one peer.
func TestIndistinguishableCopyIsFoundThroughThePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCopies(t, false)
		c.net.Cut("c", "b")
		c.net.Cut("copy", "a")
		original, duplicate := c.start("c"), c.startCopy("c")
		until(t, "one of the two is displaced", func() bool { return len(original.done)+len(duplicate.done) > 0 })

		c.net.Heal()
		halted := func(r *running) bool { return r.impairedBy() == health.ImpairedMovedOrCopied }
		until(t, "one of the two halts", func() bool {
			c.restartEnded("c", func() { c.start("c") })
			c.restartEnded("copy", func() { c.startCopy("c") })
			return c.any(halted)
		})
		_, _ = c.end("c"), c.end("copy")
	})
}

func TestMachineIdentityChanges(t *testing.T) {
	recorded := machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"a", "b"}}
	for name, c := range map[string]struct {
		current machineIdentity
		moved   bool
	}{
		"one interface replaced": {machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"b", "c"}}, false},
		"interfaces not up yet":  {machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}}, false},
		"new identifier":         {machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "DMI UUID": {"u"}}, false},
		"cloned virtual machine": {machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"c"}}, true},
		"copied directory":       {machineIdentity{directoryKey: {"/copy"}, "machine ID": {"1"}, "MAC address": {"a"}}, true},
		"copied to a container":  {machineIdentity{directoryKey: {"/data"}}, true},
	} {
		if changes := recorded.changes(c.current); (len(changes) > 0) != c.moved {
			t.Errorf("%s: changes are %q", name, changes)
		}
	}
}
