package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

func (a *app) showPools(ctx context.Context, args []string) error {
	var body api.PoolsBody
	if err := a.get(ctx, "/v1/pools", nil, &body); err != nil {
		return err
	}
	if len(args) == 1 {
		body.Pools = slices.DeleteFunc(body.Pools, func(p api.PoolBody) bool { return p.Name != args[0] })
		if len(body.Pools) == 0 {
			return fmt.Errorf("pool %q does not exist. List the pools with `witnessctl dns pool`", args[0])
		}
	}
	return a.print(body, func(w io.Writer) { writePools(w, &body) })
}

func writePools(w io.Writer, body *api.PoolsBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Pool", "Target", "Health", "Duration", "In DNS", "Checks by witness"}}
	for _, p := range body.Pools {
		for _, target := range p.Targets {
			health := "up"
			switch {
			case !target.Up:
				health = "down"
			case !target.Evaluated:
				health = "unknown"
			}
			var seen []string
			for _, s := range target.Results {
				word := "up"
				switch {
				case slices.Contains(body.UnreachableWitnesses, s.Witness):
					word = "unreachable"
				case s.Down:
					word = "down"
				}
				seen = append(seen, s.Witness+" "+word)
			}
			t.add(p.Name, target.Name, health, since(body.Now.Sub(cmp.Or(target.Since, body.Now)).Seconds()), yesNo(slices.Contains(p.Served, target.Name)), dash(strings.Join(seen, ", ")))
		}
	}
	t.write(w)
	for _, p := range body.Pools {
		if p.Reason != "" {
			fmt.Fprintf(w, "pool %s: %s (Raft log entry %d)\n", p.Name, p.Reason, p.Index)
		}
		for _, f := range p.Overrides {
			until := "until it is cleared"
			if !f.Expires.IsZero() {
				until = "for another " + since(f.Expires.Sub(body.Now).Seconds())
			}
			fmt.Fprintf(w, "pool %s: override \"%s\" applies %s, set by %s%s\n",
				p.Name, strings.TrimSpace(f.State+" "+f.Target), until, f.By, givenReason(f.Reason))
		}
	}
}

var poolOrders = []string{entry.OverrideUp, entry.OverrideDown, entry.OverridePrimary, entry.OverridePrepare, entry.OverrideHold, entry.OverrideRelease, entry.OverrideClear}

func (a *app) overridePool(c *cobra.Command) action {
	span := forFlag(c)
	var anyway, dry bool
	c.Flags().BoolVar(&anyway, "force", false, "proceed even if the pool would have fewer healthy targets than its min_up setting")
	c.Flags().BoolVar(&dry, "dry-run", false, "show the resulting DNS response without changing anything")
	return func(ctx context.Context, args []string) error {
		state := args[len(args)-1]
		if !slices.Contains(poolOrders, state) {
			return fmt.Errorf("%q is not a valid override. Use one of: %s", state, strings.Join(poolOrders, ", "))
		}

		if strings.TrimSpace(a.reason) == "" {
			return errNoReason
		}
		order := api.PoolOverrideRequest{State: state, Duration: positive(*span), By: a.by, Reason: a.reason, Force: anyway, DryRun: dry}
		if len(args) == 3 {
			order.Target = args[1]
		}
		return do(ctx, a, post(path("pools", args[0]), order).repeatable(), func(w io.Writer, done *api.OverrideResponse) {
			if dry {
				fmt.Fprintf(w, "Dry run, nothing was changed. The result for pool %s would be: %s\n", args[0], done.DryRunSummary)
				return
			}
			fmt.Fprintf(w, "Applied the override %q to pool %s (Raft log entry %d).\n",
				strings.TrimSpace(order.State+" "+order.Target), args[0], done.ID)
		})
	}
}

func forFlag(c *cobra.Command) *time.Duration {
	span := c.Flags().Duration("for", 0, "how long the change stays in effect (default: until you clear it)")
	_ = c.RegisterFlagCompletionFunc("for", cobra.FixedCompletions([]string{"10m", "1h"}, cobra.ShellCompDirectiveNoFileComp))
	return span
}

// positive writes a time for the API, where none is no limit.
func positive(d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return d.String()
}
