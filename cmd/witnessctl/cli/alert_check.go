package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

func (a *app) checkCommand() command {
	names := func(ctx context.Context) ([]string, error) {
		body, err := fetch[api.ChecksBody](ctx, a, "/v1/checks")
		return each(body.Checks, func(c api.CheckStatus) string { return c.Name }), err
	}
	return command{
		use: "check", short: "Synthetic checks: what each witness finds when it tries a service", example: "  witnessctl check list",
		sub: []command{{
			use: "list [NAME]", args: cobra.MaximumNArgs(1), complete: names, run: a.listChecks, short: "The checks, with the last result of each witness",
			example: "  witnessctl check list\n  witnessctl check list shop-write",
		}},
	}
}

func (a *app) listChecks(ctx context.Context, args []string) error {
	body, err := fetch[api.ChecksBody](ctx, a, "/v1/checks")
	if err != nil {
		return err
	}
	if len(args) == 1 {
		if body.Checks = slices.DeleteFunc(body.Checks, func(c api.CheckStatus) bool { return c.Name != args[0] }); len(body.Checks) == 0 {
			return fmt.Errorf("there is no check %q; `witnessctl check list` lists them", args[0])
		}
	}
	return a.print(body, func(w io.Writer) {
		if len(body.Checks) == 0 {
			fmt.Fprintln(w, "no check is declared: docs/checks.md has examples")
			return
		}
		t := &table{head: []string{"Check", "Verdict", "Witness", "Result", "Age", "Took", "Found"}}
		for _, c := range body.Checks {
			for _, name := range body.Witnesses {
				if i := slices.IndexFunc(c.Results, func(r api.CheckResult) bool { return r.Witness == name }); i < 0 {
					t.add(c.Name, c.Verdict, name, "none", "-", "-", "-")
				} else {
					r := c.Results[i]
					t.add(c.Name, c.Verdict, name, textutil.Either(r.OK, "passes", "fails"), since(r.Age), exactly(r.Took), r.Text)
				}
			}
		}
		t.write(w)
	})
}

// exactly writes seconds that may be a small part of one.
func exactly(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	return d.Round(textutil.Either(d < time.Second, 100*time.Microsecond, 100*time.Millisecond)).String()
}
