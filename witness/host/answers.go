package host

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/quorate/quorate/witness/entry"
)

// DNSPolicy says what a name that follows the state answers on a bad day.
type DNSPolicy struct {
	TTL         uint32         `json:"ttl,omitempty" yaml:"ttl,omitempty"`                   // seconds; default that of the zone
	DegradedTTL uint32         `json:"degraded_ttl,omitempty" yaml:"degraded_ttl,omitempty"` // while something is wrong, or a change is prepared
	WhenEmpty   string         `json:"when_empty,omitempty" yaml:"when_empty,omitempty"`     // no target is left: nodata, servfail, last-good, all, fixed
	WhenStale   string         `json:"when_stale,omitempty" yaml:"when_stale,omitempty"`     // no quorum for MaxStale: servfail, drop, nodata, last-good, fixed
	MaxStale    entry.Duration `json:"max_stale,omitempty" yaml:"max_stale,omitempty"`
	Fixed       []string       `json:"fixed,omitempty" yaml:"fixed,omitempty"` // addresses
}

// IsSet says whether anything is declared.
func (p *DNSPolicy) IsSet() bool {
	return p.TTL != 0 || p.DegradedTTL != 0 || p.WhenEmpty != "" || p.WhenStale != "" || p.MaxStale != 0 || len(p.Fixed) > 0
}

// DefaultTTL is that of managed names, in seconds, where neither their policy nor their zone has one.
const DefaultTTL = 5

// TTLs returns the usual TTL in a zone that declares one, or 0, and that for bad days: short, unless the policy says something else.
func (p *DNSPolicy) TTLs(ofZone uint32) (usual, low uint32) {
	usual = cmp.Or(p.TTL, ofZone, DefaultTTL)
	return usual, cmp.Or(p.DegradedTTL, min(usual, DefaultTTL))
}

// CheckDNSPolicy checks a policy; more are further values of when_empty.
func (v *Validator) CheckDNSPolicy(at string, p *DNSPolicy, more ...string) {
	v.OneOf(at+".when_empty", p.WhenEmpty, append([]string{"", "nodata", "servfail", "fixed"}, more...)...)
	v.OneOf(at+".when_stale", p.WhenStale, "", "drop", "servfail", "nodata", "last-good", "fixed")
	if (p.WhenEmpty == "fixed" || p.WhenStale == "fixed") && len(p.Fixed) == 0 {
		v.Add(at+".fixed", "`when_empty` or `when_stale` is set to fixed, so `fixed` must list at least one address")
	}
	for i, a := range p.Fixed {
		if _, err := netip.ParseAddr(a); err != nil {
			v.Add(fmt.Sprintf("%s.fixed[%d]", at, i), "%q is not an IP address", a)
		}
	}
	if p.MaxStale < 0 {
		v.Add(at+".max_stale", "max_stale must not be negative")
	}
}

// Loss is something that a configuration would take from what runs now. Whoever applies it
// confirms that by Name, or nothing of it is applied; see Configure.ConfirmedLosses.
type Loss struct {
	Kind         string `json:"kind" enum:"cluster,zone,pool,external_record" doc:"the kind of object that is affected"`
	Name         string `json:"name" doc:"the name of the object; pass this name to confirm the change"`
	What         string `json:"what" enum:"vote,protection,names" doc:"what the change takes away: the ability to be primary or to vote, fencing, or DNS names"`
	CurrentState string `json:"current_state" doc:"the current state of the object"`
	Text         string `json:"text" doc:"the effect of the change"`
}

// The kinds of what is lost.
const (
	LossVote       = "vote"       // nobody, or a member less, can hold it
	LossProtection = "protection" // losers are not powered off any more, or in fewer ways
	LossNames      = "names"      // DNS names end
)

// LossCollector collects what a configuration would take away. Whoever adds to it says first of what.
type LossCollector struct {
	Kind, Name, CurrentState string // see Loss
	Losses                   []Loss
}

// Add notes a loss; what is one of LossVote, LossProtection, LossNames.
func (l *LossCollector) Add(what, format string, args ...any) {
	l.Losses = append(l.Losses, Loss{Kind: l.Kind, Name: l.Name, What: what, CurrentState: l.CurrentState, Text: fmt.Sprintf(format, args...)})
}

// UnconfirmedLosses returns the names, each once, of what loses something without a word that says so.
func UnconfirmedLosses(found []Loss, confirmed []string) []string {
	var out []string
	said := make(map[string]bool, len(confirmed))
	for _, word := range confirmed {
		said[strings.TrimSuffix(word, ".")] = true
	}
	for _, l := range found {
		if !said[l.Name] {
			said[l.Name], out = true, append(out, l.Name)
		}
	}
	return out
}
