package alert

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

const (
	maxReceivers = 50
	maxRules     = 200 // of severities, and of windows
)

// Validate checks what is declared about alerts. Clusters and tiers come before it.
func Validate(v *host.Validator, d Config) {
	p := &d.Policy
	link(v, "alerts.external_url", p.ExternalURL)
	link(v, "alerts.runbook_url", p.RunbookURL)
	notNegative(v, "alerts.resolve_after", p.ResolveAfter)
	notNegative(v, "alerts.flap_window", p.FlapWindow)
	notNegative(v, "alerts.escalate_after", p.EscalateAfter)
	atMost(v, "alerts.severities", len(p.Severities), maxRules)
	for i, r := range p.Severities {
		at := fmt.Sprintf("alerts.severities[%d]", i)
		oneOf(v, at+".severity", r.Severity, Severities)
		matcher(v, at, r.Tiers, r.Clusters, r.During)
	}
	atMost(v, "alerts.maintenance_windows", len(p.MaintenanceWindows), maxRules)
	for i, w := range p.MaintenanceWindows {
		at := fmt.Sprintf("alerts.maintenance_windows[%d]", i)
		v.CheckName(v.DefinedNames("window"), at+".name", w.Name, "window")
		if len(w.During) == 0 {
			v.Add(at+".during", "maintenance window %q has no times. Set `during`, for example to [\"Sat 22:00-04:00 Europe/Dublin\"]", w.Name)
		}
		matcher(v, at, w.Tiers, w.Clusters, w.During)
	}
	atMost(v, "receivers", len(d.Receivers), maxReceivers)
	for i, r := range d.Receivers {
		at := fmt.Sprintf("receivers[%d]", i)
		v.CheckName(v.DefinedNames("receiver"), at+".name", r.Name, "receiver")
		oneOf(v, at+".driver", r.Driver, Drivers)
		if r.MinSeverity != "" {
			oneOf(v, at+".min_severity", r.MinSeverity, Severities)
		}
		notNegative(v, at+".escalation_delay", r.EscalationDelay)
		matcher(v, at, r.Tiers, r.Clusters, r.During)
	}
	validateChecks(v, d.Checks)
}

// UnknownKinds returns the alert kinds that this version does not know. [Validate] cannot check them,
// because its result is part of the state and later versions add kinds.
func UnknownKinds(d Config) (out []host.ValidationError) {
	look := func(at string, kinds []string) {
		for j, id := range kinds {
			if kindsByID[id] == nil {
				out = append(out, host.ValidationError{Path: fmt.Sprintf("%s.kinds[%d]", at, j), Msg: fmt.Sprintf("unknown alert kind %q. Run `witnessctl alert kinds` to list the valid kinds", id)})
			}
		}
	}
	for i, r := range d.Policy.Severities {
		look(fmt.Sprintf("alerts.severities[%d]", i), r.Kinds)
	}
	for i, w := range d.Policy.MaintenanceWindows {
		look(fmt.Sprintf("alerts.maintenance_windows[%d]", i), w.Kinds)
	}
	return out
}

func matcher(v *host.Validator, at string, tiers, clusters, times []string) {
	declared(v, at+".tiers", "tier", tiers)
	declared(v, at+".clusters", "cluster", clusters)
	for j, text := range times {
		if err := calendar.Validate(text); err != nil {
			v.Add(fmt.Sprintf("%s.during[%d]", at, j), "%v", err)
		}
	}
}

func declared(v *host.Validator, at, sort string, names []string) {
	for j, name := range names {
		if !v.DefinedNames(sort)[name] {
			v.AddMissing(sort, name, fmt.Sprintf("%s[%d]", at, j), "%s %q is not configured", sort, name)
		}
	}
}

func oneOf(v *host.Validator, at, got string, allowed []string) {
	if !slices.Contains(allowed, got) {
		v.Add(at, "%q is not one of %s", got, strings.Join(allowed, ", "))
	}
}

func atMost(v *host.Validator, at string, n, most int) {
	if n > most {
		v.Add(at, "the list has %d entries, but the limit is %d", n, most)
	}
}

func notNegative(v *host.Validator, at string, d entry.Duration) {
	if d < 0 {
		v.Add(at, "the duration must not be negative")
	}
}

func link(v *host.Validator, at, text string) {
	if u, err := url.Parse(text); text != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil) {
		v.Add(at, "the URL must have the form https://HOST/PATH. It appears in every notification, so it must not contain credentials")
	}
}
