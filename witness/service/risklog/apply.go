package risklog

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// maxChanges is the number of risks that one [Update] can open, and the number that it can close.
const maxChanges = 200

// Update is the command with which the Raft leader records that risks were opened or closed. An
// empty Update records only that the analysis has started. Applying an Update twice has the same
// effect as applying it once.
type Update struct {
	Opened []Risk `json:"opened,omitempty"`
	// Closed lists the IDs of the risks that no longer exist.
	Closed []string `json:"closed,omitempty"`
}

// CommandName implements [entry.Command].
func (Update) CommandName() string { return "risk-update" }

// Tx is the context in which one Raft log entry is applied to the record of risks.
type Tx struct {
	*entry.Tx
	Risks *State
}

// Commands lists the handlers for the commands of this package.
var Commands = []entry.Handler[Tx]{entry.NewHandler(Tx.applyUpdate)}

// applyUpdate closes and opens records. It emits no events, because one change of the configuration
// can open hundreds of risks, whose events would displace those of failovers.
func (tx Tx) applyUpdate(c Update) {
	if len(c.Opened) > maxChanges || len(c.Closed) > maxChanges {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: an update to the record of risks is too large and was ignored. Report this as a bug")
		return
	}
	now := max(tx.State.Wall, 1) // The time 0 means "never".
	if tx.Risks.StartedAt == 0 {
		tx.Risks.StartedAt = now
	}
	tx.Risks.closeRecords(c.Closed, now)
	for _, risk := range c.Opened {
		tx.Risks.openRecord(risk.truncateFields(), now)
	}
}

// Restore records that nothing is known about the risks between a backup and its restore.
// recordedUntil is a time at or before the backup, in Unix milliseconds.
func (tx Tx) Restore(recordedUntil int64) {
	s := tx.Risks
	if s.StartedAt == 0 {
		return
	}
	if s.gap == (Gap{}) {
		s.gap.From = recordedUntil
	}
	s.gap.Until = max(s.gap.Until, tx.State.Wall)
}

// closeRecords closes the open records with the given IDs, and drops the oldest closed records if
// there are too many.
func (s *State) closeRecords(ids []string, now int64) {
	if len(ids) == 0 {
		return
	}
	if s.open.Len() >= MaxOpen { // Further risks may have existed without a record until now.
		s.IncompleteUntil = max(s.IncompleteUntil, now)
	}
	closed := slices.Clip(s.closed)
	for _, id := range ids {
		if open := s.Open(id); open != nil {
			record := *open
			record.ClosedAt = max(now, open.OpenedAt)
			closed = append(closed, &record)
			s.open = s.open.Delete(id)
		}
	}
	for len(closed) > MaxClosed {
		s.IncompleteUntil = max(s.IncompleteUntil, closed[0].ClosedAt)
		closed = closed[1:]
	}
	s.closed = closed
}

// openRecord adds a record for a risk, unless the risk is open already or too many risks are open.
func (s *State) openRecord(risk Risk, now int64) {
	if s.Open(risk.ID) == nil && s.open.Len() < MaxOpen {
		s.open = s.open.Set(risk.ID, &Record{Risk: risk, OpenedAt: now})
	}
}

// truncateFields returns the risk with all its fields within the size limits.
func (r Risk) truncateFields() Risk {
	r.ID = textutil.Truncate(r.ID, maxIDBytes)
	r.Kind = textutil.TruncateName(r.Kind)
	r.Text = textutil.Truncate(r.Text, maxTextBytes)
	r.Tier = textutil.TruncateName(r.Tier)
	r.Truncated = r.Truncated || len(r.Services) > MaxNames || len(r.Clusters) > MaxNames
	r.Services = truncateNames(r.Services)
	r.Clusters = truncateNames(r.Clusters)
	return r
}

func truncateNames(names []string) (out []string) {
	for _, name := range names[:min(len(names), MaxNames)] {
		out = append(out, textutil.TruncateName(name))
	}
	return out
}
