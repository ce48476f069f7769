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

// clusterWithCopy runs three witnesses, and a copy of witness c under the test name "copy".
type clusterWithCopy struct {
	*testCluster
	copy Options
}

// newClusterWithCopy copies c while it is stopped, and leaves both stopped. Unless distinguishable
// is set, the machine check is off, because the different directories would reveal the copy.
func newClusterWithCopy(t *testing.T, distinguishable bool) *clusterWithCopy {
	l := newSimulatedCluster(t, func(o *Options) {
		if id := filepath.Base(o.DataDir); distinguishable {
			o.MachineIdentity = func() map[string][]string { return map[string][]string{"DMI UUID": {id}} }
		}
	}, abc...)
	l.put("/before", "v")
	l.awaitConvergence()
	l.stop("c")
	image := l.copyOf("c")
	must.NoError(t, os.CopyFS(filepath.Join(l.dir, "copy"), os.DirFS(image.dir)))
	l.disks["copy"] = &memoryDisk{log: image.log, snaps: raft.NewInmemSnapshotStore()}
	return &clusterWithCopy{testCluster: l}
}

// startCopy starts the copy at its own network address, and makes it advertise the address claims.
func (c *clusterWithCopy) startCopy(claims string) *runningNode {
	c.copy = c.nodeOptions("copy", "copy")
	c.copy.Name, c.copy.Advertise = "c", claims
	return c.run("copy", must.Get(Open(c.copy))(c.t))
}

// impairedBy returns the cause of the node's own impairment, or "".
func (r *runningNode) impairedBy() string {
	if i := r.ownImpairment(); i != nil {
		return i.Cause
	}
	return ""
}

// restartEnded calls start if the named witness has stopped because of a rollback or a confirmed
// copy, as a supervisor would.
func (c *clusterWithCopy) restartEnded(name string, start func()) {
	select {
	case err := <-c.nodes[name].done:
		if !errors.Is(err, errRolledBack) && !errors.Is(err, errSuperseded) {
			c.t.Fatalf("%s ended: %v", name, err)
		}
		start()
	default:
	}
}

func TestMovedWitnessVotesOnlyAfterConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithCopy(t, true)
		moved := c.startCopy("copy")
		c.stop("b")
		time.Sleep(time.Minute)
		if c.anyNode(func(r *runningNode) bool { return r.IsLeader() }) || moved.runningRaft() != nil {
			t.Fatal("the unconfirmed copy participates in Raft")
		}
		if cause := context.Cause(moved.ServingContext()); !errorContains(cause, "DMI UUID") ||
			!errorContains(cause, "witnessd confirm-move") {
			t.Errorf("the copy reports: %v", cause)
		}

		// The original and b could still form a majority, because b has not heard of the move.
		must.NoError(t, ConfirmMove(c.copy, "anna", false))
		time.Sleep(time.Minute)
		if moved.runningRaft() != nil {
			t.Fatal("the copy votes before b has recorded the move")
		}
		c.start("b")
		waitUntil(t, "the move is complete", func() bool {
			at, _ := c.leader().addressOf("c")
			return at == "copy" && len(c.matchingEvents("has moved to another machine .confirmed by anna")) == 1
		})
		c.stop("a")
		c.put("/after", "v")
		if err := ConfirmMove(c.copy, "anna", false); !errorContains(err, "has not detected a move") {
			t.Errorf("a second confirmation returned %v", err)
		}

		// Peers remember the move across restarts, also while the moved witness is down.
		c.stop("copy", "b")
		c.startAll("b", "c")
		for range 60 {
			time.Sleep(time.Second)
			c.restartEnded("c", func() { c.start("c") })
			if c.anyNode(func(r *runningNode) bool { return r.IsLeader() }) {
				t.Fatal("the original has voted after the confirmation")
			}
		}
		must.Equal(t, c.nodes["c"].impairedBy(), health.ImpairedMovedOrCopied)
	})
}

func TestConfirmationDisconnectsARunningOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithCopy(t, true)
		original := c.start("c")
		moved := c.startCopy("copy")
		waitUntil(t, "the original leads", func() bool {
			return c.leader().TransferLeadership(t.Context(), "c") == nil
		})
		must.NoError(t, ConfirmMove(c.copy, "anna", false))
		waitUntil(t, "the copy takes part", func() bool { return moved.runningRaft() != nil })
		if _, err := original.ProposeLocal(t.Context(), putCmd("/late", "v", 0)); err == nil {
			t.Error("the original committed an entry after the copy started to vote")
		}
		waitUntil(t, "the original stops", func() bool { return len(original.done) > 0 })
		if err := c.stopAndWait("c"); !errors.Is(err, errSuperseded) {
			t.Errorf("the original ended with %v", err)
		}
		c.put("/after", "v")
		c.awaitConvergence()
	})
}

func TestOthersReportAnUnconfirmedMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithCopy(t, true)
		c.configure = func(o *Options) {
			o.MachineIdentity = func() map[string][]string { return map[string][]string{"DMI UUID": {"new"}} }
		}
		c.start("c")
		waitUntil(t, "the leader knows why c does not vote", func() bool {
			i := c.leader().impairmentOf("c", "c")
			return i != nil && i.Cause == health.ImpairedMovedOrCopied
		})
	})
}

// Both copies claim the same address, and each reaches only one peer.
func TestIndistinguishableCopyIsFoundThroughThePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithCopy(t, false)
		c.net.Cut("c", "b")
		c.net.Cut("copy", "a")
		original, duplicate := c.start("c"), c.startCopy("c")
		waitUntil(t, "one of the two is displaced", func() bool { return len(original.done)+len(duplicate.done) > 0 })

		c.net.Heal()
		halted := func(r *runningNode) bool { return r.impairedBy() == health.ImpairedMovedOrCopied }
		waitUntil(t, "one of the two halts", func() bool {
			c.restartEnded("c", func() { c.start("c") })
			c.restartEnded("copy", func() { c.startCopy("c") })
			return c.anyNode(halted)
		})
		_, _ = c.stopAndWait("c"), c.stopAndWait("copy")
	})
}

func TestMachineIdentityChanges(t *testing.T) {
	recorded := machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"a", "b"}}
	for name, c := range map[string]struct {
		current machineIdentity
		moved   bool
	}{
		"one interface replaced": {
			machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"b", "c"}},
			false,
		},
		"interfaces not up yet": {machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}}, false},
		"new identifier": {
			machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "DMI UUID": {"u"}},
			false,
		},
		"cloned virtual machine": {
			machineIdentity{directoryKey: {"/data"}, "machine ID": {"1"}, "MAC address": {"c"}},
			true,
		},
		"copied directory": {
			machineIdentity{directoryKey: {"/copy"}, "machine ID": {"1"}, "MAC address": {"a"}},
			true,
		},
		"copied to a container": {machineIdentity{directoryKey: {"/data"}}, true},
	} {
		if changes := recorded.changedIdentifiers(c.current); (len(changes) > 0) != c.moved {
			t.Errorf("%s: changes are %q", name, changes)
		}
	}
}
