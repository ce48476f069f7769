package risklog

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// SettleTime is how long a risk must be present before it is opened, and how long it must be absent
// before it is closed. A shorter change, such as the restart of a replica, is not recorded.
const SettleTime = time.Minute

// Tracker decides when the results of the risk analysis have been stable for long enough to be
// recorded. It is the local memory of the Raft leader. The zero value is ready to use.
type Tracker struct {
	term uint64
	// differsSince holds, for each risk on which the analysis and the record disagree, the cluster
	// time of the first analysis that disagreed.
	differsSince map[string]entry.Time
}

// Analysis is the result of one run of the risk analysis.
type Analysis struct {
	Term uint64     // Term is the Raft term during the run.
	Now  entry.Time // Now is the cluster time of the run.
	// Risks lists the risks that were found, the most important first.
	Risks []Risk
	// IsUnknown reports whether the run could not tell if a recorded risk still exists. Such a risk
	// stays open.
	IsUnknown func(*Record) bool
}

// DueUpdate compares an analysis with the record, and returns the update to propose, or false if
// none is due. If more changes are due than fit into one update, later calls return the rest.
func (t *Tracker) DueUpdate(s *State, analysis Analysis) (Update, bool) {
	earlier := t.differsSince
	if t.term != analysis.Term { // Another leader may have seen other results in the meantime.
		earlier = nil
	}
	t.term = analysis.Term
	t.differsSince = map[string]entry.Time{}
	hasSettled := func(id string) bool {
		since, differed := earlier[id]
		if !differed {
			since = analysis.Now
		}
		t.differsSince[id] = since
		return analysis.Now.Sub(since) >= SettleTime
	}

	var update Update
	found := make(map[string]bool, len(analysis.Risks))
	capacity := min(maxChanges, MaxOpen-s.open.Len())
	for _, risk := range analysis.Risks {
		risk = risk.truncateFields()
		found[risk.ID] = true
		if s.Open(risk.ID) == nil && hasSettled(risk.ID) && len(update.Opened) < capacity {
			update.Opened = append(update.Opened, risk)
		}
	}
	for id, record := range s.open.All() {
		isGone := !found[id] && !analysis.IsUnknown(record)
		if isGone && hasSettled(id) && len(update.Closed) < maxChanges {
			update.Closed = append(update.Closed, id)
		}
	}
	// Otherwise the timer of a risk that changes back right after the update would still be expired.
	for _, risk := range update.Opened {
		delete(t.differsSince, risk.ID)
	}
	for _, id := range update.Closed {
		delete(t.differsSince, id)
	}
	return update, s.StartedAt == 0 || len(update.Opened)+len(update.Closed) > 0
}
