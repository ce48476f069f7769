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

// crashingLab has witnesses whose state machine panics at one committed entry.
type crashingLab struct {
	*lab
	crashes chan string // messages, each prefixed by the name of its witness
	request SkipRequest
	version string
}

// newCrashingLab returns when the leader has crashed. All witnesses are stopped then.
func newCrashingLab(t *testing.T) *crashingLab {
	c := &crashingLab{crashes: make(chan string, 100), version: "1"}
	c.lab = newLab(t, func(o *Options) {
		o.Meta[MetaVersion] = c.version
		o.crash = func(message string) {
			c.crashes <- message
			runtime.Goexit() // This ends the state machine, as the end of the process would.
		}
	}, abc...)
	c.put("/before", "v")
	c.settle()
	leader := c.leader()
	c.request = SkipRequest{Index: leader.rt().LastIndex() + 1, Term: leader.rt().CurrentTerm()}
	// Applying an unknown feature level panics.
	_, _ = leader.ProposeLocal(t.Context(), entry.FeatureLevelCmd{Level: entry.MaxFeatureLevel + 1})
	want := fmt.Sprintf("witnessd skip-entry --index %d --term %d", c.request.Index, c.request.Term)
	if message := <-c.crashes; !strings.Contains(message, want) {
		t.Fatalf("the crash message lacks %q:\n%s", want, message)
	}
	c.crash(abc...)
	return c
}

func (c *crashingLab) skip(name string) error {
	return RequestSkip(filepath.Join(c.dir, name), c.request)
}

func (c *crashingLab) forgetCrashes() {
	for len(c.crashes) > 0 {
		<-c.crashes
	}
}

func TestEntryThatCrashesEveryWitnessIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingLab(t)
		must.NoError(t, errors.Join(c.skip("a"), c.skip("b")))
		c.forgetCrashes()
		c.startAll(abc...)
		time.Sleep(time.Minute)
		for _, name := range []string{"a", "b"} {
			if r := c.live[name]; r.rt() != nil || r.impairedBy() != health.ImpairedSkippingEntry {
				t.Fatalf("%s has not waited for c", name)
			}
		}

		must.NoError(t, c.skip("c"))
		until(t, "c notices the request", func() bool { return len(c.live["c"].done) > 0 })
		if err := c.end("c"); !errors.Is(err, errSkipRequested) {
			t.Fatalf("c ended with %v", err)
		}
		c.start("c")
		c.put("/after", "v")
		c.settle()
		must.Equal(t, len(c.events(fmt.Sprintf("entry-skipped: an operator skipped Raft log entry %d,.*command level", c.request.Index))), 1)

		// The decision survives restarts, and reaches a new witness through the log.
		c.outage(time.Second, abc...)
		c.start("d")
		must.NoError(t, c.leader().AddWitness(t.Context(), "d", "d"))
		c.settle()
		must.Equal(t, c.live["d"].State().KV.Len(), 2)
		must.Equal(t, len(c.crashes), 0)
	})
}

func TestEntryIsSkippedWithoutALostWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingLab(t)
		c.request.LostWitnesses = []string{"c"}
		must.NoError(t, errors.Join(c.skip("a"), c.skip("b")))
		c.startAll("a", "b")
		c.put("/after", "v")

		// It turns out not to be lost.
		must.NoError(t, c.skip("c"))
		c.start("c")
		c.settle()
	})
}

func TestAppliedEntryIsNotSkipped(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		index := put(t, l.leader().Node, "/acknowledged", "v").Index
		l.settle()
		request := SkipRequest{Index: index, Term: l.leader().Term()}
		// The boot record of a running witness is not current, so the command cannot tell yet.
		must.NoError(t, RequestSkip(filepath.Join(l.dir, "a"), request))
		until(t, "a notices the request", func() bool { return len(l.live["a"].done) > 0 })
		_ = l.end("a")
		l.start("a")
		l.put("/after", "v")
		l.settle()
		must.Equal(t, l.live["a"].State().KV.Len(), 2)
		if err := RequestSkip(filepath.Join(l.dir, "a"), request); !says(err, "already applied") {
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
		if _, err := judgeSkip(map[string]skipStatus{"a": crashed, "b": other}); err == nil {
			t.Errorf("%s: the entry may be skipped", name)
		}
	}
	if _, err := judgeSkip(map[string]skipStatus{"a": {Ready: true}, "b": {Ready: true}}); err == nil {
		t.Error("an entry at which no witness has crashed may be skipped")
	}
}
