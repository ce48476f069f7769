package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// alertActivity is what the Raft leader remembers about an open alert. It is not replicated, so a
// new leader starts afresh.
//
// The functions in this file use these terms:
//
//   - A condition is one current problem, and its subject identifies it.
//   - A group holds the current conditions with one root cause, and corresponds to one alert.
//   - A condition is confirmed once it has lasted long enough to be notified.
//   - A condition is intermittent if it keeps appearing and disappearing. An alert for a recurring
//     problem is flapping, and stays open between the recurrences.
//   - A rank is a number for urgency. It combines the severity with the weight of the condition's
//     kind, which is highest for an outage.
//   - A storm is a large number of similar alerts in a short time, which are merged into one.
//   - PhaseStartedAt is when an alert was last raised, worsened, escalated or resolved.
type alertActivity struct {
	trackedSince entry.Time // trackedSince is when this leader first saw the alert.
	lastActiveAt entry.Time // lastActiveAt is when a condition of the alert was last present.
	// rankConfirmedAt is when a condition of at least the alert's rank was last present.
	rankConfirmedAt entry.Time
	// lastRevisedAt is when this leader last produced a revision of the alert.
	lastRevisedAt entry.Time
	// cleared is true while none of the alert's conditions is present.
	cleared     bool
	recurrences int // recurrences counts how often all conditions cleared and one then came back.
}

const (
	// leaderSettleTime is how long a new leader waits before it resolves an alert, so that the
	// other witnesses can first report what they see.
	leaderSettleTime = 10 * time.Second
	// silentRevisionInterval is the minimum time between revisions that notify no receiver.
	silentRevisionInterval = 10 * time.Second
	// lastingOutageTime is how long an outage must last to be notified although its alert is
	// flapping.
	lastingOutageTime = 5 * time.Minute
	// flappingRecurrences is the number of recurrences that mark an open alert as flapping.
	flappingRecurrences = 3
	// reminderFactor is the time between reminders, as a multiple of [Policy.EscalateAfter].
	reminderFactor = 4
)

// ResetLeaderState discards what the tracker remembers about open alerts. Call it while this
// witness is not the Raft leader, because a follower does not see everything that a leader sees.
func (t *Tracker) ResetLeaderState() { t.activities = nil }

// DueRevisions returns the revisions that bring the stored alerts up to date with the conditions of
// the last [Tracker.Observe]. It returns none while nothing changes. A revision that was not
// applied is produced again by a later call. No alert is raised unless a receiver is configured.
func (t *Tracker) DueRevisions(v View) (out []Revision) {
	// Return early, because grouping thousands of conditions is expensive.
	if len(v.Receivers) == 0 && v.State.open.Len() == 0 {
		return nil
	}
	groups := t.groupConditions(v)
	activities := map[uint64]*alertActivity{}
	for root, a := range v.State.OpenAlerts() {
		activity := t.activities[a.ID]
		if activity == nil {
			activity = &alertActivity{
				trackedSince:    v.Now,
				lastActiveAt:    v.Now,
				rankConfirmedAt: v.Now,
				lastRevisedAt:   v.Now,
			}
			if t.activities != nil {
				// This leader raised the alert itself, so the settle time does not apply.
				activity.trackedSince = activity.trackedSince.Add(-leaderSettleTime)
			}
		}
		activities[a.ID] = activity
		if revision, due := t.reviseOpenAlert(v, a, activity, groups[root]); due {
			out = append(out, revision)
			activity.lastRevisedAt = v.Now
		}
		delete(groups, root)
	}
	t.activities = activities

	// The remaining groups have no open alert.
	for _, root := range slices.Sorted(maps.Keys(groups)) {
		if group := groups[root]; len(group.confirmed) > 0 && len(v.Receivers) > 0 {
			out = append(out, v.newAlertRevision(root, group))
		}
	}
	return out
}

// newAlertRevision returns the revision that raises an alert for a group with confirmed conditions.
// The alert starts as flapping if a condition is intermittent, or if the previous alert for the
// same root cause was resolved within the flap window. A test alert never starts as flapping.
func (v View) newAlertRevision(root string, group *conditionGroup) Revision {
	revision := Revision{
		Assessment:       group.buildAssessment(Assessment{RootCause: root}),
		NotificationType: NotificationRaised,
	}
	previous, _ := v.State.lastResolved.Get(root)
	recurredSoon := previous != nil && v.Now.Sub(previous.PhaseStartedAt) < v.Policy.flapWindow()
	isTest := revision.Conditions[0].Kind == AlertDrill
	revision.Flapping = (group.intermittent || recurredSoon) && !isTest
	revision.Receivers = v.receiversToNotify(&Alert{AwaitingAckSince: v.Now}, &revision)
	return revision
}

// reviseOpenAlert returns the next revision of an open alert, and whether that revision should be
// proposed now. It also updates activity. group holds the alert's current conditions, and is nil if
// all of them have cleared.
func (t *Tracker) reviseOpenAlert(v View, a *Alert, activity *alertActivity, group *conditionGroup) (Revision, bool) {
	revision := Revision{ID: a.ID, Version: a.Version, Assessment: a.Assessment}
	if group == nil {
		activity.cleared = true
		if v.Now.Sub(activity.lastActiveAt) < v.resolveDelay(a) || v.Now.Sub(activity.trackedSince) < leaderSettleTime {
			return revision, false
		}
		// The resolution goes to every receiver of the alert that is still configured.
		for _, d := range a.Deliveries {
			if slices.ContainsFunc(v.Receivers, func(r Receiver) bool { return r.Name == d.Receiver }) {
				revision.Receivers = append(revision.Receivers, d.Receiver)
			}
		}
		revision.NotificationType = NotificationResolved
		return revision, true
	}
	if activity.cleared {
		activity.recurrences++
	}
	activity.lastActiveAt = v.Now
	activity.cleared = false

	escalated := t.escalateConditions(v, a, group)
	if len(group.confirmed) > 0 {
		revision.Assessment = group.buildAssessment(a.Assessment)
	}
	if len(group.confirmed) > 0 && revision.Rank >= a.Rank {
		activity.rankConfirmedAt = v.Now
	} else if v.Now.Sub(activity.rankConfirmedAt) < max(v.resolveDelay(a), leaderSettleTime) {
		// Keep the higher rank for a while, so that a problem that returns is not notified again.
		revision.Rank = a.Rank
	}

	reminderInterval := reminderFactor * v.Policy.escalateAfter()
	switch {
	case revision.Rank > a.Rank && escalated[revision.Conditions[0].Subject]:
		revision.NotificationType = NotificationEscalated
	case revision.Rank > a.Rank:
		revision.NotificationType = NotificationWorsened
	case a.Flapping && t.hasLastingOutage(v, a, group):
		revision.NotificationType = NotificationWorsened
	case v.hasAlertSpread(a, group, revision.Conditions):
		revision.NotificationType = NotificationWorsened
	case !a.Flapping && (activity.recurrences >= flappingRecurrences || group.intermittent):
		revision.NotificationType = NotificationFlapping
		revision.Flapping = true
	case len(escalated) > 0 && !a.IsAcknowledged() && v.Now.Sub(a.LastNotifiedAt) >= reminderInterval:
		revision.NotificationType = NotificationReminder
	}
	if len(group.confirmed) > 0 || revision.NotificationType != "" {
		revision.Receivers = v.receiversToNotify(a, &revision)
	}
	return revision, isRevisionDue(a, &revision, v.Now.Sub(activity.lastRevisedAt))
}

// isRevisionDue reports whether a revision of an open alert is worth a Raft log entry now. A
// revision that notifies a receiver always is, and so is one that adds a subject to a small alert.
// Other changes are limited to one per silentRevisionInterval, and for a flapping alert only new
// subjects and a lower rank count as a change.
func isRevisionDue(a *Alert, revision *Revision, sinceLastRevision time.Duration) bool {
	if revision.NotificationType != "" || len(revision.Receivers) > 0 {
		return true
	}
	hasNewSubjects := len(revision.Subjects) > len(a.Subjects)
	if hasNewSubjects && len(revision.Subjects) <= maxListedConditions {
		return true
	}
	unchanged := revision.Rank == a.Rank && slices.EqualFunc(revision.Conditions, a.Conditions, isSameProblem)
	// An outdated, higher rank would hide the next problem of that rank.
	mustBeStored := hasNewSubjects || revision.Rank < a.Rank
	needsUpdate := mustBeStored || !unchanged && !a.Flapping
	return needsUpdate && sinceLastRevision >= silentRevisionInterval
}

// isSameProblem reports whether two conditions have the same subject and kind.
func isSameProblem(a, b Condition) bool { return a.Subject == b.Subject && a.Kind == b.Kind }

// hasAlertSpread reports whether an open alert covers new problems that justify another
// notification: either a storm of alerts was just merged into it, or it is not flapping and a
// further service is down. It returns false within stormWindow after the alert was raised or last
// got worse.
func (v View) hasAlertSpread(a *Alert, group *conditionGroup, current []Condition) bool {
	if v.Now.Sub(a.PhaseStartedAt) < stormWindow {
		return false
	}
	return group.mergedStorm || !a.Flapping && hasNewOutage(a.Conditions, current)
}

// hasLastingOutage reports whether an outage that began after the alert was last raised, worsened
// or escalated has lasted for lastingOutageTime. Time during which notifications were suppressed
// does not count. Such an outage must be notified even if the alert is flapping. So must any other
// critical problem, such as the failure of a site.
func (t *Tracker) hasLastingOutage(v View, a *Alert, group *conditionGroup) bool {
	return slices.ContainsFunc(group.confirmed, func(c *Condition) bool {
		history := t.histories[c.Subject]
		since := max(t.unsuppressedSince(history), history.outageSince)
		isSerious := history.isOutage || KindOf(c.Kind).Severity == Critical
		return isSerious && since > a.PhaseStartedAt && v.Now.Sub(since) >= lastingOutageTime
	})
}

// hasNewOutage reports whether now contains an outage that before does not, so that one outage
// cannot hide the next. It returns false if before is full and holds only outages, because the
// outages that did not fit into that list are unknown.
func hasNewOutage(before, now []Condition) bool {
	isOutage := func(c Condition) bool { return KindOf(c.Kind).Weight == WeightOutage }
	if len(before) >= maxListedConditions && isOutage(before[maxListedConditions-1]) {
		return false
	}
	wasOutage := func(subject string) bool {
		return slices.ContainsFunc(before, func(c Condition) bool { return c.Subject == subject && isOutage(c) })
	}
	return slices.ContainsFunc(now, func(c Condition) bool { return isOutage(c) && !wasOutage(c.Subject) })
}

// resolveDelay returns how long all conditions of an alert must be gone before it is resolved.
func (v View) resolveDelay(a *Alert) time.Duration {
	switch {
	case a.IsTest():
		return 0
	case a.Flapping:
		return max(v.Policy.flapWindow(), v.Policy.resolveAfter())
	}
	return v.Policy.resolveAfter()
}

// escalateConditions raises the severity of the confirmed conditions in a group by one level, if
// their kind escalates and they have gone unacknowledged for [Policy.EscalateAfter]. A condition
// that was escalated before stays escalated. It returns the subjects of the escalated conditions.
func (t *Tracker) escalateConditions(v View, a *Alert, group *conditionGroup) (subjects map[string]bool) {
	for i, c := range group.confirmed {
		since := t.unsuppressedSince(t.histories[c.Subject])
		if _, known := slices.BinarySearch(a.Subjects, c.Subject); known && !a.Flapping {
			// Unlike the tracker's history, PhaseStartedAt survives a change of leader.
			since = min(since, a.PhaseStartedAt)
		}
		if !KindOf(c.Kind).Escalates {
			continue
		}
		isStoredWithHigherRank := func(stored Condition) bool {
			return isSameProblem(stored, *c) && stored.Rank() > c.Rank()
		}
		wasOnlyRaised := a.NotificationType == NotificationRaised
		wasEscalated := !wasOnlyRaised && slices.ContainsFunc(a.Conditions, isStoredWithHigherRank)
		isOverdue := !a.IsAcknowledged() && v.Now.Sub(since) >= v.Policy.escalateAfter()
		if !wasEscalated && !isOverdue {
			continue
		}
		escalated := *c
		escalated.Severity = Severities[min(severityIndex(c.Severity)+1, len(Severities)-1)]
		if subjects == nil {
			subjects = map[string]bool{}
		}
		group.confirmed[i] = &escalated
		subjects[c.Subject] = true
	}
	return subjects
}

// buildAssessment returns the previous assessment of an alert, updated with the current conditions
// of the group. The severity never decreases, and the lists of subjects, clusters and tiers only
// grow. The group must have a confirmed condition. Its confirmed conditions are sorted in place.
func (g *conditionGroup) buildAssessment(before Assessment) Assessment {
	out := before
	// If the root cause is an action of the witnesses, such as a failover, it explains the other
	// conditions. It then takes the severity of the worst one, so that it names the alert.
	isNotableRoot := func(c *Condition) bool {
		return c.Subject == out.RootCause && KindOf(c.Kind).Weight == WeightNotable
	}
	if i := slices.IndexFunc(g.confirmed, isNotableRoot); i >= 0 {
		cause := *g.confirmed[i]
		cause.Severity = slices.MaxFunc(g.confirmed, func(a, b *Condition) int { return a.Rank() - b.Rank() }).Severity
		g.confirmed[i] = &cause
	}
	slices.SortStableFunc(g.confirmed, func(a, b *Condition) int { return compareByUrgency(a, b, out.RootCause) })
	var clusters, tiers []string
	out.Conditions = nil
	for _, c := range g.confirmed {
		if len(out.Conditions) < maxListedConditions {
			kept := *c
			// These lists can have thousands of entries, and the assessment already holds them.
			kept.Affects = nil
			kept.AffectsTiers = nil
			if i := indexOfSubject(before.Conditions, c.Subject); i >= 0 {
				kept.Since = min(kept.Since, before.Conditions[i].Since)
			}
			out.Conditions = append(out.Conditions, kept)
		}
		out.Since = min(cmp.Or(out.Since, c.Since), c.Since)
		clusters = append(clusters, c.Cluster)
		clusters = append(clusters, c.Affects...)
		tiers = append(tiers, c.Tier)
		tiers = append(tiers, c.AffectsTiers...)
	}
	out.Subjects = sortedUnion(before.Subjects, g.subjects)
	out.Clusters = sortedUnion(before.Clusters, clusters)
	out.Tiers = sortedUnion(before.Tiers, tiers)
	worst := g.confirmed[0]
	out.Rank = worst.Rank()
	out.Severity = Severities[max(severityIndex(before.Severity), severityIndex(worst.Severity))]
	return out
}

// compareByUrgency orders conditions by descending rank. Within one rank, the root cause comes
// first, and the others follow in the order of their subjects.
func compareByUrgency(a, b *Condition, rootCause string) int {
	if byRank := b.Rank() - a.Rank(); byRank != 0 {
		return byRank
	}
	switch {
	case a.Subject == b.Subject:
		return 0
	case a.Subject == rootCause:
		return -1
	case b.Subject == rootCause:
		return 1
	}
	return cmp.Compare(a.Subject, b.Subject)
}

// indexOfSubject returns the index of the first condition with the given subject, or -1.
func indexOfSubject(conditions []Condition, subject string) int {
	return slices.IndexFunc(conditions, func(c Condition) bool { return c.Subject == subject })
}

// sortedUnion returns the names of both lists in sorted order, without duplicates or empty names.
func sortedUnion(a, b []string) []string {
	all := slices.DeleteFunc(slices.Concat(a, b), func(name string) bool { return name == "" })
	slices.Sort(all)
	return slices.Clip(slices.Compact(all))
}

// receiversToNotify returns the receivers that must get the latest notification of an alert after a
// revision, and for which that notification is not already due. Notifications are numbered, and
// LastDue is the latest one that a receiver should get, or 0 if there was none.
func (v View) receiversToNotify(a *Alert, revision *Revision) (out []string) {
	for i := range v.Receivers {
		receiver := &v.Receivers[i]
		lastDue := a.Delivery(receiver.Name).LastDue
		alreadyDue := revision.NotificationType == "" && lastDue == a.Notification
		if alreadyDue || !receiver.wantsAlert(&revision.Assessment, v.Wall) {
			continue
		}
		// A receiver with an escalation delay gets its first notification only if the alert is
		// still unacknowledged after that delay.
		if lastDue == 0 && receiver.EscalationDelay > 0 {
			if a.IsAcknowledged() || v.Now.Sub(a.AwaitingAckSince) < time.Duration(receiver.EscalationDelay) {
				continue
			}
		}
		out = append(out, receiver.Name)
	}
	return out
}

// wantsAlert reports whether an alert passes the receiver's filters for severity, tier, cluster and
// time of day.
func (r *Receiver) wantsAlert(assessment *Assessment, now time.Time) bool {
	if severityIndex(assessment.Severity) < r.minSeverityIndex() {
		return false
	}
	inScope := matchesFilter(r.Tiers, assessment.Tiers...) && matchesFilter(r.Clusters, assessment.Clusters...)
	return inScope && isWithinWindows(r.During, now)
}
