package pool_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

func TestInvalidOverridesAreRefused(t *testing.T) {
	p := scenario.NewPool(t, func(s *pool.PoolSpec) { s.MinUp = 2 })
	p.Step("all c down")
	for _, tt := range []struct {
		order pool.OverrideRequest
		want  string
	}{
		{
			pool.OverrideRequest{Pool: "x", Target: "a", State: "down", By: "anna", Reason: "x"},
			`pool "x" does not exist`,
		},
		{pool.OverrideRequest{Pool: "web", Target: "x", State: "down", By: "anna", Reason: "x"}, "no target"},
		{
			pool.OverrideRequest{Pool: "web", Target: "a", State: "away", By: "anna", Reason: "x"},
			"unknown override state",
		},
		{
			pool.OverrideRequest{Pool: "web", Target: "a", State: "down", By: "anna"},
			"requires a reason",
		},
		{
			pool.OverrideRequest{Pool: "web", Target: "a", State: "prepare", By: "anna", Reason: "x"},
			"a whole pool. Omit the target",
		},
		{pool.OverrideRequest{Pool: "web", Target: "a", State: "down", By: "anna", Reason: "x"}, "`min_up` requires 2"},
		{
			pool.OverrideRequest{Pool: "web", Target: "a", State: "down", Duration: -1, By: "anna", Reason: "x"},
			"negative",
		},
	} {
		p.ExpectRejected(tt.order, tt.want)
	}
	// The decision is outdated.
	p.ExpectRejectedAs(entry.CodeConflict, "", pool.Decision{Pool: "web", BaseVersion: 1})
	// The chosen target is not healthy.
	p.ExpectRejectedAs(entry.CodeRefused, "plan.unsafe", pool.Decision{
		Pool:        "web",
		BaseVersion: p.WebPool().Version,
		Chosen:      []string{"a"},
	})
}

// TestHeldPool checks that a pool on hold refuses other overrides, and that a release ends only the
// hold.
func TestHeldPool(t *testing.T) {
	p := scenario.NewPool(t, nil)
	request := func(state, target string) pool.OverrideRequest {
		return pool.OverrideRequest{
			Pool:   "web",
			State:  state,
			Target: target,
			By:     "anna",
			Reason: "the network is rebuilt",
		}
	}
	p.MustApply(request(entry.OverrideDown, "c"))
	p.MustApply(request(entry.OverridePrepare, ""))
	p.MustApply(request(entry.OverrideHold, ""))
	for _, o := range []pool.OverrideRequest{
		request(entry.OverrideDown, "a"), request(entry.OverrideClear, ""), request(entry.OverrideClear, "c"),
		request(entry.OverridePrepare, ""), request(entry.OverridePrimary, "b"),
	} {
		p.ExpectRejectedAs(entry.CodeRefused, "pool.on-hold", o, "anna")
	}
	// A single target cannot be put on hold.
	p.ExpectRejectedAs(entry.CodeInvalid, "", request(entry.OverrideHold, "a"))
	p.MustApply(request(entry.OverrideRelease, ""))
	if overrides := p.WebPool().Overrides; len(overrides) != 2 || overrides[0].Target != "c" ||
		overrides[1].State != entry.OverridePrepare {
		t.Errorf("releasing a hold also changed other overrides: %+v", overrides)
	}
	// The pool is no longer on hold.
	p.ExpectRejectedAs(entry.CodeConflict, "", request(entry.OverrideRelease, ""))
}

func TestPoolValidationErrors(t *testing.T) {
	cfg := scenario.PoolConfig(func(p *pool.PoolSpec) {
		p.BelowMinUp = "some"
		p.Zone = "b.test"
		p.RoutingPolicy = "best"
		p.Failback = "never"
		p.MinUp = -1
		p.Check = pool.CheckSpec{Kind: "tcp", Path: "x", Interval: 1}
		p.DNSPolicy = host.DNSPolicy{WhenEmpty: "fixed", WhenStale: "all", Fixed: nil}
		p.Targets = append(p.Targets, pool.TargetSpec{Name: "a", Host: "h9"}, pool.TargetSpec{Name: "d"},
			pool.TargetSpec{Name: "e", Addresses: []string{"x"}, Networks: []string{"10.0.0.0"}})
	})
	memlog.ExpectValidationErrors(t, cfg,
		"pools[0].zone", "pools[0].routing_policy: \"best\"", "pools[0].failback", "negative `min_up`",
		"pools[0].below_min_up", "has no port", "must start with a slash", "must be 100ms or more",
		"dns_policy.when_stale", "dns_policy.fixed", `"a" is defined twice`, `"h9", which is not configured`,
		`"d" has no addresses`, `"x" is not an IP address`, "is not a network",
		"which requires `routing_policy: network`",
	)
	cfg = scenario.PoolConfig(func(p *pool.PoolSpec) {
		p.Check = pool.CheckSpec{Kind: pool.CheckNone}
		p.DNSPolicy = host.DNSPolicy{WhenEmpty: "fixed", Fixed: []string{"192.0.2.9"}}
		p.Targets = []pool.TargetSpec{{Name: "a", DNSRecords: map[string]string{"CNAME": "a.cdn.test."}}}
	})
	memlog.ExpectOneValidationError(t, cfg, "cannot use `dns_policy.fixed`")
	memlog.ExpectOneValidationError(t, scenario.PoolConfig(func(p *pool.PoolSpec) { p.MinUp = 4 }),
		"is 4, but the pool has only 3 targets")
	cfg = scenario.PoolConfig(nil)
	if faults := cfg.Validate(nil); len(faults) > 0 {
		t.Error(faults)
	}
}
