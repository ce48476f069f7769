package appliance

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// The event files of init are kept until they are committed. The state machine accepts every step
// that init can report.
func TestEventsAreKeptUntilCommitted(t *testing.T) {
	l := memlog.New()
	l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	before := l.State().LastEventSeq()
	l.SetLeader("")
	v := &EventReporter{l, t.TempDir(), slog.New(slog.DiscardHandler)}
	steps := []string{
		update.StepInstalled, update.StepConfirmed, update.StepRolledBack, update.StepLost, update.StepRefused,
		update.StepFound,
	}
	for i, step := range steps {
		raw := must.Get(yaml.Marshal(update.Event{Step: step, Version: "2", Before: "1", By: "anna"}))(t)
		must.WriteFile(t, filepath.Join(v.Dir, string(rune('a'+i))+".yaml"), raw)
	}
	left := func() int { return len(must.Get(os.ReadDir(v.Dir))(t)) }
	if v.reportEvents(t.Context()) || left() != len(steps) {
		t.Errorf("without a leader %d news are left of %d", left(), len(steps))
	}
	l.SetLeader("w1")
	if !v.reportEvents(t.Context()) || left() != 0 || int(l.State().LastEventSeq()-before) != len(steps) {
		t.Errorf("%d news left, in the log: %+v", left(), l.State().Events(0))
	}
}
