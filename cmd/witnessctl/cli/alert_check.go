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
		use: "check", short: "Show the results and the usual response times of synthetic health checks", example: "  witnessctl check list",
		sub: []command{
			{
				use: "list [NAME]", args: cobra.MaximumNArgs(1), complete: names, run: a.listChecks, short: "List the checks with the latest result from each witness",
				example: "  witnessctl check list\n  witnessctl check list shop-write",
			},
			a.baselineCommand(),
		},
	}
}

func (a *app) listChecks(ctx context.Context, args []string) error {
	body, err := fetch[api.ChecksBody](ctx, a, "/v1/checks")
	if err != nil {
		return err
	}
	if len(args) == 1 {
		if body.Checks = slices.DeleteFunc(body.Checks, func(c api.CheckStatus) bool { return c.Name != args[0] }); len(body.Checks) == 0 {
			return fmt.Errorf("check %q does not exist. List the checks with `witnessctl check list`", args[0])
		}
	}
	return a.print(body, func(w io.Writer) {
		if len(body.Checks) == 0 {
			fmt.Fprintln(w, "No checks are configured. For examples, see docs/guides/monitoring.md.")
			return
		}
		t := &table{head: []string{"Check", "Status", "Witness", "Result", "Age", "Duration", "Details"}}
		for _, c := range body.Checks {
			for _, name := range body.Witnesses {
				if i := slices.IndexFunc(c.Results, func(r api.CheckResult) bool { return r.Witness == name }); i < 0 {
					t.add(c.Name, checkStatus(c.Verdict), name, "none", "-", "-", "-")
				} else {
					r := c.Results[i]
					t.add(c.Name, checkStatus(c.Verdict), name, textutil.Either(r.OK, "passed", "failed"), since(r.Age), exactly(r.Duration), r.Text)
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

// checkStatus returns the verdict of a check as it is shown in a table.
func checkStatus(verdict string) string {
	return textutil.Either(verdict == "path", "partly failing", verdict)
}
