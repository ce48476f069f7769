// Package recorder writes the availability of the business services to the Raft log.
//
// Every witness keeps the recent observations of its synthetic clients in memory. The Raft leader
// periodically fetches them, starting where the replicated record ends. A new leader therefore
// records the time before and during its election without a gap. No failover depends on this
// package. Start reading at [Recorder.Reconcile].
package recorder

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service/availability"
)

// RPCMethod is the call with which the leader fetches the observations of a witness.
const RPCMethod = "availability.observed"

// ReconcileInterval is the time between two calls of [Recorder.Reconcile].
const ReconcileInterval = time.Second

const (
	recordInterval = 30 * time.Second
	// idleInterval replaces recordInterval if no endpoint is configured. Only the objectives and
	// the changes of primary are recorded then, and an SD card survives a limited number of writes.
	idleInterval = time.Hour
	// maxPeriod limits how far back one record reaches after a long loss of quorum.
	maxPeriod = 2 * idleInterval
	// maxClockDifference is how far the times of the record may be from the leader's wall clock.
	// Within this limit, each period starts exactly where the previous one ended.
	maxClockDifference = 2 * time.Second
	// maxElection is the longest time without a Raft leader that is not a loss of quorum.
	maxElection    = entry.MaxLeaderlessDelay
	callTimeout    = 2 * time.Second
	proposeTimeout = 2 * time.Second
)

// Recorder runs on every witness. Set the exported fields before the first use.
type Recorder struct {
	Node witness.Node
	// Observed returns what the synthetic clients of this witness have observed, by cluster. The
	// times are on the scale of [entry.Log.Elapsed].
	Observed func() map[string]availability.Timeline

	// recordedConfig is the configuration version of the last period that this witness recorded.
	recordedConfig uint64

	mu sync.Mutex
	// leaderless holds the recent periods in which this witness knew no Raft leader.
	leaderless []localPeriod
}

// localPeriod is a period on the clock of this process. to is zero until the period has ended.
type localPeriod struct{ from, to time.Time }

// period is the time that one round records. From and Until are on the scale of
// [entry.Log.Elapsed], and adding offset converts them to Unix time. All are in milliseconds.
type period struct {
	From   int64 `json:"from"`
	Until  int64 `json:"until"`
	offset int64
}

// Reconcile is a job of the leader loop that also runs on followers. On the leader, it records the
// next period if that is due.
func (r *Recorder) Reconcile(ctx context.Context, v witness.View, _ func(entry.Command)) {
	if IsUnused(v.State) {
		// The job sleeps from now on, so it would not see the end of a period without a leader.
		r.mu.Lock()
		defer r.mu.Unlock()
		r.leaderless = nil
		return
	}
	r.trackLeader()
	if !r.Node.IsLeader() {
		return
	}
	next, isDue := r.nextPeriod(v.State)
	if !isDue {
		return
	}
	byWitness := r.fetchObservations(ctx, v.Voters, next)
	if len(byWitness) <= len(v.Voters)/2 {
		return // The witnesses keep their observations, so a later round can record them.
	}
	for _, cmd := range buildCommands(v, next, byWitness) {
		// If one command fails, the last one must not complete the period. The next round then
		// repeats the period for the remaining services.
		if r.proposeRecord(ctx, cmd) != nil {
			return
		}
	}
	r.recordedConfig = v.State.ConfigVersion
}

func (r *Recorder) proposeRecord(ctx context.Context, cmd availability.Record) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := r.Node.ProposeLocal(ctx, cmd)
	return err
}

// IsUnused reports whether there is nothing to record. A month is completed even if all its
// services have been removed.
func IsUnused(s *witness.State) bool {
	return len(s.Config.Services) == 0 && !s.Availability.HasMonth(availability.MonthOf(s.Availability.Until))
}

// nextPeriod returns the period that follows the record, and whether it is time to record it.
func (r *Recorder) nextPeriod(s *witness.State) (next period, isDue bool) {
	record := &s.Availability
	if IsUnused(s) {
		return next, false
	}
	now := time.Now()
	elapsed := r.toElapsed(now)
	next.Until = elapsed - availability.Delay
	next.From = max(record.Elapsed, next.Until-maxPeriod.Milliseconds())
	next.offset = record.Until - record.Elapsed
	difference := now.Sub(time.UnixMilli(elapsed + next.offset))
	if record.Until == 0 || difference.Abs() > maxClockDifference {
		next.offset = now.UnixMilli() - elapsed
	}
	if record.Until == 0 { // The first command only registers the services.
		next.From = max(next.Until-1, 0)
	}
	if next.Until <= next.From {
		return next, false
	}
	_, monthEnd, err := availability.ParseMonth(availability.MonthOf(next.From + next.offset))
	if err != nil {
		return next, false
	}
	if monthEnd <= next.Until+next.offset {
		next.Until = monthEnd - next.offset
		return next, true
	}
	interval := recordInterval
	if len(s.Config.Endpoints) == 0 {
		interval = idleInterval
	}
	// A new service is observed only after a command has named it.
	return next, next.Until-next.From >= interval.Milliseconds() || s.ConfigVersion != r.recordedConfig
}

// toElapsed converts a time of this process to milliseconds on the scale of [entry.Log.Elapsed].
func (r *Recorder) toElapsed(t time.Time) int64 { return r.Node.ElapsedAt(t).Sub(0).Milliseconds() }

// fetchObservations returns the observations of each voter that responds, by witness and cluster.
func (r *Recorder) fetchObservations(
	ctx context.Context, voters []string, p period,
) map[string]map[string]availability.Timeline {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, _ := json.Marshal(p) // Numbers always encode.
	out := map[string]map[string]availability.Timeline{}
	var mu sync.Mutex
	var calls panics.Group
	for _, name := range voters {
		calls.Go(func() {
			var timelines map[string]availability.Timeline
			raw, err := r.Node.Call(ctx, name, RPCMethod, request)
			if err == nil && json.Unmarshal(raw, &timelines) == nil {
				mu.Lock()
				defer mu.Unlock()
				out[name] = timelines
			}
		})
	}
	calls.Wait()
	return out
}

// HandleRPC answers [RPCMethod] with this witness's observations in the requested period.
func (r *Recorder) HandleRPC(_ context.Context, _ string, request []byte) ([]byte, error) {
	var p period
	if json.Unmarshal(request, &p) != nil {
		return nil, entry.Errorf(entry.CodeInvalid, "another witness sent a malformed request for service "+
			"availability statistics. Check that all witnesses run the same Quorate version")
	}
	timelines := r.Observed()
	losses := r.quorumLosses()
	for name, timeline := range timelines {
		timeline.Spans = availability.Clip(timeline.Spans, p.From, p.Until, 0)
		for _, loss := range losses {
			timeline.Spans = dropAvailability(timeline.Spans, loss)
		}
		timelines[name] = timeline
	}
	return json.Marshal(timelines)
}

// dropAvailability removes the successful observations during a loss of quorum. A witness without a
// quorum does not know the current primary, so it may have written to a former one.
func dropAvailability(spans []availability.Span, loss period) (out []availability.Span) {
	for _, span := range spans {
		if !span.Down {
			out = availability.Append(out, availability.Span{From: span.From, To: min(span.To, loss.From)})
			span.From = max(span.From, loss.Until)
		}
		out = availability.Append(out, span)
	}
	return out
}

// trackLeader notes when this witness loses and regains its Raft leader.
func (r *Recorder) trackLeader() {
	leader, _ := r.Node.Leader()
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.leaderless) - 1
	wasLeaderless := last >= 0 && r.leaderless[last].to.IsZero()
	switch {
	case leader == "" && !wasLeaderless:
		r.leaderless = append(r.leaderless, localPeriod{from: now})
	case leader != "" && wasLeaderless:
		r.leaderless[last].to = now
	case !wasLeaderless && last >= 0 && now.Sub(r.leaderless[0].to) > 2*maxPeriod:
		r.leaderless = r.leaderless[1:]
	}
}

// quorumLosses returns the periods without a Raft leader that were longer than an election.
func (r *Recorder) quorumLosses() (out []period) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.leaderless {
		if p.to.IsZero() {
			p.to = time.Now()
		}
		if p.to.Sub(p.from) > maxElection {
			out = append(out, period{From: r.toElapsed(p.from), Until: r.toElapsed(p.to)})
		}
	}
	return out
}
