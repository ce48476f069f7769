package risk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service/risklog"
)

// RecordInterval is the time between two analyses by the Raft leader.
const RecordInterval = 30 * time.Second

// Runner runs the analyses of one witness, at most one at a time. It is safe for concurrent use.
type Runner struct {
	sources Sources
	// running contains a value while an analysis runs.
	running chan struct{}
	latest  atomic.Pointer[Analysis]
	tracker risklog.Tracker // Only [Runner.Reconcile] uses the tracker.
}

// NewRunner returns a runner that reads the given sources.
func NewRunner(sources Sources) *Runner {
	return &Runner{sources: sources, running: make(chan struct{}, 1)}
}

// Latest returns the most recent analysis of an applied configuration, or nil if there is none.
func (r *Runner) Latest() *Analysis { return r.latest.Load() }

// Analyze returns an analysis of the view's configuration that ended at most maxAge before the call.
// Concurrent calls therefore share one run. It returns an error only if ctx ends first.
func (r *Runner) Analyze(ctx context.Context, v witness.View, maxAge time.Duration) (*Analysis, error) {
	oldestEnd := time.Now().Add(-maxAge)
	isUsable := func(a *Analysis) bool {
		return a != nil && a.config == v.State.Config && a.StartedAt.Add(a.Duration).After(oldestEnd)
	}
	if latest := r.Latest(); isUsable(latest) {
		return latest, nil
	}
	if err := r.awaitTurn(ctx); err != nil {
		return nil, err
	}
	defer r.endTurn()
	if latest := r.Latest(); isUsable(latest) {
		return latest, nil
	}
	analysis, err := Analyze(ctx, v, r.sources)
	if err == nil {
		r.latest.Store(analysis)
	}
	return analysis, err
}

// Preview returns how the risks would change if the state of the view were replaced by next. It
// returns an error only if ctx ends first.
func (r *Runner) Preview(ctx context.Context, v witness.View, next *witness.State) (Change, error) {
	if err := r.awaitTurn(ctx); err != nil {
		return Change{}, err
	}
	defer r.endTurn()
	before, err := Analyze(ctx, v, r.sources)
	if err != nil {
		return Change{}, err
	}
	v.State = next
	after, err := Analyze(ctx, v, r.sources)
	if err != nil {
		return Change{}, err
	}
	return Compare(before, after), nil
}

func (r *Runner) awaitTurn(ctx context.Context) error {
	select {
	case r.running <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *Runner) endTurn() { <-r.running }

// Reconcile is a job of the leader loop. It records the risks that have opened or closed. It does
// nothing if there are no services and no open risks.
func (r *Runner) Reconcile(ctx context.Context, v witness.View, propose func(entry.Command)) {
	if len(v.State.Config.Services) == 0 && !v.State.Risks.HasOpen() {
		r.latest.Store(nil)
		return
	}
	analysis, err := r.Analyze(ctx, v, RecordInterval/3)
	if err != nil {
		return // The witness is shutting down.
	}
	if update, isDue := r.tracker.DueUpdate(&v.State.Risks, analysis.toLogInput(v)); isDue {
		propose(update)
	}
}

// toLogInput converts the analysis for the record of risks. A risk that another risk implies is not
// opened, but it stays open.
func (a *Analysis) toLogInput(v witness.View) risklog.Analysis {
	implied := map[string]bool{}
	for i := range a.risks {
		if a.risks[i].isImplied {
			implied[a.risks[i].id()] = true
		}
	}
	input := risklog.Analysis{
		Term:      v.State.Term,
		Now:       v.Now,
		IsUnknown: func(r *risklog.Record) bool { return implied[r.ID] || a.isUndecided(r.ID, r.Clusters...) },
	}
	for _, item := range a.fullReport.Risks {
		input.Risks = append(input.Risks, risklog.Risk{
			ID:       item.ID,
			Kind:     item.Kind,
			Text:     item.Text,
			Tier:     item.Tier,
			Services: item.Services,
			Clusters: item.Clusters,
		})
	}
	return input
}
