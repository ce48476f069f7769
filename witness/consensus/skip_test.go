package consensus

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// crashingCluster has witnesses whose state machine panics at one committed entry.
type crashingCluster struct {
	*testCluster
	crashes chan string // crashes receives the crash messages.
	request SkipRequest
	version string
}

// newCrashingCluster returns when the leader has crashed. All witnesses are stopped then.
func newCrashingCluster(t *testing.T) *crashingCluster {
	c := &crashingCluster{crashes: make(chan string, 100), version: "1"}
	c.testCluster = newSimulatedCluster(t, func(o *Options) {
		o.Meta[MetaVersion] = c.version
		o.crash = func(message string) {
			c.crashes <- message
			runtime.Goexit() // This ends the state machine, as the end of the process would.
		}
	}, abc...)
	c.put("/before", "v")
	c.awaitConvergence()
	leader := c.leader()
	c.request = SkipRequest{Index: leader.runningRaft().LastIndex() + 1, Term: leader.runningRaft().CurrentTerm()}
	// Applying an unknown feature level panics.
	_, _ = leader.ProposeLocal(t.Context(), entry.FeatureLevelCmd{Level: entry.MaxFeatureLevel + 1})
	want := fmt.Sprintf("witnessd skip-entry --index %d --term %d", c.request.Index, c.request.Term)
	if message := <-c.crashes; !strings.Contains(message, want) {
		t.Fatalf("the crash message lacks %q:\n%s", want, message)
	}
	c.crash(abc...)
	return c
}

func (c *crashingCluster) requestSkip(name string) error {
	return RequestSkip(filepath.Join(c.dir, name), c.request)
}

func (c *crashingCluster) forgetCrashes() {
	for len(c.crashes) > 0 {
		<-c.crashes
	}
}

func TestEntryThatCrashesEveryWitnessIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingCluster(t)
		must.NoError(t, errors.Join(c.requestSkip("a"), c.requestSkip("b")))
		c.forgetCrashes()
		c.startAll(abc...)
		time.Sleep(time.Minute)
		for _, name := range []string{"a", "b"} {
			if r := c.nodes[name]; r.runningRaft() != nil || r.impairedBy() != health.ImpairedSkippingEntry {
				t.Fatalf("%s has not waited for c", name)
			}
		}

		must.NoError(t, c.requestSkip("c"))
		waitUntil(t, "c notices the request", func() bool { return len(c.nodes["c"].done) > 0 })
		if err := c.stopAndWait("c"); !errors.Is(err, errSkipRequested) {
			t.Fatalf("c ended with %v", err)
		}
		c.start("c")
		c.put("/after", "v")
		c.awaitConvergence()
		must.Equal(t,
			len(c.matchingEvents(fmt.Sprintf("entry-skipped: an operator skipped Raft log entry %d,.*entry type level",
				c.request.Index))), 1)

		// The decision survives restarts, and reaches a new witness through the log.
		c.crashAndRestart(time.Second, abc...)
		c.start("d")
		must.NoError(t, c.leader().AddWitness(t.Context(), "d", "d"))
		c.awaitConvergence()
		must.Equal(t, c.nodes["d"].State().KV.Len(), 2)
		must.Equal(t, len(c.crashes), 0)
	})
}

func TestEntryIsSkippedWithoutALostWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingCluster(t)
		c.request.LostWitnesses = []string{"c"}
		must.NoError(t, errors.Join(c.requestSkip("a"), c.requestSkip("b")))
		c.startAll("a", "b")
		c.put("/after", "v")

		// Witness c turns out not to be lost.
		must.NoError(t, c.requestSkip("c"))
		c.start("c")
		c.awaitConvergence()
	})
}

func TestAppliedEntryIsNotSkipped(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		index := put(t, l.leader().Node, "/acknowledged", "v").Index
		l.awaitConvergence()
		request := SkipRequest{Index: index, Term: l.leader().Term()}
		// The boot record of a running witness is not current, so the command cannot tell yet.
		must.NoError(t, RequestSkip(filepath.Join(l.dir, "a"), request))
		waitUntil(t, "a notices the request", func() bool { return len(l.nodes["a"].done) > 0 })
		_ = l.stopAndWait("a")
		l.start("a")
		l.put("/after", "v")
		l.awaitConvergence()
		must.Equal(t, l.nodes["a"].State().KV.Len(), 2)
		if err := RequestSkip(filepath.Join(l.dir, "a"), request); !errorContains(err, "already applied") {
			t.Errorf("RequestSkip returned %v", err)
		}
	})
}

func TestEntryThatAnotherVersionMayHaveAppliedIsNotSkipped(t *testing.T) {
	at := position{Term: 2, Index: 10}
	record := crashRecord{VersionFrom: 10, Crashed: &crash{Entry: at}}
	if record.checkNeverApplied(at, 9) == nil {
		t.Error("an entry from before an upgrade may be skipped")
	}
	record.Crashed.NeverApplied = true // The version before has crashed at it, too.
	must.NoError(t, record.checkNeverApplied(at, 9))

	crashed := skipStatus{Ready: true, Crashed: true, Version: "1"}
	for name, other := range map[string]skipStatus{
		"applied":       {Applied: true, Version: "1"},
		"other version": {Ready: true, Version: "2"},
	} {
		if _, err := evaluateSkip(map[string]skipStatus{"a": crashed, "b": other}); err == nil {
			t.Errorf("%s: the entry may be skipped", name)
		}
	}
	if _, err := evaluateSkip(map[string]skipStatus{"a": {Ready: true}, "b": {Ready: true}}); err == nil {
		t.Error("an entry at which no witness has crashed may be skipped")
	}
}
