// Package doctor runs tables of small checks and says in plain words what is
// wrong, worst first. It mends nothing, and no witness decides by it.
//
// There are two tables: [MachineChecks] for `witnessd doctor`, which need no running witness, and [WitnessChecks]
// for `witnessctl doctor`, which shows both. Every finding is a [Problem], and [Result.Write] words it. Start at [Look].
package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"quorate/witness/escape"
	"quorate/witness/health"
	"quorate/witness/words"
)

// Problem is one thing that is wrong.
type Problem struct {
	ID    string `json:"id"`    // of the check that found it; docs/doctor.md lists them
	Grave bool   `json:"grave"` // the witness cannot do its part, or soon will not
	Text  string `json:"text"`  // what is wrong, and what it means
	Do    string `json:"do"`    // what to do about it

	Steps []health.Remedy `json:"steps,omitempty"` // the same, each command for itself
}

// Check looks at one thing of S. It is quick, changes nothing, and returns nil
// if all is well or cannot be known.
type Check[S any] struct {
	ID   string
	What string // what it looks at, in words for the documentation
	Look func(context.Context, S) []Problem
}

// Look makes the checks of a table on s, and adds what they find to a result: the grave problems first, else in order.
func Look[S any](ctx context.Context, r *Result, table []Check[S], s S) {
	r.Checks += len(table)
	for _, c := range table {
		for _, p := range c.Look(ctx, s) {
			p.ID, p.Do = cmp.Or(p.ID, c.ID), cmp.Or(p.Do, health.Told(p.Steps))
			r.Problems = append(r.Problems, p)
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(r.Problems, func(a, b Problem) int { return rank[a.Grave] - rank[b.Grave] })
}

// Result is what a doctor has to say, as JSON.
type Result struct {
	Checks   int       `json:"checks"` // that were made
	Problems []Problem `json:"problems"`
}

// Write words a result for people.
func (r *Result) Write(w io.Writer) {
	for _, p := range r.Problems {
		mark := "warning"
		if p.Grave {
			mark = "WRONG"
		}
		fmt.Fprintf(w, "%s %s: %s\n", mark, p.ID, p.Text)
		if len(p.Steps) == 0 {
			fmt.Fprintf(w, "    do: %s\n", p.Do)
		}
		WriteSteps(w, p.Steps)
	}
	if len(r.Problems) == 0 {
		fmt.Fprintf(w, "nothing is wrong: %s\n", words.Count(r.Checks, "check"))
		return
	}
	fmt.Fprintf(w, "%d of %d checks found something\n", r.found(), r.Checks)
}

// WriteSteps prints what ends a state: each command on a line of its own, behind a
// prompt, so that it can be pasted.
func WriteSteps(w io.Writer, steps []health.Remedy) {
	for i := range steps {
		if steps[i].Text != "" {
			fmt.Fprintf(w, "    %s\n", steps[i].Text)
		}
		if steps[i].Run != "" {
			fmt.Fprintf(w, "      %s\n", steps[i].Prompt())
		}
	}
}

func (r *Result) found() int {
	seen := map[string]bool{}
	for _, p := range r.Problems {
		seen[p.ID] = true
	}
	return len(seen)
}

// WriteJSON writes a result for programs.
func (r *Result) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(escape.Writer(w, escape.Quoted))
	enc.SetIndent("", "  ")
	r.Problems = append([]Problem{}, r.Problems...)
	return enc.Encode(r)
}

func one(grave bool, do, format string, args ...any) []Problem {
	return []Problem{{Grave: grave, Text: fmt.Sprintf(format, args...), Do: do}}
}

// ErrUnwell ends the program with code 1; what is wrong has been said.
var ErrUnwell = errors.New("something is wrong")
