package witness

import (
	"fmt"
	"net/netip"
	"slices"
)

// PoolSpec declares a name whose answers follow the health of its targets, not the
// holder of a cluster.
type PoolSpec struct {
	Name   string `json:"name" yaml:"name"`
	Zone   string `json:"zone" yaml:"zone"`
	Record string `json:"record,omitempty" yaml:"record,omitempty"` // its name in the zone; default Name
	Choice string `json:"choice,omitempty" yaml:"choice,omitempty"` // which healthy targets are answered

	Failback      string   `json:"failback,omitempty" yaml:"failback,omitempty"`             // to a better level that is healthy again
	FailbackAfter Duration `json:"failback_after,omitempty" yaml:"failback_after,omitempty"` // of delayed; default 5m
	HoldDown      Duration `json:"hold_down,omitempty" yaml:"hold_down,omitempty"`           // how long a target that fell stays down at least
	Unknown       string   `json:"unknown,omitempty" yaml:"unknown,omitempty"`               // what a target is before anybody has looked: up (default), down
	MinUp         int      `json:"min_up,omitempty" yaml:"min_up,omitempty"`                 // targets that people must leave on; default 1
	BelowMinUp    string   `json:"below_min_up,omitempty" yaml:"below_min_up,omitempty"`     // what is answered when checks leave fewer: healthy (default), all

	Check   CheckSpec    `json:"check,omitzero" yaml:"check,omitempty"`
	Answers AnswerPolicy `json:"answers,omitzero" yaml:"answers,omitempty"`
	Targets []TargetSpec `json:"targets" yaml:"targets"`
}

// The values of PoolSpec.
const (
	ChoiceOrdered  = "ordered"  // the targets of the best level that has healthy ones; the default
	ChoiceAll      = "all"      // all healthy targets
	ChoiceWeighted = "weighted" // one for each client network, by weight
	ChoiceNetwork  = "network"  // by the networks of the targets

	FailbackAuto    = "auto" // at once; the default
	FailbackDelayed = "delayed"
	FailbackManual  = "manual" // never, unless somebody says so
)

// The values of PoolSpec.BelowMinUp.
const (
	BelowHealthy = "healthy" // the healthy targets, however few
	BelowAll     = "all"     // the checks are doubted: all that are not proven off or forced down
)

// TargetSpec is one of the things that a pool can answer.
type TargetSpec struct {
	Name      string   `json:"name" yaml:"name"`
	Addresses []string `json:"addresses,omitempty" yaml:"addresses,omitempty"`
	Host      string   `json:"host,omitempty" yaml:"host,omitempty"` // a declared host: its addresses, and never while it is fenced
	Level     int      `json:"level,omitempty" yaml:"level,omitempty"`
	Weight    int      `json:"weight,omitempty" yaml:"weight,omitempty"` // default 1
	Networks  []string `json:"networks,omitempty" yaml:"networks,omitempty"`
	// Data has further records that stand for the target, by type: "MX": "10 mail". A name
	// before the type lies below that of the pool: "_http._tcp SRV".
	Data map[string]string `json:"data,omitempty" yaml:"data,omitempty"`
}

// CheckSpec is how every witness looks at the targets of a pool.
type CheckSpec struct {
	Kind     string   `json:"kind,omitempty" yaml:"kind,omitempty"` // tcp (default), http, https, none
	Port     uint16   `json:"port,omitempty" yaml:"port,omitempty"` // default 80 for http, 443 for https
	Path     string   `json:"path,omitempty" yaml:"path,omitempty"` // default /
	Host     string   `json:"host,omitempty" yaml:"host,omitempty"` // that is asked for; default the name of the pool in its zone
	Status   int      `json:"status,omitempty" yaml:"status,omitempty"`
	Text     string   `json:"text,omitempty" yaml:"text,omitempty"`         // that the first 64 KiB of the answer must have
	Interval Duration `json:"interval,omitempty" yaml:"interval,omitempty"` // default 1s
	Timeout  Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`   // default 1s
	Fall     int      `json:"fall,omitempty" yaml:"fall,omitempty"`         // failures in a row until "down"; default 3
	Rise     int      `json:"rise,omitempty" yaml:"rise,omitempty"`         // successes in a row until "up"; default 2
}

// The kinds of check.
const (
	CheckTCP   = "tcp"
	CheckHTTP  = "http"
	CheckHTTPS = "https"
	CheckNone  = "none"
)

// AnswerPolicy says what a name that follows the state answers on a bad day.
type AnswerPolicy struct {
	TTL         uint32   `json:"ttl,omitempty" yaml:"ttl,omitempty"`                   // seconds; default that of the zone
	DegradedTTL uint32   `json:"degraded_ttl,omitempty" yaml:"degraded_ttl,omitempty"` // while something is wrong, or a change is prepared
	WhenEmpty   string   `json:"when_empty,omitempty" yaml:"when_empty,omitempty"`     // no target is left: nodata, servfail, last-good, all, fixed
	WhenStale   string   `json:"when_stale,omitempty" yaml:"when_stale,omitempty"`     // no quorum for MaxStale: servfail, silent, nodata, last-good, fixed
	MaxStale    Duration `json:"max_stale,omitempty" yaml:"max_stale,omitempty"`
	Fixed       []string `json:"fixed,omitempty" yaml:"fixed,omitempty"` // addresses
}

func (p *AnswerPolicy) set() bool {
	return p.TTL != 0 || p.DegradedTTL != 0 || p.WhenEmpty != "" || p.WhenStale != "" || p.MaxStale != 0 || len(p.Fixed) > 0
}

// Target returns the declared target called name, or nil.
func (p *PoolSpec) Target(name string) *TargetSpec {
	for i := range p.Targets {
		if p.Targets[i].Name == name {
			return &p.Targets[i]
		}
	}
	return nil
}

// Limits of pools.
const (
	maxPools       = 5000
	maxPoolTargets = 100
)

func (v *validator) pools() {
	if len(v.cfg.Pools) > maxPools {
		v.add("pools", "%d pools are more than the limit of %d", len(v.cfg.Pools), maxPools)
	}
	seen := map[string]bool{}
	for i := range v.cfg.Pools {
		p := &v.cfg.Pools[i]
		at := fmt.Sprintf("pools[%d]", i)
		v.name(seen, at+".name", p.Name, "pool")
		if !v.zone[fqdn(p.Zone)] {
			v.missing("zone", fqdn(p.Zone), at+".zone", "pool %q is named in zone %s, which is not declared", p.Name, fqdn(p.Zone))
		}
		v.oneOf(at+".choice", p.Choice, "", ChoiceOrdered, ChoiceAll, ChoiceWeighted, ChoiceNetwork)
		v.oneOf(at+".failback", p.Failback, "", FailbackAuto, FailbackDelayed, FailbackManual)
		v.oneOf(at+".unknown", p.Unknown, "", "up", "down")
		v.oneOf(at+".below_min_up", p.BelowMinUp, "", BelowHealthy, BelowAll)
		if p.MinUp < 0 || p.HoldDown < 0 || p.FailbackAfter < 0 {
			v.add(at, "pool %q has a negative min_up, hold_down or failback_after", p.Name)
		}
		if p.MinUp > len(p.Targets) {
			v.add(at+".min_up", "pool %q cannot keep %d targets on: it has %d", p.Name, p.MinUp, len(p.Targets))
		}
		v.check(at+".check", p)
		v.answers(at+".answers", &p.Answers, "last-good", "all")
		v.targets(at, p)
	}
}

func (v *validator) check(at string, p *PoolSpec) {
	c := &p.Check
	v.oneOf(at+".kind", c.Kind, "", CheckTCP, CheckHTTP, CheckHTTPS, CheckNone)
	web := c.Kind == CheckHTTP || c.Kind == CheckHTTPS
	switch {
	case (c.Kind == "" || c.Kind == CheckTCP) && c.Port == 0:
		v.add(at, "pool %q does not say which port of its targets is looked at: set check: {port: …}, or kind: none", p.Name)
	case !web && (c.Path != "" || c.Host != "" || c.Status != 0 || c.Text != ""):
		v.add(at, "path, host, status and text of a check belong to kind: http or https")
	}
	if c.Path != "" && c.Path[0] != '/' {
		v.add(at+".path", "path %q does not begin with a slash", c.Path)
	}
	if c.Status != 0 && (c.Status < 100 || c.Status > 599) {
		v.add(at+".status", "%d is no HTTP status", c.Status)
	}
	if c.Interval != 0 && c.Interval < minInterval || c.Timeout < 0 || c.Fall < 0 || c.Rise < 0 {
		v.add(at, "a check needs an interval of %s or more, and no negative numbers", Time(minInterval))
	}
}

// answers checks a policy; more are further values of when_empty.
func (v *validator) answers(at string, p *AnswerPolicy, more ...string) {
	v.oneOf(at+".when_empty", p.WhenEmpty, append([]string{"", "nodata", "servfail", "fixed"}, more...)...)
	v.oneOf(at+".when_stale", p.WhenStale, "", "silent", "servfail", "nodata", "last-good", "fixed")
	if (p.WhenEmpty == "fixed" || p.WhenStale == "fixed") && len(p.Fixed) == 0 {
		v.add(at+".fixed", "the policy is fixed, and there are no addresses in fixed")
	}
	for i, a := range p.Fixed {
		if _, err := netip.ParseAddr(a); err != nil {
			v.add(fmt.Sprintf("%s.fixed[%d]", at, i), "%q is not an IP address", a)
		}
	}
	if p.MaxStale < 0 {
		v.add(at+".max_stale", "max_stale is negative")
	}
}

func (v *validator) targets(at string, p *PoolSpec) {
	if len(p.Targets) == 0 || len(p.Targets) > maxPoolTargets {
		v.add(at+".targets", "pool %q has %d targets; it needs 1 to %d", p.Name, len(p.Targets), maxPoolTargets)
	}
	seen := map[string]bool{}
	for j := range p.Targets {
		t := &p.Targets[j]
		tp := fmt.Sprintf("%s.targets[%d]", at, j)
		v.name(seen, tp+".name", t.Name, "target")
		if t.Host != "" && !v.host[t.Host] {
			v.missing("host", t.Host, tp+".host", "target %q is host %q, which is not declared", t.Name, t.Host)
		}
		if t.Host == "" && len(t.Addresses) == 0 && (len(t.Data) == 0 || p.Check.Kind != CheckNone) {
			v.add(tp, "target %q has no addresses and no host: nothing can be looked at", t.Name)
		}
		for k, a := range t.Addresses {
			if _, err := netip.ParseAddr(a); err != nil {
				v.add(fmt.Sprintf("%s.addresses[%d]", tp, k), "%q is not an IP address", a)
			}
		}
		for k, n := range t.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				v.add(fmt.Sprintf("%s.networks[%d]", tp, k), "%q is not a network such as 10.1.0.0/16", n)
			}
		}
		if t.Level < 0 || t.Weight < 0 {
			v.add(tp, "target %q has a negative level or weight", t.Name)
		}
	}
	located := func(t TargetSpec) bool { return t.Host != "" || len(t.Addresses) > 0 }
	if len(p.Answers.Fixed) > 0 && !slices.ContainsFunc(p.Targets, located) {
		v.add(at+".answers.fixed", "pool %q never answers addresses, as no target has one: use when_empty: last-good or all", p.Name)
	}
	named := func(t TargetSpec) bool { return len(t.Networks) > 0 }
	placed := func(t TargetSpec) bool { h := v.cfg.Host(t.Host); return h != nil && h.Site != "" }
	near := p.Choice == ChoiceNetwork && v.cfg.locatesClients() && slices.ContainsFunc(p.Targets, placed)
	if some := slices.ContainsFunc(p.Targets, named); (some || near) != (p.Choice == ChoiceNetwork) {
		v.add(at+".choice", "pool %q: choice: network and the networks of targets, or of the sites of their hosts, belong together", p.Name)
	}
}
