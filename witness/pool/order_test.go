package pool_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

func TestPoolOrdersAreRefused(t *testing.T) {
	p := scenario.NewPool(t, func(s *pool.PoolSpec) { s.MinUp = 2 })
	p.Step("all c down")
	for _, tt := range []struct {
		order pool.OverrideRequest
		want  string
	}{
		{pool.OverrideRequest{Pool: "x", Target: "a", State: "down", By: "anna", Reason: "x"}, `pool "x" does not exist`},
		{pool.OverrideRequest{Pool: "web", Target: "x", State: "down", By: "anna", Reason: "x"}, "no target"},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "away", By: "anna", Reason: "x"}, "unknown override state"},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "down", By: "anna"}, "requires a user name and a reason"},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "prepare", By: "anna", Reason: "x"}, "a whole pool. Omit the target"},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "down", By: "anna", Reason: "x"}, "`min_up` requires 2"},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "down", Duration: -1, By: "anna", Reason: "x"}, "negative"},
	} {
		p.ExpectRejected(tt.order, tt.want)
	}
	p.ExpectRejectedAs(entry.CodeConflict, "", pool.Decision{Pool: "web", BaseVersion: 1})                                                    // a stale verdict
	p.ExpectRejectedAs(entry.CodeRefused, "plan.unsafe", pool.Decision{Pool: "web", BaseVersion: p.WebPool().Version, Chosen: []string{"a"}}) // it is not healthy
}

// What is held is changed by nobody else.
func TestHeldPool(t *testing.T) {
	p := scenario.NewPool(t, nil)
	order := func(state, target string) pool.OverrideRequest {
		return pool.OverrideRequest{Pool: "web", State: state, Target: target, By: "anna", Reason: "the network is rebuilt"}
	}
	p.Must(order(entry.OverrideDown, "c"))
	p.Must(order(entry.OverridePrepare, ""))
	p.Must(order(entry.OverrideHold, ""))
	for _, o := range []pool.OverrideRequest{order(entry.OverrideDown, "a"), order(entry.OverrideClear, ""), order(entry.OverrideClear, "c"), order(entry.OverridePrepare, ""), order(entry.OverridePrimary, "b")} {
		p.ExpectRejectedAs(entry.CodeRefused, "pool.on-hold", o, "anna")
	}
	p.ExpectRejectedAs(entry.CodeInvalid, "", order(entry.OverrideHold, "a")) // a target cannot be held
	p.Must(order(entry.OverrideRelease, ""))
	if forces := p.WebPool().Overrides; len(forces) != 2 || forces[0].Target != "c" || forces[1].State != entry.OverridePrepare {
		t.Errorf("the end of a hold takes more with it: %+v", forces)
	}
	p.ExpectRejectedAs(entry.CodeConflict, "", order(entry.OverrideRelease, "")) // nobody holds it
}

func TestPoolFaults(t *testing.T) {
	cfg := scenario.PoolConfig(func(p *pool.PoolSpec) {
		p.BelowMinUp = "some"
		p.Zone, p.RoutingPolicy, p.Failback, p.MinUp, p.Check = "b.test", "best", "never", -1, pool.CheckSpec{Kind: "tcp", Path: "x", Interval: 1}
		p.DNSPolicy = host.DNSPolicy{WhenEmpty: "fixed", WhenStale: "all", Fixed: nil}
		p.Targets = append(p.Targets, pool.TargetSpec{Name: "a", Host: "h9"}, pool.TargetSpec{Name: "d"}, pool.TargetSpec{Name: "e", Addresses: []string{"x"}, Networks: []string{"10.0.0.0"}})
	})
	memlog.ExpectValidationErrors(t, cfg,
		"pools[0].zone", "pools[0].routing_policy: \"best\"", "pools[0].failback", "negative `min_up`", "pools[0].below_min_up", "has no port", "must start with a slash", "must be 100ms or more",
		"dns_policy.when_stale", "dns_policy.fixed", `"a" is defined twice`, `"h9", which is not configured`, `"d" has no addresses`, `"x" is not an IP address`, "is not a network", "which requires `routing_policy: network`",
	)
	cfg = scenario.PoolConfig(func(p *pool.PoolSpec) {
		p.Check, p.DNSPolicy = pool.CheckSpec{Kind: pool.CheckNone}, host.DNSPolicy{WhenEmpty: "fixed", Fixed: []string{"192.0.2.9"}}
		p.Targets = []pool.TargetSpec{{Name: "a", DNSRecords: map[string]string{"CNAME": "a.cdn.test."}}}
	})
	memlog.ExpectOneValidationError(t, cfg, "cannot fall back to fixed addresses")
	memlog.ExpectOneValidationError(t, scenario.PoolConfig(func(p *pool.PoolSpec) { p.MinUp = 4 }), "is 4, but the pool has only 3 targets")
	cfg = scenario.PoolConfig(nil)
	if faults := cfg.Validate(nil); len(faults) > 0 {
		t.Error(faults)
	}
}
