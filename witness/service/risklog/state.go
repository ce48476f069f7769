// Package risklog records when each risk to a service was opened and closed. The record is
// replicated, so it survives a change of the Raft leader, and reports can read it.
//
// The package does not find risks. The Raft leader runs the risk analysis, passes the result to a
// [Tracker], and proposes the [Update] that the Tracker returns.
package risklog

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// These constants limit the size of a [State].
const (
	// MaxOpen is the number of open risks that are recorded.
	MaxOpen = 2000
	// MaxClosed is the number of closed risks that are kept. The one that closed first is dropped.
	MaxClosed = 2000
	// MaxNames is the maximum length of [Risk.Services] and of [Risk.Clusters].
	MaxNames = 50

	maxIDBytes   = 300
	maxTextBytes = 500
)

// Risk describes a risk as the analysis reported it when the risk was opened.
type Risk struct {
	// ID identifies the root cause, such as single-point/feed:a1. It is the same in every analysis.
	ID   string `json:"id"`
	Kind string `json:"kind"`
	// Text explains the risk in one sentence. It may name any of the services and clusters.
	Text string `json:"text"`
	// Tier is the most important tier among the affected services, or "".
	Tier     string   `json:"tier,omitempty"`
	Services []string `json:"services,omitempty"`
	Clusters []string `json:"clusters,omitempty"`
	// Truncated reports that the risk affects more services or clusters than are listed. Only a
	// user who may view everything may see such a risk.
	Truncated bool `json:"truncated,omitempty"`
}

// Record is one period during which a risk existed. A risk that returns gets a new record. A stored
// Record is never modified. Its times are Unix milliseconds on the clock of the Raft leader.
type Record struct {
	Risk
	OpenedAt int64 `json:"opened"`
	// ClosedAt is 0 while the risk is open.
	ClosedAt int64 `json:"closed,omitempty"`
}

// IsOpen reports whether the risk still exists.
func (r *Record) IsOpen() bool { return r.ClosedAt == 0 }

// State holds the open risks and the most recently closed ones. The zero value is empty, and a copy
// is independent of the original.
type State struct {
	// StartedAt is the time of the first recorded analysis in Unix milliseconds, or 0 if there was
	// none. Nothing is known about risks before that time.
	StartedAt int64
	// IncompleteUntil is the latest time, in Unix milliseconds, at which a risk was opened or
	// closed that has no record because of the size limits. It is 0 if no record is missing.
	IncompleteUntil int64

	gap  Gap
	open kv.Map[string, *Record]
	// closed is sorted by the time of closing. Older states share it, so it is never modified.
	closed []*Record
}

// Gap is the period whose records may have been lost in a restore, in Unix milliseconds. After
// several restores, it spans all such periods. It is zero if there was no restore.
type Gap struct {
	From  int64 `json:"from"`
	Until int64 `json:"until"`
}

// Open returns the record of the open risk with the given ID, or nil.
func (s *State) Open(id string) *Record {
	record, _ := s.open.Get(id)
	return record
}

// HasOpen reports whether any risk is open.
func (s *State) HasOpen() bool { return s.open.Len() > 0 }

// Between returns the records of the risks that were open at some time in the period from start
// (inclusive) to end (exclusive), in the order in which they were opened. Both times are Unix
// milliseconds.
func (s *State) Between(start, end int64) []*Record {
	records := slices.DeleteFunc(s.allRecords(), func(r *Record) bool {
		return r.OpenedAt >= end || !r.IsOpen() && r.ClosedAt < start
	})
	slices.SortStableFunc(records, func(a, b *Record) int {
		return cmp.Or(cmp.Compare(a.OpenedAt, b.OpenedAt), cmp.Compare(a.ID, b.ID))
	})
	return records
}

// IsCompleteBetween reports whether [State.Between] has a record for every risk of a period. If not,
// a report must not present the records as a complete list.
func (s *State) IsCompleteBetween(start, end int64) bool {
	if start < s.gap.Until && s.gap.From < end {
		return false
	}
	wasRecording := s.StartedAt != 0 && s.StartedAt <= start
	return wasRecording && s.IncompleteUntil < start && s.open.Len() < MaxOpen
}

// allRecords returns a new slice with the closed records, followed by the open ones.
func (s *State) allRecords() []*Record {
	return slices.Concat(s.closed, textutil.CollectValues(s.open.All()))
}

// Snapshot is the stored form of a [State].
type Snapshot struct {
	StartedAt       int64     `json:"started"`
	IncompleteUntil int64     `json:"incomplete_until,omitempty"`
	Gap             Gap       `json:"gap,omitzero"`
	Records         []*Record `json:"records,omitempty"`
}

// Save returns the stored form of the state, or nil if no analysis has been recorded.
func (s *State) Save() *Snapshot {
	if s.StartedAt == 0 {
		return nil
	}
	return &Snapshot{StartedAt: s.StartedAt, IncompleteUntil: s.IncompleteUntil, Gap: s.gap, Records: s.allRecords()}
}

// Load fills an empty state from the result of [State.Save]. It returns an error if a record is
// nil.
func (s *State) Load(stored *Snapshot) error {
	if stored == nil {
		return nil
	}
	s.StartedAt = stored.StartedAt
	s.IncompleteUntil = stored.IncompleteUntil
	s.gap = stored.Gap
	for _, record := range stored.Records {
		switch {
		case record == nil:
			return entry.Errorf(entry.CodeInvalid,
				"the witness's stored data is damaged, because an entry in the risk history is empty. "+
					"Replace this witness, or restore from a backup")
		case record.IsOpen():
			s.open = s.open.Set(record.ID, record)
		default:
			s.closed = append(s.closed, record)
		}
	}
	return nil
}
