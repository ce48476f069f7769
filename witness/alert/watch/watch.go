// Package watch gives the tracker of alerts its clock: it looks at the conditions on every witness, and on the leader proposes
// what follows. A witness without a quorum cannot propose, and keeps that one alert on a board in its memory.
package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
)

// PollInterval is the time between two looks.
const PollInterval = 500 * time.Millisecond

// Watcher is the tracker of one witness. The fields are set before Run.
type Watcher struct {
	Node witness.Node
	// Conditions returns all that hold now. It does not wait for the network, and what it returns is not changed.
	Conditions func(witness.View) []alert.Condition

	mu      sync.Mutex
	tracker alert.Tracker
	lone    alert.Tracker
	board   alert.State // of lone
	index   uint64      // of its last revision: the time, so that a new start repeats none, but never lower than before
	started time.Time
}

// Run looks until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	w.started = time.Now()
	for pause := time.Duration(0); retry.Sleep(ctx, pause); pause = PollInterval {
		_ = panics.Catch(func() { w.turn(ctx) }) // The next turn tries again.
	}
	return nil
}

// turn evaluates the conditions once, and proposes the resulting changes to the alerts.
func (w *Watcher) turn(ctx context.Context) {
	for _, r := range w.look() {
		pctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err := w.Node.ProposeLocal(pctx, r)
		cancel()
		if err != nil && !w.Node.IsLeader() { // else the next look makes it again
			break
		}
	}
}

// conditions returns the current conditions. If evaluating them panics, it returns a condition for
// that panic, and those of the open alerts so that these are not resolved by mistake.
func (w *Watcher) conditions(v witness.View) (conditions []alert.Condition) {
	err := panics.Catch(func() { conditions = w.Conditions(v) })
	if err == nil {
		return conditions
	}
	for _, open := range v.State.Alerts.OpenAlerts() {
		for _, c := range open.Conditions {
			if c.Kind != alert.JobPanic {
				conditions = append(conditions, c)
			}
		}
	}
	crashed := alert.NewCondition(alert.JobPanic, "", "alert evaluation has crashed, so no other alert can be raised or resolved. Report this as a bug. Cause: %s", err)
	crashed.Witness = w.Node.Name()
	return append(conditions, crashed)
}

func (w *Watcher) view(s *witness.State) alert.View {
	now := time.Now()
	return alert.View{State: &s.Alerts, Config: s.Config.AlertConfig(), Now: w.Node.ElapsedAt(now), Wall: now}
}

func (w *Watcher) look() []alert.Revision {
	v := w.Node.View()
	conditions := w.conditions(v)
	w.mu.Lock()
	defer w.mu.Unlock()
	view := w.view(v.State)
	if i := slices.IndexFunc(conditions, func(c alert.Condition) bool { return c.Kind == alert.NoQuorum }); i >= 0 {
		w.lookAlone(view, conditions[i:i+1])
		w.tracker.Observe(view, conditions)
		w.tracker.ResetLeaderState()
		return nil
	}
	w.lookAlone(view, nil)
	w.tracker.Observe(view, conditions)
	if !w.Node.IsLeader() {
		w.tracker.ResetLeaderState()
		return nil
	}
	return w.tracker.DueRevisions(view)
}

func (w *Watcher) lookAlone(v alert.View, conditions []alert.Condition) {
	v.State, v.Now = &w.board, entry.Time(time.Since(w.started))
	w.lone.Observe(v, conditions)
	for _, r := range w.lone.DueRevisions(v) {
		wall := v.Wall.UnixMilli()
		w.index = max(w.index+1, uint64(wall))
		_, _ = w.board.ApplyRevision(r, alert.Timestamp{Index: w.index, Wall: wall, Elapsed: v.Now}) // nobody else revises it
	}
}

// Annotate adds to conditions what [alert.Tracker.Annotate] knows.
func (w *Watcher) Annotate(s *witness.State, conditions []alert.Condition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tracker.Annotate(w.view(s), conditions)
}

// ReplicatedOutbox returns the outbox of the alerts in the log.
func (w *Watcher) ReplicatedOutbox() alert.Outbox { return logOutbox{w.Node} }

// LocalOutbox returns the outbox of the alert that this witness has no quorum.
func (w *Watcher) LocalOutbox() alert.Outbox { return loneOutbox{w} }

type logOutbox struct{ node witness.Node }

func (o logOutbox) State() *alert.State {
	if !o.node.IsLeader() {
		return nil
	}
	return &o.node.State().Alerts
}

func (o logOutbox) RecordDelivery(ctx context.Context, d alert.Delivered) error {
	_, err := o.node.Propose(ctx, d) // through the next leader, if need be: it would send it again
	return err
}

type loneOutbox struct{ w *Watcher }

func (o loneOutbox) State() *alert.State {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	return new(o.w.board)
}

func (o loneOutbox) RecordDelivery(_ context.Context, d alert.Delivered) error {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	if _, err := o.w.board.RecordDelivery(d, time.Now().UnixMilli()); err != nil {
		return err
	}
	return nil
}
