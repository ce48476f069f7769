package alert

import (
	"cmp"
	"reflect"
	"slices"
	"time"
)

// classifier applies the policy that is in effect at one time to conditions.
type classifier struct {
	rules        []SeverityRule
	windows      []MaintenanceWindow
	tierSeverity func(cluster string) string
	minSeverity  int // minSeverity is the index of the lowest severity that can raise an alert.
}

// newClassifier returns the classifier for the time t.
func (cfg Config) newClassifier(t time.Time) classifier {
	k := classifier{tierSeverity: cfg.TierSeverity, minSeverity: severityIndex(Warning)}
	k.rules = slices.DeleteFunc(slices.Clone(cfg.Policy.Severities), func(r SeverityRule) bool {
		return !isWithinWindows(r.During, t)
	})
	k.windows = slices.DeleteFunc(slices.Clone(cfg.Policy.MaintenanceWindows), func(w MaintenanceWindow) bool {
		return !isWithinWindows(w.During, t)
	})
	for i := range cfg.Receivers {
		k.minSeverity = min(k.minSeverity, cfg.Receivers[i].minSeverityIndex())
	}
	return k
}

// hasSamePolicy reports whether two classifiers are equal apart from the severities of tiers.
func (k *classifier) hasSamePolicy(other *classifier) bool {
	return k.minSeverity == other.minSeverity && reflect.DeepEqual(k.rules, other.rules) &&
		reflect.DeepEqual(k.windows, other.windows)
}

// classify sets the severity and IfIgnored of a condition, and sets SuppressedBy if a maintenance
// window covers the condition. The first matching severity rule overrides the tier and the kind.
func (k *classifier) classify(c *Condition) {
	kind := KindOf(c.Kind)
	c.Severity = cmp.Or(c.Severity, kind.Severity)
	// A tier does not raise informational conditions, or every switchover would page an operator.
	if c.Tier != "" && c.Severity != Info && k.tierSeverity != nil {
		c.Severity = cmp.Or(k.tierSeverity(c.Cluster), c.Severity)
	}
	c.IfIgnored = cmp.Or(c.IfIgnored, kind.IfIgnored)
	for _, r := range k.rules {
		if c.matchesFilters(r.Kinds, r.Tiers, r.Clusters) {
			c.Severity = r.Severity
			break
		}
	}
	for _, w := range k.windows {
		if c.matchesFilters(w.Kinds, w.Tiers, w.Clusters) {
			c.SuppressedBy = "maintenance window " + w.Name + " is active"
		}
	}
}

// isNotifiable reports whether a classified condition can raise an alert.
func (k *classifier) isNotifiable(c *Condition) bool {
	return c.SuppressedBy == "" && severityIndex(c.Severity) >= k.minSeverity
}
