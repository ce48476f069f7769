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

// PoolSpec is the configuration of a pool, which is a DNS name whose responses follow the health of
// its targets instead of the primary of a cluster.
type PoolSpec struct {
	Name string `json:"name" yaml:"name"`
	Zone string `json:"zone" yaml:"zone"`
	// Record is the pool's name in the zone. The default is Name.
	Record string `json:"record,omitempty" yaml:"record,omitempty"`
	// RoutingPolicy selects which healthy targets DNS returns.
	RoutingPolicy string `json:"routing_policy,omitempty" yaml:"routing_policy,omitempty"`

	// Failback sets when DNS returns to a better priority that is healthy again.
	Failback string `json:"failback,omitempty" yaml:"failback,omitempty"`
	// FailbackAfter is the delay of FailbackDelayed. The default is 5 minutes.
	FailbackAfter entry.Duration `json:"failback_after,omitempty" yaml:"failback_after,omitempty"`
	// HoldDown is the minimum time for which a failed target stays down.
	HoldDown entry.Duration `json:"hold_down,omitempty" yaml:"hold_down,omitempty" zero:"ok"`
	// InitialState is the state of a target before its first check: "up" (the default) or "down".
	InitialState string `json:"initial_state,omitempty" yaml:"initial_state,omitempty"`
	// MinUp is the number of healthy targets that an operator's override must leave. The default is
	// 1.
	MinUp int `json:"min_up,omitempty" yaml:"min_up,omitempty"`
	// BelowMinUp selects what DNS returns if fewer than MinUp targets are healthy: "healthy" (the
	// default) or "all".
	BelowMinUp string `json:"below_min_up,omitempty" yaml:"below_min_up,omitempty"`

	Check     CheckSpec      `json:"check,omitzero" yaml:"check,omitempty"`
	DNSPolicy host.DNSPolicy `json:"dns_policy,omitzero" yaml:"dns_policy,omitempty"`
	Targets   []TargetSpec   `json:"targets" yaml:"targets"`
}

// These are the values of PoolSpec.RoutingPolicy and PoolSpec.Failback.
const (
	RoutingOrdered  = "ordered"  // DNS returns the healthy targets of the best priority. This is the default.
	RoutingAll      = "all"      // DNS returns all healthy targets.
	RoutingWeighted = "weighted" // DNS returns one target for each client network, by weight.
	RoutingNetwork  = "network"  // DNS returns the targets for the client's network.

	FailbackAuto    = "auto" // Failback is immediate. This is the default.
	FailbackDelayed = "delayed"
	FailbackManual  = "manual" // Failback waits for an operator's override.
)

// These are the values of PoolSpec.BelowMinUp.
const (
	BelowMinUpHealthy = "healthy" // DNS returns the healthy targets, however few they are.
	// DNS ignores the checks, and returns all targets that are not fenced or marked as down.
	BelowMinUpAll = "all"
)

// TargetSpec is the configuration of one destination that DNS can return for a pool.
type TargetSpec struct {
	Name      string   `json:"name" yaml:"name"`
	Addresses []string `json:"addresses,omitempty" yaml:"addresses,omitempty"`
	// Host names a configured host. Its addresses are the default for the target, and DNS never
	// returns the target while the host is fenced.
	Host     string   `json:"host,omitempty" yaml:"host,omitempty"`
	Priority int      `json:"priority,omitempty" yaml:"priority,omitempty" zero:"ok"`
	Weight   int      `json:"weight,omitempty" yaml:"weight,omitempty"` // The default is 1.
	Networks []string `json:"networks,omitempty" yaml:"networks,omitempty"`
	// DNSRecords has additional records for the target, by type, such as "MX": "10 mail". A name
	// before the type, as in "_http._tcp SRV", is relative to the name of the pool.
	DNSRecords map[string]string `json:"dns_records,omitempty" yaml:"dns_records,omitempty"`
}

// CheckSpec is the configuration of the health check that every witness runs on the targets of a
// pool.
type CheckSpec struct {
	// Kind is "tcp" (the default), "http", "https" or "none".
	Kind string `json:"kind,omitempty" yaml:"kind,omitempty"`
	// Port defaults to 80 for http, and to 443 for https.
	Port uint16 `json:"port,omitempty" yaml:"port,omitempty"`
	// Path is the path of the HTTP request. The default is "/".
	Path string `json:"path,omitempty" yaml:"path,omitempty"`
	// Host is the host name in the HTTP request. The default is the pool's name in its zone.
	Host   string `json:"host,omitempty" yaml:"host,omitempty"`
	Status int    `json:"status,omitempty" yaml:"status,omitempty"`
	// BodyContains is text that must be in the first 64 KiB of the response body.
	BodyContains string `json:"body_contains,omitempty" yaml:"body_contains,omitempty"`
	// Interval is the time between checks. The default is 1 s.
	Interval entry.Duration `json:"interval,omitempty" yaml:"interval,omitempty"`
	// Timeout limits each check. The default is 1 s.
	Timeout entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	// Fall is the number of consecutive failures after which a target is down. The default is 3.
	Fall int `json:"fall,omitempty" yaml:"fall,omitempty"`
	// Rise is the number of consecutive successes after which a target is up. The default is 2.
	Rise int `json:"rise,omitempty" yaml:"rise,omitempty"`
}

// These are the values of CheckSpec.Kind.
const (
	CheckTCP   = "tcp"
	CheckHTTP  = "http"
	CheckHTTPS = "https"
	CheckNone  = "none"
)

// Target returns the configuration of the named target, or nil.
func (p *PoolSpec) Target(name string) *TargetSpec {
	for i := range p.Targets {
		if p.Targets[i].Name == name {
			return &p.Targets[i]
		}
	}
	return nil
}

// These limit the number of pools, and the number of targets in each pool.
const (
	maxPools       = 5000
	maxPoolTargets = 100
)

// Validate adds an error to v for each mistake in the configured pools. The zones and the hosts
// must have been validated before, because pools refer to their names.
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
			v.AddMissing("zone", textutil.FQDN(p.Zone), at+".zone",
				"pool %q refers to zone %s, which is not configured",
				p.Name, strings.TrimSuffix(textutil.FQDN(p.Zone), "."))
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
			v.Add(at+".min_up", "`min_up` of pool %q is %d, but the pool has only %s",
				p.Name, p.MinUp, textutil.FormatCount(len(p.Targets), "target"))
		}
		validateCheck(v, at+".check", p)
		v.CheckDNSPolicy(at+".dns_policy", &p.DNSPolicy, "last-good", "all")
		validateTargets(v, at, p)
	}
}

// validateCheck validates the health check of a pool. at is the path of the check in the
// configuration.
func validateCheck(v *host.Validator, at string, p *PoolSpec) {
	c := &p.Check
	v.OneOf(at+".kind", c.Kind, "", CheckTCP, CheckHTTP, CheckHTTPS, CheckNone)
	isHTTP := c.Kind == CheckHTTP || c.Kind == CheckHTTPS
	hasHTTPRequest := c.Path != "" || c.Host != ""
	hasHTTPExpectation := c.Status != 0 || c.BodyContains != ""
	switch {
	case (c.Kind == "" || c.Kind == CheckTCP) && c.Port == 0:
		v.Add(at, "the health check of pool %q has no port. "+
			"Set `check: {port: …}`, or disable the check with `check: {kind: none}`", p.Name)
	case !isHTTP && (hasHTTPRequest || hasHTTPExpectation):
		v.Add(at,
			"`path`, `host`, `status` and `body_contains` are allowed only for http or https health checks")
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

// validateTargets validates the targets of a pool, and checks that they suit its fallback and
// routing policies. at is the path of the pool in the configuration.
func validateTargets(v *host.Validator, at string, p *PoolSpec) {
	if len(p.Targets) == 0 || len(p.Targets) > maxPoolTargets {
		v.Add(at+".targets", "pool %q has %d targets, but must have 1 to %d", p.Name, len(p.Targets), maxPoolTargets)
	}
	seen := map[string]bool{}
	for j := range p.Targets {
		t := &p.Targets[j]
		targetPath := fmt.Sprintf("%s.targets[%d]", at, j)
		v.CheckName(seen, targetPath+".name", t.Name, "target")
		if t.Host != "" && !v.DefinedNames("host")[t.Host] {
			v.AddMissing("host", t.Host, targetPath+".host", "target %q refers to host %q, which is not configured",
				t.Name, t.Host)
		}
		// A target needs no address if it consists of DNS records and is never checked.
		needsAddress := len(t.DNSRecords) == 0 || p.Check.Kind != CheckNone
		if t.Host == "" && len(t.Addresses) == 0 && needsAddress {
			v.Add(targetPath, "target %q has no addresses and no host. Set `addresses` or `host`", t.Name)
		}
		for k, a := range t.Addresses {
			if _, err := netip.ParseAddr(a); err != nil {
				v.Add(fmt.Sprintf("%s.addresses[%d]", targetPath, k), "%q is not an IP address", a)
			}
		}
		for k, n := range t.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				v.Add(fmt.Sprintf("%s.networks[%d]", targetPath, k), "%q is not a network such as 10.1.0.0/16", n)
			}
		}
		if t.Priority < 0 || t.Weight < 0 {
			v.Add(targetPath, "target %q has a negative priority or weight", t.Name)
		}
	}
	hasAddress := func(t TargetSpec) bool { return t.Host != "" || len(t.Addresses) > 0 }
	if len(p.DNSPolicy.Fixed) > 0 && !slices.ContainsFunc(p.Targets, hasAddress) {
		v.Add(at+".dns_policy.fixed", "pool %q cannot use `dns_policy.fixed`, because no target has `host` or "+
			"`addresses`. "+
			"Remove `fixed`. To keep answering DNS queries when no target is healthy, "+
			"set `dns_policy.when_empty` to `last-good` or `all`", p.Name)
	}
	listsNetworks := func(t TargetSpec) bool { return len(t.Networks) > 0 }
	hasSite := func(t TargetSpec) bool { h := v.Config.Host(t.Host); return h != nil && h.Site != "" }
	canRouteBySite := p.RoutingPolicy == RoutingNetwork && v.HasClientNetworks
	usesSiteNetworks := canRouteBySite && slices.ContainsFunc(p.Targets, hasSite)
	switch hasNetworks := usesSiteNetworks || slices.ContainsFunc(p.Targets, listsNetworks); {
	case p.RoutingPolicy == RoutingNetwork && !hasNetworks:
		v.Add(at+".routing_policy", "pool %q has `routing_policy: network`, but no client networks. "+
			"Set `networks` on each target, or on the site of each target's host", p.Name)
	case p.RoutingPolicy != RoutingNetwork && hasNetworks:
		v.Add(at+".routing_policy",
			"the targets of pool %q have `networks`, which requires `routing_policy: network`. "+
				"Set that policy, or remove `networks` from the targets", p.Name)
	}
}

// dnsName returns the fully qualified DNS name of the pool. The record "@" stands for the zone
// itself.
func (p *PoolSpec) dnsName() string {
	record := p.Record
	if record == "" {
		record = p.Name
	}
	if record == "@" {
		return textutil.FQDN(p.Zone)
	}
	return strings.ToLower(record) + "." + textutil.FQDN(p.Zone)
}
