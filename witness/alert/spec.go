package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// Policy configures how conditions become alerts.
type Policy struct {
	// ExternalURL is the URL at which users reach the witnesses, for links in notifications. The
	// default is the URL of the sending witness.
	ExternalURL string `json:"external_url,omitempty" yaml:"external_url,omitempty"`
	// RunbookURL is the URL of a runbook, in which {kind} is replaced. The default is the runbook
	// that the witnesses serve.
	RunbookURL string `json:"runbook_url,omitempty" yaml:"runbook_url,omitempty"`

	// ResolveAfter is how long all conditions must be gone before an alert resolves. The default is
	// 1m.
	ResolveAfter entry.Duration `json:"resolve_after,omitempty" yaml:"resolve_after,omitempty"`
	// FlapWindow is the time within which a recurring problem counts as flapping. A flapping alert
	// resolves only after its conditions have been gone for that long. The default is 2h.
	FlapWindow entry.Duration `json:"flap_window,omitempty" yaml:"flap_window,omitempty"`
	// EscalateAfter is how long an alert may stay unacknowledged before it is escalated; see
	// [Kind.Escalates]. The default is 1h.
	EscalateAfter entry.Duration `json:"escalate_after,omitempty" yaml:"escalate_after,omitempty"`

	// Severities overrides the severities of conditions. The first matching rule applies.
	Severities         []SeverityRule      `json:"severities,omitempty" yaml:"severities,omitempty"`
	MaintenanceWindows []MaintenanceWindow `json:"maintenance_windows,omitempty" yaml:"maintenance_windows,omitempty"`
}

// IsZero reports whether nothing is configured.
func (p Policy) IsZero() bool {
	noURLs := p.ExternalURL == "" && p.RunbookURL == ""
	noDurations := p.ResolveAfter == 0 && p.FlapWindow == 0 && p.EscalateAfter == 0
	noRules := len(p.Severities) == 0 && len(p.MaintenanceWindows) == 0
	return noURLs && noDurations && noRules
}

func (p *Policy) resolveAfter() time.Duration { return durationOrDefault(p.ResolveAfter, time.Minute) }

func (p *Policy) flapWindow() time.Duration { return durationOrDefault(p.FlapWindow, 2*time.Hour) }

func (p *Policy) escalateAfter() time.Duration { return durationOrDefault(p.EscalateAfter, time.Hour) }

// durationOrDefault returns d, or fallback if d is zero. The result is at most [entry.Forever].
func durationOrDefault(d entry.Duration, fallback time.Duration) time.Duration {
	return min(cmp.Or(time.Duration(d), fallback), entry.Forever)
}

// SeverityRule overrides the default severity of the conditions that it matches. An empty list
// matches everything.
type SeverityRule struct {
	Kinds    []string `json:"kinds,omitempty" yaml:"kinds,omitempty"`
	Tiers    []string `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	// During lists time windows in the format of [calendar.Parse].
	During   []string `json:"during,omitempty" yaml:"during,omitempty"`
	Severity string   `json:"severity" yaml:"severity"`
}

// MaintenanceWindow defines times during which the matching conditions are not notified. A
// condition that outlasts the window is notified when the window ends.
type MaintenanceWindow struct {
	Name     string   `json:"name" yaml:"name"`
	During   []string `json:"during" yaml:"during"`
	Kinds    []string `json:"kinds,omitempty" yaml:"kinds,omitempty"`
	Tiers    []string `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
}

// Receiver configures a destination for the alerts that match its filters. An empty list matches
// everything.
type Receiver struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`

	// MinSeverity is the lowest severity that is sent. The default is warning.
	MinSeverity string   `json:"min_severity,omitempty" yaml:"min_severity,omitempty"`
	Tiers       []string `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters    []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	// During lists the time windows for notifications. An alert that is raised at another time
	// waits for the next window.
	During []string `json:"during,omitempty" yaml:"during,omitempty"`
	// EscalationDelay, if set, makes this receiver a fallback. It is notified only if an alert is
	// still unacknowledged after this time.
	EscalationDelay entry.Duration `json:"escalation_delay,omitempty" yaml:"escalation_delay,omitempty" zero:"ok"`
}

// SecretScope returns the scope to which the encrypted settings of the receiver are bound.
func (r *Receiver) SecretScope() string { return "receiver " + r.Name }

// minSeverityIndex returns the index in [Severities] of the lowest severity that the receiver gets.
func (r *Receiver) minSeverityIndex() int { return severityIndex(cmp.Or(r.MinSeverity, Warning)) }

// These are the drivers for receivers.
const (
	DriverAlertmanager = "alertmanager"
	DriverPagerDuty    = "pagerduty"
	DriverSlack        = "slack"
	DriverTeams        = "teams"
	DriverNtfy         = "ntfy"
	DriverWebhook      = "webhook" // DriverWebhook sends CloudEvents.
	DriverEmail        = "email"
)

// Drivers lists all drivers for receivers.
var Drivers = []string{
	DriverAlertmanager, DriverPagerDuty, DriverSlack, DriverTeams, DriverNtfy, DriverWebhook, DriverEmail,
}

// Config is the part of the configuration that concerns alerts.
type Config struct {
	Policy    Policy
	Receivers []Receiver
	Checks    []Check
	// TierSeverity returns the alert severity that the tier of a cluster sets, or "". It may be nil.
	TierSeverity func(cluster string) string
}

// matchesFilter reports whether the filter is empty or contains at least one of the names.
func matchesFilter(filter []string, names ...string) bool {
	if len(filter) == 0 {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(filter, name) })
}

// matchesFilters reports whether the kind, the tier and the cluster of a condition all pass their
// filters.
func (c *Condition) matchesFilters(kinds, tiers, clusters []string) bool {
	return matchesFilter(kinds, c.Kind) && matchesFilter(tiers, c.Tier) && matchesFilter(clusters, c.Cluster)
}

// isWithinWindows reports whether the list of time windows is empty, or one of them contains t. A
// window that is invalid or has an unknown time zone contains no time.
func isWithinWindows(windows []string, t time.Time) bool {
	return len(windows) == 0 || slices.ContainsFunc(windows, func(text string) bool {
		w, err := calendar.Parse(text)
		return err == nil && w.HasKnownZone() && w.Contains(t)
	})
}
