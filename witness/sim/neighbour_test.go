package sim

import (
	"fmt"
	"strings"
	"testing"
)

// An owner who wants harm, while everything else breaks as usual, and while a healthy primary is turned away.
func TestNeighbour(t *testing.T) {
	for s := range uint64(*schedules / 60) {
		if faults := append(Run(s, Options{Neighbour: true}).Violations, RunCrowd(s, Options{})...); len(faults) > 0 {
			t.Errorf("seed %d: %v", s, faults)
		}
	}
}

func TestTeethNeighbour(t *testing.T) {
	for want, br := range map[string]Break{"has changed cluster": {NoOwners: true}, "was powered off": {HideRefusals: true}} {
		if got := fmt.Sprint(RunCrowd(1, Options{Break: br})); !strings.Contains(got, want) {
			t.Errorf("want %q, got %s", want, got)
		}
	}
}
