// Package watch drives the alert tracker with a clock. It polls the conditions on every witness,
// and on the Raft leader proposes the resulting changes to the alerts. A witness without a quorum
// cannot propose, so it keeps its no-quorum alert in memory.
package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
)

// PollInterval is the time between two evaluations of the conditions.
const PollInterval = 500 * time.Millisecond

// Watcher turns the conditions (current problems) that one witness sees into alerts. The exported
// fields must be set before Run is called.
type Watcher struct {
	Node witness.Node
	// Conditions returns all current conditions. It must not wait for the network.
	Conditions func(witness.View) alert.ConditionSet

	mu      sync.Mutex
	tracker alert.Tracker
	// localTracker tracks only the no-quorum condition, for localAlerts.
	localTracker alert.Tracker
	localAlerts  alert.State // localAlerts holds the no-quorum alerts, which are not in the Raft log.
	// localIndex is the index of the last revision of localAlerts. It follows the wall time, so
	// that a restart repeats no index, but it never decreases.
	localIndex uint64
	started    time.Time
}

// Run evaluates the conditions once per [PollInterval], until ctx is canceled.
func (w *Watcher) Run(ctx context.Context) error {
	w.started = time.Now()
	for pause := time.Duration(0); retry.Sleep(ctx, pause); pause = tick.Until(PollInterval) {
		_ = panics.Catch(func() { w.evaluateAndPropose(ctx) }) // After a panic, the next poll tries again.
	}
	return nil
}

// evaluateAndPropose evaluates the conditions once, and proposes the resulting changes to the
// alerts.
func (w *Watcher) evaluateAndPropose(ctx context.Context) {
	for _, r := range w.updateTrackers() {
		pctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err := w.Node.ProposeLocal(pctx, r)
		cancel()
		// Stop if this witness is no longer the leader. After any other error, the next poll
		// produces the revision again.
		if err != nil && !w.Node.IsLeader() {
			break
		}
	}
}

// currentConditions returns the current conditions. If evaluating them panics, it returns a
// condition for that panic, and those of the open alerts so that these are not resolved by mistake.
func (w *Watcher) currentConditions(v witness.View) (conditions alert.ConditionSet) {
	err := panics.Catch(func() { conditions = w.Conditions(v) })
	if err == nil {
		return conditions
	}
	for _, open := range v.State.Alerts.OpenAlerts() {
		for _, c := range open.Conditions {
			if c.Kind != alert.JobPanic {
				conditions.Others = append(conditions.Others, c)
			}
		}
	}
	crashed := alert.NewCondition(alert.JobPanic, "",
		"alert evaluation has crashed, so no other alert can be raised or resolved. Report this as a bug. Cause: %s",
		err)
	crashed.Witness = w.Node.Name()
	conditions.Others = append(conditions.Others, crashed)
	return conditions
}

// newAlertView returns the input for a tracker, from the given state and the current time.
func (w *Watcher) newAlertView(s *witness.State) alert.View {
	now := time.Now()
	return alert.View{State: &s.Alerts, Config: s.Config.AlertConfig(), Now: w.Node.ElapsedAt(now), Wall: now}
}

// updateTrackers passes the current conditions to both trackers, and returns the revisions to
// propose. It returns none unless this witness is the Raft leader and has a quorum.
func (w *Watcher) updateTrackers() []alert.Revision {
	v := w.Node.View()
	conditions := w.currentConditions(v)
	w.mu.Lock()
	defer w.mu.Unlock()
	view := w.newAlertView(v.State)
	// Without a quorum, only the in-memory alert can change. The main tracker still observes the
	// conditions, but forgets what it knew as the leader about the open alerts.
	isNoQuorum := func(c alert.Condition) bool { return c.Kind == alert.NoQuorum }
	if i := slices.IndexFunc(conditions.Others, isNoQuorum); i >= 0 {
		w.updateLocalAlerts(view, conditions.Others[i:i+1])
		w.tracker.Observe(view, conditions)
		w.tracker.ResetLeaderState()
		return nil
	}
	w.updateLocalAlerts(view, nil)
	w.tracker.Observe(view, conditions)
	if !w.Node.IsLeader() {
		w.tracker.ResetLeaderState()
		return nil
	}
	return w.tracker.DueRevisions(view)
}

// updateLocalAlerts raises, updates or resolves the in-memory no-quorum alert. conditions holds the
// no-quorum condition, or is empty. The caller must hold w.mu.
func (w *Watcher) updateLocalAlerts(v alert.View, conditions []alert.Condition) {
	v.State = &w.localAlerts
	v.Now = entry.Time(time.Since(w.started))
	w.localTracker.Observe(v, alert.ConditionSet{Others: conditions})
	for _, r := range w.localTracker.DueRevisions(v) {
		wall := v.Wall.UnixMilli()
		w.localIndex = max(w.localIndex+1, uint64(wall))
		// The revision cannot conflict, because nothing else revises the local alerts.
		_, _ = w.localAlerts.ApplyRevision(r, alert.Timestamp{Index: w.localIndex, Wall: wall, Elapsed: v.Now})
	}
}

// Annotate sets the severity, the start time and the open alert of each condition; see
// [alert.Tracker.Annotate].
func (w *Watcher) Annotate(s *witness.State, conditions []alert.Condition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tracker.Annotate(w.newAlertView(s), conditions)
}

// ReplicatedOutbox returns the outbox of the alerts in the Raft log. It has alerts only while this
// witness is the leader.
func (w *Watcher) ReplicatedOutbox() alert.Outbox { return replicatedOutbox{w.Node} }

// LocalOutbox returns the outbox of the in-memory alert that this witness has lost quorum.
func (w *Watcher) LocalOutbox() alert.Outbox { return localOutbox{w} }

type replicatedOutbox struct{ node witness.Node }

// State returns the replicated alerts, or nil if this witness is not the Raft leader.
func (o replicatedOutbox) State() *alert.State {
	if !o.node.IsLeader() {
		return nil
	}
	return &o.node.State().Alerts
}

// RecordDelivery commits a delivery to the Raft log.
func (o replicatedOutbox) RecordDelivery(ctx context.Context, d alert.Delivered) error {
	// Propose goes through a new leader if necessary, which would otherwise send the notification
	// again.
	_, err := o.node.Propose(ctx, d)
	return err
}

type localOutbox struct{ w *Watcher }

// State returns a copy of the local alerts.
func (o localOutbox) State() *alert.State {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	return new(o.w.localAlerts)
}

// RecordDelivery records a delivery in the local alerts.
func (o localOutbox) RecordDelivery(_ context.Context, d alert.Delivered) error {
	o.w.mu.Lock()
	defer o.w.mu.Unlock()
	if _, err := o.w.localAlerts.RecordDelivery(d, time.Now().UnixMilli()); err != nil {
		return err
	}
	return nil
}
