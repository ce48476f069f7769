package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) checkCommand() command {
	names := func(ctx context.Context) ([]string, error) {
		body, err := fetchJSON[api.ChecksBody](ctx, a, "/v1/checks")
		return mapSlice(body.Checks, func(c api.CheckStatus) string { return c.Name }), err
	}
	return command{
		use:     "check",
		short:   "Show the results and usual response times of the health checks you configured",
		example: "  witnessctl check list",
		sub: []command{
			{
				use:      "list [NAME]",
				args:     cobra.MaximumNArgs(1),
				complete: names,
				run:      a.listChecks,
				short:    "List the health checks with the latest result from each witness",
				example:  "  witnessctl check list\n  witnessctl check list shop-write",
			},
			a.baselineCommand(),
		},
	}
}

// listChecks runs `check list`, which prints the latest result of each health check from each
// witness.
func (a *app) listChecks(ctx context.Context, args []string) error {
	body, err := fetchJSON[api.ChecksBody](ctx, a, "/v1/checks")
	if err != nil {
		return err
	}
	if len(args) == 1 {
		body.Checks = slices.DeleteFunc(body.Checks, func(c api.CheckStatus) bool { return c.Name != args[0] })
		if len(body.Checks) == 0 {
			return fmt.Errorf("check %q does not exist. List the checks with `witnessctl check list`", args[0])
		}
	}
	return a.print(body, func(w io.Writer) {
		if len(body.Checks) == 0 {
			fmt.Fprintln(w, "No checks are configured. For examples, see docs/guides/monitoring.md.")
			return
		}
		t := &table{head: []string{"Check", "Status", "Witness", "Result", "Age", "Duration", "Details"}}
		var storage []api.CheckStatus
		for _, c := range body.Checks {
			if c.Storage != nil {
				storage = append(storage, c)
				continue
			}
			for _, name := range body.Witnesses {
				i := slices.IndexFunc(c.Results, func(r api.CheckResult) bool { return r.Witness == name })
				if i < 0 {
					t.add(c.Name, formatCheckVerdict(c.Verdict), name, "none", "-", "-", "-")
					continue
				}
				r := c.Results[i]
				result := "failed"
				if r.OK {
					result = "passed"
				}
				duration := formatPreciseSeconds(r.Duration)
				t.add(c.Name, formatCheckVerdict(c.Verdict), name, result, formatSeconds(r.Age), duration, r.Text)
			}
		}
		hasTable := len(storage) < len(body.Checks)
		if hasTable {
			t.write(w)
		}
		for i, c := range storage {
			if hasTable || i > 0 {
				fmt.Fprintln(w)
			}
			writeStorageCheck(w, c)
		}
	})
}

// writeStorageCheck prints the state of a GlusterFS or Ceph check, the report of each host, and the
// unsafe settings.
func writeStorageCheck(w io.Writer, c api.CheckStatus) {
	fmt.Fprintf(w, "Storage %s (%s): %s\nReason: %s\n", c.Name, c.Driver, c.Storage.State, c.Storage.Text)
	t := &table{head: []string{"Host", "State", "Details"}}
	for _, h := range c.Storage.Hosts {
		t.add(h.Host, h.State, h.Text)
	}
	t.write(w)
	for _, warning := range c.Storage.Layout.Warnings {
		fmt.Fprintf(w, "Unsafe setting (%s): %s %s\n", warning.ID, warning.Text, warning.Remedy)
	}
}

// formatPreciseSeconds formats a number of seconds. A duration below one second keeps a precision
// of 0.1 ms.
func formatPreciseSeconds(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	if d < time.Second {
		return d.Round(100 * time.Microsecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

// formatCheckVerdict returns the verdict of a check as it is shown in a table. The verdict "path"
// means that the check fails from some witnesses and passes from others.
func formatCheckVerdict(verdict string) string {
	if verdict == "path" {
		return "partly failing"
	}
	return verdict
}
