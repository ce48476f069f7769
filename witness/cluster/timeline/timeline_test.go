package timeline_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

func newFailover() *cluster.Transition {
	start := entry.Time(3 * time.Hour)
	phase := func(name string, after time.Duration, text string) cluster.Phase {
		return cluster.Phase{
			Name: name,
			At:   start.Add(after),
			Wall: 1_795_000_000_000 + after.Milliseconds(),
			Text: message.Text(text),
		}
	}
	return &cluster.Transition{
		ID:       42,
		Kind:     cluster.TransitionFailover,
		From:     "pg1",
		To:       "pg2",
		Epoch:    7,
		NewEpoch: 8,
		State:    cluster.TransitionCompleted,
		Phases: []cluster.Phase{
			phase("lease-lost", 0, "the lease of primary pg1 was revoked for a fast failover"),
			phase("decided", 0, "db1 is being fenced for a fast failover"),
			phase("fenced", 2140*time.Millisecond, "db1 is confirmed off (evidence: observed-off): read back twice"),
			phase("released", 2140*time.Millisecond, "pg1 is no longer the primary of demo, and epoch 7 has ended"),
			phase("promoted", 3050*time.Millisecond,
				"pg2 became the primary of demo (epoch 8)"),
		},
	}
}

func TestTimeline(t *testing.T) {
	blocked := &cluster.Transition{
		ID:    9,
		Kind:  cluster.TransitionFailover,
		From:  "pg1",
		Epoch: 1,
		State: cluster.TransitionBlocked,
		Phases: []cluster.Phase{
			{Name: "lease-lost", At: 0, Wall: 1_795_000_000_000, Text: message.Text("dead")},
			{Name: "blocked", At: entry.Time(26 * time.Hour), Text: message.Text("held: nobody looked")},
		},
	}
	blackout := &cluster.Transition{
		ID:       10,
		Kind:     cluster.TransitionInterruption,
		From:     "pg1",
		To:       "pg1",
		Epoch:    1,
		NewEpoch: 1,
		State:    cluster.TransitionCompleted,
		Blackout: true,
		Phases: []cluster.Phase{
			{
				Name: cluster.PhaseLastWrite,
				At:   0,
				Wall: 1_795_000_000_000,
				Text: message.Text("last write that pg1 is known to have accepted"),
			},
			{Name: cluster.PhaseWritable, At: entry.Time(9 * time.Minute), Text: message.Text("pg1 accepts writes")},
		},
	}
	requested := newFailover()
	requested.Kind = cluster.TransitionSwitchover
	requested.By = "anna@ops"
	requested.Reason = "new kernel"
	requested.State = cluster.TransitionRunning
	requested.NewEpoch = 0
	requested.Phases = nil
	for name, tc := range map[string]struct {
		run     *cluster.Transition
		cluster string
	}{
		"failover": {newFailover(), "demo"},
		"held":     {blocked, ""},
		"blackout": {blackout, ""},
		"empty":    {requested, "demo"},
	} {
		t.Run(name, func(t *testing.T) {
			var b strings.Builder
			must.NoError(t, timeline.Write(&b, apiconv.Transition(tc.run), tc.cluster))
			golden.Equal(t, "testdata/"+name+".txt", b.String())
		})
	}
}

type failingWriter struct{}

var errBroken = errors.New("broken pipe")

func (failingWriter) Write([]byte) (int, error) { return 0, errBroken }

func TestTimelineReturnsTheErrorOfTheWriter(t *testing.T) {
	if err := timeline.Write(failingWriter{}, apiconv.Transition(newFailover()), ""); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}
