package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// watch is what a leader remembers of an open alert.
type watch struct {
	first   entry.Time // when this leader first looked at it
	last    entry.Time // when something of it held
	atRank  entry.Time // when something of its rank held
	revised entry.Time
	gone    bool
	returns int // how often all of it went, and something came back
}

const (
	settle    = 10 * time.Second // a new leader ends nothing before the others have told it what they see
	revisions = 10 * time.Second // between two that are news to nobody
	outage    = 5 * time.Minute  // see staysDown
	flaps     = 3                // returns of an open alert that make it flapping
	reminders = 4                // times Policy.EscalateAfter between two
)

// ResetLeaderState says that this witness does not lead: it has not seen all that a leader sees.
func (t *Tracker) ResetLeaderState() { t.watched = nil }

// DueRevisions returns the revisions that the board lacks after the last [Tracker.Observe]; none while nothing changes. One that is
// not taken is made again. Without a receiver no alert is raised.
func (t *Tracker) DueRevisions(v View) (out []Revision) {
	if len(v.Receivers) == 0 && v.State.open.Len() == 0 { // to sort thousands of conditions is not free
		return nil
	}
	groups, watched := t.groups(v), map[uint64]*watch{}
	for root, a := range v.State.OpenAlerts() {
		w := cmp.Or(t.watched[a.ID], &watch{first: v.Now, last: v.Now, atRank: v.Now, revised: v.Now})
		if t.watched != nil && t.watched[a.ID] == nil { // raised by this leader
			w.first = w.first.Add(-settle)
		}
		watched[a.ID] = w
		if r, due := t.revise(v, a, w, groups[root]); due {
			out, w.revised = append(out, r), v.Now
		}
		delete(groups, root)
	}
	t.watched = watched
	for _, root := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[root]; len(g.proven) > 0 && len(v.Receivers) > 0 {
			r := Revision{Assessment: g.verdict(Assessment{RootCause: root}), NotificationType: NotificationRaised}
			last, _ := v.State.last.Get(root)
			r.Flapping = g.blinks || last != nil && v.Now.Sub(last.PhaseStartedAt) < v.Policy.flapWindow()
			r.Flapping = r.Flapping && r.Conditions[0].Kind != AlertDrill
			r.Receivers = v.takers(&Alert{AwaitingAckSince: v.Now}, &r)
			out = append(out, r)
		}
	}
	return out
}

// revise returns what is to be said of an open alert, of which g holds now; g may be nil.
func (t *Tracker) revise(v View, a *Alert, w *watch, g *group) (Revision, bool) {
	r := Revision{ID: a.ID, Version: a.Version, Assessment: a.Assessment}
	if g == nil {
		w.gone = true
		if v.Now.Sub(w.last) < v.quiet(a) || v.Now.Sub(w.first) < settle {
			return r, false
		}
		for _, d := range a.Deliveries {
			if slices.ContainsFunc(v.Receivers, func(to Receiver) bool { return to.Name == d.Receiver }) {
				r.Receivers = append(r.Receivers, d.Receiver)
			}
		}
		r.NotificationType = NotificationResolved
		return r, true
	}
	if w.gone {
		w.returns++
	}
	w.last, w.gone = v.Now, false
	louder := t.louden(v, a, g)
	if len(g.proven) > 0 {
		r.Assessment = g.verdict(a.Assessment)
	}
	if len(g.proven) > 0 && r.Rank >= a.Rank {
		w.atRank = v.Now
	} else if v.Now.Sub(w.atRank) < max(v.quiet(a), settle) {
		r.Rank = a.Rank // what was told a moment ago is not told again
	}
	switch {
	case r.Rank > a.Rank:
		r.NotificationType = textutil.Either(louder[r.Conditions[0].Subject], NotificationEscalated, NotificationWorsened)
	case a.Flapping && t.staysDown(v, a, g), v.Now.Sub(a.PhaseStartedAt) >= stormWindow && (g.storm || !a.Flapping && spreads(a.Conditions, r.Conditions)):
		r.NotificationType = NotificationWorsened
	case !a.Flapping && (w.returns >= flaps || g.blinks):
		r.NotificationType, r.Flapping = NotificationFlapping, true
	case len(louder) > 0 && !a.IsAcknowledged() && v.Now.Sub(a.LastNotifiedAt) >= reminders*v.Policy.louderAfter():
		r.NotificationType = NotificationReminder
	}
	if len(g.proven) > 0 || r.NotificationType != "" {
		r.Receivers = v.takers(a, &r)
	}
	same := slices.EqualFunc(r.Conditions, a.Conditions, func(x, y Condition) bool { return x.Subject == y.Subject && x.Kind == y.Kind }) && r.Rank == a.Rank
	joined := len(r.Subjects) > len(a.Subjects)
	return r, r.NotificationType != "" || len(r.Receivers) > 0 || joined && len(r.Subjects) <= maxWorst || (joined || !same && !a.Flapping) && v.Now.Sub(w.revised) >= revisions
}

// staysDown says whether an outage that began after the last stage of an alert has lasted: flapping must not hide it.
func (t *Tracker) staysDown(v View, a *Alert, g *group) bool {
	return slices.ContainsFunc(g.proven, func(c *Condition) bool {
		s := t.seen[c.Subject]
		since := max(s.free, s.downSince)
		return s.down && since > a.PhaseStartedAt && v.Now.Sub(since) >= outage
	})
}

// spreads says whether a service is down that was not before: one outage must not hide the next. Where the worst are all
// outages, those beyond are not known.
func spreads(before, now []Condition) bool {
	down := func(c Condition) bool { return KindOf(c.Kind).Weight == WeightOutage }
	return (len(before) < maxWorst || !down(before[maxWorst-1])) && slices.ContainsFunc(now, func(c Condition) bool {
		return down(c) && !slices.ContainsFunc(before, func(o Condition) bool { return o.Subject == c.Subject && down(o) })
	})
}

// quiet returns how long all has to be well before an alert ends.
func (v View) quiet(a *Alert) time.Duration {
	switch {
	case a.IsTest():
		return 0
	case a.Flapping:
		return max(v.Policy.flapWindow(), v.Policy.resolveAfter())
	}
	return v.Policy.resolveAfter()
}

// louden makes the conditions of a group more severe that have left something unprotected for long, and returns their subjects.
func (t *Tracker) louden(v View, a *Alert, g *group) (subjects map[string]bool) {
	for i, c := range g.proven {
		since := t.seen[c.Subject].free
		if _, known := slices.BinarySearch(a.Subjects, c.Subject); known && !a.Flapping {
			since = min(since, a.PhaseStartedAt) // it outlasts a leader
		}
		was := a.NotificationType != NotificationRaised && slices.ContainsFunc(a.Conditions, func(o Condition) bool { return o.Subject == c.Subject && o.Kind == c.Kind && o.Rank() > c.Rank() })
		if !KindOf(c.Kind).Escalates || !was && (a.IsAcknowledged() || v.Now.Sub(since) < v.Policy.louderAfter()) {
			continue
		}
		loud := *c
		loud.Severity = Severities[min(level(c.Severity)+1, len(Severities)-1)]
		if subjects == nil {
			subjects = map[string]bool{}
		}
		g.proven[i], subjects[c.Subject] = &loud, true
	}
	return subjects
}

// verdict returns what is to be said of a group with something proven, after what was said before.
func (g *group) verdict(before Assessment) Assessment {
	out := before
	// What the witnesses have done explains the rest: it names the alert, and is as severe as the worst of that.
	if i := slices.IndexFunc(g.proven, func(c *Condition) bool { return c.Subject == out.RootCause && KindOf(c.Kind).Weight == WeightNotable }); i >= 0 {
		cause := *g.proven[i]
		cause.Severity = slices.MaxFunc(g.proven, func(a, b *Condition) int { return a.Rank() - b.Rank() }).Severity
		g.proven[i] = &cause
	}
	slices.SortStableFunc(g.proven, func(a, b *Condition) int {
		return cmp.Or(b.Rank()-a.Rank(), textutil.Either(a.Subject == out.RootCause, 0, 1)-textutil.Either(b.Subject == out.RootCause, 0, 1), cmp.Compare(a.Subject, b.Subject))
	})
	var clusters, tiers []string
	out.Conditions = nil
	for _, c := range g.proven {
		if len(out.Conditions) < maxWorst {
			kept := *c
			kept.Affects, kept.AffectsTiers = nil, nil // the verdict has them, and they may be thousands
			if i := slices.IndexFunc(before.Conditions, func(o Condition) bool { return o.Subject == c.Subject }); i >= 0 {
				kept.Since = min(kept.Since, before.Conditions[i].Since)
			}
			out.Conditions = append(out.Conditions, kept)
		}
		out.Since = min(cmp.Or(out.Since, c.Since), c.Since)
		clusters, tiers = append(append(clusters, c.Cluster), c.Affects...), append(append(tiers, c.Tier), c.AffectsTiers...)
	}
	out.Subjects, out.Clusters, out.Tiers = union(before.Subjects, g.subjects), union(before.Clusters, clusters), union(before.Tiers, tiers)
	out.Rank, out.Severity = g.proven[0].Rank(), Severities[max(level(before.Severity), level(g.proven[0].Severity))]
	return out
}

// union returns the names of two lists, sorted, each once, and no empty one.
func union(a, b []string) []string {
	all := slices.DeleteFunc(slices.Concat(a, b), func(name string) bool { return name == "" })
	slices.Sort(all)
	return slices.Clip(slices.Compact(all))
}

// takers returns the receivers that are to get the newest notice of an alert after a revision, and are not owed it yet.
func (v View) takers(a *Alert, r *Revision) (out []string) {
	for i := range v.Receivers {
		to := &v.Receivers[i]
		owed := a.Delivery(to.Name).LastDue
		switch {
		case r.NotificationType == "" && owed == a.Notification:
		case level(r.Severity) < to.least() || !matches(to.Tiers, r.Tiers...) || !matches(to.Clusters, r.Clusters...) || !during(to.During, v.Wall):
		case owed == 0 && to.EscalationDelay > 0 && (a.IsAcknowledged() || v.Now.Sub(a.AwaitingAckSince) < time.Duration(to.EscalationDelay)):
		default:
			out = append(out, to.Name)
		}
	}
	return out
}
