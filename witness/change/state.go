package change

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Change records one change of the configuration that was subject to review. It is immutable.
type Change struct {
	// ID is the index of the Raft log entry that submitted the change.
	ID     uint64 `json:"id"`
	Status string `json:"status"`

	// By is the name under which the author is shown.
	By string `json:"by,omitempty"`
	// Author has the author's principal, reason and ticket. Its Accounts also name the owner that a
	// service account had at the time.
	Author entry.Attribution `json:"author"`
	// Credential is checked again when the change is approved.
	Credential entry.Credential `json:"credential,omitzero"`
	// SubmittedAt is in Unix milliseconds.
	SubmittedAt int64 `json:"submitted"`

	// BaseVersion is the configuration version that the change modifies.
	BaseVersion uint64 `json:"base,omitempty"`
	// Version is the configuration version that the change created, or 0 if it was not applied.
	Version uint64  `json:"version,omitempty"`
	Summary Summary `json:"summary,omitzero"`
	// RequiresTicket is true if the policy required a ticket when an emergency change was applied.
	RequiresTicket bool `json:"requires_ticket,omitempty"`
	// RestoredFrom is set if the change is a restore of the witnesses. It describes the source.
	RestoredFrom string `json:"restored_from,omitempty"`

	// Timeout is how long the change may wait for approval. The wait ends at Deadline, which is in
	// terms of [entry.Log.Elapsed].
	Timeout  time.Duration `json:"timeout,omitempty"`
	Deadline entry.Time    `json:"deadline,omitempty"`

	// Content is everything that an approval puts into effect. It is kept only while the change is
	// pending. It may contain encrypted secrets, and must never be shown.
	//
	// Invariant: a change is pending only while BaseVersion is the current version. Content therefore
	// always produces the configuration that its author and its approver saw.
	Content json.RawMessage `json:"content,omitempty"`
	// KeyVersions lists the data keys with which the secrets in Content are encrypted.
	KeyVersions []uint64 `json:"key_versions,omitempty"`

	// Decision is nil unless a user has approved, rejected or reviewed the change.
	Decision *Decision `json:"decision,omitempty"`
}

// These are the values of [Change.Status].
const (
	StatusPending    = "pending"    // The change waits for approval.
	StatusApplied    = "applied"    // The change has met all requirements, and was put into effect.
	StatusRejected   = "rejected"   // A user has rejected the change, or its author has withdrawn it.
	StatusExpired    = "expired"    // No user approved the change in time.
	StatusSuperseded = "superseded" // The configuration changed while the change was pending.
	StatusUnreviewed = "unreviewed" // The change was applied in an emergency, and waits for its review.
	StatusReviewed   = "reviewed"   // A second user has reviewed the emergency change.
)

// IsOpen reports whether the change waits for a second user.
func (c *Change) IsOpen() bool { return c.Status == StatusPending || c.Status == StatusUnreviewed }

// IsEmergency reports whether the change was applied without meeting the requirements.
func (c *Change) IsEmergency() bool {
	return c.Status == StatusUnreviewed || c.Status == StatusReviewed
}

// Decision records who approved, rejected or reviewed a change.
type Decision struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
	At     int64  `json:"at"` // At is in Unix milliseconds.
}

// Summary lists the differences that a change makes, with secrets masked. The witness that proposes
// the change writes it, because the state machine stores no wording of its own.
type Summary struct {
	Lines []string `json:"lines,omitempty"`
	// Omitted counts the differences that Lines lacks because of its size limit.
	Omitted int `json:"omitted,omitempty"`
}

// These limits bound the size of the state.
const (
	maxPending      = 16
	maxContentBytes = 8 << 20 // This limit applies to all pending changes together.
	maxUnreviewed   = 100
	maxClosed       = 50
	maxSummaryBytes = 32 << 10
	// lineOverhead is added to the size of each line, so that the number of lines is bounded too.
	lineOverhead = 4
)

// Limited returns the summary without the lines that exceed its size limit.
func (s Summary) Limited() Summary {
	out := Summary{Omitted: max(s.Omitted, 0)}
	size := 0
	for _, line := range s.Lines {
		if size+len(line)+lineOverhead > maxSummaryBytes {
			out.Omitted++
			continue
		}
		size += len(line) + lineOverhead
		out.Lines = append(out.Lines, line)
	}
	return out
}

// State holds the open changes and the most recent closed ones.
type State struct {
	// changes is ordered by ID. It is replaced and never modified, because earlier states share it.
	changes []*Change
}

// All returns the stored changes, oldest first. The slice must not be modified.
func (s *State) All() []*Change { return s.changes }

// Get returns the change with the given ID, or nil.
func (s *State) Get(id uint64) *Change {
	if i := slices.IndexFunc(s.changes, func(c *Change) bool { return c.ID == id }); i >= 0 {
		return s.changes[i]
	}
	return nil
}

// WithStatus returns the changes that have a status, oldest first.
func (s *State) WithStatus(status string) (out []*Change) {
	for _, c := range s.changes {
		if c.Status == status {
			out = append(out, c)
		}
	}
	return out
}

// Load restores the result of [State.All] from a snapshot.
func (s *State) Load(changes []*Change) error {
	if slices.Contains(changes, nil) {
		return errors.New("the saved history of configuration changes is damaged, because one change record is empty")
	}
	s.changes = changes
	return nil
}

// DueCommands returns the command that ends the expired changes, if there are any. elapsed is the
// current time in terms of [entry.Log.Elapsed].
func (s *State) DueCommands(elapsed entry.Time) []entry.Command {
	hasExpired := func(c *Change) bool { return c.Status == StatusPending && elapsed >= c.Deadline }
	if slices.ContainsFunc(s.changes, hasExpired) {
		return []entry.Command{Expire{}}
	}
	return nil
}

// put adds or replaces a change, and forgets the oldest of the other closed changes beyond
// maxClosed. An open change is never forgotten, so that later changes cannot hide an emergency.
func (s *State) put(c *Change) {
	changes := slices.Clone(s.changes)
	if i := slices.Index(changes, s.Get(c.ID)); i >= 0 {
		changes[i] = c
	} else {
		changes = append(changes, c)
	}
	excess := -maxClosed
	for _, other := range changes {
		if !other.IsOpen() {
			excess++
		}
	}
	s.changes = slices.DeleteFunc(changes, func(other *Change) bool {
		if excess <= 0 || other.IsOpen() || other == c {
			return false
		}
		excess--
		return true
	})
}
