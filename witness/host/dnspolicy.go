package host

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/quorate/quorate/witness/entry"
)

// DNSPolicy configures the TTLs of a DNS name that is derived from the replicated state, and its
// answers during failures.
type DNSPolicy struct {
	// TTL is in seconds. The default is the TTL of the zone.
	TTL uint32 `json:"ttl,omitempty" yaml:"ttl,omitempty"`
	// DegradedTTL applies during a failure or while a change is being prepared. It is in seconds.
	DegradedTTL uint32 `json:"degraded_ttl,omitempty" yaml:"degraded_ttl,omitempty"`
	// WhenEmpty selects the answer if no target is left: nodata, servfail, last-good, all or fixed.
	WhenEmpty string `json:"when_empty,omitempty" yaml:"when_empty,omitempty"`
	// WhenStale selects the answer after MaxStale without a quorum: servfail, drop, nodata,
	// last-good or fixed.
	WhenStale string         `json:"when_stale,omitempty" yaml:"when_stale,omitempty"`
	MaxStale  entry.Duration `json:"max_stale,omitempty" yaml:"max_stale,omitempty"`
	// Fixed lists the IP addresses for the choice "fixed".
	Fixed []string `json:"fixed,omitempty" yaml:"fixed,omitempty"`
}

// IsSet reports whether any field of the policy is configured.
func (p *DNSPolicy) IsSet() bool {
	hasTTL := p.TTL != 0 || p.DegradedTTL != 0
	hasStaleRule := p.WhenStale != "" || p.MaxStale != 0
	hasFallback := p.WhenEmpty != "" || len(p.Fixed) > 0
	return hasTTL || hasStaleRule || hasFallback
}

// DefaultTTL is the TTL of a managed name, in seconds, if neither its policy nor its zone sets one.
const DefaultTTL = 5

// TTLs returns the usual and the degraded TTL, in seconds. zoneTTL is the TTL of the zone, or 0 if
// the zone sets none. Unless the policy sets the degraded TTL, it is at most DefaultTTL.
func (p *DNSPolicy) TTLs(zoneTTL uint32) (usual, degraded uint32) {
	usual = cmp.Or(p.TTL, zoneTTL, DefaultTTL)
	if p.DegradedTTL != 0 {
		return usual, p.DegradedTTL
	}
	return usual, min(usual, DefaultTTL)
}

// CheckDNSPolicy validates the policy at the given configuration path. extraWhenEmpty lists
// additional values that the caller allows for when_empty.
func (v *Validator) CheckDNSPolicy(path string, p *DNSPolicy, extraWhenEmpty ...string) {
	v.OneOf(path+".when_empty", p.WhenEmpty, append([]string{"", "nodata", "servfail", "fixed"}, extraWhenEmpty...)...)
	v.OneOf(path+".when_stale", p.WhenStale, "", "drop", "servfail", "nodata", "last-good", "fixed")
	if (p.WhenEmpty == "fixed" || p.WhenStale == "fixed") && len(p.Fixed) == 0 {
		v.Add(path+".fixed", "the `fixed` list needs at least one address, because `when_empty` or `when_stale` is "+
			"set to `fixed`")
	}
	for i, address := range p.Fixed {
		if _, err := netip.ParseAddr(address); err != nil {
			v.Add(fmt.Sprintf("%s.fixed[%d]", path, i), "%q is not an IP address", address)
		}
	}
	if p.MaxStale < 0 {
		v.Add(path+".max_stale", "max_stale must not be negative")
	}
}

// Loss describes something that a new configuration would take away from the running system. The
// user must confirm each loss by its Name, or no part of the configuration is applied. See
// Configure.ConfirmedLosses in package witness.
type Loss struct {
	Kind         string `json:"kind" enum:"cluster,zone,pool,external_record" doc:"the kind of object that is affected"`
	Name         string `json:"name" doc:"the name of the cluster, zone, pool or external record that the new configuration disrupts. To confirm the change, pass this name in the 'confirm' parameter"`
	What         string `json:"what" enum:"vote,protection,names" doc:"what the affected object would lose. 'vote' means a member's right to be primary (for corosync, to get the quorum device's vote). 'protection' means fencing. 'names' means DNS names, service addresses or Sentinel names"`
	CurrentState string `json:"current_state" doc:"the state of the cluster, zone, pool or external record under the existing configuration"`
	Text         string `json:"text" doc:"the effect of the change"`
}

// These constants are the values of Loss.What.
const (
	LossVote = "vote" // LossVote means that one or all members can no longer be primary or vote.
	// LossProtection means that failed hosts are no longer powered off, or by fewer devices.
	LossProtection = "protection"
	// LossNames means that DNS names, service addresses or Sentinel names are removed.
	LossNames = "names"
)

// LossCollector collects the losses that a new configuration would cause. Before calling Add, the
// caller sets Kind, Name and CurrentState to describe the affected object.
type LossCollector struct {
	Kind, Name, CurrentState string // Add copies these fields into each Loss.
	Losses                   []Loss
}

// Add records a loss for the current object. The argument what is LossVote, LossProtection or
// LossNames.
func (l *LossCollector) Add(what, format string, args ...any) {
	l.Losses = append(l.Losses, Loss{
		Kind:         l.Kind,
		Name:         l.Name,
		What:         what,
		CurrentState: l.CurrentState,
		Text:         fmt.Sprintf(format, args...),
	})
}

// UnconfirmedLosses returns the names of the losses that are not listed in confirmed, without
// duplicates. A trailing dot in a confirmed name is ignored. A configuration change is refused as
// long as any name remains.
func UnconfirmedLosses(losses []Loss, confirmed []string) []string {
	var out []string
	skip := make(map[string]bool, len(confirmed))
	for _, name := range confirmed {
		skip[strings.TrimSuffix(name, ".")] = true
	}
	for _, l := range losses {
		if !skip[l.Name] {
			skip[l.Name] = true
			out = append(out, l.Name)
		}
	}
	return out
}
