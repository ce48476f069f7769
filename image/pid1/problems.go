//go:build linux

package pid1

import (
	"maps"
	"slices"
	"sync"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/atomicfile"
)

// problems holds the current problems of the appliance, by subject. `witnessctl status`,
// `witnessctl doctor` and the setup page show them.
var problems = struct {
	sync.Mutex
	bySubject map[string]hw.HardwareProblem
}{bySubject: map[string]hw.HardwareProblem{}}

// reportProblem sets the current problem for a subject, or clears it if the problem has no text. If
// that is a change, it logs the new problem, and rewrites the file from which the witness reads all
// problems.
func reportProblem(subject string, problem hw.HardwareProblem) {
	problems.Lock()
	defer problems.Unlock()
	if problems.bySubject[subject] == problem {
		return
	}
	problems.bySubject[subject] = problem
	if problem.Text == "" {
		delete(problems.bySubject, subject)
	} else {
		logf("%s. Next step: %s", problem.Text, problem.NextStep)
	}
	var all []byte
	for _, subject := range slices.Sorted(maps.Keys(problems.bySubject)) {
		all = append(all, problems.bySubject[subject].FormatLine()...)
	}
	const file = "/" + hw.ProblemsFile
	logIfError("cannot save the list of this appliance's problems, so `witnessctl status` may not show them",
		atomicfile.Write(file, all, 0o644))
}

// resolveProblem clears the problem for a subject, if there is one.
func resolveProblem(subject string) { reportProblem(subject, hw.HardwareProblem{}) }
