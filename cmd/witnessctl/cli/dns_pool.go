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

// showPools runs `dns pool`, which prints one pool or all pools. A pool is a DNS name whose records
// follow health checks.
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

// writePools prints the health of each pool's targets as seen by each witness, followed by the
// active overrides.
func writePools(w io.Writer, body *api.PoolsBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Pool", "Target", "Health", "In this state for", "In DNS", "Checks by witness"}}
	for _, p := range body.Pools {
		for _, target := range p.Targets {
			health := "up"
			switch {
			case !target.Up:
				health = "down"
				// No health check has decided yet, so Up is only an assumption.
			case !target.Evaluated:
				health = "unknown"
			}
			var seen []string
			for _, s := range target.Results {
				status := "up"
				switch {
				case slices.Contains(body.UnreachableWitnesses, s.Witness):
					status = "unreachable"
				case s.Down:
					status = "down"
				}
				seen = append(seen, s.Witness+" "+status)
			}
			duration := formatSeconds(body.Now.Sub(cmp.Or(target.Since, body.Now)).Seconds())
			isInDNS := slices.Contains(p.Served, target.Name)
			t.add(p.Name, target.Name, health, duration, yesNo(isInDNS), orDash(strings.Join(seen, ", ")))
		}
	}
	t.write(w)
	for _, p := range body.Pools {
		if p.Reason != "" {
			writeMessage(w, fmt.Sprintf("pool %s (as of Raft log entry %d): ", p.Name, p.Index), p.Reason)
		}
		for _, f := range p.Overrides {
			until := "until it is cleared"
			if !f.Expires.IsZero() {
				until = "for another " + formatSeconds(f.Expires.Sub(body.Now).Seconds())
			}
			writeLinesf(w, "pool %s: the manual override \"%s\" stays in effect %s. It was set by %s%s\n",
				p.Name, strings.TrimSpace(f.State+" "+f.Target), until, f.By, formatReasonSuffix(f.Reason))
		}
	}
}

// poolOverrideStates lists the valid last arguments of `dns override`.
var poolOverrideStates = []string{
	entry.OverrideUp, entry.OverrideDown, entry.OverridePrimary, entry.OverridePrepare, entry.OverrideHold,
	entry.OverrideRelease, entry.OverrideClear,
}

// overridePool defines the flags of `dns override` and returns its action, which overrides the
// health checks of a pool or of one of its targets.
func (a *app) overridePool(c *cobra.Command) action {
	duration := addForFlag(c)
	var force, dry bool
	c.Flags().BoolVar(&force, "force", false,
		"proceed even if the pool would have fewer healthy targets than its min_up setting")
	c.Flags().BoolVar(&dry, "dry-run", false, "show the resulting DNS response without changing anything")
	return func(ctx context.Context, args []string) error {
		state := args[len(args)-1]
		if !slices.Contains(poolOverrideStates, state) {
			return fmt.Errorf("%q is not a valid override. Use one of: %s",
				state, strings.Join(poolOverrideStates, ", "))
		}

		if strings.TrimSpace(a.reason) == "" {
			return errNoReason
		}
		override := api.PoolOverrideRequest{
			State:    state,
			Duration: formatOptionalDuration(*duration),
			By:       a.by,
			Reason:   a.reason,
			Force:    force,
			DryRun:   dry,
		}
		if len(args) == 3 {
			override.Target = args[1]
		}
		request := postCall(apiPath("pools", args[0]), override).asRepeatable()
		return sendAndPrint(ctx, a, request, func(w io.Writer, done *api.OverrideResponse) {
			if dry {
				fmt.Fprintf(w, "Dry run, nothing was changed. With the override, pool %s would be in this state:\n",
					args[0])
				writeMessage(w, "  ", done.DryRunSummary)
				return
			}
			fmt.Fprintf(w, "Applied the override %q to pool %s (Raft log entry %d).\n",
				strings.TrimSpace(override.State+" "+override.Target), args[0], done.ID)
		})
	}
}

// addForFlag defines the flag --for, which limits the duration of an override.
func addForFlag(c *cobra.Command) *time.Duration {
	duration := c.Flags().Duration("for", 0, "how long the DNS change stays in effect (default: until you clear it)")
	_ = c.RegisterFlagCompletionFunc("for",
		cobra.FixedCompletions([]string{"10m", "1h"}, cobra.ShellCompDirectiveNoFileComp))
	return duration
}

// formatOptionalDuration formats a duration for the API. It returns "" unless d is positive, which
// leaves the field unset.
func formatOptionalDuration(d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return d.String()
}
