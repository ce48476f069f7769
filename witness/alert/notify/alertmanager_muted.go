package notify

import (
	"maps"
	"regexp"
	"slices"
	"time"
)

// inhibition is what held back an alert at its end. Nothing shows that later, so only the witness that sent the end knows.
type inhibition struct {
	by   []string  // fingerprints
	seen time.Time // when one of them was last active
}

// wasInhibited says whether something that inhibited an alert at its end has been active lately.
func (am *alertmanager) wasInhibited(id uint64, stages []posted, fresh bool, active func() []posted, now time.Time) bool {
	am.mu.Lock()
	in, known := am.inhibited[id]
	am.mu.Unlock()
	if !fresh && !known {
		return false
	}
	for _, o := range active() {
		if slices.ContainsFunc(stages, func(p posted) bool { return maps.Equal(o.Labels, p.Labels) }) && len(o.Status.InhibitedBy) > 0 {
			in.by, in.seen = o.Status.InhibitedBy, now
		}
		if slices.Contains(in.by, o.Fingerprint) {
			in.seen = now
		}
	}
	am.mu.Lock()
	defer am.mu.Unlock()
	am.inhibited[id] = in
	maps.DeleteFunc(am.inhibited, func(_ uint64, in inhibition) bool { return now.Sub(in.seen) > tail*am.resend })
	return now.Sub(in.seen) <= tail*am.resend
}

type silence struct {
	StartsAt, EndsAt time.Time
	Matchers         []struct {
		Name, Value string
		IsRegex     bool
		IsEqual     *bool // absent: true
	}
}

// hid says whether a silence has covered the end of an alert, and is not long over. An end that falls into a silence is
// dropped, and the API shows no alert that has ended: so the matching is done here.
func (s *silence) hid(p *posted, margin time.Duration, now time.Time) bool {
	if s.StartsAt.After(p.EndsAt.Add(margin)) || now.After(s.EndsAt.Add(margin)) {
		return false
	}
	for _, m := range s.Matchers {
		is := p.Labels[m.Name] == m.Value
		if m.IsRegex {
			is, _ = regexp.MatchString("^(?:"+m.Value+")$", p.Labels[m.Name]) // Alertmanager has compiled it
		}
		if is != (m.IsEqual == nil || *m.IsEqual) {
			return false
		}
	}
	return true
}
