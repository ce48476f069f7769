package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// Policy declares how conditions become alerts.
type Policy struct {
	ExternalURL string `json:"external_url,omitempty" yaml:"external_url,omitempty"` // at which people reach the witnesses, for links; default that of the one that sends
	RunbookURL  string `json:"runbook_url,omitempty" yaml:"runbook_url,omitempty"`   // a URL in which {kind} is replaced; default those that the witnesses serve

	ResolveAfter  entry.Duration `json:"resolve_after,omitempty" yaml:"resolve_after,omitempty"`   // all is well for so long before an alert ends; default 1m
	FlapWindow    entry.Duration `json:"flap_window,omitempty" yaml:"flap_window,omitempty"`       // what comes back within it flaps, and ends only after as long; default 2h
	EscalateAfter entry.Duration `json:"escalate_after,omitempty" yaml:"escalate_after,omitempty"` // see [Kind.Escalates]; default 1h

	Severities         []SeverityRule      `json:"severities,omitempty" yaml:"severities,omitempty"` // the first that matches counts
	MaintenanceWindows []MaintenanceWindow `json:"maintenance_windows,omitempty" yaml:"maintenance_windows,omitempty"`
}

// IsZero says whether nothing is declared.
func (p Policy) IsZero() bool {
	return p.ExternalURL+p.RunbookURL == "" && p.ResolveAfter == 0 && p.FlapWindow == 0 && p.EscalateAfter == 0 && len(p.Severities)+len(p.MaintenanceWindows) == 0
}

func (p *Policy) resolveAfter() time.Duration { return orDefault(p.ResolveAfter, time.Minute) }
func (p *Policy) flapWindow() time.Duration   { return orDefault(p.FlapWindow, 2*time.Hour) }
func (p *Policy) louderAfter() time.Duration  { return orDefault(p.EscalateAfter, time.Hour) }

func orDefault(d entry.Duration, usual time.Duration) time.Duration {
	return min(cmp.Or(time.Duration(d), usual), entry.Forever)
}

// SeverityRule gives the conditions that it matches another severity than their kind has. A list that is empty matches all.
type SeverityRule struct {
	Kinds    []string `json:"kinds,omitempty" yaml:"kinds,omitempty"`
	Tiers    []string `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	During   []string `json:"during,omitempty" yaml:"during,omitempty"` // see calendar.Parse
	Severity string   `json:"severity" yaml:"severity"`
}

// MaintenanceWindow declares times in which nobody is told of the conditions that it matches. What outlasts it is told at its end.
type MaintenanceWindow struct {
	Name     string   `json:"name" yaml:"name"`
	During   []string `json:"during" yaml:"during"`
	Kinds    []string `json:"kinds,omitempty" yaml:"kinds,omitempty"`
	Tiers    []string `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
}

// Receiver declares somebody who is told of the alerts that it matches. A list that is empty matches all.
type Receiver struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`

	MinSeverity     string         `json:"min_severity,omitempty" yaml:"min_severity,omitempty"` // at least; default warning
	Tiers           []string       `json:"tiers,omitempty" yaml:"tiers,omitempty"`
	Clusters        []string       `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	During          []string       `json:"during,omitempty" yaml:"during,omitempty"`                               // what is raised at other times waits for these
	EscalationDelay entry.Duration `json:"escalation_delay,omitempty" yaml:"escalation_delay,omitempty" zero:"ok"` // the next in line: only if nobody has acknowledged by then
}

// SecretScope returns what its secrets are sealed for.
func (r *Receiver) SecretScope() string { return "receiver " + r.Name }

func (r *Receiver) least() int { return level(cmp.Or(r.MinSeverity, Warning)) }

// The drivers of receivers.
const (
	DriverAlertmanager = "alertmanager"
	DriverPagerDuty    = "pagerduty"
	DriverSlack        = "slack"
	DriverTeams        = "teams"
	DriverNtfy         = "ntfy"
	DriverWebhook      = "webhook" // CloudEvents
	DriverEmail        = "email"
)

// Drivers has them all.
var Drivers = []string{DriverAlertmanager, DriverPagerDuty, DriverSlack, DriverTeams, DriverNtfy, DriverWebhook, DriverEmail}

// Config is all that the configuration says about alerts.
type Config struct {
	Policy    Policy
	Receivers []Receiver
	Checks    []Check
}

// matches says whether a list is empty, or has one of some names.
func matches(list []string, names ...string) bool {
	return len(list) == 0 || slices.ContainsFunc(names, func(name string) bool { return slices.Contains(list, name) })
}

func during(windows []string, t time.Time) bool {
	return len(windows) == 0 || slices.ContainsFunc(windows, func(text string) bool {
		w, err := calendar.Parse(text)
		return err == nil && w.HasKnownZone() && w.Contains(t)
	})
}

// grader returns the function that gives a condition its severity at a wall time, and holds it back for a window.
func (p *Policy) grader(t time.Time) func(*Condition) {
	rules := slices.DeleteFunc(slices.Clone(p.Severities), func(r SeverityRule) bool { return !during(r.During, t) })
	windows := slices.DeleteFunc(slices.Clone(p.MaintenanceWindows), func(w MaintenanceWindow) bool { return !during(w.During, t) })
	return func(c *Condition) {
		kind := KindOf(c.Kind)
		c.Severity, c.IfIgnored = cmp.Or(c.Severity, kind.Severity), cmp.Or(c.IfIgnored, kind.IfIgnored)
		for _, r := range rules {
			if matches(r.Kinds, c.Kind) && matches(r.Tiers, c.Tier) && matches(r.Clusters, c.Cluster) {
				c.Severity = r.Severity
				break
			}
		}
		for _, w := range windows {
			if matches(w.Kinds, c.Kind) && matches(w.Tiers, c.Tier) && matches(w.Clusters, c.Cluster) {
				c.SuppressedBy = "maintenance window " + w.Name + " is active"
			}
		}
	}
}
