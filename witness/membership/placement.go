package membership

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// WitnessSpec says where a witness stands, what powers it and what it needs, as far
// as a single failure may take it away together with others.
type WitnessSpec struct {
	Name       string   `json:"name" yaml:"name"`
	Site       string   `json:"site,omitempty" yaml:"site,omitempty"`
	PoweredBy  []string `json:"powered_by,omitempty" yaml:"powered_by,omitempty"` // devices that switch its own power
	Uplink     string   `json:"uplink,omitempty" yaml:"uplink,omitempty"`         // line or provider through which the others reach it
	Hypervisor string   `json:"hypervisor,omitempty" yaml:"hypervisor,omitempty"` // machine that it runs on, if it is a virtual one
	PowerFeed  string   `json:"power_feed,omitempty" yaml:"power_feed,omitempty"` // of power
	DependsOn  []string `json:"depends_on,omitempty" yaml:"depends_on,omitempty"` // dns, identity or ntp, with :NAME of the service
}

// dependence says what the loss of a service means for the witnesses.
var dependence = map[string]string{
	"dns":      "If it fails, witnesses that use host names cannot reach each other. Use IP addresses for the peers",
	"identity": "If it fails, users cannot sign in with SSO. Keep a client certificate for an operator as a fallback",
	"ntp": "If it fails, the clocks may drift. A wrong clock breaks certificates and DNSSEC, but not failover decisions. " +
		"Configure several time sources",
}

// RoundTrips are measured round trips between witnesses, by both names.
type RoundTrips map[string]map[string]time.Duration

// PlacementRisk is one thing that several witnesses share, or that keeps them
// from deciding together.
type PlacementRisk struct {
	Kind      string   `json:"kind" enum:"site,uplink,hypervisor,feed,dns,identity,ntp,slow,near"`
	Name      string   `json:"name,omitempty" doc:"name of the shared resource"`
	Witnesses []string `json:"witnesses"`
	Fatal     bool     `json:"fatal" doc:"true if a failure of the shared resource causes a loss of quorum"`
	Text      string   `json:"text"`
}

const (
	// nearby is a round trip that light in glass needs for 20 km one way.
	nearby = 200 * time.Microsecond
	// patience is how many round trips have to fit into the heartbeat timeout, so
	// that a lost packet that is sent again does not look like a dead leader.
	patience = 4
)

// PlacementRisks returns what a single failure would take away from the witnesses, by
// what is declared of them and by what was measured; heartbeat is their timeout,
// 0 if it is not known. All witnesses given have a vote; impaired names those that cannot
// be relied on now, so that nobody counts on them when the others fail.
func PlacementRisks(all []WitnessSpec, trips RoundTrips, heartbeat time.Duration, impaired ...string) []PlacementRisk {
	var out []PlacementRisk
	for _, kind := range []struct {
		name string
		of   func(*WitnessSpec) string
	}{
		{"site", func(w *WitnessSpec) string { return w.Site }},
		{"uplink", func(w *WitnessSpec) string { return w.Uplink }},
		{"hypervisor", func(w *WitnessSpec) string { return w.Hypervisor }},
		{"feed", func(w *WitnessSpec) string { return w.PowerFeed }},
	} {
		groups := map[string][]string{}
		for i := range all {
			if v := kind.of(&all[i]); v != "" {
				groups[v] = append(groups[v], all[i].Name)
			}
		}
		out = append(out, shared(kind.name, groups, len(all), impaired)...)
	}
	for _, kind := range slices.Sorted(maps.Keys(dependence)) {
		groups := map[string][]string{}
		for i := range all {
			for _, d := range all[i].DependsOn {
				if is, name, _ := strings.Cut(d, ":"); is == kind {
					groups[name] = append(groups[name], all[i].Name)
				}
			}
		}
		out = append(out, shared(kind, groups, len(all), impaired)...)
	}
	return append(out, distances(all, trips, heartbeat)...)
}

// shared returns a risk for everything that more than one witness hangs on.
func shared(kind string, groups map[string][]string, voters int, impaired []string) []PlacementRisk {
	var out []PlacementRisk
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		who := groups[name]
		if len(who) < 2 {
			continue
		}
		left := voters - len(who)
		for _, w := range impaired {
			if !slices.Contains(who, w) {
				left--
			}
		}
		r := PlacementRisk{Kind: kind, Name: name, Witnesses: who, Fatal: left < voters/2+1}
		what := strings.TrimSpace(kind + " " + name)
		if advice := dependence[kind]; advice != "" {
			r.Fatal = false // they go on deciding
			r.Text = fmt.Sprintf("%s depend on the same service (%s). %s", strings.Join(who, " and "), what, advice)
		} else if r.Fatal {
			r.Text = fmt.Sprintf("%s share %s. If it fails, the quorum is lost, because only %d of %d witnesses %s left. Move one of these witnesses", strings.Join(who, " and "), what, left, voters, textutil.IsOrAre(left))
		} else {
			r.Text = fmt.Sprintf("%s share %s. If it fails, %d of %d witnesses %s left", strings.Join(who, " and "), what, left, voters, textutil.IsOrAre(left))
		}
		out = append(out, r)
	}
	return out
}

// distances looks at each pair once, with the shorter of both measures.
func distances(all []WitnessSpec, trips RoundTrips, heartbeat time.Duration) []PlacementRisk {
	var out []PlacementRisk
	for i := range all {
		for j := i + 1; j < len(all); j++ {
			a, b := &all[i], &all[j]
			d := trips[a.Name][b.Name]
			if back := trips[b.Name][a.Name]; d == 0 || back > 0 && back < d {
				d = back
			}
			r := PlacementRisk{Witnesses: []string{a.Name, b.Name}}
			switch {
			case d == 0:
				continue
			case heartbeat > 0 && d*patience > heartbeat:
				r.Kind = "slow"
				r.Text = fmt.Sprintf("one lost packet between %s and %s can cause a Raft election. "+
					"The round trip takes %s, and the heartbeat timeout is %s. Set `timing.heartbeat` to %s or more on all witnesses",
					a.Name, b.Name, d.Round(time.Millisecond), heartbeat, (patience*d).Round(100*time.Millisecond)+100*time.Millisecond)
			case d < nearby && a.Site != b.Site:
				r.Kind = "near"
				r.Text = fmt.Sprintf("%s and %s may be at the same location and could fail together. "+
					"Their configured sites differ (%s, %s), but the round trip takes under %s", a.Name, b.Name, orNowhere(a.Site), orNowhere(b.Site), nearby)
			default:
				continue
			}
			out = append(out, r)
		}
	}
	return out
}

func orNowhere(site string) string {
	if site == "" {
		return "no site"
	}
	return site
}

// PlacementWarnings returns the risks of the declared witnesses as places in the
// document.
func PlacementWarnings(all []WitnessSpec) []host.ValidationError {
	var out []host.ValidationError
	for _, r := range PlacementRisks(all, nil, 0) {
		i := slices.IndexFunc(all, func(w WitnessSpec) bool { return w.Name == r.Witnesses[1] })
		out = append(out, host.ValidationError{Path: fmt.Sprintf("witnesses[%d]", i), Msg: r.Text})
	}
	return out
}

// ValidateWitnesses checks the declared witnesses. Sites and devices come before.
func ValidateWitnesses(v *host.Validator, list []WitnessSpec) {
	seen := map[string]bool{}
	for i, w := range list {
		p := fmt.Sprintf("witnesses[%d]", i)
		v.CheckName(seen, p+".name", w.Name, "witness")
		if w.Site != "" && !v.DefinedNames("site")[w.Site] {
			v.AddMissing("site", w.Site, p+".site", "witness %q is at site %q, which is not configured", w.Name, w.Site)
		}
		for j, d := range w.PoweredBy {
			if !v.DefinedNames("device")[d] {
				v.AddMissing("device", d, fmt.Sprintf("%s.powered_by[%d]", p, j), "witness %q is powered by device %q, which is not configured", w.Name, d)
			}
		}
		for j, d := range w.DependsOn {
			if kind, _, _ := strings.Cut(d, ":"); dependence[kind] == "" {
				v.Add(fmt.Sprintf("%s.depends_on[%d]", p, j), "witness %q has the unknown dependency %q. "+
					"Use `dns`, `identity` or `ntp`, optionally with the name of the service, as in `dns:office`", w.Name, d)
			}
		}
	}
}
