package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// View is the input from which a [Tracker] derives alerts.
type View struct {
	State *State
	Config
	Now  entry.Time // Now is the elapsed time of the Raft log, or of any other clock that never jumps.
	Wall time.Time  // Wall is the wall time, for time windows such as office hours.
}

// Tracker remembers since when each condition (a current problem) has been present. This history is
// not replicated, so a short-lived condition causes no Raft log entry.
//
// The zero value is ready to use. A Tracker is not safe for concurrent use.
type Tracker struct {
	// present, classifier and observedAt are those of the last call to Observe.
	present    ConditionSet
	classifier classifier
	observedAt entry.Time
	// notifiableClusters has the keys of present.ByCluster whose lists can raise an alert.
	notifiableClusters map[string]bool
	histories          map[string]*subjectHistory // histories holds the history of each recently seen subject.
	droppedAt          entry.Time                 // droppedAt is when old histories were last dropped.
	// activities holds the leader's record of each open alert, by ID.
	activities map[uint64]*alertActivity
}

// Annotate sets the severity, the start time and the open alert of each condition.
func (t *Tracker) Annotate(v View, conditions []Condition) {
	classifier := v.newClassifier(v.Wall)
	alertBySubject := v.State.openAlertsBySubject()
	for i := range conditions {
		c := &conditions[i]
		classifier.classify(c)
		c.Since = v.Wall.UnixMilli()
		if history := t.histories[c.Subject]; history != nil && history.present {
			c.Since = history.sinceWall
		}
		if a := alertBySubject[c.Subject]; a != nil {
			c.Alert = a.ID
			if j := indexOfSubject(a.Conditions, c.Subject); j >= 0 {
				// This witness may have started after the condition appeared.
				c.Since = min(c.Since, a.Conditions[j].Since)
			}
		}
	}
}

// openAlertsBySubject maps the root cause and each subject of every open alert to that alert.
func (b *State) openAlertsBySubject() map[string]*Alert {
	out := map[string]*Alert{}
	for root, a := range b.OpenAlerts() {
		out[root] = a
		for _, subject := range a.Subjects {
			out[subject] = a
		}
	}
	return out
}

// conditionGroup holds the present conditions that have one root cause.
type conditionGroup struct {
	confirmed []*Condition // confirmed holds the conditions that have lasted long enough to be notified.
	subjects  []string     // subjects holds the subjects of all conditions, confirmed or not.
	// intermittent is true if a confirmed condition keeps appearing and disappearing.
	intermittent bool
	// mergedStorm is true if groups that would have been separate alerts were just merged into this
	// one.
	mergedStorm bool
}

// More than stormThreshold alerts of one kind within stormWindow are a storm. They are assumed to
// have a common, unidentified cause, and are merged into one alert.
const (
	stormThreshold = 5
	stormWindow    = 2 * time.Minute
)

// groupConditions groups the present conditions by the root cause of the alert that they belong to,
// or would belong to. A condition that is suppressed, or that is too mild for any receiver, is left
// out unless it is already part of an open alert.
func (t *Tracker) groupConditions(v View) map[string]*conditionGroup {
	conditions := t.notifiableConditions()
	notifiable := map[string]*Condition{}
	confirmedSubjects := map[string]bool{}
	for _, c := range conditions {
		notifiable[c.Subject] = c
		confirmedSubjects[c.Subject] = confirmedSubjects[c.Subject] || t.hasLastedLongEnough(v, c)
	}

	groups := map[string]*conditionGroup{}
	addSubject := func(root, subject string) *conditionGroup {
		if groups[root] == nil {
			groups[root] = &conditionGroup{}
		}
		groups[root].subjects = append(groups[root].subjects, subject)
		return groups[root]
	}
	alertBySubject := v.State.openAlertsBySubject()
	for subject, a := range alertBySubject {
		if history := t.histories[subject]; history != nil && history.present && notifiable[subject] == nil {
			addSubject(a.RootCause, subject)
		}
	}
	for _, c := range conditions {
		root := findRootCause(c, alertBySubject, notifiable)
		group := addSubject(root, c.Subject)
		// An effect is not notified until its cause has an alert or is confirmed too.
		if t.hasLastedLongEnough(v, c) && (alertBySubject[root] != nil || confirmedSubjects[root]) {
			group.confirmed = append(group.confirmed, c)
			group.intermittent = group.intermittent || t.histories[c.Subject].isIntermittent(v)
		}
	}
	v.mergeStorms(groups, alertBySubject)
	return groups
}

// hasLastedLongEnough reports whether a present condition has been unsuppressed for the NotifyAfter
// time of its kind, or appears often enough to count as flapping.
func (t *Tracker) hasLastedLongEnough(v View, c *Condition) bool {
	history := t.histories[c.Subject]
	kind := KindOf(c.Kind)
	since := t.unsuppressedSince(history)
	if kind.Weight == WeightOutage {
		// The time that the subject spent as a milder problem does not count toward an outage.
		since = max(since, history.outageSince)
	}
	return v.Now.Sub(since) >= kind.NotifyAfter || history.isIntermittent(v)
}

// findRootCause returns the root cause of the alert that c belongs to. It follows the chain of
// notifiable causes for at most four steps.
//
// A subject stays with its alert for as long as that alert is open. A problem that remains after a
// site failure therefore raises no new alert.
func findRootCause(c *Condition, alertBySubject map[string]*Alert, notifiable map[string]*Condition) string {
	for range 4 {
		if a := alertBySubject[c.Subject]; a != nil {
			return a.RootCause
		}
		i := slices.IndexFunc(c.Causes, func(cause string) bool { return notifiable[cause] != nil })
		if i < 0 {
			break
		}
		c = notifiable[c.Causes[i]]
	}
	return c.Subject
}

// mergeStorms replaces the groups that would raise new alerts of one kind by a single group with
// the root cause "many/KIND". It does so if those groups and the recent alerts of that kind exceed
// stormThreshold, or if [MaxOpen] alerts are already open.
func (v View) mergeStorms(groups map[string]*conditionGroup, alertBySubject map[string]*Alert) {
	newRootsByStorm := map[string][]string{}
	for _, root := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[root]; alertBySubject[root] == nil && len(g.confirmed) > 0 {
			stormRoot := "many/" +
				slices.MaxFunc(g.confirmed, func(a, b *Condition) int { return a.Rank() - b.Rank() }).Kind
			newRootsByStorm[stormRoot] = append(newRootsByStorm[stormRoot], root)
		}
	}
	recentAlerts := map[string]int{}
	for root, a := range v.State.OpenAlerts() {
		stormRoot := "many/" + a.Stages[0].Kind
		if v.Now.Sub(a.PhaseStartedAt) >= stormWindow {
			continue
		}
		if root == stormRoot {
			// A recent storm alert reaches the threshold by itself, so it absorbs every new group.
			recentAlerts[stormRoot] += stormThreshold
		} else {
			recentAlerts[stormRoot]++
		}
	}
	for stormRoot, roots := range newRootsByStorm {
		if len(roots)+recentAlerts[stormRoot] <= stormThreshold && v.State.open.Len() < MaxOpen {
			continue
		}
		merged := cmp.Or(groups[stormRoot], &conditionGroup{})
		for _, root := range roots {
			merged.confirmed = append(merged.confirmed, groups[root].confirmed...)
			merged.subjects = append(merged.subjects, groups[root].subjects...)
			delete(groups, root)
		}
		merged.mergedStorm = true
		groups[stormRoot] = merged
	}
}
