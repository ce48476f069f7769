package alert

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/witness/kv"
)

// ConditionSet holds all conditions that are present at one time. It is immutable. Successive sets
// share the conditions of unchanged clusters, so that a [Tracker] visits only what has changed.
type ConditionSet struct {
	// ByCluster holds a list for each cluster that has conditions. The list must be replaced when
	// the configuration changes, because the cluster's tier may then have another severity.
	ByCluster kv.Map[string, *[]Condition]
	// Others holds the conditions that are evaluated again for every set.
	Others []Condition
}

// List returns a new list of all conditions, starting with those of the clusters.
func (s ConditionSet) List() []Condition {
	count := len(s.Others)
	for _, list := range s.ByCluster.All() {
		count += len(*list)
	}
	out := make([]Condition, 0, count)
	for _, list := range s.ByCluster.All() {
		out = append(out, *list...)
	}
	return append(out, s.Others...)
}

func (s ConditionSet) ofCluster(name string) []Condition {
	if list, ok := s.ByCluster.Get(name); ok {
		return *list
	}
	return nil
}

// Observe records the conditions that are present now. It is called about twice a second, on
// followers too. It visits only the clusters whose lists differ from those of the previous call,
// unless the policy in effect has changed.
//
// The policy sets the severity of each condition, and sets SuppressedBy during a maintenance
// window. A running plan can also suppress a condition. A condition whose kind has [WeightOutage]
// means that a service is down, and its duration is tracked separately.
func (t *Tracker) Observe(v View, set ConditionSet) {
	if t.histories == nil {
		t.histories = map[string]*subjectHistory{}
		t.notifiableClusters = map[string]bool{}
	}
	current := v.newClassifier(v.Wall)
	changed := slices.Collect(kv.Diff(t.present.ByCluster, set.ByCluster))
	if !current.hasSamePolicy(&t.classifier) {
		for name := range set.ByCluster.All() {
			changed = append(changed, name)
		}
		slices.Sort(changed)
		changed = slices.Compact(changed)
	}
	var touched []*subjectHistory
	count := func(conditions []Condition, by *classifier, delta int32) (anyNotifiable bool) {
		for _, c := range conditions {
			by.classify(&c)
			history := t.histories[c.Subject]
			if history == nil {
				history = &subjectHistory{}
				t.histories[c.Subject] = history
			}
			history.countCondition(&c, delta)
			touched = append(touched, history)
			anyNotifiable = anyNotifiable || by.isNotifiable(&c)
		}
		return anyNotifiable
	}
	for _, name := range changed {
		count(t.present.ofCluster(name), &t.classifier, -1)
		if count(set.ofCluster(name), &current, 1) {
			t.notifiableClusters[name] = true
		} else {
			delete(t.notifiableClusters, name)
		}
	}
	count(t.present.Others, &t.classifier, -1)
	count(set.Others, &current, 1)
	for _, history := range touched {
		history.applyCounts(&v, t.observedAt)
	}
	t.present = set
	t.classifier = current
	t.observedAt = v.Now
	t.dropOldHistories(v.Now)
}

// notifiableConditions returns classified copies of the present conditions that are neither
// suppressed nor too mild for every receiver.
func (t *Tracker) notifiableConditions() (out []*Condition) {
	add := func(conditions []Condition) {
		for _, c := range conditions {
			if t.classifier.classify(&c); t.classifier.isNotifiable(&c) {
				c.Since = t.histories[c.Subject].sinceWall
				out = append(out, new(c))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.notifiableClusters)) {
		add(t.present.ofCluster(name))
	}
	add(t.present.Others)
	return out
}
