//go:build linux

package pid1

import (
	"maps"
	"slices"
	"sync"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/atomicfile"
)

// troubles is what is wrong now, by subject. The witness shows it in `status` and `doctor`,
// the set-up page on its screen.
var troubles = struct {
	sync.Mutex
	now map[string]hw.HardwareProblem
}{now: map[string]hw.HardwareProblem{}}

// report says a trouble once, and keeps it until it is resolved.
func report(subject string, t hw.HardwareProblem) {
	troubles.Lock()
	defer troubles.Unlock()
	if troubles.now[subject] == t {
		return
	}
	if troubles.now[subject] = t; t.Text == "" {
		delete(troubles.now, subject)
	} else {
		say("%s. Next step: %s", t.Text, t.NextStep)
	}
	var all []byte
	for _, subject := range slices.Sorted(maps.Keys(troubles.now)) {
		all = append(all, troubles.now[subject].FormatLine()...)
	}
	const file = "/" + hw.ProblemsFile
	sayFault("cannot pass the list of appliance problems to the witness, so `witnessctl status` may not show them", atomicfile.Write(file, all, 0o644))
}

func resolve(subject string) { report(subject, hw.HardwareProblem{}) }
