// Package doctor runs tables of small diagnostic checks and reports the problems, the most severe
// first. It repairs nothing, and no decision of a witness depends on it.
//
// There are two tables. [MachineChecks] are for `witnessd doctor`, and need no running witness.
// [WitnessChecks] are for `witnessctl doctor`, which shows both. The tables check only what a
// running witness cannot see, and add the alert conditions that the witnesses report. Every finding
// is an [api.Condition], which [Result.WriteText] formats. Start reading at [RunChecks].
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
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// Check examines one aspect of a subject of type S. Run is quick and changes nothing. It returns
// nil if there is no problem, or if the answer cannot be determined.
type Check[S any] struct {
	ID          string // The default kind of the check's findings.
	Description string // What the check verifies, for the documentation.
	Run         func(context.Context, S) []api.Condition
}

// RunChecks runs the checks in table on subject, and adds their findings to result. Empty fields of
// a finding get the defaults of its alert kind. Severe findings come first, and otherwise the order
// of the table is kept.
func RunChecks[S any](ctx context.Context, result *Result, table []Check[S], subject S) {
	result.Checks += len(table)
	for _, c := range table {
		for _, finding := range c.Run(ctx, subject) {
			kind := alert.KindOf(cmp.Or(finding.Kind, c.ID))
			finding.Kind = kind.ID
			finding.Subject = cmp.Or(finding.Subject, kind.ID)
			finding.Severity = cmp.Or(finding.Severity, kind.Severity)
			finding.IfIgnored = cmp.Or(finding.IfIgnored, kind.IfIgnored)
			result.Problems = append(result.Problems, finding)
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(result.Problems, func(a, b api.Condition) int { return rank[a.Severe] - rank[b.Severe] })
}

// Result holds the findings of a doctor run. It is also the JSON output.
type Result struct {
	Checks   int             `json:"checks"` // The number of checks.
	Problems []api.Condition `json:"problems"`
}

// WriteText writes each finding with its next steps, and then a summary line, for an operator to
// read.
func (r *Result) WriteText(w io.Writer) {
	for _, finding := range r.Problems {
		label := "warning"
		if finding.Severe {
			label = "ERROR"
		} else if isAdvice(&finding) {
			label = "advice"
		}
		fmt.Fprintln(w, usererror.Fold(fmt.Sprintf("%s %s: %s", label, finding.Kind, finding.Describe())))
		isHandledAutomatically := slices.Contains([]string{alert.Suspect, alert.Failover, alert.Switchover},
			finding.Kind)
		switch {
		case len(finding.NextSteps) == 0 && isHandledAutomatically:
			fmt.Fprintln(w, "    no action is needed now, because the witnesses handle this automatically. "+
				"Follow the progress with `witnessctl status --watch`")
		case len(finding.NextSteps) == 0:
			fmt.Fprintf(w, "    next step: %s\n", alert.KindOf(finding.Kind).Steps)
		case len(finding.NextSteps) == 1 && finding.NextSteps[0].Command == "":
			fmt.Fprintf(w, "    next step: %s\n", finding.NextSteps[0].Text)
		default:
			WriteRemedies(w, finding.NextSteps)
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

// FailureCount returns the number of findings that are more than advice. Only those change the exit
// code.
func (r *Result) FailureCount() (n int) {
	for i := range r.Problems {
		if !isAdvice(&r.Problems[i]) {
			n++
		}
	}
	return n
}

// isAdvice reports whether a finding is only a recommendation, which does not count as a failure.
func isAdvice(finding *api.Condition) bool { return !finding.Severe && finding.Severity == alert.Info }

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

// WriteRemedies writes the steps that resolve a problem. Each command is on its own line after a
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

// WriteJSON writes the result as indented JSON. Without findings, the list of problems is empty
// instead of null.
func (r *Result) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(escape.NewWriter(w, escape.Quoted))
	enc.SetIndent("", "  ")
	r.Problems = append([]api.Condition{}, r.Problems...)
	return enc.Encode(r)
}

// newFinding returns a list with one finding, which has a formatted text and one next step.
func newFinding(severe bool, nextStep, format string, args ...any) []api.Condition {
	return []api.Condition{
		{Severe: severe, Text: fmt.Sprintf(format, args...), NextSteps: []api.Remedy{{Text: nextStep}}},
	}
}

// ErrProblemsFound makes the program exit with code 1. The problems have already been printed.
var ErrProblemsFound = errors.New("the checks found problems")
