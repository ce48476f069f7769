package sim

import (
	"fmt"
	"strings"
	"testing"
)

// An owner who wants harm, while everything else breaks as usual, and while a healthy primary is turned away.
func TestNeighbour(t *testing.T) {
	for s := range uint64(*schedules / 60) {
		if faults := append(Run(s, Options{HostileTenant: true}).Violations, RunOverload(s, Options{})...); len(faults) > 0 {
			t.Errorf("seed %d: %v", s, faults)
		}
	}
}

func TestTeethNeighbour(t *testing.T) {
	for want, br := range map[string]InjectedBugs{"has changed cluster": {IgnoreLeaseOwners: true}, "was powered off": {HideRejections: true}} {
		if got := fmt.Sprint(RunOverload(1, Options{Bugs: br})); !strings.Contains(got, want) {
			t.Errorf("want %q, got %s", want, got)
		}
	}
}
