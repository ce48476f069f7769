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

// Every is the time between two looks.
const Every = 500 * time.Millisecond

// Watcher is the tracker of one witness. The fields are set before Run.
type Watcher struct {
	Node witness.Node
	// Conditions returns all that hold now. It does not wait for the network, and what it returns is not changed.
	Conditions func(witness.View) []alert.Condition

	mu      sync.Mutex
	tracker alert.Tracker
	lone    alert.Tracker
	board   alert.Board // of lone
	index   uint64      // of its last revision: the time, so that a new start repeats none, but never lower than before
	started time.Time
}

// Run looks until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	w.started = time.Now()
	for pause := time.Duration(0); retry.Sleep(ctx, pause); pause = Every {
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
	for _, open := range v.State.Alerts.Open() {
		for _, c := range open.Worst {
			if c.Kind != alert.JobPanic {
				conditions = append(conditions, c)
			}
		}
	}
	crashed := alert.New(alert.JobPanic, "", "alert evaluation has crashed, so no other alert can be raised or resolved. Report this as a bug. Cause: %s", err)
	crashed.Witness = w.Node.Name()
	return append(conditions, crashed)
}

func (w *Watcher) view(s *witness.State) alert.View {
	now := time.Now()
	return alert.View{Board: &s.Alerts, Declared: s.Config.AlertConfig(), Now: w.Node.ElapsedAt(now), Wall: now}
}

func (w *Watcher) look() []alert.Revise {
	v := w.Node.View()
	conditions := w.conditions(v)
	w.mu.Lock()
	defer w.mu.Unlock()
	view := w.view(v.State)
	if i := slices.IndexFunc(conditions, func(c alert.Condition) bool { return c.Kind == alert.NoQuorum }); i >= 0 {
		w.lookAlone(view, conditions[i:i+1])
		w.tracker.Look(view, conditions)
		w.tracker.Follow()
		return nil
	}
	w.lookAlone(view, nil)
	w.tracker.Look(view, conditions)
	if !w.Node.IsLeader() {
		w.tracker.Follow()
		return nil
	}
	return w.tracker.Due(view)
}

func (w *Watcher) lookAlone(v alert.View, conditions []alert.Condition) {
	v.Board, v.Now = &w.board, entry.Time(time.Since(w.started))
	w.lone.Look(v, conditions)
	for _, r := range w.lone.Due(v) {
		wall := v.Wall.UnixMilli()
		w.index = max(w.index+1, uint64(wall))
		_, _ = w.board.Revise(r, alert.Moment{Index: w.index, Wall: wall, Elapsed: v.Now}) // nobody else revises it
	}
}

// Describe adds to conditions what [alert.Tracker.Describe] knows.
func (w *Watcher) Describe(s *witness.State, conditions []alert.Condition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tracker.Describe(w.view(s), conditions)
}

// Logged returns the outbox of the alerts in the log.
func (w *Watcher) Logged() alert.Outbox { return logOutbox{w.Node} }

// Lone returns the outbox of the alert that this witness has no quorum.
func (w *Watcher) Lone() alert.Outbox { return loneOutbox{w} }

type logOutbox struct{ node witness.Node }

func (o logOutbox) Board() *alert.Board {
	if !o.node.IsLeader() {
		return nil
	}
	return &o.node.State().Alerts
}

func (o logOutbox) Record(ctx context.Context, d alert.Delivered) error {
	_, err := o.node.Propose(ctx, d) // through the next leader, if need be: it would send it again
	return err
}

type loneOutbox struct{ w *Watcher }

func (o loneOutbox) Board() *alert.Board {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	return new(o.w.board)
}

func (o loneOutbox) Record(_ context.Context, d alert.Delivered) error {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	if _, err := o.w.board.Delivered(d, time.Now().UnixMilli()); err != nil {
		return err
	}
	return nil
}
