package risk

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/forecast"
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
	// preempt ends a periodic analysis, which receives from it during its pauses.
	preempt chan struct{}
	latest  atomic.Pointer[Analysis]
	tracker risklog.Tracker // Only [Runner.Reconcile] uses the tracker.

	// Only the analysis that is running uses these fields.
	cache          *cache
	requestEndedAt time.Time
}

// NewRunner returns a runner that reads the given sources.
func NewRunner(sources Sources) *Runner {
	return &Runner{sources: sources, running: make(chan struct{}, 1), preempt: make(chan struct{})}
}

// Latest returns the most recent analysis of an applied configuration, or nil if there is none.
func (r *Runner) Latest() *Analysis { return r.latest.Load() }

// Analyze returns an analysis of the view's configuration that is at most maxAge old. Concurrent
// calls share one run. A run that closely follows another is slowed down, which limits the CPU time
// that a client can use. It returns an error only if ctx ends first.
func (r *Runner) Analyze(ctx context.Context, v witness.View, maxAge time.Duration) (*Analysis, error) {
	since := time.Now().Add(-maxAge)
	if latest := r.findRecent(v, since); latest != nil {
		return latest, nil
	}
	if err := r.awaitTurn(ctx); err != nil {
		return nil, err
	}
	defer r.endTurn()
	if latest := r.findRecent(v, since); latest != nil {
		return latest, nil
	}
	if r.cache == nil || !r.cache.inputs.Equal(forecast.ReadSharedInputs(v)) {
		r.cache = newCache(v)
	}
	p := requestPace(len(v.State.Config.Clusters), time.Since(r.requestEndedAt))
	analysis, err := analyzeAtPace(ctx, v, r.sources, r.cache, p)
	r.requestEndedAt = time.Now()
	if err == nil {
		r.latest.Store(analysis)
	}
	return analysis, err
}

// findRecent returns the latest analysis if it is of the view's configuration, and was current after
// the given time. Otherwise it returns nil.
func (r *Runner) findRecent(v witness.View, since time.Time) *Analysis {
	if a := r.Latest(); a != nil && a.config == v.State.Config && a.currentAt.After(since) {
		return a
	}
	return nil
}

// analyzeInBackground returns a recent analysis. Nobody waits for the result, so it works slowly,
// unless a user requests an analysis in the meantime.
func (r *Runner) analyzeInBackground(ctx context.Context, v witness.View) (*Analysis, error) {
	const maxAge = RecordInterval / 3
	if latest := r.findRecent(v, time.Now().Add(-maxAge)); latest != nil {
		return latest, nil
	}
	select {
	case r.running <- struct{}{}:
	default:
		return r.Analyze(ctx, v, maxAge)
	}
	analysis, err := r.runBackgroundTurn(ctx, v)
	if errors.Is(err, errPreempted) {
		return r.Analyze(ctx, v, maxAge)
	}
	return analysis, err
}

// runBackgroundTurn runs a slow analysis, and ends the turn that the caller has taken. The
// analysis reuses nothing, and replaces the cache once it is complete.
func (r *Runner) runBackgroundTurn(ctx context.Context, v witness.View) (*Analysis, error) {
	defer r.endTurn()
	k := newCache(v)
	analysis, err := analyzeAtPace(ctx, v, r.sources, k, backgroundPace(len(v.State.Config.Clusters), r.preempt))
	if err == nil {
		r.cache = k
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

// awaitTurn waits until no other analysis runs. It preempts a periodic analysis.
func (r *Runner) awaitTurn(ctx context.Context) error {
	for {
		select {
		case r.running <- struct{}{}:
			return nil
		case r.preempt <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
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
	analysis, err := r.analyzeInBackground(ctx, v)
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
	isUndecided := a.newUndecidedFilter()
	input := risklog.Analysis{
		Term:      v.State.Term,
		Now:       v.Now,
		IsUnknown: func(r *risklog.Record) bool { return implied[r.ID] || isUndecided(r.ID, r.Clusters...) },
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
