package alert

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// A condition that never lasts long enough to be notified is still reported as flapping if it
// appears intermittentAppearances times within intermittentWindow, or within [Policy.FlapWindow] if
// that is shorter.
const (
	intermittentAppearances = 5
	intermittentWindow      = 15 * time.Minute
)

// subjectHistory is what a Tracker remembers about one subject, which identifies a problem. It is
// updated only when a condition with that subject changes.
type subjectHistory struct {
	sinceWall int64 // sinceWall is the start of the current appearance, in Unix milliseconds.
	// unsuppressedAt is when the subject appeared or was last suppressed, whichever is later. It is
	// not updated while isSuppressed is true, so read it through [Tracker.unsuppressedSince].
	unsuppressedAt entry.Time
	// outageSince is the first observation of the subject's current appearance with [WeightOutage].
	outageSince entry.Time
	// appearances holds the start times of the last intermittentAppearances appearances.
	appearances []entry.Time

	// These fields count the present conditions with this subject: all of them, the suppressed
	// ones, and the outages.
	conditions, suppressed, outages int32
	// These fields tell whether those counts were positive after the last complete observation.
	present, isSuppressed, isOutage bool
}

// countCondition adds a classified condition to the counts if delta is 1, or removes it if delta is
// -1.
func (s *subjectHistory) countCondition(c *Condition, delta int32) {
	s.conditions += delta
	if c.SuppressedBy != "" {
		s.suppressed += delta
	}
	if KindOf(c.Kind).Weight == WeightOutage {
		s.outages += delta
	}
}

// applyCounts updates the history once all conditions of an observation are counted. previous is
// the time of the observation before.
func (s *subjectHistory) applyCounts(v *View, previous entry.Time) {
	if s.isSuppressed {
		// A condition that a plan leaves behind gets its full NotifyAfter time to clear.
		s.unsuppressedAt = previous
	}
	if s.conditions > 0 && !s.present {
		s.unsuppressedAt = v.Now
		s.sinceWall = v.Wall.UnixMilli()
		firstKept := max(0, len(s.appearances)-intermittentAppearances+1)
		s.appearances = append(s.appearances[firstKept:], v.Now)
	}
	if s.suppressed > 0 {
		s.appearances = nil
	}
	if s.outages > 0 && !s.isOutage {
		s.outageSince = v.Now
	}
	s.present = s.conditions > 0
	s.isSuppressed = s.suppressed > 0
	s.isOutage = s.outages > 0
}

// isIntermittent reports whether the subject has appeared so often within a short time that it
// counts as flapping.
func (s *subjectHistory) isIntermittent(v View) bool {
	window := min(intermittentWindow, v.Policy.flapWindow())
	return len(s.appearances) == intermittentAppearances && v.Now.Sub(s.appearances[0]) <= window
}

// unsuppressedSince returns when a present subject appeared or was last suppressed, whichever is
// later.
func (t *Tracker) unsuppressedSince(history *subjectHistory) entry.Time {
	if history.isSuppressed {
		return t.observedAt
	}
	return history.unsuppressedAt
}

// dropOldHistories forgets the absent subjects whose appearances can no longer count as flapping.
// It visits all subjects, so it does so only once per intermittentWindow.
func (t *Tracker) dropOldHistories(now entry.Time) {
	if now.Sub(t.droppedAt) < intermittentWindow {
		return
	}
	t.droppedAt = now
	for subject, history := range t.histories {
		count := len(history.appearances)
		isRecent := count > 0 && now.Sub(history.appearances[count-1]) <= intermittentWindow
		if !history.present && !isRecent {
			delete(t.histories, subject)
		}
	}
}
