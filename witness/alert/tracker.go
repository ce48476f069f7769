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
	present []Condition // present holds the conditions of the last call to Observe.
	// orderedHistories holds the history of each element of present, at the same index.
	orderedHistories []*subjectHistory
	histories        map[string]*subjectHistory // histories holds the history of each recently seen subject.
	// activities holds the leader's record of each open alert, by ID.
	activities map[uint64]*alertActivity
}

// subjectHistory is what a Tracker remembers about one subject, which identifies a problem.
type subjectHistory struct {
	subject string
	// since and lastSeen are the first and the latest observation of the current appearance.
	since, lastSeen entry.Time
	sinceWall       int64 // sinceWall is since in Unix milliseconds.
	// unsuppressedSince is when the subject appeared or was last suppressed, whichever is later.
	unsuppressedSince entry.Time
	present           bool // present is true if the last observation included the subject.
	// appearances holds the start times of the last intermittentAppearances appearances.
	appearances []entry.Time

	// outageSince and outageLastSeen are the first and the latest observation of the subject's
	// current appearance with [WeightOutage].
	outageSince, outageLastSeen entry.Time
	isOutage                    bool // isOutage is true if the subject was an outage in the last observation.
}

// A condition that never lasts long enough to be notified is still reported as flapping if it
// appears intermittentAppearances times within intermittentWindow, or within [Policy.FlapWindow] if
// that is shorter.
const (
	intermittentAppearances = 5
	intermittentWindow      = 15 * time.Minute
)

// Observe records the complete set of conditions that are present now. It is called about once a
// second, on followers too.
//
// It first applies the policy to each condition, which sets its severity, and sets SuppressedBy
// during a maintenance window. A running plan can also suppress a condition. A condition whose kind
// has [WeightOutage] means that a service is down, and its duration is tracked separately.
func (t *Tracker) Observe(v View, conditions []Condition) {
	if t.histories == nil {
		t.histories = map[string]*subjectHistory{}
	}
	classify := v.newClassifier(v.Wall)
	t.present = append(t.present[:0], conditions...)
	for i := range t.present {
		c := &t.present[i]
		classify(c)
		history := t.historyAt(i, c.Subject)
		if !history.present {
			history.since = v.Now
			history.unsuppressedSince = v.Now
			history.sinceWall = v.Wall.UnixMilli()
			history.present = true
			firstKept := max(0, len(history.appearances)-intermittentAppearances+1)
			history.appearances = append(history.appearances[firstKept:], v.Now)
		}
		if c.SuppressedBy != "" {
			// A condition that a plan leaves behind gets its full NotifyAfter time to clear.
			history.unsuppressedSince = v.Now
			history.appearances = nil
		}
		if KindOf(c.Kind).Weight == WeightOutage {
			if !history.isOutage {
				history.outageSince = v.Now
			}
			history.outageLastSeen = v.Now
			history.isOutage = true
		}
		history.lastSeen = v.Now
		c.Since = history.sinceWall
	}
	t.orderedHistories = t.orderedHistories[:len(t.present)]
	for subject, history := range t.histories {
		history.isOutage = history.isOutage && history.outageLastSeen == v.Now
		history.present = history.lastSeen == v.Now
		if v.Now.Sub(history.lastSeen) > intermittentWindow {
			delete(t.histories, subject)
		}
	}
}

// historyAt returns the history of the i-th present condition, and creates it if necessary. Most
// conditions keep their position between observations, so the history at the same index is tried
// first. That saves up to 10,000 map lookups.
func (t *Tracker) historyAt(i int, subject string) *subjectHistory {
	if i == len(t.orderedHistories) {
		t.orderedHistories = append(t.orderedHistories, nil)
	}
	if s := t.orderedHistories[i]; s == nil || s.subject != subject {
		t.orderedHistories[i] = cmp.Or(t.histories[subject], &subjectHistory{subject: subject})
		t.histories[subject] = t.orderedHistories[i]
	}
	return t.orderedHistories[i]
}

// Annotate sets the severity, the start time and the open alert of each condition.
func (t *Tracker) Annotate(v View, conditions []Condition) {
	classify := v.newClassifier(v.Wall)
	alertBySubject := v.State.openAlertsBySubject()
	for i := range conditions {
		c := &conditions[i]
		classify(c)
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

// isIntermittent reports whether the subject has appeared so often within a short time that it
// counts as flapping.
func (s *subjectHistory) isIntermittent(v View) bool {
	window := min(intermittentWindow, v.Policy.flapWindow())
	return len(s.appearances) == intermittentAppearances && v.Now.Sub(s.appearances[0]) <= window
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
	minSeverity := severityIndex(Warning)
	for i := range v.Receivers {
		minSeverity = min(minSeverity, v.Receivers[i].minSeverityIndex())
	}
	isNotifiable := func(c *Condition) bool { return c.SuppressedBy == "" && severityIndex(c.Severity) >= minSeverity }
	isConfirmed := func(c *Condition) bool { return isNotifiable(c) && t.hasLastedLongEnough(v, c) }

	notifiable := map[string]*Condition{}
	confirmedSubjects := map[string]bool{}
	for i := range t.present {
		if c := &t.present[i]; isNotifiable(c) {
			notifiable[c.Subject] = c
			confirmedSubjects[c.Subject] = confirmedSubjects[c.Subject] || isConfirmed(c)
		}
	}

	alertBySubject := v.State.openAlertsBySubject()
	groups := map[string]*conditionGroup{}
	for i := range t.present {
		c := &t.present[i]
		if !isNotifiable(c) && alertBySubject[c.Subject] == nil {
			continue
		}
		root := findRootCause(c, alertBySubject, notifiable)
		group := cmp.Or(groups[root], &conditionGroup{})
		groups[root] = group
		group.subjects = append(group.subjects, c.Subject)
		// An effect is not notified until its cause has an alert or is confirmed too.
		if isConfirmed(c) && (alertBySubject[root] != nil || confirmedSubjects[root]) {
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
	since := history.unsuppressedSince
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
