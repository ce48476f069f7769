package sim

import (
	"fmt"
	"strings"
	"testing"
)

// TestHostileTenant checks that a hostile tenant harms no other cluster, both during the usual
// faults and while the witnesses reject a healthy primary.
func TestHostileTenant(t *testing.T) {
	for s := range uint64(*schedules / 60) {
		if faults := append(Run(s, Options{HostileTenant: true}).Violations, RunOverload(s, Options{})...); len(
			faults,
		) > 0 {
			t.Errorf("seed %d: %v", s, faults)
		}
	}
}

// TestTenantIsolationBugsAreDetected checks that RunOverload fails if a rule that protects tenants
// is switched off.
func TestTenantIsolationBugsAreDetected(t *testing.T) {
	for want, bugs := range map[string]InjectedBugs{
		"has changed cluster": {IgnoreLeaseOwners: true},
		"was powered off":     {HideRejections: true},
	} {
		if got := fmt.Sprint(RunOverload(1, Options{Bugs: bugs})); !strings.Contains(got, want) {
			t.Errorf("want %q, got %s", want, got)
		}
	}
}
