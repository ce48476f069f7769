package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

func dnsPoolCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "pool [POOL]", Short: "Pools of targets: who is healthy, what is answered, and why",
		Example: "  witnessctl dns pool\n  witnessctl dns pool web",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			var body httpapi.PoolsBody
			if err := a.get(c.Context(), "/v1/pools", nil, &body); err != nil {
				return err
			}
			if len(args) == 1 {
				body.Pools = slices.DeleteFunc(body.Pools, func(p httpapi.PoolBody) bool { return p.Name != args[0] })
				if len(body.Pools) == 0 {
					return fmt.Errorf("there is no pool %q; `witnessctl dns pool` lists them", args[0])
				}
			}
			return a.print(body, func(w io.Writer) { writePools(w, &body) })
		},
	}
}

func writePools(w io.Writer, body *httpapi.PoolsBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Pool", "Target", "Health", "Since", "Answered", "Witnesses"}}
	for _, p := range body.Pools {
		for _, target := range p.Targets {
			health := "up"
			switch {
			case !target.Up:
				health = "down"
			case !target.Judged:
				health = "unknown"
			}
			var seen []string
			for _, s := range target.Sights {
				word := "up"
				switch {
				case slices.Contains(body.Silent, s.Witness):
					word = "silent"
				case s.Down:
					word = "down"
				}
				seen = append(seen, s.Witness+" "+word)
			}
			t.add(p.Name, target.Name, health, since((body.Now - target.Since).Seconds()), yesNo(slices.Contains(p.Answered, target.Name)), dash(strings.Join(seen, ", ")))
		}
	}
	t.write(w)
	for _, p := range body.Pools {
		if p.Why != "" {
			fmt.Fprintf(w, "%s: %s (entry %d)\n", p.Name, p.Why, p.Index)
		}
		for _, f := range p.Forces {
			until := "until it is taken back"
			if f.Expires != 0 {
				until = "for another " + since((f.Expires - body.Now).Seconds())
			}
			fmt.Fprintf(w, "%s: %s %s, by %s: %s\n", p.Name, strings.TrimSpace(f.State+" "+f.Target), until, f.By, f.Reason)
		}
	}
}

var poolOrders = []string{witness.ForceUp, witness.ForceDown, witness.ForcePrimary, witness.ForcePrepare, witness.ForceHold, witness.ForceRelease, witness.ForceClear}

func dnsForceCommand(a *app) *cobra.Command {
	var by, reason string
	var span time.Duration
	var anyway, dry bool
	c := &cobra.Command{
		Use: "force POOL [TARGET] up|down|primary|prepare|hold|release|clear", Short: "Say what a target of a pool is, whatever the checks find",
		Long: `force counts more than any check, until its time is over or it is taken back with clear.
primary answers one target alone, as long as it is healthy. prepare, for a whole pool,
lowers the TTL ahead of a change: give it the old TTL as time, then make the change.
hold, for a whole pool, keeps the answers as they are: neither checks nor other orders
change them before release or the end of its time, only the proof that a host is off.
A target cannot be forced down if fewer than min_up healthy ones would be left, unless
--anyway says so; one whose host is proven off is never answered.

` + exitHelp,
		Example: "  witnessctl dns force web a down --for 30m --reason 'new disk'\n  witnessctl dns force web a down --reason 'new disk' --dry-run\n  witnessctl dns force web b primary --reason 'move to the south'\n  witnessctl dns force web prepare --for 10m --reason 'moving tonight'\n  witnessctl dns force web hold --for 2h --reason 'the network is rebuilt'\n  witnessctl dns force web clear --reason 'back to normal'",
		Args:    cobra.RangeArgs(2, 3),
		RunE: func(c *cobra.Command, args []string) error {
			state := args[len(args)-1]
			if !slices.Contains(poolOrders, state) {
				return fmt.Errorf("%q is no order for a pool or its target; there are %s", state, strings.Join(poolOrders, ", "))
			}
			if strings.TrimSpace(reason) == "" {
				return errNoReason
			}
			order := httpapi.PoolOrderBody{State: state, By: by, Reason: reason, Anyway: anyway, DryRun: dry}
			if len(args) == 3 {
				order.Target = args[1]
			}
			if span > 0 {
				order.For = span.String()
			}
			var done struct {
				httpapi.Meta
				ID     uint64   `json:"id,omitempty"`
				Chosen []string `json:"chosen,omitempty"`
				Would  string   `json:"would,omitempty"`
			}
			if err := a.post(c.Context(), path("pools", args[0]), order, true, &done); err != nil {
				return err
			}
			return a.print(done, func(w io.Writer) {
				if dry {
					fmt.Fprintf(w, "nothing is changed; pool %s would say: %s\n", args[0], done.Would)
					return
				}
				fmt.Fprintf(w, "entry %d: %s in pool %s\n", done.ID, strings.TrimSpace(order.State+" "+order.Target), args[0])
			})
		},
	}
	c.Flags().StringVar(&by, "by", defaultBy(), "who asks, for the record")
	c.Flags().StringVar(&reason, "reason", "", "why, for the record (required)")
	c.Flags().DurationVar(&span, "for", 0, "how long it holds; without it, until it is taken back")
	c.Flags().BoolVar(&anyway, "anyway", false, "fewer healthy targets than min_up may be left")
	c.Flags().BoolVar(&dry, "dry-run", false, "say what would be answered, and change nothing")
	_ = c.RegisterFlagCompletionFunc("for", cobra.FixedCompletions([]string{"10m", "1h"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}
