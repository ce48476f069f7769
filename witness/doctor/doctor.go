// Package doctor runs tables of small checks and says in plain words what is
// wrong, worst first. It mends nothing, and no witness decides by it.
//
// There are two tables: [MachineChecks] for `witnessd doctor`, which need no running witness, and [WitnessChecks]
// for `witnessctl doctor`, which shows both. They have only what no running witness can see, and add what those say of
// the table of conditions. Every finding is an [api.Condition], and [Result.WriteText] words it. Start at [Look].
package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// Check looks at one thing of S. It is quick, changes nothing, and returns nil
// if all is well or cannot be known.
type Check[S any] struct {
	ID          string // the kind of what it finds, unless that has its own
	Description string // what it looks at, in words for the documentation
	Run         func(context.Context, S) []api.Condition
}

// RunChecks makes the checks of a table on s, and adds what they find to a result: the grave problems first, else in order.
func RunChecks[S any](ctx context.Context, r *Result, table []Check[S], s S) {
	r.Checks += len(table)
	for _, c := range table {
		for _, p := range c.Run(ctx, s) {
			k := alert.KindOf(cmp.Or(p.Kind, c.ID))
			p.Kind, p.Subject, p.Severity, p.IfIgnored = k.ID, cmp.Or(p.Subject, k.ID), cmp.Or(p.Severity, k.Severity), cmp.Or(p.IfIgnored, k.IfIgnored)
			r.Problems = append(r.Problems, p)
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(r.Problems, func(a, b api.Condition) int { return rank[a.Severe] - rank[b.Severe] })
}

// Result is what a doctor has to say, as JSON.
type Result struct {
	Checks   int             `json:"checks"` // that were made
	Problems []api.Condition `json:"problems"`
}

// WriteText words a result for people.
func (r *Result) WriteText(w io.Writer) {
	for _, p := range r.Problems {
		mark := "warning"
		if p.Severe {
			mark = "ERROR"
		} else if isAdvice(&p) {
			mark = "advice"
		}
		fmt.Fprintf(w, "%s %s: %s\n", mark, p.Kind, p.Describe())
		switch {
		case len(p.NextSteps) == 0 && slices.Contains([]string{alert.Suspect, alert.Failover, alert.Switchover}, p.Kind):
			fmt.Fprintln(w, "    no action is needed now, because the witnesses handle this automatically. "+
				"Follow the progress with `witnessctl status --watch`")
		case len(p.NextSteps) == 0:
			fmt.Fprintf(w, "    next step: %s\n", alert.KindOf(p.Kind).Steps)
		case len(p.NextSteps) == 1 && p.NextSteps[0].Command == "":
			fmt.Fprintf(w, "    next step: %s\n", p.NextSteps[0].Text)
		default:
			WriteRemedies(w, p.NextSteps)
		}
	}
	problems, advice := "no problems", ""
	if n := r.FailureCount(); n > 0 {
		problems = textutil.FormatCount(n, "problem")
	}
	if n := len(r.Problems) - r.FailureCount(); n > 0 {
		advice = ", " + textutil.FormatCount(n, "recommendation")
	}
	fmt.Fprintf(w, "%s found in %s%s\n", problems, textutil.FormatCount(r.Checks, "check"), advice)
}

// FailureCount returns the number of findings that are more than advice. Only those change the exit code.
func (r *Result) FailureCount() (n int) {
	for i := range r.Problems {
		if !isAdvice(&r.Problems[i]) {
			n++
		}
	}
	return n
}

func isAdvice(p *api.Condition) bool { return !p.Severe && p.Severity == alert.Info }

// asAdvice marks findings that suggest an improvement to a system that works. A severe finding
// remains a failure.
func asAdvice(findings []api.Condition) []api.Condition {
	for i := range findings {
		if !findings[i].Severe {
			findings[i].Severity = alert.Info
		}
	}
	return findings
}

// WriteRemedies prints what ends a state: each command on a line of its own, behind a
// prompt, so that it can be pasted.
func WriteRemedies(w io.Writer, steps []api.Remedy) {
	for i := range steps {
		if steps[i].Text != "" {
			fmt.Fprintf(w, "    %s\n", steps[i].Text)
		}
		if steps[i].Command != "" {
			fmt.Fprintf(w, "      %s\n", steps[i].FormatCommand())
		}
	}
}

// WriteJSON writes a result for programs.
func (r *Result) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(escape.NewWriter(w, escape.Quoted))
	enc.SetIndent("", "  ")
	r.Problems = append([]api.Condition{}, r.Problems...)
	return enc.Encode(r)
}

func one(grave bool, do, format string, args ...any) []api.Condition {
	return []api.Condition{{Severe: grave, Text: fmt.Sprintf(format, args...), NextSteps: []api.Remedy{{Text: do}}}}
}

// ErrProblemsFound ends the program with code 1; what is wrong has been said.
var ErrProblemsFound = errors.New("the checks found problems")
