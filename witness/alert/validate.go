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
func Validate(v *host.Validator, d Declared) {
	p := &d.Policy
	link(v, "alerts.url", p.URL)
	link(v, "alerts.runbooks", p.Runbooks)
	notNegative(v, "alerts.resolve_after", p.ResolveAfter)
	notNegative(v, "alerts.flap_window", p.FlapWindow)
	notNegative(v, "alerts.louder_after", p.LouderAfter)
	atMost(v, "alerts.severities", len(p.Severities), maxRules)
	for i, r := range p.Severities {
		at := fmt.Sprintf("alerts.severities[%d]", i)
		oneOf(v, at+".severity", r.Severity, Severities)
		matcher(v, at, r.Tiers, r.Clusters, r.During)
	}
	atMost(v, "alerts.windows", len(p.Windows), maxRules)
	for i, w := range p.Windows {
		at := fmt.Sprintf("alerts.windows[%d]", i)
		v.Name(v.Declared("window"), at+".name", w.Name, "window")
		if len(w.During) == 0 {
			v.Add(at+".during", "window %q would never end: give its times, as in Sat 22:00-04:00 Europe/Dublin", w.Name)
		}
		matcher(v, at, w.Tiers, w.Clusters, w.During)
	}
	atMost(v, "receivers", len(d.Receivers), maxReceivers)
	for i, r := range d.Receivers {
		at := fmt.Sprintf("receivers[%d]", i)
		v.Name(v.Declared("receiver"), at+".name", r.Name, "receiver")
		oneOf(v, at+".driver", r.Driver, Drivers)
		if r.Severity != "" {
			oneOf(v, at+".severity", r.Severity, Severities)
		}
		notNegative(v, at+".after", r.After)
		matcher(v, at, r.Tiers, r.Clusters, r.During)
	}
	validateChecks(v, d.Checks)
}

// Unknown returns the alert kinds that this version does not know. [Validate] cannot check them,
// because its result is part of the state and later versions add kinds.
func Unknown(d Declared) (out []host.Fault) {
	look := func(at string, kinds []string) {
		for j, id := range kinds {
			if kindsByID[id] == nil {
				out = append(out, host.Fault{Path: fmt.Sprintf("%s.kinds[%d]", at, j), Msg: fmt.Sprintf("%q is no kind of condition: `witnessctl alert kinds` lists them", id)})
			}
		}
	}
	for i, r := range d.Policy.Severities {
		look(fmt.Sprintf("alerts.severities[%d]", i), r.Kinds)
	}
	for i, w := range d.Policy.Windows {
		look(fmt.Sprintf("alerts.windows[%d]", i), w.Kinds)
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
		if !v.Declared(sort)[name] {
			v.Missing(sort, name, fmt.Sprintf("%s[%d]", at, j), "%s %q is not declared", sort, name)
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
		v.Add(at, "%d are declared, the limit is %d", n, most)
	}
}

func notNegative(v *host.Validator, at string, d entry.Duration) {
	if d < 0 {
		v.Add(at, "it is negative")
	}
}

func link(v *host.Validator, at, text string) {
	if u, err := url.Parse(text); text != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil) {
		v.Add(at, "it stands in every message: write it as https://HOST/PATH, without a user")
	}
}
