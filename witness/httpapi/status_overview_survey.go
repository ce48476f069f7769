package httpapi

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// survey is the part of an overview whose cost grows with the clusters. All readers share it, whatever they may see and ask for,
// so it is never changed.
type survey struct {
	state      *witness.State
	healths    []health.Health    // the worst first, then by name
	conditions []*alert.Condition // the worst first
	changing   []*cluster.Cluster // those with a run under way
	drills     map[string]*drill.Result
}

// surveyTime is for how long a survey is shown while no event says that something has happened. Patroni writes all the time.
const surveyTime = 500 * time.Millisecond

// surveys has the latest.
type surveys struct {
	mu   sync.Mutex // held while one is made: who comes meanwhile wants the same
	last *survey
	of   witness.View
	at   time.Time
}

// survey returns one that is at most surveyTime old, or a new one.
func (a *API) survey(ctx context.Context, anew bool) *survey {
	k := &a.surveys
	k.mu.Lock()
	defer k.mu.Unlock()
	v := a.view(a.b.State())
	if anew || time.Since(k.at) > surveyTime || k.of.State.LastEventSeq() != v.State.LastEventSeq() || (k.of.NoQuorumFor > 0) != (v.NoQuorumFor > 0) || !slices.Equal(k.of.Available(), v.Available()) {
		k.last = a.newSurvey(ctx, v)
		k.of, k.at = v, time.Now()
	}
	return k.last
}

func (a *API) newSurvey(ctx context.Context, v witness.View) *survey {
	out := &survey{state: v.State, drills: map[string]*drill.Result{}}
	var conditions []alert.Condition
	if a.opts.EvaluateHealth != nil {
		out.healths, conditions = a.opts.EvaluateHealth(v)
	} else {
		out.healths, conditions = a.ownSurvey(ctx, v)
	}
	cutOff := health.New("", health.CauseWitnessIsolated, "", "")
	for name, c := range v.State.Clusters() {
		if c.CurrentTransition() != nil {
			out.changing = append(out.changing, c)
		}
		if cutOff.Cluster = name; v.NoQuorumFor > 0 { // the sentence is made for those that are shown
			out.healths = append(out.healths, cutOff)
		}
	}
	out.healths = highestFirst(out.healths, func(h *health.Health) int { return h.Status.Rank() })
	out.conditions = worstFirst(nil, conditions)
	for _, r := range v.State.Drills.Results("") {
		for _, name := range r.Clusters {
			if r.HasRun() && (r.Measured || r.Outcome != drill.Passed || !cmp.Or(out.drills[name], r).Measured) {
				out.drills[name] = r
			}
		}
	}
	return out
}

// ownSurvey stands in for Options.EvaluateHealth.
func (a *API) ownSurvey(ctx context.Context, v witness.View) (out []health.Health, _ []alert.Condition) {
	judged := map[string]health.Health{}
	for name := range v.State.Clusters() {
		if v.NoQuorumFor == 0 {
			judged[name] = v.Health(name)
			out = append(out, judged[name])
		}
	}
	return out, a.opts.Conditions(ctx, v, judged)
}

// worstFirst returns some conditions and more. One cluster that is down goes before a thousand that are unprotected.
func worstFirst(some []*alert.Condition, more []alert.Condition) []*alert.Condition {
	some = slices.Grow(some, len(more))
	for i := range more {
		some = append(some, &more[i])
	}
	return highestFirst(some, func(c **alert.Condition) int { return 100*urgency(*c) + (*c).Rank() })
}

// highestFirst is a stable sort for long lists with few different keys.
func highestFirst[T any](all []T, key func(*T) int) []T {
	keys, out := make([]int, len(all)), make([]T, 0, len(all))
	var distinct []int
	for i := range all {
		if keys[i] = key(&all[i]); !slices.Contains(distinct, keys[i]) {
			distinct = append(distinct, keys[i])
		}
	}
	slices.Sort(distinct)
	for _, k := range slices.Backward(distinct) {
		for i := range all {
			if keys[i] == k {
				out = append(out, all[i])
			}
		}
	}
	return out
}
