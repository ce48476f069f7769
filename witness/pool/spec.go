package pool

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// PoolSpec declares a name whose answers follow the health of its targets, not the
// holder of a cluster.
type PoolSpec struct {
	Name          string `json:"name" yaml:"name"`
	Zone          string `json:"zone" yaml:"zone"`
	Record        string `json:"record,omitempty" yaml:"record,omitempty"`                 // its name in the zone; default Name
	RoutingPolicy string `json:"routing_policy,omitempty" yaml:"routing_policy,omitempty"` // which healthy targets are answered

	Failback      string         `json:"failback,omitempty" yaml:"failback,omitempty"`             // to a better level that is healthy again
	FailbackAfter entry.Duration `json:"failback_after,omitempty" yaml:"failback_after,omitempty"` // of delayed; default 5m
	HoldDown      entry.Duration `json:"hold_down,omitempty" yaml:"hold_down,omitempty" zero:"ok"` // how long a target that fell stays down at least
	InitialState  string         `json:"initial_state,omitempty" yaml:"initial_state,omitempty"`   // what a target is before anybody has looked: up (default), down
	MinUp         int            `json:"min_up,omitempty" yaml:"min_up,omitempty"`                 // targets that people must leave on; default 1
	BelowMinUp    string         `json:"below_min_up,omitempty" yaml:"below_min_up,omitempty"`     // what is answered when checks leave fewer: healthy (default), all

	Check     CheckSpec      `json:"check,omitzero" yaml:"check,omitempty"`
	DNSPolicy host.DNSPolicy `json:"dns_policy,omitzero" yaml:"dns_policy,omitempty"`
	Targets   []TargetSpec   `json:"targets" yaml:"targets"`
}

// The values of PoolSpec.
const (
	RoutingOrdered  = "ordered"  // the targets of the best level that has healthy ones; the default
	RoutingAll      = "all"      // all healthy targets
	RoutingWeighted = "weighted" // one for each client network, by weight
	RoutingNetwork  = "network"  // by the networks of the targets

	FailbackAuto    = "auto" // at once; the default
	FailbackDelayed = "delayed"
	FailbackManual  = "manual" // never, unless somebody says so
)

// The values of PoolSpec.BelowMinUp.
const (
	BelowMinUpHealthy = "healthy" // the healthy targets, however few
	BelowMinUpAll     = "all"     // the checks are doubted: all that are not proven off or forced down
)

// TargetSpec is one of the things that a pool can answer.
type TargetSpec struct {
	Name      string   `json:"name" yaml:"name"`
	Addresses []string `json:"addresses,omitempty" yaml:"addresses,omitempty"`
	Host      string   `json:"host,omitempty" yaml:"host,omitempty"` // a declared host: its addresses, and never while it is fenced
	Priority  int      `json:"priority,omitempty" yaml:"priority,omitempty" zero:"ok"`
	Weight    int      `json:"weight,omitempty" yaml:"weight,omitempty"` // default 1
	Networks  []string `json:"networks,omitempty" yaml:"networks,omitempty"`
	// DNSRecords has further records that stand for the target, by type: "MX": "10 mail". A name
	// before the type lies below that of the pool: "_http._tcp SRV".
	DNSRecords map[string]string `json:"dns_records,omitempty" yaml:"dns_records,omitempty"`
}

// CheckSpec is how every witness looks at the targets of a pool.
type CheckSpec struct {
	Kind         string         `json:"kind,omitempty" yaml:"kind,omitempty"` // tcp (default), http, https, none
	Port         uint16         `json:"port,omitempty" yaml:"port,omitempty"` // default 80 for http, 443 for https
	Path         string         `json:"path,omitempty" yaml:"path,omitempty"` // default /
	Host         string         `json:"host,omitempty" yaml:"host,omitempty"` // that is asked for; default the name of the pool in its zone
	Status       int            `json:"status,omitempty" yaml:"status,omitempty"`
	BodyContains string         `json:"body_contains,omitempty" yaml:"body_contains,omitempty"` // that the first 64 KiB of the answer must have
	Interval     entry.Duration `json:"interval,omitempty" yaml:"interval,omitempty"`           // default 1s
	Timeout      entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`             // default 1s
	Fall         int            `json:"fall,omitempty" yaml:"fall,omitempty"`                   // failures in a row until "down"; default 3
	Rise         int            `json:"rise,omitempty" yaml:"rise,omitempty"`                   // successes in a row until "up"; default 2
}

// The kinds of check.
const (
	CheckTCP   = "tcp"
	CheckHTTP  = "http"
	CheckHTTPS = "https"
	CheckNone  = "none"
)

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

// Validate checks the declared pools. Zones and hosts come before.
func Validate(v *host.Validator, list []PoolSpec) {
	if len(list) > maxPools {
		v.Add("pools", "%d pools are configured, but the limit is %d", len(list), maxPools)
	}
	seen := v.DefinedNames("pool")
	for i := range list {
		p := &list[i]
		at := fmt.Sprintf("pools[%d]", i)
		v.CheckName(seen, at+".name", p.Name, "pool")
		if !v.DefinedNames("zone")[textutil.FQDN(p.Zone)] {
			v.AddMissing("zone", textutil.FQDN(p.Zone), at+".zone", "pool %q refers to zone %s, which is not configured", p.Name, textutil.FQDN(p.Zone))
		}
		v.OneOf(at+".routing_policy", p.RoutingPolicy, "", RoutingOrdered, RoutingAll, RoutingWeighted, RoutingNetwork)
		v.OneOf(at+".failback", p.Failback, "", FailbackAuto, FailbackDelayed, FailbackManual)
		v.OneOf(at+".initial_state", p.InitialState, "", "up", "down")
		v.OneOf(at+".below_min_up", p.BelowMinUp, "", BelowMinUpHealthy, BelowMinUpAll)
		const negative = "pool %q has a negative `%s`. Use zero or a positive value"
		switch {
		case p.MinUp < 0:
			v.Add(at, negative, p.Name, "min_up")
		case p.HoldDown < 0:
			v.Add(at, negative, p.Name, "hold_down")
		case p.FailbackAfter < 0:
			v.Add(at, negative, p.Name, "failback_after")
		}
		if p.MinUp > len(p.Targets) {
			v.Add(at+".min_up", "`min_up` of pool %q is %d, but the pool has only %d targets", p.Name, p.MinUp, len(p.Targets))
		}
		validateCheck(v, at+".check", p)
		v.CheckDNSPolicy(at+".dns_policy", &p.DNSPolicy, "last-good", "all")
		validateTargets(v, at, p)
	}
}

func validateCheck(v *host.Validator, at string, p *PoolSpec) {
	c := &p.Check
	v.OneOf(at+".kind", c.Kind, "", CheckTCP, CheckHTTP, CheckHTTPS, CheckNone)
	web := c.Kind == CheckHTTP || c.Kind == CheckHTTPS
	switch {
	case (c.Kind == "" || c.Kind == CheckTCP) && c.Port == 0:
		v.Add(at, "the health check of pool %q has no port. Set `check: {port: …}`, or disable the check with `check: {kind: none}`", p.Name)
	case !web && (c.Path != "" || c.Host != "" || c.Status != 0 || c.BodyContains != ""):
		v.Add(at, "`path`, `host`, `status` and `body_contains` are allowed only for health checks of kind http or https")
	}
	if c.Path != "" && c.Path[0] != '/' {
		v.Add(at+".path", "path %q must start with a slash", c.Path)
	}
	if c.Status != 0 && (c.Status < 100 || c.Status > 599) {
		v.Add(at+".status", "%d is not a valid HTTP status code", c.Status)
	}
	if c.Interval != 0 && c.Interval < minInterval {
		v.Add(at, "the `interval` of a health check must be %s or more", time.Duration(minInterval))
	} else if c.Timeout < 0 || c.Fall < 0 || c.Rise < 0 {
		v.Add(at, "the `timeout`, `fall` and `rise` of a health check must not be negative")
	}
}

func validateTargets(v *host.Validator, at string, p *PoolSpec) {
	if len(p.Targets) == 0 || len(p.Targets) > maxPoolTargets {
		v.Add(at+".targets", "pool %q has %d targets, but must have 1 to %d", p.Name, len(p.Targets), maxPoolTargets)
	}
	seen := map[string]bool{}
	for j := range p.Targets {
		t := &p.Targets[j]
		tp := fmt.Sprintf("%s.targets[%d]", at, j)
		v.CheckName(seen, tp+".name", t.Name, "target")
		if t.Host != "" && !v.DefinedNames("host")[t.Host] {
			v.AddMissing("host", t.Host, tp+".host", "target %q refers to host %q, which is not configured", t.Name, t.Host)
		}
		if t.Host == "" && len(t.Addresses) == 0 && (len(t.DNSRecords) == 0 || p.Check.Kind != CheckNone) {
			v.Add(tp, "target %q has no addresses and no host. Set `addresses` or `host`", t.Name)
		}
		for k, a := range t.Addresses {
			if _, err := netip.ParseAddr(a); err != nil {
				v.Add(fmt.Sprintf("%s.addresses[%d]", tp, k), "%q is not an IP address", a)
			}
		}
		for k, n := range t.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				v.Add(fmt.Sprintf("%s.networks[%d]", tp, k), "%q is not a network such as 10.1.0.0/16", n)
			}
		}
		if t.Priority < 0 || t.Weight < 0 {
			v.Add(tp, "target %q has a negative priority or weight", t.Name)
		}
	}
	located := func(t TargetSpec) bool { return t.Host != "" || len(t.Addresses) > 0 }
	if len(p.DNSPolicy.Fixed) > 0 && !slices.ContainsFunc(p.Targets, located) {
		v.Add(at+".dns_policy.fixed", "pool %q cannot fall back to fixed addresses because none of its targets has an address. Set `when_empty` to last-good or all", p.Name)
	}
	named := func(t TargetSpec) bool { return len(t.Networks) > 0 }
	placed := func(t TargetSpec) bool { h := v.Config.Host(t.Host); return h != nil && h.Site != "" }
	near := p.RoutingPolicy == RoutingNetwork && v.HasClientNetworks && slices.ContainsFunc(p.Targets, placed)
	switch hasNetworks := near || slices.ContainsFunc(p.Targets, named); {
	case p.RoutingPolicy == RoutingNetwork && !hasNetworks:
		v.Add(at+".routing_policy", "pool %q has `routing_policy: network`, but no client networks. "+
			"Set `networks` on the targets or on the sites of their hosts", p.Name)
	case p.RoutingPolicy != RoutingNetwork && hasNetworks:
		v.Add(at+".routing_policy", "the targets of pool %q have `networks`, which requires `routing_policy: network`. "+
			"Set that policy, or remove `networks` from the targets", p.Name)
	}
}

// owner returns the name that a pool answers for.
func (p *PoolSpec) owner() string {
	record := p.Record
	if record == "" {
		record = p.Name
	}
	if record == "@" {
		return textutil.FQDN(p.Zone)
	}
	return strings.ToLower(record) + "." + textutil.FQDN(p.Zone)
}
