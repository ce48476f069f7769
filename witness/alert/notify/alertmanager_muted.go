package notify

import (
	"maps"
	"regexp"
	"slices"
	"time"
)

// inhibition records which Alertmanager alerts inhibited one of our alerts when it was resolved.
// The API does not show this later, so only the witness that sent the resolution knows it.
type inhibition struct {
	inhibitors   []string  // inhibitors holds the fingerprints of the inhibiting alerts.
	lastActiveAt time.Time // lastActiveAt is when one of the inhibitors was last active.
}

// wasInhibited reports whether an alert that inhibited the resolved alert id has been active
// recently. Alertmanager drops an inhibited resolution, so it must then be sent again.
//
// stages holds the Alertmanager alerts for id. New inhibitions are searched for only while the
// resolution is fresh, or while one is already recorded.
func (am *alertmanager) wasInhibited(
	id uint64, stages []apiAlert, fresh bool, active func() []apiAlert, now time.Time,
) bool {
	am.mu.Lock()
	record, known := am.inhibited[id]
	am.mu.Unlock()
	if !fresh && !known {
		return false
	}
	for _, o := range active() {
		hasSameLabels := func(stage apiAlert) bool { return maps.Equal(o.Labels, stage.Labels) }
		if slices.ContainsFunc(stages, hasSameLabels) && len(o.Status.InhibitedBy) > 0 {
			record.inhibitors = o.Status.InhibitedBy
			record.lastActiveAt = now
		}
		if slices.Contains(record.inhibitors, o.Fingerprint) {
			record.lastActiveAt = now
		}
	}
	am.mu.Lock()
	defer am.mu.Unlock()
	am.inhibited[id] = record
	maps.DeleteFunc(am.inhibited, func(_ uint64, record inhibition) bool {
		return now.Sub(record.lastActiveAt) > resolutionRepeats*am.resendInterval
	})
	return now.Sub(record.lastActiveAt) <= resolutionRepeats*am.resendInterval
}

// silence is a silence in the Alertmanager API.
type silence struct {
	StartsAt, EndsAt time.Time
	Matchers         []struct {
		Name, Value string
		IsRegex     bool
		IsEqual     *bool // IsEqual defaults to true if it is absent.
	}
}

// mayHaveMutedResolution reports whether the silence matches a resolved alert, began at most margin
// after the resolution, and ended at most margin ago. Alertmanager drops a resolution that falls
// into a silence, and its API does not show resolved alerts, so the matching is done here.
func (s *silence) mayHaveMutedResolution(p *apiAlert, margin time.Duration, now time.Time) bool {
	if s.StartsAt.After(p.EndsAt.Add(margin)) || now.After(s.EndsAt.Add(margin)) {
		return false
	}
	for _, m := range s.Matchers {
		matches := p.Labels[m.Name] == m.Value
		if m.IsRegex {
			// The expression is valid, because Alertmanager has compiled it.
			matches, _ = regexp.MatchString("^(?:"+m.Value+")$", p.Labels[m.Name])
		}
		if matches != (m.IsEqual == nil || *m.IsEqual) {
			return false
		}
	}
	return true
}
