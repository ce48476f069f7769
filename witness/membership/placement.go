package membership

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// WitnessSpec describes the location, the power supply and the dependencies of a witness. It is
// used to find single failures that would affect several witnesses.
type WitnessSpec struct {
	Name string `json:"name" yaml:"name"`
	Site string `json:"site,omitempty" yaml:"site,omitempty"`
	// PoweredBy lists the devices that switch the power of the witness.
	PoweredBy []string `json:"powered_by,omitempty" yaml:"powered_by,omitempty"`
	// Uplink is the line or provider through which the other witnesses reach this one.
	Uplink string `json:"uplink,omitempty" yaml:"uplink,omitempty"`
	// Hypervisor is the machine that hosts the witness, if it is a VM.
	Hypervisor string `json:"hypervisor,omitempty" yaml:"hypervisor,omitempty"`
	PowerFeed  string `json:"power_feed,omitempty" yaml:"power_feed,omitempty"`
	// DependsOn lists "dns", "identity" or "ntp", each optionally followed by ":NAME" of the
	// service.
	DependsOn []string `json:"depends_on,omitempty" yaml:"depends_on,omitempty"`
}

// dependencyAdvice describes, for each kind of service, what its failure means for the witnesses
// and how to prepare for it.
var dependencyAdvice = map[string]string{
	"dns": "If that service fails, the witnesses cannot reach each other by host name. " +
		"Use IP addresses as peer addresses",
	"identity": "If it fails, users cannot sign in with SSO. As a fallback, give an operator a client certificate",
	"ntp": "If it fails, the clocks may drift. " +
		"A wrong clock breaks certificates and DNSSEC, but not failover decisions. " +
		"Configure several time sources",
}

// resourceNouns has the noun that messages use for a kind of shared resource, if it differs from
// the kind.
var resourceNouns = map[string]string{"feed": "power feed"}

// serviceNouns has the noun that messages use for each kind of service in dependencyAdvice.
var serviceNouns = map[string]string{"dns": "DNS service", "identity": "identity provider", "ntp": "NTP service"}

// RoundTrips holds measured round-trip times, indexed by the measuring witness and then its peer.
type RoundTrips map[string]map[string]time.Duration

// PlacementRisk is a resource that several witnesses share, or a pair of witnesses whose round-trip
// time is too long or suspiciously short.
type PlacementRisk struct {
	Kind      string   `json:"kind" enum:"site,uplink,hypervisor,feed,dns,identity,ntp,slow,near"`
	Name      string   `json:"name,omitempty" doc:"name of the shared resource"`
	Witnesses []string `json:"witnesses"`
	Fatal     bool     `json:"fatal" doc:"true if a failure of the shared resource causes a loss of quorum"`
	Text      string   `json:"text"`
}

const (
	// sameSiteRoundTrip is the round-trip time of light in 20 km of fiber. A shorter time suggests
	// that two witnesses are at the same location.
	sameSiteRoundTrip = 200 * time.Microsecond
	// roundTripsPerHeartbeat is how many round trips must fit into the heartbeat timeout, so that
	// the retransmission of a lost packet does not look like a failed leader.
	roundTripsPerHeartbeat = 4
)

// PlacementRisks returns the single points of failure that the witnesses share according to their
// configuration, and the risks that their measured round-trip times show.
//
// All witnesses in all must be voters. heartbeat is the Raft heartbeat timeout, or 0 if it is
// unknown. impaired names the witnesses that are unhealthy now, which do not count as survivors of
// a failure.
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
		out = append(out, sharedResourceRisks(kind.name, groups, len(all), impaired)...)
	}
	for _, kind := range slices.Sorted(maps.Keys(dependencyAdvice)) {
		groups := map[string][]string{}
		for i := range all {
			for _, d := range all[i].DependsOn {
				if dependencyKind, name, _ := strings.Cut(d, ":"); dependencyKind == kind {
					groups[name] = append(groups[name], all[i].Name)
				}
			}
		}
		out = append(out, sharedResourceRisks(kind, groups, len(all), impaired)...)
	}
	return append(out, latencyRisks(all, trips, heartbeat)...)
}

// sharedResourceRisks returns a risk for each resource of the given kind that at least two
// witnesses share. groups maps the name of each resource to its witnesses. A risk is fatal if the
// remaining healthy witnesses would not be a majority of the voters.
func sharedResourceRisks(kind string, groups map[string][]string, voters int, impaired []string) []PlacementRisk {
	var out []PlacementRisk
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		names := groups[name]
		if len(names) < 2 {
			continue
		}
		remaining := voters - len(names)
		for _, w := range impaired {
			if !slices.Contains(names, w) {
				remaining--
			}
		}
		risk := PlacementRisk{Kind: kind, Name: name, Witnesses: names, Fatal: remaining < voters/2+1}
		resource := strings.TrimSpace(cmp.Or(resourceNouns[kind], kind) + " " + name)
		last := len(names) - 1
		witnesses := strings.Join(names[:last], ", ") + " and " + names[last]
		if advice := dependencyAdvice[kind]; advice != "" {
			risk.Fatal = false // The witnesses keep their quorum without this service.
			service := serviceNouns[kind]
			if name != "" {
				service += fmt.Sprintf(", %q", name)
			}
			risk.Text = fmt.Sprintf("%s depend on the same %s. %s", witnesses, service, advice)
		} else if risk.Fatal {
			risk.Text = fmt.Sprintf("%s share %s. If it fails, only %d of %d witnesses %s left, and the quorum is "+
				"lost. Move one of these witnesses elsewhere",
				witnesses, resource, remaining, voters, textutil.IsOrAre(remaining))
		} else {
			risk.Text = fmt.Sprintf("%s share %s. If it fails, %d of %d witnesses %s left, which is still a quorum. "+
				"Separate these witnesses if you can, so that they do not fail together",
				witnesses, resource, remaining, voters, textutil.IsOrAre(remaining))
		}
		out = append(out, risk)
	}
	return out
}

// latencyRisks returns a risk for each pair of witnesses whose round trip is too slow for the
// heartbeat timeout, or too fast for their different configured sites. It uses the shorter of the
// times measured in the two directions, and skips pairs without a measurement.
func latencyRisks(all []WitnessSpec, trips RoundTrips, heartbeat time.Duration) []PlacementRisk {
	var out []PlacementRisk
	for i := range all {
		for j := i + 1; j < len(all); j++ {
			a, b := &all[i], &all[j]
			roundTrip := trips[a.Name][b.Name]
			if reverse := trips[b.Name][a.Name]; roundTrip == 0 || reverse > 0 && reverse < roundTrip {
				roundTrip = reverse
			}
			risk := PlacementRisk{Witnesses: []string{a.Name, b.Name}}
			switch {
			case roundTrip == 0:
				continue
			case heartbeat > 0 && roundTrip*roundTripsPerHeartbeat > heartbeat:
				risk.Kind = "slow"
				risk.Text = fmt.Sprintf("the link between %s and %s is too slow for the heartbeat timeout. A round "+
					"trip takes %s, and the timeout is %s. A single lost packet could trigger a Raft leader "+
					"election. Set `timing.heartbeat` to %s or more on all witnesses",
					a.Name, b.Name, roundTrip.Round(time.Millisecond), heartbeat,
					(roundTripsPerHeartbeat*roundTrip).Round(100*time.Millisecond)+100*time.Millisecond)
			case roundTrip < sameSiteRoundTrip && a.Site != b.Site:
				risk.Kind = "near"
				risk.Text = fmt.Sprintf("%s and %s may be at the same location and could fail together. "+
					"Their configured sites differ (%s, %s), but their network round trip is under %s, "+
					"which is typical of a single site",
					a.Name, b.Name, formatSite(a.Site), formatSite(b.Site), sameSiteRoundTrip)
			default:
				continue
			}
			out = append(out, risk)
		}
	}
	return out
}

// formatSite returns the site name for a message, or "no site" if the name is empty.
func formatSite(site string) string {
	if site == "" {
		return "no site"
	}
	return site
}

// PlacementWarnings returns the placement risks of the configured witnesses as configuration
// warnings. Each warning has the path of the second witness that shares the resource.
func PlacementWarnings(all []WitnessSpec) []host.ValidationError {
	var out []host.ValidationError
	for _, r := range PlacementRisks(all, nil, 0) {
		i := slices.IndexFunc(all, func(w WitnessSpec) bool { return w.Name == r.Witnesses[1] })
		out = append(out, host.ValidationError{Path: fmt.Sprintf("witnesses[%d]", i), Msg: r.Text})
	}
	return out
}

// ValidateWitnesses adds the errors in the configured witnesses to v: invalid or duplicate names,
// and unknown sites, devices and dependencies. v must already have validated the sites and devices.
func ValidateWitnesses(v *host.Validator, list []WitnessSpec) {
	seen := map[string]bool{}
	for i, w := range list {
		path := fmt.Sprintf("witnesses[%d]", i)
		v.CheckName(seen, path+".name", w.Name, "witness")
		if w.Site != "" && !v.DefinedNames("site")[w.Site] {
			v.AddMissing("site", w.Site, path+".site", "witness %q is at site %q, which is not configured",
				w.Name, w.Site)
		}
		for j, d := range w.PoweredBy {
			if !v.DefinedNames("device")[d] {
				v.AddMissing("device", d, fmt.Sprintf("%s.powered_by[%d]", path, j),
					"witness %q is powered by device %q, which is not configured", w.Name, d)
			}
		}
		for j, d := range w.DependsOn {
			if kind, _, _ := strings.Cut(d, ":"); dependencyAdvice[kind] == "" {
				v.Add(fmt.Sprintf("%s.depends_on[%d]", path, j), "witness %q has the unknown dependency %q. "+
					"Use `dns`, `identity` or `ntp`, optionally with the name of the service, as in `dns:office`",
					w.Name, d)
			}
		}
	}
}
