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
	maxRules     = 200 // maxRules limits the severity rules, and separately the maintenance windows.
)

// Validate reports all errors in the alert configuration to v. Clusters and tiers must be validated
// first, so that v knows their names.
func Validate(v *host.Validator, config Config) {
	policy := &config.Policy
	validateLinkURL(v, "alerts.external_url", policy.ExternalURL)
	validateLinkURL(v, "alerts.runbook_url", policy.RunbookURL)
	validateNotNegative(v, "alerts.resolve_after", policy.ResolveAfter)
	validateNotNegative(v, "alerts.flap_window", policy.FlapWindow)
	validateNotNegative(v, "alerts.escalate_after", policy.EscalateAfter)
	validateMaxLength(v, "alerts.severities", len(policy.Severities), maxRules)
	for i, r := range policy.Severities {
		path := fmt.Sprintf("alerts.severities[%d]", i)
		validateOneOf(v, path+".severity", r.Severity, Severities)
		validateFilters(v, path, r.Tiers, r.Clusters, r.During)
	}
	validateMaxLength(v, "alerts.maintenance_windows", len(policy.MaintenanceWindows), maxRules)
	for i, w := range policy.MaintenanceWindows {
		path := fmt.Sprintf("alerts.maintenance_windows[%d]", i)
		v.CheckName(v.DefinedNames("window"), path+".name", w.Name, "window")
		if len(w.During) == 0 {
			v.Add(path+".during",
				"maintenance window %q has no times. Set `during`, for example to [\"Sat 22:00-04:00 Europe/Dublin\"]",
				w.Name)
		}
		validateFilters(v, path, w.Tiers, w.Clusters, w.During)
	}
	validateMaxLength(v, "receivers", len(config.Receivers), maxReceivers)
	for i, r := range config.Receivers {
		path := fmt.Sprintf("receivers[%d]", i)
		v.CheckName(v.DefinedNames("receiver"), path+".name", r.Name, "receiver")
		validateOneOf(v, path+".driver", r.Driver, Drivers)
		if r.MinSeverity != "" {
			validateOneOf(v, path+".min_severity", r.MinSeverity, Severities)
		}
		validateNotNegative(v, path+".escalation_delay", r.EscalationDelay)
		validateFilters(v, path, r.Tiers, r.Clusters, r.During)
	}
	validateChecks(v, config.Checks)
}

// UnknownKinds returns an error for each alert kind in the configuration that this version does not
// know. [Validate] cannot check the kinds, because its result is part of the replicated state and
// later versions add kinds.
func UnknownKinds(config Config) (out []host.ValidationError) {
	checkKindIDs := func(at string, kinds []string) {
		for j, id := range kinds {
			if kindsByID[id] == nil {
				out = append(out, host.ValidationError{
					Path: fmt.Sprintf("%s.kinds[%d]", at, j),
					Msg: fmt.Sprintf("unknown alert kind %q. Run `witnessctl alert kinds` to list the valid kinds",
						id),
				})
			}
		}
	}
	for i, r := range config.Policy.Severities {
		checkKindIDs(fmt.Sprintf("alerts.severities[%d]", i), r.Kinds)
	}
	for i, w := range config.Policy.MaintenanceWindows {
		checkKindIDs(fmt.Sprintf("alerts.maintenance_windows[%d]", i), w.Kinds)
	}
	return out
}

// validateFilters checks that the tiers and clusters of a rule, window or receiver are configured,
// and that its time windows are valid.
func validateFilters(v *host.Validator, path string, tiers, clusters, times []string) {
	validateDefinedNames(v, path+".tiers", "tier", tiers)
	validateDefinedNames(v, path+".clusters", "cluster", clusters)
	for j, text := range times {
		if err := calendar.Validate(text); err != nil {
			v.Add(fmt.Sprintf("%s.during[%d]", path, j), "%v", err)
		}
	}
}

// validateDefinedNames reports each name that is not configured as an object of the given type,
// such as "tier" or "cluster".
func validateDefinedNames(v *host.Validator, path, objectType string, names []string) {
	for j, name := range names {
		if !v.DefinedNames(objectType)[name] {
			v.AddMissing(objectType, name, fmt.Sprintf("%s[%d]", path, j), "%s %q is not configured", objectType, name)
		}
	}
}

func validateOneOf(v *host.Validator, path, got string, allowed []string) {
	if !slices.Contains(allowed, got) {
		v.Add(path, "%q is not one of %s", got, strings.Join(allowed, ", "))
	}
}

func validateMaxLength(v *host.Validator, path string, n, limit int) {
	if n > limit {
		v.Add(path, "the list has %d entries, but the limit is %d", n, limit)
	}
}

func validateNotNegative(v *host.Validator, path string, d entry.Duration) {
	if d < 0 {
		v.Add(path, "the duration must not be negative")
	}
}

// validateLinkURL reports an error unless text is empty, or is an HTTP or HTTPS URL with a host and
// without credentials.
func validateLinkURL(v *host.Validator, path, text string) {
	if text == "" {
		return
	}
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || u.User != nil {
		v.Add(path, "the URL must have the form https://HOST/PATH. "+
			"It appears in every notification, so it must not contain credentials")
	}
}
